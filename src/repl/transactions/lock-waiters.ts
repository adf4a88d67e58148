/**
 * Queues the requests at this node that wait for a transaction's lock on a row. The write that removes a lock usually
 * runs at the row's coordinator, so the coordinator can wake the requests that wait there. Each wait has a timeout,
 * because another node may remove the lock instead.
 */

import { MAX_DISTANT_RTT_MS } from '../../cluster/bus-silence.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { Timer, Timers } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';

/**
 * How long a request waits for a row's lock to be released. After that, the lock's transaction record is read to find
 * out whether the lock can be removed.
 */
const LOCK_WAIT_MS = 30;

/**
 * How many round trips to the farthest member are added to `LOCK_WAIT_MS`, by what the request waits for. A request that
 * timed out too early would lose its place in the queue, and requests from a nearer node could starve it.
 */
const ROUND_TRIPS = {
  /** The request waits for the lock's transaction to commit and to write the row. */
  transaction: 6,
  /** The request waits only for a write in flight that removes the lock. */
  write: 2,
} as const;

/** How much longer a request waits if this node has begun to remove the lock. That write normally wakes it far earlier. */
const RELEASE_MS = 500;

interface Waiter {
  readonly ended: (isWoken: boolean) => void;
  timer: Timer | undefined;
}

export class LockWaiters {
  private readonly timers: Timers;
  private readonly view: Pick<ClusterView, 'topology' | 'isHealthy' | 'rttMs'>;
  private readonly rows = new Map<RowName, Waiter[]>();
  /** The rows with waiters whose lock this node is removing. */
  private readonly releasing = new Set<RowName>();

  constructor(timers: Timers, view: LockWaiters['view']) {
    this.timers = timers;
    this.view = view;
  }

  /** Resolves to true when a lock on the row is released, or to false after a timeout. `leftMs` is the request's time. */
  wait(row: RowName, awaited: keyof typeof ROUND_TRIPS, leftMs: number): Promise<boolean> {
    // Half of the time is kept for resolving the lock, in case its node has died.
    const maxMs =
      LOCK_WAIT_MS +
      Math.min(Math.floor(ROUND_TRIPS[awaited] * this.longestRttMs()), Math.max(0, Math.floor(leftMs / 2)));
    return new Promise((resolve) => {
      const waiter: Waiter = { ended: resolve, timer: undefined };
      const waiters = this.rows.get(row);
      if (waiters === undefined) this.rows.set(row, [waiter]);
      else waiters.push(waiter);
      const giveUp = (): void => {
        this.leave(row, waiter);
        resolve(false);
      };
      waiter.timer = this.timers.after(maxMs, () => {
        if (this.releasing.has(row)) waiter.timer = this.timers.after(RELEASE_MS, giveUp);
        else giveUp();
      });
    });
  }

  /** Whether any request is waiting for the row. */
  has(row: RowName): boolean {
    return this.rows.has(row);
  }

  /** Keeps the queue in order while the lock is removed. A request that timed out now would overtake earlier ones. */
  noteRelease(row: RowName): void {
    if (this.rows.has(row)) this.releasing.add(row);
  }

  /** Wakes all requests that wait for the row, in order of arrival. */
  wake(row: RowName): void {
    const waiters = this.rows.get(row);
    if (waiters === undefined) return;
    this.rows.delete(row);
    this.releasing.delete(row);
    for (const waiter of waiters) {
      waiter.timer?.cancel();
      waiter.ended(true);
    }
  }

  /** Members of this data centre count too, because a slow network starves a request wherever its nodes are. */
  private longestRttMs(): number {
    const { view } = this;
    let longest = 0;
    for (const { id } of view.topology?.members ?? []) {
      const rttMs = view.rttMs(id);
      if (rttMs > longest && Number.isFinite(rttMs) && view.isHealthy(id)) longest = rttMs;
    }
    return Math.min(longest, MAX_DISTANT_RTT_MS);
  }

  private leave(row: RowName, waiter: Waiter): void {
    const left = (this.rows.get(row) ?? []).filter((each) => each !== waiter);
    if (left.length > 0) this.rows.set(row, left);
    else {
      this.rows.delete(row);
      this.releasing.delete(row);
    }
  }
}
