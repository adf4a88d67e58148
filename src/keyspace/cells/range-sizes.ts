/**
 * Computes the packed sizes of ranges of elements by scanning them, in slices if that takes more than a tick. Results
 * that took that long are cached for the handler's next run. They are dropped when any element changes.
 */

import { compareBytes, latin1 } from '../../util/bytes.ts';
import { elementLength } from './element-pack.ts';
import type { DroppedRange } from './elements.ts';
import type { ElementSteps } from './element-steps.ts';
import { Miss } from '../rows/miss.ts';

/** Elements visited per tick, which takes about two milliseconds. */
const SLICE_ELEMENTS = 1500;

/**
 * The maximum number of cached scans; beyond it all are dropped. One command needs fewer, since each covers at least
 * 1,500 elements.
 */
const MAX_KEPT = 4096;

export class RangeSizes {
  private readonly kept = new Map<string, SizeWalk | number>();
  private readonly keepsAll: boolean;

  /** With `keepsAll`, the results of short scans are cached too, for a caller that asks for the same range often. */
  constructor({ keepsAll = false } = {}) {
    this.keepsAll = keepsAll;
  }

  /**
   * Returns the size of a range. If that takes more than a tick it throws a `Miss`, whose `load` does the rest in
   * slices.
   */
  of(range: DroppedRange, walk: (range: DroppedRange) => ElementSteps, rest: () => Promise<void>): number {
    const { kept } = this;
    const name = `${range.tag} ${range.lower.length} ${latin1(range.lower)}${latin1(range.upper)}`;
    const known = kept.get(name);
    if (typeof known === 'number') return known;
    if (known !== undefined) throw new Miss(() => known.done);
    const begun = new SizeWalk(walk(range), rest);
    if (begun.begin()) {
      if (this.keepsAll) kept.set(name, begun.bytes);
      return begun.bytes;
    }
    if (kept.size >= MAX_KEPT) kept.clear();
    kept.set(name, begun);
    begun.done = begun.run().then(
      () => void kept.set(name, begun.bytes),
      (error: unknown) => {
        kept.delete(name);
        throw error;
      },
    );
    throw new Miss(() => begun.done);
  }
}

class SizeWalk {
  bytes = 0;
  private isOver = false;
  done: Promise<void> = Promise.resolve();
  private readonly steps: ElementSteps;
  private readonly rest: () => Promise<void>;

  constructor(steps: ElementSteps, rest: () => Promise<void>) {
    this.steps = steps;
    this.rest = rest;
  }

  /** Runs the first slice. Returns true if the scan is done. */
  begin(): boolean {
    try {
      return this.slice();
    } catch (thrown) {
      if (thrown instanceof Miss) return false;
      this.steps.close();
      throw thrown;
    }
  }

  /** Scans for one tick. Returns true if the scan is done. Throws `Miss`. */
  private slice(): boolean {
    const { steps } = this;
    for (let i = 0; i < SLICE_ELEMENTS; i++) {
      if (!steps.next()) {
        steps.close();
        this.isOver = true;
        return true;
      }
      this.bytes += elementLength(steps.key, steps.value);
    }
    return false;
  }

  async run(): Promise<void> {
    try {
      while (!this.isOver) {
        await this.rest();
        try {
          this.slice();
        } catch (thrown) {
          if (!(thrown instanceof Miss)) throw thrown;
          await thrown.load();
        }
      }
    } finally {
      this.steps.close();
    }
  }
}

/** The parts of a range outside these other ranges, which may overlap. */
export function rangeWithout(range: DroppedRange, others: readonly DroppedRange[]): DroppedRange[] {
  let parts = [range];
  for (const other of others) {
    if (other.tag !== range.tag) continue;
    parts = parts.flatMap(({ tag, lower, upper }) => {
      const before = { tag, lower, upper: lesserOf(upper, other.lower) };
      const behind = { tag, lower: compareBytes(lower, other.upper) < 0 ? other.upper : lower, upper };
      if (compareBytes(other.lower, other.upper) >= 0) return [{ tag, lower, upper }];
      return [before, behind].filter((part) => compareBytes(part.lower, part.upper) < 0);
    });
  }
  return parts;
}

function lesserOf(a: Uint8Array, b: Uint8Array): Uint8Array {
  return compareBytes(a, b) < 0 ? a : b;
}
