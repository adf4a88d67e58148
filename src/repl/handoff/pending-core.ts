/**
 * Decides when the pending writes of each key (keyspace/versions/pending-siblings.ts) are delivered to its register,
 * and when their record may be removed. It is a pure state machine, and pending-writes.ts is its shell.
 *
 * ```
 * write ─▶ unsent ─ a majority is reachable ─▶ sent ─ merged ─▶ forgotten
 *                                               └─ failed or uncertain: sent again, together with all unsent writes
 * ```
 *
 * Invariants:
 * - A key has at most one delivery in flight, and a delivery contains every write of the key that is not known to be
 *   merged. `mergePending` relies on this.
 * - A key's record is removed only when all its writes are known to be merged.
 */

import { retryMs } from '../../background/retry.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { joinPending, type PendingSiblings } from '../../keyspace/versions/pending-siblings.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { assert, must, unreachable } from '../../util/assert.ts';

/** No backlog is delivered while this many deliveries are in flight, which leaves capacity for clients. */
const MAX_IN_FLIGHT = 64;

/** How many keys are examined after a timer event, and after the end of a delivery. */
const EXAMINED_PER_WAKE = 1_024;
const EXAMINED_PER_ANSWER = 4;

export type PendingEvent =
  /** A record that an earlier run has stored. `bytes` is its size. */
  | { readonly kind: 'found'; readonly row: RowName; readonly pending: PendingSiblings; readonly bytes: number }
  /** A new write, after the record that `recordWith` returned has been stored. `bytes` is the size of that record. */
  | { readonly kind: 'write'; readonly row: RowName; readonly write: PendingSiblings; readonly bytes: number }
  | { readonly kind: 'answer'; readonly row: RowName; readonly isMerged: boolean }
  | { readonly kind: 'wake' };

export type PendingEffect =
  /** `isLate` means that the writes have had to wait, so that their key may have been flushed or purged since. */
  | { readonly kind: 'deliver'; readonly row: RowName; readonly pending: PendingSiblings; readonly isLate: boolean }
  | { readonly kind: 'remove'; readonly row: RowName };

/** The writes that no delivery has contained yet. `since` is the stamp of the first. */
interface Unsent extends PendingSiblings {
  readonly since: number;
}

interface Entry {
  /** The writes that the register may or may not have. */
  sent: PendingSiblings | undefined;
  unsent: Unsent | undefined;
  bytes: number;
  isInFlight: boolean;
  isLate: boolean;
  dueMs: number;
}

export class PendingCore {
  /** The size of all records. */
  bytes = 0;
  private readonly entries = new Map<RowName, Entry>();
  /** The position of the round robin over `entries`. */
  private next = this.entries.entries();
  private inFlight = 0;
  private readonly hasMajority: (row: RowName) => boolean;

  constructor(hasMajority: (row: RowName) => boolean) {
    this.hasMajority = hasMajority;
  }

  /** The number of keys with pending writes. */
  get size(): number {
    return this.entries.size;
  }

  rows(): Iterable<RowName> {
    return this.entries.keys();
  }

  pendingOf(row: RowName): PendingSiblings | undefined {
    const entry = this.entries.get(row);
    return entry?.unsent === undefined ? entry?.sent : joinPending(entry.sent, entry.unsent);
  }

  /** Returns what the key's record must contain if `write` is accepted. Changes nothing. */
  recordWith(row: RowName, write: PendingSiblings): PendingSiblings {
    const entry = this.entries.get(row);
    return joinPending(entry?.sent, withWrite(entry?.unsent, write));
  }

  isInFlight(row: RowName): boolean {
    return this.entries.get(row)?.isInFlight === true;
  }

  step(event: PendingEvent, nowMs: number): PendingEffect[] {
    switch (event.kind) {
      case 'found': {
        assert(!this.entries.has(event.row), 'stored pending writes must be loaded before new ones are accepted');
        const entry = this.resized(event.row, event.bytes);
        entry.sent = event.pending;
        entry.isLate = true;
        return [];
      }
      case 'write': {
        const entry = this.resized(event.row, event.bytes);
        entry.unsent = withWrite(entry.unsent, event.write);
        return this.deliver(event.row, entry, nowMs);
      }
      case 'answer':
        return [...this.answered(event.row, event.isMerged, nowMs), ...this.examine(EXAMINED_PER_ANSWER, nowMs)];
      case 'wake':
        return this.examine(EXAMINED_PER_WAKE, nowMs);
      default:
        return unreachable(event);
    }
  }

  /** Returns the key's entry, which is created if necessary, and notes the new size of its record. */
  private resized(row: RowName, bytes: number): Entry {
    let entry = this.entries.get(row);
    if (entry === undefined) {
      entry = { sent: undefined, unsent: undefined, bytes: 0, isInFlight: false, isLate: false, dueMs: 0 };
      this.entries.set(row, entry);
    }
    this.bytes += bytes - entry.bytes;
    entry.bytes = bytes;
    return entry;
  }

  private deliver(row: RowName, entry: Entry, nowMs: number): PendingEffect[] {
    if (entry.isInFlight || entry.dueMs > nowMs) return [];
    if (!this.hasMajority(row)) {
      entry.isLate = true;
      return [];
    }
    const pending = must(this.pendingOf(row), 'a key without pending writes has no entry');
    entry.sent = pending;
    entry.unsent = undefined;
    entry.isInFlight = true;
    this.inFlight++;
    return [{ kind: 'deliver', row, pending, isLate: entry.isLate }];
  }

  private answered(row: RowName, isMerged: boolean, nowMs: number): PendingEffect[] {
    const entry = this.entries.get(row);
    assert(entry?.isInFlight === true, 'only a delivery in flight can be answered');
    entry.isInFlight = false;
    this.inFlight--;
    if (!isMerged) {
      entry.isLate = true;
      entry.dueMs = nowMs + retryMs.DELIVERY;
      return [];
    }
    entry.sent = undefined;
    if (entry.unsent !== undefined) return this.deliver(row, entry, nowMs);
    this.entries.delete(row);
    this.bytes -= entry.bytes;
    return [{ kind: 'remove', row }];
  }

  /** Starts the deliveries that are due among the next `count` keys. */
  private examine(count: number, nowMs: number): PendingEffect[] {
    const effects: PendingEffect[] = [];
    for (let left = Math.min(count, this.entries.size); left > 0 && this.inFlight < MAX_IN_FLIGHT; left--) {
      const [row, entry] = this.next.next().value ?? this.startOver();
      for (const effect of this.deliver(row, entry, nowMs)) effects.push(effect);
    }
    return effects;
  }

  private startOver(): [RowName, Entry] {
    this.next = this.entries.entries();
    return must(this.next.next().value, 'there is a key to examine');
  }
}

/**
 * Adds a write to the unsent ones. If it supersedes one of them, that one's dot is forgotten, because no register can
 * have its value. So the record does not grow with the number of writes in a partition.
 */
function withWrite(unsent: Unsent | undefined, write: PendingSiblings): Unsent {
  assert(unsent === undefined || unsent.newest.stamp < write.newest.stamp, 'the dots of pending writes must ascend');
  const since = unsent?.since ?? write.newest.stamp;
  const { newest, siblings } = joinPending(unsent, write);
  const isNeeded = (dot: Version): boolean =>
    dot.actor !== newest.actor || dot.stamp < since || siblings.values.some((each) => equalVersions(each.dot, dot));
  return { since, newest, siblings: { ...siblings, dots: siblings.dots.filter(isNeeded) } };
}
