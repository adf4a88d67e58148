/**
 * Scans a snapshot of all elements of a tag to build a cache. It runs in slices, so that it does not block other
 * commands. Commits made in the meantime are recorded, for the caller to apply afterwards.
 */

import { copyOf } from '../../util/bytes.ts';
import type { ElementSteps } from './element-steps.ts';
import { Miss } from '../rows/miss.ts';

/** Elements visited per tick, which takes about two milliseconds. */
export const SLICE_ELEMENTS = 1500;

/** The maximum number of recorded changes. With more, the scan has to start again. */
const MAX_NOTED = 200_000;

export interface NotedChange {
  readonly key: Uint8Array;
  /** 1: an element was added; -1: one was removed. */
  readonly by: number;
}

export class ElementGathering {
  /** The changes since the scan began, or undefined if there were too many. */
  noted: NotedChange[] | undefined = [];
  private readonly steps: ElementSteps;
  private readonly take: (key: Uint8Array) => void;
  private readonly rest: () => Promise<void>;
  /** What the last step threw: a `Miss`, or a final error. */
  private thrown: unknown = undefined;
  private isDone = false;

  /** `take` gets each key, which is valid only during the call. `rest` yields to the event loop. */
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

  /**
   * Visits up to `count` elements. Returns true if the scan is done. Misses and errors are left for `run` to handle.
   */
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

  /** Completes the scan. Rejects if a read fails. */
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
