/**
 * Limits the memory of a script: one that takes too much ends with an error, instead of ending the node.
 *
 * Long strings are counted when they are made. After every LOOK_BYTES, and every few milliseconds, the memory of the
 * process is measured, with a garbage collection if needed to distinguish live data from garbage. Each run starts at
 * zero. Only `RangeError`s are thrown; scripts may catch them.
 */

import { usableHeapBytes } from '../../util/budget.ts';
import { type Machine, NO_MACHINE } from '../machine.ts';

/** Bytes counted between two measurements, which take some 10 µs each. */
const LOOK_BYTES = 64 << 20;

/** What a run may hold, if the JavaScript heap is at least twice as large. */
const MAX_BYTES = 1 << 30;

/** In a small heap, half of the limit would be most of what can hold data for long. */
const MAX_USABLE_SHARE = 0.6;

/** Share of the limit allowed after a collection; with more the next collection would be due at once. */
const MAX_AFTER_COLLECTION = 0.75;

/** Memory of a string besides its bytes. */
const OBJECT_BYTES = 128;

export type Gauge = Pick<Machine, 'memory' | 'heapLimitBytes' | 'collect' | 'cpu'>;

export class LuaMemory {
  /** Whether a script runs: otherwise nothing is refused. */
  isActive = false;
  private gauge: Gauge = NO_MACHINE;
  private maxStringBytes = 0;
  private made = 0;
  /** What the process held besides the script, at the run's first measurement. */
  private before: number | undefined = undefined;

  /** A run begins. */
  begin(gauge: Gauge, maxStringBytes: number): void {
    this.gauge = gauge;
    this.maxStringBytes = maxStringBytes;
    this.made = 0;
    this.before = undefined;
  }

  /** Counts a string that is about to be created. Throws `RangeError`. */
  string(length: number): void {
    if (length > this.maxStringBytes && this.isActive) {
      throw new RangeError(`string length overflow: ${length} bytes are more than proto-max-bulk-len`);
    }
    this.made += length + OBJECT_BYTES;
    if (this.made >= LOOK_BYTES) this.look();
  }

  /** Throws `RangeError` if the run holds too much. */
  look(): void {
    const { gauge, made } = this;
    this.made = 0;
    if (!this.isActive) return;
    const most = Math.min(
      MAX_BYTES,
      gauge.heapLimitBytes / 2,
      usableHeapBytes(gauge.heapLimitBytes) * MAX_USABLE_SHARE,
    );
    const used = usedBytes(gauge);
    this.before ??= used - made;
    // What was counted last may not be allocated yet.
    if (used + made - this.before <= most) return;
    gauge.collect();
    if (usedBytes(gauge) + made - this.before <= most * MAX_AFTER_COLLECTION) return;
    throw new RangeError(`not enough memory: a script may hold ${Math.floor(most / 2 ** 20)} MB`);
  }
}

function usedBytes(gauge: Gauge): number {
  const { heapBytes, externalBytes } = gauge.memory();
  return heapBytes + externalBytes;
}
