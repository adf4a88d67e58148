/**
 * A journal, as its register has it (DESIGN.md, section 8): the changes of rows that one node, the *writer*, proposes together,
 * and what became of those before. It is for the rows of its slot, or of all slots with the same owners (span.ts).
 *
 * ```
 * row     database 255 of the slot, key `journal`; its value, big-endian:
 *         u8 format (1) | u8 0 closed, 1 open for its slot, 2 for all with its owners | version: of the change that opened it
 *         version: newest entry that is chosen, or zero
 *         u8 entries that were proposed and are not chosen, each: version
 *         u8 earlier journals of the slot, each: version that opened it | version: newest entry that was chosen
 *         the entry that this state proposes, to the end; empty: there is none
 * entry   version: of all its rows | u8 earlier versions of the same entry, each: version | writes, as in a decision
 * ```
 *
 * A version is u64 stamp, u32 actor. Anything else is a `DamagedError`. What is said of the past is for owners that have
 * missed something; it is dropped when all have followed.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { decodeRowState, encodeRowState } from '../../keyspace/state/row-state.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { readWrites, type Writes, writeWrites } from '../register/row-writes.ts';

const FORMAT = 1;

const CLOSED = 0;
const OPEN = 1;
const OPEN_WIDE = 2;

/** What is remembered of the past, at most: with more the slot gets no journal until all owners have followed. */
export const MAX_PAST = 100;

const NO_VERSIONS: readonly Version[] = [];

/** Changes of several rows that are chosen together, or not at all. */
export interface Entry {
  /** Of all its rows. */
  readonly version: Version;
  /** Under which it was proposed before: an owner that has it under one of these has the same rows. */
  readonly was: readonly Version[];
  readonly writes: Writes;
}

/** An earlier journal of the slot. */
export interface PastJournal {
  readonly id: Version;
  readonly chosen: Version;
}

export interface Journal {
  readonly isOpen: boolean;
  /** It is for the rows of all slots with the same owners. */
  readonly isWide: boolean;
  /** The ballot of the change that opened it; its actor is the writer's. */
  readonly id: Version;
  /** The newest entry that is chosen; zero: none is. */
  readonly chosen: Version;
  readonly discarded: readonly Version[];
  readonly past: readonly PastJournal[];
  /** Encoded; undefined: there is none. */
  readonly last: Uint8Array | undefined;
}

function writeVersions(writer: ByteWriter, versions: readonly Version[]): void {
  writer.u8(versions.length);
  for (const version of versions) putVersion(writer, version);
}

function readVersions(reader: ByteReader): readonly Version[] {
  const count = reader.u8();
  return count === 0 ? NO_VERSIONS : Array.from({ length: count }, () => takeVersion(reader));
}

export function encodeEntry({ version, was, writes }: Entry): Uint8Array {
  const writer = new ByteWriter();
  putVersion(writer, version);
  writeVersions(writer, was);
  writeWrites(writer, writes);
  return writer.written();
}

/** The states are views of the bytes. Throws `DamagedError`. */
export function decodeEntry(bytes: Uint8Array): Entry {
  const reader = new ByteReader(bytes);
  const entry = { version: takeVersion(reader), was: readVersions(reader), writes: readWrites(reader) };
  reader.finish();
  return entry;
}

/** The version of an encoded entry; zero if there is none. */
export function versionOfEntry(bytes: Uint8Array | undefined): Version {
  return bytes === undefined ? ZERO_VERSION : takeVersion(new ByteReader(bytes));
}

/** The state of the journal's row. */
export function encodeJournal(journal: Journal, modified: Version): Uint8Array {
  const { isOpen, isWide, id, chosen, discarded, past, last } = journal;
  const writer = new ByteWriter().u8(FORMAT).u8(isOpen ? (isWide ? OPEN_WIDE : OPEN) : CLOSED);
  putVersion(writer, id);
  putVersion(writer, chosen);
  writeVersions(writer, discarded);
  writer.u8(past.length);
  for (const each of past) {
    putVersion(writer, each.id);
    putVersion(writer, each.chosen);
  }
  if (last !== undefined) writer.raw(last);
  return encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified, value: writer.written() });
}

