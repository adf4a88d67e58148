/**
 * What centres exchange of a linked row. The sender reads a part, the peer merges it, and the sender confirms it with
 * the part's receipt. A part has the entries of the elements that this centre has changed since the row's mark for the
 * peer, so an outage costs one element however often it was written. Big-endian:
 *
 * ```
 * part      u8 format (1) | u64 clock | u8 kinds, each: u8 kind | u64 newest
 *           elements to the end, each: u32 length, kind and key | entries (record.ts)
 * receipt   u8 is the last part | u64 since | u64 clock | u64 position | u64 stamp and u64 position of the last clear
 * ```
 *
 * The string travels in the last part. The deadline travels with every live entry, whichever centre has set it. So a peer
 * never holds an entry under a deadline that had been replaced when the entry was written.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { SCATTER_BYTES } from '../../keyspace/cells/scattered-key.ts';
import { elementKind, type Kind, type UnsentMark, WHOLE } from '../../keyspace/linked/link-header.ts';
import type { CentreId } from '../../keyspace/rows/centre.ts';
import { scoreOf } from '../../commands/sorted-sets/sorted-set-row.ts';
import { type Entries, isLive } from './entries.ts';
import { isKind, isSingle, joinOfKind, type Loser, losersOf, SINGLE_KINDS } from './kinds.ts';
import type { LinkedElement, LinkedRow } from './linked-row.ts';
import { readEntries, writeEntries } from './record.ts';
import { siblingsOfEntries } from './sibling-entries.ts';
import { withoutRivalAdditions } from './conversion.ts';

const FORMAT = 1;
const RECEIPT_BYTES = 41;

/** A part ends after this many positions of the log, or once it has this many bytes. */
export const PART_ELEMENTS = 1_000;
const PART_BYTES = 256 * 1024;

export interface Part {
  readonly payload: Uint8Array;
  readonly receipt: Uint8Array;
  /** Whether the peer will have everything that the row had when this part was read. */
  readonly isLast: boolean;
}

/** A value that has lost to a concurrent one in a merge. `key` is empty unless it is a field or member. */
export interface Conflict extends Loser {
  readonly key: Uint8Array;
}

export function readPart(linked: LinkedRow, { since, sentUpTo }: UnsentMark): Part {
  const { header } = linked;
  const out = new ByteWriter().u8(FORMAT).u64(header.clock).u8(header.kinds.length);
  for (const { kind, newest } of header.kinds) out.u8(kind).u64(newest);
  const isUnsent = ({ localAt }: LinkedElement): boolean => since === WHOLE || localAt >= since;
  const sent = { hasLiveEntry: false };
  const put = (element: LinkedElement, isWanted = isUnsent(element)): void => {
    if (!element.hasRecord || !isWanted) return;
    writeEntries(out.block(element.id), element.entries);
    sent.hasLiveEntry ||= element.entries.some(isLive);
  };
  const log = linked.logAfter(sentUpTo, PART_ELEMENTS);
  let [position, taken] = [sentUpTo, 0];
  for (const next of log) {
    if (out.length >= PART_BYTES) break;
    put(linked.loadId(next.id));
    position = next.position;
    taken++;
  }
  const endsLog = taken === log.length && taken < PART_ELEMENTS;
  if (endsLog) position = header.position;
  // A collection that is being converted has elements that are not in the log yet.
  const isLast = endsLog && header.adoptedAt === 0;
  for (const kind of SINGLE_KINDS) {
    if (!header.kinds.some((total) => total.kind === kind)) continue;
    if (kind === elementKind.DEADLINE && sent.hasLiveEntry) put(linked.load(kind), true);
    else if (isLast) put(linked.load(kind));
  }
  const clear = header.clears.at(-1) ?? { at: 0, position: 0 };
  const receipt = new ByteWriter(RECEIPT_BYTES).u8(Number(isLast)).u64(since).u64(header.clock).u64(position);
  return { payload: out.written(), receipt: receipt.u64(clear.at).u64(clear.position).written(), isLast };
}

/**
 * Advances or removes the mark after the peer has merged a part. Returns false, and changes nothing, if the receipt is for
 * an earlier mark. Throws `DamagedError`.
 */
