/**
 * Queues the requests at this node that wait for a transaction's lock on a row. The write that removes a lock usually
 * runs at the row's coordinator, so the coordinator can wake the requests that wait there. Each wait has a timeout,
 * because another node may remove the lock instead.
 */

import type { Timer, Timers } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';

interface Waiter {
  readonly ended: (isWoken: boolean) => void;
  timer: Timer | undefined;
}

export class LockWaiters {
  private readonly timers: Timers;
  private readonly rows = new Map<RowName, Waiter[]>();

  constructor(timers: Timers) {
    this.timers = timers;
  }

  /** Resolves to true when a lock on the row is released, or to false after `maxMs`. */
  wait(row: RowName, maxMs: number): Promise<boolean> {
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
