/**
 * Requests at this node that wait for a transaction's lock on a row, in order of arrival: a lock is usually removed
 * here, where the row is coordinated. Waits are bounded, since a lock may also end elsewhere.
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

  /** True: a lock on the row is gone; false: the time is over. */
  wait(row: RowName, mostMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const waiter: Waiter = { ended: resolve, timer: undefined };
      const waiters = this.rows.get(row);
      if (waiters === undefined) this.rows.set(row, [waiter]);
      else waiters.push(waiter);
      waiter.timer = this.timers.after(mostMs, () => {
        this.leave(row, waiter);
        resolve(false);
      });
    });
  }

  /** Whether anybody waits for the row. */
  has(row: RowName): boolean {
    return this.rows.has(row);
  }

  /** A lock on the row is gone: all may try, in order. */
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
