/**
 * The stored form of a journal, the register in which a leaseholder commits its entries (docs/design/lease.md). A state
 * holds only the latest entry, and a record of which earlier entries were chosen. The journal covers its own slot, or
 * all slots with the same replicas (span.ts).
 *
 * ```
 * row     database 255 of the slot, key `journal`; its value, big-endian:
 *         u8 format (1) | u8 0 closed, 1 open for its slot, 2 open and wide | version: id, the ballot that opened it
 *         version: the newest chosen entry, or zero
 *         u8 count of entries that were proposed but not chosen, each: version
 *         u8 count of earlier journals of the slot, each: version: id | version: its newest chosen entry
 *         the entry that this state proposes, up to the end; empty if there is none
 * entry   version: given to all its rows | u8 count of its earlier versions, each: version
 *         its writes (register/row-writes.ts)
 * ```
 *
 * A version is a u64 timestamp and a u32 node id. Decoding malformed bytes throws `DamagedError`.
 *
 * The lists of unchosen entries and earlier journals serve a replica that has missed some states. They tell it whether
 * the last entry that it accepted was chosen. A later lease drops what is no longer needed (lease/past-journals.ts).
 */

import { assert } from '../../util/assert.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { decodeRowState, encodeRowState } from '../../keyspace/state/row-state.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { readWrites, type Writes, writeWrites } from '../register/row-writes.ts';

const FORMAT = 1;

const CLOSED = 0;
const OPEN = 1;
const OPEN_WIDE = 2;

/**
 * A journal's state lists at most this many earlier journals, and at most this many entries that were not chosen. If a
 * list would grow longer, the slots get no lease, and transactions on them use locks.
 */
export const MAX_PAST = 100;

const NO_VERSIONS: readonly Version[] = [];

/** A journal entry: a batch of writes to several rows, which are committed together or not at all. */
export interface Entry {
  /** The version that every row written by the entry gets. */
  readonly version: Version;
  /**
   * The versions under which this entry was proposed before, oldest first. A node that revokes a lease proposes the
   * last entry again under a new version. A replica that has applied the entry under an earlier version already has its
   * values.
   */
  readonly was: readonly Version[];
  readonly writes: Writes;
}

/** The journal of an earlier lease on the slot: its id, and the version of its newest chosen entry. */
export interface PastJournal {
  readonly id: Version;
  readonly chosen: Version;
}

