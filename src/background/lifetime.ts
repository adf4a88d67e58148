/** How a part is stopped (docs/design/background.md). Invariant: once its lifetime is over, none of its timers fires. */

import type { Timer, Timers } from '../env/env.ts';

export class Lifetime {
  private readonly owned = new Set<Timer>();
  private hasEnded = false;

  /** A part checks this where an answer or a promise can arrive after its end. */
  get isOver(): boolean {
    return this.hasEnded;
  }

  end(): void {
    this.hasEnded = true;
    for (const timer of this.owned) timer.cancel();
    this.owned.clear();
  }

  /** Cancels a periodic timer or a job at the end. It is remembered until then, so use `after` for a single delay. */
  own(timer: Timer): void {
    if (this.hasEnded) timer.cancel();
    else this.owned.add(timer);
  }

  /** Like `Timers.after`, but the callback does not run after the end. */
  after(timers: Pick<Timers, 'after'>, delayMs: number, callback: () => void): Timer {
    const timer = timers.after(delayMs, () => {
      this.owned.delete(timer);
      callback();
    });
    this.own(timer);
    return {
      cancel: () => {
        this.owned.delete(timer);
        timer.cancel();
      },
    };
  }
}
