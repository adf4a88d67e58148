/**
 * One walk over all elements of a tag, for data derived from them: in slices, so that nobody waits for it, over a
 * snapshot. Commits in the meantime are noted, for the caller to catch up with.
 */

import { copyOf } from '../../util/bytes.ts';
import type { ElementSteps } from './element-steps.ts';
import { Miss } from '../rows/miss.ts';

/** Elements visited in one turn: about two milliseconds. */
export const SLICE_ELEMENTS = 1500;

/** Changes noted; with more the walk has to start again. */
const MAX_NOTED = 200_000;

export interface NotedChange {
  readonly key: Uint8Array;
  /** 1: an element was added; -1: one was removed. */
  readonly by: number;
}

export class ElementGathering {
  /** Changes since the start; undefined: too many. */
  noted: NotedChange[] | undefined = [];
  private readonly steps: ElementSteps;
  private readonly take: (key: Uint8Array) => void;
  private readonly rest: () => Promise<void>;
  /** What the last step threw: a `Miss`, or a final error. */
  private thrown: unknown = undefined;
  private isDone = false;

  /** `take` gets each key, valid during the call; `rest` lets others run. */
  constructor(steps: ElementSteps, take: (key: Uint8Array) => void, rest: () => Promise<void>) {
    this.steps = steps;
    this.take = take;
    this.rest = rest;
  }

  note(key: Uint8Array, by: number): void {
    if (this.noted === undefined) return;
    if (this.noted.length === MAX_NOTED) this.noted = undefined;
    else this.noted.push({ key: copyOf(key), by });
  }

  /** Visits up to `count` elements; true: the walk is done. Misses and errors are left to `run`. */
  advance(count: number): boolean {
    const { steps } = this;
    if (this.thrown !== undefined) return false;
    try {
      for (let i = 0; i < count && !this.isDone; i++) {
        if (steps.next()) this.take(steps.key);
        else {
          steps.close();
          this.isDone = true;
        }
      }
    } catch (thrown) {
      this.thrown = thrown;
    }
    return this.isDone;
  }

  /** Goes on to the end. Rejects as a read does. */
  async run(): Promise<void> {
    try {
      while (!this.isDone) {
        await this.rest();
        const { thrown } = this;
        if (thrown !== undefined) {
          if (!(thrown instanceof Miss)) throw thrown;
          await thrown.load();
          this.thrown = undefined;
        }
        this.advance(SLICE_ELEMENTS);
      }
    } finally {
      this.steps.close();
    }
  }
}
