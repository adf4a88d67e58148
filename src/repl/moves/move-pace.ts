/**
 * Throttles all moves that a node drives. Short bursts of work alternate with pauses, so that clients never wait long
 * behind a move, either here or at the replicas that it reads from.
 */

import { monotonicMs, type Env } from '../../env/env.ts';

/**
 * The throttle lets a move work in bursts of about half a millisecond. These are the costs of copying one row and of
 * listing one page of rows, as fractions of a burst.
 */
export const stepCost = { COPY: 1 / 12, PAGE: 1 } as const;

/**
 * The throttle pauses after each burst of work. This is the length of the pause as a fraction of the burst's duration.
 */
const PAUSE_SHARE = 0.5;
const MIN_PAUSE_MS = 1;

interface Step {
  readonly cost: number;
  readonly begin: () => void;
}

export class MovePace {
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly waiting: Step[] = [];
  private isPaused = false;

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.env = env;
  }

  /**
   * Calls `begin` once all steps that were added earlier have begun and the throttle allows it, which may be
   * immediately.
   */
  add(cost: number, begin: () => void): void {
    this.waiting.push({ cost, begin });
    this.proceed();
  }

  private proceed(): void {
    const { waiting } = this;
    if (this.isPaused || waiting.length === 0) return;
    const { clock, timers } = this.env;
    const beganMs = monotonicMs(clock);
    this.isPaused = true;
    let count = 0;
    for (let spent = 0; spent < 1 && count < waiting.length;) spent += (waiting[count++] as Step).cost;
    for (const { begin } of waiting.splice(0, count)) begin();
    timers.after(Math.max(MIN_PAUSE_MS, PAUSE_SHARE * (monotonicMs(clock) - beganMs)), () => {
      this.isPaused = false;
      this.proceed();
    });
  }
}
