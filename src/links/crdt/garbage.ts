/**
 * The background work on one linked row. The floor proves that every centre has every change up to it, and that no older
 * state is accepted any more. So a cut up to the floor has done its work, and a deadline up to it can no longer be
 * extended by a write that was made in time. But a later write may have replaced that deadline, and entries that followed
 * it may have arrived first. So an expired key is deleted only when the floor has passed all its stamps.
 */

import { elementKind } from '../../keyspace/linked/link-header.ts';
import { endsAt } from '../../keyspace/linked/link-index.ts';
import { collectEntries, garbageAt } from './entries.ts';
import { SINGLE_KINDS } from './kinds.ts';
import type { LinkedElement, LinkedRow } from './linked-row.ts';

/** One write looks at this many elements of a collection. */
const SLICE_ELEMENTS = 1_000;

/** Does the next slice of the work that is due at this floor. Returns false if there was none. Throws `Miss`. */
export function tidy(linked: LinkedRow, floor: number): boolean {
  const { header, row } = linked;
  const endAt = row.live ? 0 : endsAt(header);
  // The row's own cuts stay until they have been sent, even if they are older than the floor.
  const limit = Math.min(floor, header.unsentSince - 1);
  if (endAt !== 0 && Math.max(endAt, header.clock) <= floor) linked.clear();
  else if (header.adoptedAt !== 0) linked.adopt(SLICE_ELEMENTS);
  else if (header.garbageAt !== 0 && header.garbageAt <= limit) collect(linked, limit);
  else return false;
  return true;
}

function collect(linked: LinkedRow, floor: number): void {
  const { header } = linked;
  /** Returns the floor that the element's remaining garbage waits for, or 0. */
  const shrink = (element: LinkedElement): number => {
    const entries = collectEntries(element.entries, floor);
    // The causal context of removed siblings stays for as long as the row.
    if (entries.length < element.entries.length && element.kind !== elementKind.SIBLINGS)
      linked.shrink(element, entries);
    return garbageAt(entries);
  };
  const waiting = SINGLE_KINDS.map((kind) => shrink(linked.load(kind)));
  const log = linked.logAfter(header.garbageAfter, SLICE_ELEMENTS);
  // The log is in the order of change, so the elements after one that must wait would mostly have to wait too.
  let logWaitsFor = 0;
  for (const { position, id } of log) {
    logWaitsFor = shrink(linked.loadId(id));
    if (logWaitsFor !== 0) break;
    header.garbageAfter = position;
  }
  if (logWaitsFor === 0 && log.length === SLICE_ELEMENTS) logWaitsFor = header.garbageAt;
  else if (logWaitsFor === 0) header.garbageAfter = header.position;
  header.clears = header.clears.filter(({ position }) => position > header.garbageAfter);
  header.garbageAt = [...waiting, logWaitsFor].reduce((a, b) => (a === 0 || (b !== 0 && b < a) ? b : a));
}
