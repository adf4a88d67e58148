/** What the steps of placement share. */

import type { MemberId } from './member.ts';

/** The replicas of each slot, with the preferred coordinator first. */
export type SlotTable = readonly (readonly MemberId[])[];

/** A computation that yields every few milliseconds, so that a node can serve its clients in between. */
export type Steps<T = void> = Generator<void, T, void>;

/** How many slots a plan looks at in one step. */
export const STEP_SLOTS = 512;

/** Runs a computation without a pause. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}
