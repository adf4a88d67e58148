/**
 * Queues the requests at this node that wait for a transaction's lock on a row. The write that removes a lock usually
 * runs at the row's coordinator, so the coordinator can wake the requests that wait there. Each wait has a timeout,
 * because another node may remove the lock instead.
 */

import type { Timer, Timers } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';

/**
 * How long a request waits for a row's lock to be released. After that, the lock's transaction record is read to find
 * out whether the lock can be removed.
 */
const LOCK_WAIT_MS = 30;

/**
 * How many round trips between data centres are added to `LOCK_WAIT_MS`, by what the request waits for. A request that
 * timed out too early would lose its place in the queue, and requests from a nearer node could starve it.
 */
const ROUND_TRIPS = {
  /** The request waits for the lock's transaction to commit and to write the row. */
  transaction: 6,
  /** The request waits only for a write in flight that removes the lock. */
  write: 2,
} as const;

interface Waiter {
  readonly ended: (isWoken: boolean) => void;
  timer: Timer | undefined;
}

export class LockWaiters {
  private readonly timers: Timers;
  private readonly remoteRttMs: () => number;
  private readonly rows = new Map<RowName, Waiter[]>();

  constructor(timers: Timers, remoteRttMs: () => number) {
    this.timers = timers;
    this.remoteRttMs = remoteRttMs;
  }

  /**
   * Resolves to true when a lock on the row is released, or to false after a timeout. `leftMs` is the time left until
   * the request's deadline.
   */
  wait(row: RowName, awaited: keyof typeof ROUND_TRIPS, leftMs: number): Promise<boolean> {
    // The allowance for round trips uses at most half of the request's remaining time. The rest is needed to abort the
    // lock's transaction if its node has died.
    const maxMs =
      LOCK_WAIT_MS + Math.min(ROUND_TRIPS[awaited] * this.remoteRttMs(), Math.max(0, Math.floor(leftMs / 2)));
    return new Promise((resolve) => {
      const waiter: Waiter = { ended: resolve, timer: undefined };
      const waiters = this.rows.get(row);
      if (waiters === undefined) this.rows.set(row, [waiter]);
      else waiters.push(waiter);
      waiter.timer = this.timers.after(maxMs, () => {
        this.leave(row, waiter);
        resolve(false);
      });
    });
  }

  /** Whether any request is waiting for the row. */
  has(row: RowName): boolean {
    return this.rows.has(row);
  }

  /** Wakes all requests that wait for the row, in order of arrival. */
  wake(row: RowName): void {
    const waiters = this.rows.get(row);
    if (waiters === undefined) return;
    this.rows.delete(row);
    for (const waiter of waiters) {
      waiter.timer?.cancel();
      waiter.ended(true);
    }
  }

  private leave(row: RowName, waiter: Waiter): void {
    const left = (this.rows.get(row) ?? []).filter((each) => each !== waiter);
    if (left.length === 0) this.rows.delete(row);
    else this.rows.set(row, left);
  }
}
