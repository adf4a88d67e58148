import { monotonicMs, type Env, type Timer } from '../env/env.ts';

/** The timer of a state machine that says when it wants to be woken (`wakeAtMs`). */
export class WakeTimer {
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly wake: () => void;
  private timer: Timer | undefined = undefined;
  private timerAtMs = Number.POSITIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'timers'>, wake: () => void) {
    this.env = env;
    this.wake = wake;
  }

  /** Calls `wake` at this time on the monotonic clock, unless an earlier call is already scheduled. */
  wakeAt(wantedMs: number): void {
    if (wantedMs >= this.timerAtMs) return;
    this.timer?.cancel();
    this.timerAtMs = wantedMs;
    const delayMs = Math.max(0, Math.ceil(wantedMs - monotonicMs(this.env.clock)));
    this.timer = this.env.timers.after(delayMs, () => {
      this.timerAtMs = Number.POSITIVE_INFINITY;
      this.wake();
    });
  }

  cancel(): void {
    this.timer?.cancel();
  }
}