export interface Journal {
  readonly isOpen: boolean;
  /** Whether the journal covers all slots that have the same replicas as its home slot, and not just that slot. */
  readonly isWide: boolean;
  /** The ballot that opened the journal. The ballot's node id (`actor`) identifies the leaseholder. */
  readonly id: Version;
  /** The version of the newest entry that is known to be chosen, or `ZERO_VERSION` if there is no such entry. */
  readonly chosen: Version;
  /** Entries that were proposed but not chosen. */
  readonly discarded: readonly Version[];
  readonly past: readonly PastJournal[];
  /** The encoded entry that this state proposes, if any. */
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

/** Decodes a journal entry. The row states in the result point into `bytes`. Throws `DamagedError`. */
export function decodeEntry(bytes: Uint8Array): Entry {
  const reader = new ByteReader(bytes);
  const entry = { version: takeVersion(reader), was: readVersions(reader), writes: readWrites(reader) };
  reader.finish();
  return entry;
}

/** Returns the version of an encoded entry, or `ZERO_VERSION` if `bytes` is undefined. */
export function versionOfEntry(bytes: Uint8Array | undefined): Version {
  return bytes === undefined ? ZERO_VERSION : takeVersion(new ByteReader(bytes));
}

/** Encodes the journal as the state of its row. */
export function encodeJournal(journal: Journal, modified: Version): Uint8Array {
  const { isOpen, isWide, id, chosen, discarded, past, last } = journal;
  assert(isOpen || last === undefined, 'a closed journal has no pending entry');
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

/**
 * Decodes a journal from the state of its row. Returns undefined if the slot has never had a journal. The encoded entry
 * in the result (`last`) points into `state`. Throws `DamagedError`.
 */
export function decodeJournal(state: Uint8Array | undefined): Journal | undefined {
  if (state === undefined) return undefined;
  const { type, value } = decodeRowState(state);
  if (type !== rowType.STRING) return undefined;
  const reader = new ByteReader(value);
  if (reader.u8() !== FORMAT) throw new DamagedError('journal has an unknown format');
  const how = reader.u8();
  if (how > OPEN_WIDE) throw new DamagedError('journal has an invalid open flag');
  const id = takeVersion(reader);
  const chosen = takeVersion(reader);
  const discarded = readVersions(reader);
  const past: PastJournal[] = [];
  for (let left = reader.u8(); left > 0; left--) past.push({ id: takeVersion(reader), chosen: takeVersion(reader) });
  const last = reader.left === 0 ? undefined : reader.raw(reader.left);
  return { isOpen: how !== CLOSED, isWide: how === OPEN_WIDE, id, chosen, discarded, past, last };
}

/** Whether the journal is open and has this id. */
export function isJournalOf(journal: Journal | undefined, id: Version): journal is Journal {
  return journal?.isOpen === true && equalVersions(journal.id, id);
}

/**
 * Returns the list of earlier journals (`past`) that the successor of this journal must carry. That is this journal's
 * own list, plus this journal if any of its entries was chosen.
 */
export function pastWith({ id, chosen, past }: Journal): readonly PastJournal[] {
  return chosen.stamp === 0 ? past : [...past, { id, chosen }];
}

/** Returns those of the journal's discarded entries that would count as chosen in one of the journals `past`. */
export function discardedIn(past: readonly PastJournal[], { discarded }: Journal): readonly Version[] {
  return discarded.filter((entry) =>
    past.some(({ id, chosen }) => compareVersions(id, entry) <= 0 && compareVersions(entry, chosen) <= 0),
  );
}

/** Whether the journal was opened only to propose the last entry of a revoked lease again. */
export function isRevocation({ id, last }: Journal): boolean {
  return equalVersions(id, versionOfEntry(last));
}

/** Returns the slots that the entry in this state of a journal's row writes. Throws `DamagedError`. */
export function slotsWrittenBy(state: Uint8Array | undefined): readonly number[] {
  const last = decodeJournal(state)?.last;
  return last === undefined ? [] : Array.from(decodeEntry(last).writes.keys(), slotOfRow);
}

/**
 * Returns the next journal state that a node proposes while it revokes a lease.
 *
 * The journal's last entry may or may not be chosen, so the node first proposes that entry again, with `ballot` as its
 * version. The new state also gets a new journal id. The reason is that, within one journal, an entry that is older
 * than a chosen entry counts as chosen too. Under the old id, that would wrongly include the leaseholder's other
 * proposals.
 *
 * `known` is the version of an entry that the node knows to be chosen. Once that is the last entry, the returned state
 * closes the journal.
 */
export function nextRevocationState(journal: Journal, known: Version | undefined, ballot: Version): Journal {
  const { last, discarded, isWide } = journal;
  if (last === undefined) return { ...journal, isOpen: false };
  const { version, was, writes } = decodeEntry(last);
  if (known !== undefined && equalVersions(known, version)) {
    return { ...journal, isOpen: false, chosen: version, last: undefined };
  }
  // If the list of the entry's earlier versions is full, a version from the middle is dropped. The oldest versions are
  // kept, because a replica that has applied the entry most likely did so under one of them.
  const kept = was.length < MAX_PAST ? was : was.toSpliced(MAX_PAST / 2, 1);
  const again = encodeEntry({ version: ballot, was: [...kept, version], writes });
  return { isOpen: true, isWide, id: ballot, chosen: ZERO_VERSION, discarded, past: pastWith(journal), last: again };
}

/**
 * Returns whether the entry with version `entry`, which was proposed in the journal `id`, was chosen. The third
 * argument is a later state of the journal's register.
 *
 * If that state does not mention the journal `id`, the entry counts as discarded. That is safe, because a journal with
 * chosen entries stays listed until a majority has them in its rows.
 */
export function outcomeOfEntry(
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
 * Checks whether an entry that this replica has accepted was chosen, according to the later state `journal`. Returns
 * the entry with the version under which it was chosen, or undefined if the state does not show it as chosen.
 *
 * An entry may have been proposed several times, under different versions. All of them are checked, because the latest
 * proposal may have failed although an earlier one was chosen with this replica's vote.
 */
export function asChosen(entry: Entry, journalId: Version, journal: Journal): Entry | undefined {
  if (outcomeOfEntry(entry.version, journalId, journal) === 'chosen') return entry;
  const version = entry.was.findLast((each, i) => {
    // Find the journal in which this version was proposed. Each repeated proposal opens a new journal, whose id is the
    // proposed version. The original proposal (i = 0) belongs to the last journal that its proposer had opened before.
    const id = i > 0 ? each : [...journal.past, journal].findLast(({ id }) => isOpenedFor(id, each))?.id;
    return id !== undefined && outcomeOfEntry(each, id, journal) === 'chosen';
  });
  return version === undefined ? undefined : { ...entry, version };
}

function isOpenedFor(id: Version, entry: Version): boolean {
  return id.actor === entry.actor && id.stamp < entry.stamp;
}
