/**
 * Ends a slice of work by the real time. Slices are sized by estimates, but a step takes ten times as long if its blocks are not
 * cached or its code is not optimized yet. Simulations have no real time, and so stay deterministic.
 */

import { activity } from './activity.ts';

const MAX_SLICE_MS = 2;

/** Reading the clock costs as much as a short step. Work with fewer steps never reads it. */
const STEPS_PER_READING = 16;

export class SliceTimer {
  private steps = 0;
  private endMs = Number.POSITIVE_INFINITY;
  private isOver = false;

  /** Counts a step, and returns whether the slice has taken too long. */
  step(): boolean {
    if (++this.steps % STEPS_PER_READING === 0) {
      const nowMs = activity.nowMs();
      this.endMs = Math.min(this.endMs, nowMs + MAX_SLICE_MS);
      this.isOver = nowMs >= this.endMs;
    }
    return this.isOver;
  }

  restart(): void {
    this.endMs = Number.POSITIVE_INFINITY;
    this.isOver = false;
  }
}
