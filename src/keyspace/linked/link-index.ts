/**
 * The indexes of linked rows. Like the expiry index, they are derived from the heads by every write, and are never sent
 * to another node. So a row brings its entries along when it is repaired, moved or restored.
 *
 * ```
 * unsent    0x4001 u16 BE "unsent" | u32 BE peer | u64 BE since | head key of the row     (value empty)
 * garbage   0x4001 u16 BE "cuts" | u64 BE: the floor that it waits for, in ms | head key   (value empty)
 * ```
 *
 * Invariant: each mark has its entry, and so has each row with garbage. Rows that were flushed, or dropped with their
 * slot, leave stale entries.
 */

import { type Bytes, copyInto, EMPTY, pooledBytes } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import type { Batch } from '../../engine/store.ts';
import type { CentreId } from '../rows/centre.ts';
import { type DeadlineIndex, type FirstDue, moveEntry } from '../rows/deadline-index.ts';
import { type Head, isAbsentType } from '../rows/head.ts';
import { localKey, readStamp, writeStamp } from '../rows/row-key.ts';
import { STAMPS_PER_MS } from '../versions/hlc.ts';
import { type LinkHeader, linkHeaderOf } from './link-header.ts';

export const UNSENT_PREFIX: Uint8Array = localKey('unsent');

const PEER_BYTES = 4;
const SINCE_BYTES = 8;

export interface UnsentEntry {
  readonly peer: CentreId;
  readonly since: number;
  readonly head: Uint8Array;
}

/** Is told that the mark of a row for a peer has changed. A `since` of 0 means that there is no mark. */
export type UnsentListener = (peer: CentreId, head: Uint8Array, oldSince: number, newSince: number) => void;

export function unsentKey(peer: CentreId, since: number, head: Bytes = EMPTY): Uint8Array {
  const key = pooledBytes(UNSENT_PREFIX.length + PEER_BYTES + SINCE_BYTES + head.length);
  const at = copyInto(key, 0, UNSENT_PREFIX);
  writeU32(key, at, peer);
  writeStamp(key, at + PEER_BYTES, since);
  copyInto(key, at + PEER_BYTES + SINCE_BYTES, head);
  return key;
}

/** `head` is a view into `key`. */
export function readUnsentKey(key: Uint8Array): UnsentEntry {
  const at = UNSENT_PREFIX.length;
  return {
    peer: readU32(key, at),
    since: readStamp(key, at + PEER_BYTES),
    head: key.subarray(at + PEER_BYTES + SINCE_BYTES),
  };
}

export const garbageIndex: DeadlineIndex = {
  prefix: localKey('cuts'),
  of: 'garbage',
  dueMs: (head) => garbageDueMs(head, linkHeaderOf(head)),
};

/**
 * Returns the floor at which the entries of a key that readers do not see may be cut, or 0 if there are none. The key
 * has either expired, or it has lost all its elements and kept only a concurrent change of its deadline.
 */
export function endsAt({ digest, deadlineMs, clock, kinds, shownKind }: LinkHeader): number {
  const hasElements = kinds.some(({ kind, count }) => kind === shownKind && count > 0);
  if (hasElements) return deadlineMs * STAMPS_PER_MS;
  return digest === 0 ? 0 : clock;
}

/** Returns the floor, rounded up to ms, at which the garbage collector has work in this row, or 0 if it has none. */
function garbageDueMs(head: Head | undefined, header: LinkHeader | undefined): number {
  if (head === undefined || header === undefined) return 0;
  if (header.adoptedAt !== 0) return 1;
  // A cut is removed only after it has been sent. The write that clears the mark puts the row into the index.
  const cutsAt = header.garbageAt < header.unsentSince ? header.garbageAt : 0;
  const endAt = isAbsentType(head.type) ? endsAt(header) : 0;
  const dueAt = cutsAt === 0 || endAt === 0 ? cutsAt + endAt : Math.min(cutsAt, endAt);
  return Math.ceil(dueAt / STAMPS_PER_MS);
}

/** A change of an unsent mark. */
export interface MarkChange {
  readonly peer: CentreId;
  readonly head: Uint8Array;
  readonly oldSince: number;
  readonly newSince: number;
}

/**
 * Updates the index entries of the row with this head key, whose head changes from `before` to `after`. Appends the
 * changes of its marks to `changes`.
 */
export function indexLinkedRow(
  batch: Batch,
  first: FirstDue,
  row: { readonly head: Uint8Array; readonly before: Head | undefined; readonly after: Head },
  changes: MarkChange[] = [],
): void {
  const { head, before, after } = row;
  const [old, now] = [linkHeaderOf(before), linkHeaderOf(after)];
  const moveMark = (peer: CentreId, oldSince: number, newSince: number): void => {
    if (oldSince === newSince) return;
    if (oldSince !== 0) batch.delete(unsentKey(peer, oldSince, head));
    if (newSince !== 0) batch.put(unsentKey(peer, newSince, head), EMPTY);
    changes.push({ peer, head, oldSince, newSince });
  };
  for (const { peer, since } of old?.marks ?? []) moveMark(peer, since, now?.markOf(peer)?.since ?? 0);
  for (const { peer, since } of now?.marks ?? []) if (old?.markOf(peer) === undefined) moveMark(peer, 0, since);
  const [oldDueMs, dueMs] = [garbageDueMs(before, old), garbageDueMs(after, now)];
  if (oldDueMs === dueMs) return;
  moveEntry(batch, garbageIndex, oldDueMs, dueMs, head, head.length);
  if (dueMs !== 0 && dueMs < first.garbage) first.garbage = dueMs;
}
