/**
 * Queues the requests at this node that wait for a transaction's lock on a row. The write that removes a lock usually
 * runs at the row's coordinator, so the coordinator can wake the requests that wait there. If another node
 * has become the coordinator, they are woken when its write reaches this replica. That may never happen, so each wait has a timeout.
 */

import { type ClusterView, worthWaitingMs } from '../../cluster/cluster-view.ts';
import { MIN_PATIENCE_MS } from '../../cluster/peer-timing.ts';
import type { Timer, Timers } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isSameLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import { Emitter } from '../../util/emitter.ts';

/**
 * How long a request waits, in patiences with the farthest member (cluster/peer-delays.ts). After that, the lock's
 * transaction record is read to find out whether the lock can be removed. A request that timed out too early would lose
 * its place in the queue, and requests from a nearer node could starve it.
 */
const PATIENCES = {
  /** The request waits for the lock's transaction to commit and to write the row. */
  transaction: 3,
  /** The request waits only for a write in flight that removes the lock. */
  write: 2,
} as const;

/**
 * A lock of this age, in patiences, may be the late effect of a hedged request, whose transaction has ended and will never
 * remove it. That is looked into at once, while the request keeps its place in the queue. For a lock that is only older than a
 * transaction should be, it is after one patience.
 */
const LEFTOVER_PATIENCES = 8;

/** How much longer a request waits if this node has begun to remove the lock. That write normally wakes it far earlier. */
const RELEASE_MS = 500;

interface Waiter {
  /** Undefined if the request has queued behind others without looking at the row. */
  readonly lock: RowLock | undefined;
  readonly ended: (isWoken: boolean) => void;
  timer: Timer | undefined;
}

export interface Holders {
  /** Whether it is no use waiting for the node that took the lock. */
  isGone(lock: RowLock): boolean;
  /** Begins to find out whether that node is late. */
  probe(lock: RowLock): void;
  /** Returns how long ago the lock's attempt began, if the clocks agree. */
  ageMs(lock: RowLock): number;
}

/** Is told of each wait as it begins. */
type Observe = (row: RowName, ended: Promise<boolean>) => unknown;

type Seen = (lock: RowLock | undefined) => void;

/** Reports the lock on this replica's copy of a row, but only while another node coordinates the row. */
export interface LocksElsewhere {
  /** Does so now, if the copy is in memory. */
  look(row: RowName, seen: Seen): void;
  /** Does so after each write, until the returned function is called. */
  follow(row: RowName, seen: Seen): (() => void) | undefined;
}

export class LockWaiters {
  readonly onOldLock = new Emitter<[row: RowName, lock: RowLock]>();
  private readonly timers: Pick<Timers, 'after'>;
  private readonly view: Pick<ClusterView, 'topology' | 'isHealthy' | 'isLate' | 'patienceMs' | 'onLateness'>;
  private readonly holders: Holders;
  private readonly rows = new Map<RowName, Waiter[]>();
  /** The rows with waiters whose lock this node is removing. */
  private readonly releasing = new Set<RowName>();
  private readonly observe: Observe;
  private readonly elsewhere: LocksElsewhere | undefined;
  private readonly unfollow = new Map<RowName, (() => void) | undefined>();

  constructor(
    timers: LockWaiters['timers'],
    view: LockWaiters['view'],
    holders: Holders,
    observe: Observe = () => undefined,
    elsewhere?: LocksElsewhere,
  ) {
    this.elsewhere = elsewhere;
    this.observe = observe;
    this.timers = timers;
    this.view = view;
    this.holders = holders;
    view.onLateness(() => {
      for (const [row, waiters] of this.rows)
        if (waiters.some(({ lock }) => this.isAbandoned(row, lock))) this.endAll(row, false);
    });
  }

  /**
   * Resolves to true when a lock on the row is released. Resolves to false after a timeout, or as soon as the holder of
   * `lock` is late. `leftMs` is the request's time.
   */
  wait(row: RowName, awaited: keyof typeof PATIENCES, leftMs: number, lock: RowLock | undefined): Promise<boolean> {
    if (this.isAbandoned(row, lock)) return Promise.resolve(false);
    const { timers, view } = this;
    const members = view.topology?.members.map(({ id }) => id) ?? [];
    // Half of the time is kept for resolving the lock, in case its node has died.
    const patienceMs = Math.ceil(
      Math.max(MIN_PATIENCE_MS, Math.min(worthWaitingMs(view, members), leftMs / 2 / PATIENCES[awaited])),
    );
    if (lock !== undefined && !this.has(row)) {
      const ageMs = this.holders.ageMs(lock);
      // The transaction has had its time already, so its node is suspect from the start.
      if (ageMs > PATIENCES.transaction * patienceMs) this.holders.probe(lock);
      if (ageMs > LEFTOVER_PATIENCES * patienceMs) this.onOldLock.emit(row, lock);
    }
    const ended = new Promise<boolean>((resolve) => {
      const waiter: Waiter = { lock, ended: resolve, timer: undefined };
      const waiters = this.rows.get(row);
      if (waiters === undefined) this.rows.set(row, [waiter]);
      else waiters.push(waiter);
      const giveUp = (): void => {
        this.leave(row, waiter);
        resolve(false);
      };
      const timeOut = (): void => {
        if (this.releasing.has(row)) waiter.timer = timers.after(RELEASE_MS, giveUp);
        else giveUp();
      };
      waiter.timer = timers.after(patienceMs, () => {
        if (lock !== undefined) this.holders.probe(lock);
        const isFirst = lock !== undefined && this.rows.get(row)?.[0] === waiter;
        if (isFirst && this.holders.ageMs(lock) > PATIENCES.transaction * patienceMs) this.onOldLock.emit(row, lock);
        waiter.timer = timers.after((PATIENCES[awaited] - 1) * patienceMs, timeOut);
        this.followElsewhere(row);
      });
    });
    this.observe(row, ended);
    return ended;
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
    this.endAll(row, true);
  }

  /** This costs a lookup for each write of the row, so it begins only once a wait has lasted. */
  private followElsewhere(row: RowName): void {
    if (this.unfollow.has(row)) return;
    const written = (now: RowLock | undefined): void => {
      const isAwaited = ({ lock }: Waiter): boolean => lock !== undefined && now !== undefined && isSameLock(lock, now);
      if (this.rows.get(row)?.some(isAwaited) === false) this.wake(row);
    };
    this.unfollow.set(row, this.elsewhere?.follow(row, written));
    this.elsewhere?.look(row, written);
  }

  private close(row: RowName): void {
    this.rows.delete(row);
    this.releasing.delete(row);
    this.unfollow.get(row)?.();
    this.unfollow.delete(row);
  }

  private endAll(row: RowName, isWoken: boolean): void {
    const waiters = this.rows.get(row);
    if (waiters === undefined) return;
    this.close(row);
    for (const waiter of waiters) {
      waiter.timer?.cancel();
      waiter.ended(isWoken);
    }
  }

  private isAbandoned(row: RowName, lock: RowLock | undefined): boolean {
    return lock !== undefined && !this.releasing.has(row) && this.holders.isGone(lock);
  }

  private leave(row: RowName, waiter: Waiter): void {
    const left = (this.rows.get(row) ?? []).filter((each) => each !== waiter);
    if (left.length > 0) this.rows.set(row, left);
    else this.close(row);
  }
}
