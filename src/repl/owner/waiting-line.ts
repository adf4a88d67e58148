/** Requests that wait for a journal to go on or to be closed. */

import type { Timer, Timers } from '../../env/env.ts';

/**
 * How long, in ms, they wait before the journal has to be closed. The writer tells what became of an entry at once, but a
 * machine may be busy.
 */
const PATIENCE_MS = 150;

/** How long, in ms, they wait at most: their coordinators have given up by then. */
const MAX_MS = 1_000;

/** One of the two is called, once. */
export interface Waiter {
  /** Handles the request again from the start. */
  again(): void;
  giveUp(): void;
}

export class WaitingLine {
  private readonly timers: Pick<Timers, 'after'>;
  private readonly insist: () => void;
  private waiting: Waiter[] = [];
  private timer: Timer | undefined = undefined;
  private serving: Promise<void> | undefined = undefined;

  /** `insist` has the journal closed. */
  constructor(timers: Pick<Timers, 'after'>, insist: () => void) {
    this.timers = timers;
    this.insist = insist;
  }

  add(waiter: Waiter): void {
    this.waiting.push(waiter);
    this.timer ??= this.timers.after(PATIENCE_MS, () => this.lookAfter(PATIENCE_MS));
  }

  private lookAfter(waitedMs: number): void {
    this.timer = undefined;
    if (this.waiting.length === 0) return;
    if (waitedMs >= MAX_MS) {
      for (const waiter of this.take()) waiter.giveUp();
      return;
    }
    this.insist();
    this.timer = this.timers.after(waitedMs, () => this.lookAfter(2 * waitedMs));
  }

  private take(): readonly Waiter[] {
    const { waiting } = this;
    this.waiting = [];
    return waiting;
  }

  /** All run again; those that have to wait on come back. */
  takeUp(): void {
    if (this.waiting.length > 0) for (const waiter of this.take()) waiter.again();
  }

  /** Takes all up in the next microtask. undefined: nobody waits. */
  served(): Promise<void> | undefined {
    if (this.waiting.length === 0) return undefined;
    this.serving ??= Promise.resolve().then(() => {
      this.serving = undefined;
      this.stopTimer();
      this.takeUp();
    });
    return this.serving;
  }

  /** Those that come from now on wait as long as the first did. */
  stopTimer(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }
}
