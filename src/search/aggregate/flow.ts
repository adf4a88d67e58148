/** What passes between the steps of a pipeline, and what they share. */

import type { Pacer } from '../../util/budget.ts';
import type { MemoryBudget } from './memory-budget.ts';
import type { ResultRow } from './value.ts';

/** `pause`: other commands should run now. `needs-matches`: the pipeline has used up its input. Steps pass both on. */
export type Signal = 'pause' | 'needs-matches';

export type Flow<Item = ResultRow> = Generator<Item | Signal, void, undefined>;

export interface StepContext {
  readonly memory: MemoryBudget;
  /** Any step pauses when it is due. The pipeline resumes it. */
  readonly pacer: Pacer;
  /** Returns an integer from 0 up to, but not including, `bound`. */
  readonly random: (bound: number) => number;
  readonly countsAll: boolean;
}