export function confirmPart(linked: LinkedRow, mark: UnsentMark, receipt: Uint8Array): boolean {
  const { header } = linked;
  const from = new ByteReader(receipt);
  const [isLast, since, clock, position] = [from.u8() === 1, from.u64(), from.u64(), from.u64()];
  const [clearedAt, clearedPosition] = [from.u64(), from.u64()];
  from.finish();
  if (mark.since !== since) return false;
  if (isLast && header.changedAt <= clock) {
    header.marks = header.marks.filter((each) => each !== mark);
    return true;
  }
  // If the collection was deleted after the part was read, the peer still lacks the cuts of what the part contained.
  const wasCleared = (header.clears.at(-1)?.at ?? 0) > clearedAt;
  mark.sentUpTo = Math.max(mark.sentUpTo, wasCleared ? Math.min(position, clearedPosition) : position);
  // An element in the rest of the log may have an old unsent change, so `since` advances only at the end.
  if (isLast) mark.since = clock + 1;
  // The sweeper would convert the rest too, but only once there is a floor.
  if (mark.sentUpTo >= header.position) linked.adopt(PART_ELEMENTS);
  return true;
}

/** Marks the whole row as unsent for a peer. Returns false if it is being sent whole already. */
export function markWhole({ header }: LinkedRow, peer: CentreId): boolean {
  if (header.markOf(peer)?.since === WHOLE) return false;
  header.marks = [...header.marks.filter((mark) => mark.peer !== peer), { peer, since: WHOLE, sentUpTo: 0 }];
  return true;
}

/** Merges a part. Returns the conflicts that it has caused, or undefined if it had nothing new. Throws `DamagedError`. */
export function mergePart(linked: LinkedRow, payload: Uint8Array): Conflict[] | undefined {
  const { header } = linked;
  const from = new ByteReader(payload);
  if (from.u8() !== FORMAT) throw new DamagedError('a part of a linked key has an unknown format');
  header.clock = Math.max(header.clock, from.u64());
  let hasNewer = false;
  for (let left = from.u8(); left > 0; left--) {
    const total = linked.totalOf(kindOf(from.u8()));
    const newest = from.u64();
    hasNewer ||= newest > total.newest;
    total.newest = Math.max(total.newest, newest);
  }
  const changed: { element: LinkedElement; entries: Entries; wasHidden: boolean }[] = [];
  while (from.left > 0) {
    const id = from.block();
    const received = readEntries(from);
    checkElement(kindOf(id[0] ?? 0), id.length - 1, received);
    const element = linked.loadId(id);
    const own = withoutRivalAdditions(linked, element, received);
    const entries = joinOfKind(element.kind, own, received);
    if (entries === element.entries) continue;
    changed.push({ element, entries, wasHidden: element.kind !== header.shownKind });
    linked.save(element, entries, own !== element.entries);
  }
  if (changed.length === 0 && !hasNewer) return undefined;
  const conflicts: Conflict[] = [];
  const report = (key: Uint8Array, losers: readonly Loser[], known: readonly Loser[] = []): void => {
    const isKnown = ({ entry }: Loser): boolean =>
      known.some((old) => old.entry.centre === entry.centre && old.entry.last === entry.last);
    for (const loser of losers) if (!isKnown(loser)) conflicts.push({ ...loser, key });
  };
  const shownKind = header.shownKind;
  linked.chooseKind(({ kind, key, entries }) => report(key, losersOf(kind, entries, true)));
  for (const { element, entries, wasHidden } of changed) {
    const { kind, key } = element;
    const isHidden = kind !== header.shownKind;
    if (isHidden && kind === shownKind) continue;
    report(key, losersOf(kind, entries, isHidden), losersOf(kind, element.entries, wasHidden && isHidden));
  }
  return conflicts;
}

function kindOf(number: number): Kind {
  if (!isKind(number)) throw new DamagedError('a part of a linked key has an element of an unknown kind');
  return number;
}

/** Refuses what commands could not read back. */
function checkElement(kind: Kind, keyLength: number, entries: Entries): void {
  const isValid = (value: Uint8Array): boolean => {
    if (kind === elementKind.SCORE) return value.length === 8 && !Number.isNaN(scoreOf(value));
    return kind !== elementKind.DEADLINE || value.length === 0 || value.length === 8;
  };
  if (kind === elementKind.SIBLINGS) siblingsOfEntries(entries);
  const hasValidKey = isSingle(kind) ? keyLength === 0 : keyLength >= SCATTER_BYTES;
  if (!hasValidKey || !entries.every(({ value }) => value === undefined || isValid(value)))
    throw new DamagedError('a part of a linked key has a malformed element');
}
