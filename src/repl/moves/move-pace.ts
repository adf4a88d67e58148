/**
 * The pace of all moves that a node drives: a little work, then a pause, so that no client waits long behind them, here or at the
 * owners that are asked.
 */

import { monotonicMs, type Env } from '../../env/env.ts';

/** What the steps of a move cost, as shares of what is begun between two pauses: about half a millisecond of work. */
export const stepCost = { COPY: 1 / 12, PAGE: 1 } as const;

/** A pause, as a share of the work before it. */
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

  /** Calls `begin` after all steps that were added before, perhaps at once. */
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
