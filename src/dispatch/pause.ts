/**
 * Commands of clients wait until a pause is over: all commands or only writes, by CLIENT PAUSE; or writes for a moment,
 * while a backup fixes what it will contain (`hold`); or writes for good, after a cut-over (closure.ts). The first two end
 * by themselves, and none shortens another.
 *
 * Invariant: `mode` is `none` once all are over and a timer or `end` has run; all waiters were released then.
 */

import type { Env, Timer } from '../env/env.ts';

export type PauseMode = 'none' | 'write' | 'all';

export class Pause {
  mode: PauseMode = 'none';
  /** What CLIENT PAUSE asked for. */
  asked: PauseMode = 'none';
  untilMs = 0;
  /** 0 unless a cut-over has closed the node. */
  closedUntilMs = 0;
  /** The node stops, so a pause that is on will never end. Nothing waits for it, and what it holds back must not run. */
  isFinal = false;
  private readonly env: Env;
  private timer: Timer | undefined = undefined;
  private holdTimer: Timer | undefined = undefined;
  private waiters = new Map<object, () => void>();

  constructor(env: Env) {
    this.env = env;
  }

  /** Starts a pause, or changes the present one. `untilMs` since 1970. */
  begin(mode: 'write' | 'all', untilMs: number): void {
    this.timer?.cancel();
    this.asked = mode;
    this.untilMs = untilMs;
    this.judge();
    // Node's timers take 31 bits; a longer pause is renewed.
    const delayMs = Math.min(Math.max(untilMs - this.env.clock.wallMs(), 0), 2 ** 31 - 1);
    this.timer = this.env.timers.after(delayMs, () => {
      if (this.env.clock.wallMs() >= this.untilMs) this.end();
      else this.begin(mode, untilMs);
    });
  }

  end(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.asked = 'none';
    this.judge();
  }

  closeUntil(untilMs: number): void {
    this.closedUntilMs = untilMs;
    this.judge();
  }

  /** Called when the node stops. */
  makeFinal(): void {
    this.timer?.cancel();
    this.release();
    this.isFinal = true;
    this.wake();
  }

  /** Holds back writes for `ms` milliseconds from now at most. */
  hold(ms: number): void {
    this.holdTimer?.cancel();
    this.holdTimer = this.env.timers.after(ms, () => void this.release());
    this.judge();
  }

  /** Ends `hold`. Returns false if it had already timed out. */
  release(): boolean {
    const wasHeld = this.holdTimer !== undefined;
    this.holdTimer?.cancel();
    this.holdTimer = undefined;
    this.judge();
    return wasHeld;
  }

  /** Whether only `hold` is on, of which clients know nothing. */
  get isHold(): boolean {
    return this.asked === 'none' && this.closedUntilMs === 0;
  }

  /** Settles when the pause is over or final, or when `waiter` is dropped. */
  over(waiter: object = {}): Promise<void> {
    if (this.mode === 'none' || this.isFinal) return Promise.resolve();
    return new Promise((resolve) => this.waiters.set(waiter, resolve));
  }

  drop(waiter: object): void {
    this.waiters.get(waiter)?.();
    this.waiters.delete(waiter);
  }

  get waiting(): number {
    return this.waiters.size;
  }

  private judge(): void {
    const before = this.mode;
    const holdsWrites = this.holdTimer !== undefined || this.closedUntilMs > 0;
    this.mode = this.asked === 'none' && holdsWrites ? 'write' : this.asked;
    // Waiting commands check again, since a pause of all commands may have become one of writes.
    if (this.mode !== before && before !== 'none') this.wake();
  }

  private wake(): void {
    const { waiters } = this;
    this.waiters = new Map();
    for (const release of waiters.values()) release();
  }
}
