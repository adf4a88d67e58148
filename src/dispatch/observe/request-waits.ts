/**
 * What requests have lately waited for. Those who wait note it here, and only a request that turns out to be slow looks
 * its waits up. So a request that does not wait costs nothing.
 */

import type { Clock } from '../../env/env.ts';

const KEPT_WAITS = 2_048;

export type WaitKind = 'queue' | 'disk' | 'lock';

/** A client's id, or a key: a lock is often awaited by code that serves several clients at once. */
export type Waiter = number | string;

interface Wait {
  readonly kind: WaitKind;
  readonly waiter: Waiter;
  readonly fromUs: number;
  readonly toUs: number;
}

export class RequestWaits {
  private readonly clock: Clock;
  private readonly ring: Wait[] = [];
  private next = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Notes a wait that ends now. */
  note(kind: WaitKind, waiter: Waiter, fromUs: number): void {
    this.ring[this.next] = { kind, waiter, fromUs, toUs: this.clock.monotonicUs() };
    this.next = (this.next + 1) % KEPT_WAITS;
  }

  /** Notes a wait that lasts until the promise settles, and returns the promise. */
  during<T>(kind: WaitKind, waiter: Waiter, promise: Promise<T>): Promise<T> {
    const fromUs = this.clock.monotonicUs();
    const end = (): void => this.note(kind, waiter, fromUs);
    promise.then(end, end);
    return promise;
  }

  /** Divides the time since `fromUs` among the waits of these waiters. Where waits overlap, the earlier one counts. */
  since(fromUs: number, waiters: ReadonlySet<Waiter>): Record<WaitKind, number> {
    const spent = { queue: 0, disk: 0, lock: 0 };
    const waits = this.ring.filter(({ toUs, waiter }) => toUs > fromUs && waiters.has(waiter));
    let atUs = fromUs;
    for (const wait of waits.sort((a, b) => a.fromUs - b.fromUs)) {
      spent[wait.kind] += Math.max(0, wait.toUs - Math.max(atUs, wait.fromUs));
      atUs = Math.max(atUs, wait.toUs);
    }
    return spent;
  }
}
