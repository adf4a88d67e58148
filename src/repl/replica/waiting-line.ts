/** A queue of requests that wait for a journal's pending entry to be resolved, or for the journal to be closed. */

import type { Timer, Timers } from '../../env/env.ts';

/**
 * How long requests wait for a lease's journal before the replica asks for the journal to be closed, which ends the
 * lease. The leaseholder normally reports the outcome of an entry at once, and this delay allows for its machine being
 * busy. The replica asks again at the same interval, since a request that joins the queue later must not wait longer.
 */
const CLOSE_AFTER_MS = 150;

/**
 * Requests that have waited this long for a journal are refused when the timer next fires, because their senders have
 * given up by then.
 */
const MAX_WAIT_MS = 1_000;

/** A request that waits for a journal. Exactly one of the two methods is called, once. */
export interface Waiter {
  /** Handles the request again from the start. */
  again(): void;
  giveUp(): void;
}

export class WaitingLine {
  private readonly timers: Pick<Timers, 'after'>;
  private readonly requestClose: (waitedMs: number) => void;
  private readonly closeAfterMs: number;
  private waiting: Waiter[] = [];
  private timer: Timer | undefined = undefined;
  private serving: Promise<void> | undefined = undefined;

  /**
   * `remoteRttMs` is the round-trip time to another data centre. It is added to the timeout, because the leaseholder
   * needs one round trip before it can report that an entry is chosen.
   */
  constructor(timers: Pick<Timers, 'after'>, remoteRttMs: number, requestClose: (waitedMs: number) => void) {
    this.closeAfterMs = CLOSE_AFTER_MS + remoteRttMs;
    this.timers = timers;
    this.requestClose = requestClose;
  }

  add(waiter: Waiter): void {
    this.waiting.push(waiter);
    this.timer ??= this.timers.after(this.closeAfterMs, () => this.onTimeout(this.closeAfterMs));
  }

  private onTimeout(waitedMs: number): void {
    this.timer = undefined;
    if (this.waiting.length === 0) return;
    if (waitedMs >= MAX_WAIT_MS) {
      for (const waiter of this.take()) waiter.giveUp();
      return;
    }
    this.requestClose(waitedMs);
    this.timer = this.timers.after(this.closeAfterMs, () => this.onTimeout(waitedMs + this.closeAfterMs));
  }

  private take(): readonly Waiter[] {
    const { waiting } = this;
    this.waiting = [];
    return waiting;
  }

  /** Runs all waiting requests again. A request that still has to wait adds itself to the queue again. */
  takeUp(): void {
    if (this.waiting.length > 0) for (const waiter of this.take()) waiter.again();
  }

  /**
   * Runs all waiting requests again in the next microtask, and resolves once they have run. Returns undefined if no
   * request is waiting.
   */
  served(): Promise<void> | undefined {
    if (this.waiting.length === 0) return undefined;
    this.serving ??= Promise.resolve().then(() => {
      this.serving = undefined;
      this.stopTimer();
      this.takeUp();
    });
    return this.serving;
  }

  /** Cancels the timeout, so that the next request to be added gets the full waiting time. */
  stopTimer(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }
}
