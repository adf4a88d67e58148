/**
 * Works out a time before which every acknowledged write is in the entries that have been read. The ends of the logs do
 * not suffice, because a transaction may be acknowledged before it has written its rows. No two clocks are compared.
 */

/** A read that has reached the ends of the logs. */
export interface LogEnds {
  /** When the read began, by this node's monotonic clock. */
  readonly atMs: number;
  /** The highest stamp that any member had issued or seen. */
  readonly newest: number;
  /** The stamp of the oldest transaction with unwritten rows. */
  readonly unwrittenSince: number;
}

export class Completeness {
  atMs: number | undefined = undefined;
  /** The oldest read whose transactions have not all been written. */
  private waiting: LogEnds | undefined = undefined;

  reachEnds(ends: LogEnds): void {
    for (const read of [this.waiting ?? ends, ends]) {
      this.waiting = read;
      if (ends.unwrittenSince <= read.newest) return;
      this.atMs = read.atMs;
    }
    this.waiting = undefined;
  }
}