/** undefined: there never was one. The entry is a view of the bytes. Throws `DamagedError`. */
export function decodeJournal(state: Uint8Array | undefined): Journal | undefined {
  if (state === undefined) return undefined;
  const { type, value } = decodeRowState(state);
  if (type !== rowType.STRING) return undefined;
  const reader = new ByteReader(value);
  if (reader.u8() !== FORMAT) throw new DamagedError('a journal of no known format');
  const how = reader.u8();
  if (how > OPEN_WIDE) throw new DamagedError('a journal that is neither open nor closed');
  const id = takeVersion(reader);
  const chosen = takeVersion(reader);
  const discarded = readVersions(reader);
  const past: PastJournal[] = [];
  for (let left = reader.u8(); left > 0; left--) past.push({ id: takeVersion(reader), chosen: takeVersion(reader) });
  const last = reader.left === 0 ? undefined : reader.raw(reader.left);
  return { isOpen: how !== CLOSED, isWide: how === OPEN_WIDE, id, chosen, discarded, past, last };
}

/** Whether this is the open journal that was opened by the change with this ballot. */
export function isJournalOf(journal: Journal | undefined, id: Version): journal is Journal {
  return journal?.isOpen === true && equalVersions(journal.id, id);
}

/** What a journal that follows this one says of the past: a journal without a chosen entry leaves nothing to know. */
export function pastWith({ id, chosen, past }: Journal): readonly PastJournal[] {
  return chosen.stamp === 0 ? past : [...past, { id, chosen }];
}

/**
 * The next state on the way to a closed journal, for a node that is not its writer. The last entry may be chosen or not, so
 * it is proposed again, in a journal of its own: what the old writer has proposed besides is older than the new version, and
 * must not pass for chosen. `known`: an entry that is chosen.
 */
export function nearerToClosed(journal: Journal, known: Version | undefined, ballot: Version): Journal {
  const { last, discarded, isWide } = journal;
  if (last === undefined) return { ...journal, isOpen: false };
  const { version, was, writes } = decodeEntry(last);
  if (known !== undefined && equalVersions(known, version)) {
    return { ...journal, isOpen: false, chosen: version, last: undefined };
  }
  // The first versions are the likeliest to stand in rows.
  const kept = was.length < MAX_PAST ? was : was.toSpliced(MAX_PAST / 2, 1);
  const again = encodeEntry({ version: ballot, was: [...kept, version], writes });
  return { isOpen: true, isWide, id: ballot, chosen: ZERO_VERSION, discarded, past: pastWith(journal), last: again };
}

/**
 * What became of an entry that was accepted as a part of the journal `id`, by a later state. A journal that the state does
 * not know was never chosen itself: the past is forgotten only when all owners have followed.
 */
export function fateOf(
  entry: Version,
  id: Version,
  { id: now, chosen, discarded, past, last }: Journal,
): 'chosen' | 'discarded' | 'pending' {
  if (equalVersions(entry, versionOfEntry(last))) return 'pending';
  const newest = equalVersions(id, now) ? chosen : past.find((each) => equalVersions(each.id, id))?.chosen;
  const isOut =
    newest === undefined || compareVersions(entry, newest) > 0 || discarded.some((each) => equalVersions(each, entry));
  return isOut ? 'discarded' : 'chosen';
}

/**
 * An entry that was accepted as a part of this journal, as it was chosen by a later state; undefined: it was not. One that was proposed again in vain
 * may still be chosen under an earlier version, with the vote of an owner that has it only under the new one now.
 */
export function asChosen(entry: Entry, journalId: Version, journal: Journal): Entry | undefined {
  if (fateOf(entry.version, journalId, journal) === 'chosen') return entry;
  const version = entry.was.findLast((each, i) => {
    // Each repetition is a journal of its own; the first version is from the one that its node had opened last.
    const id = i > 0 ? each : [...journal.past, journal].findLast(({ id }) => isOpenedFor(id, each))?.id;
    return id !== undefined && fateOf(each, id, journal) === 'chosen';
  });
  return version === undefined ? undefined : { ...entry, version };
}

function isOpenedFor(id: Version, entry: Version): boolean {
  return id.actor === entry.actor && id.stamp < entry.stamp;
}
