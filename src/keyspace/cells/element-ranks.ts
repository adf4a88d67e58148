/**
 * Caches the ranks of elements in key order, for large collections in cells. It finds how many elements precede a key,
 * and which element has a given rank, without scanning from the start.
 *
 * ```
 * buckets   least key | number of elements      a bucket reaches to the least key of the next
 * sums      a Fenwick tree over the numbers, rebuilt when buckets are added or removed
 * ```
 *
 * A rank is the sum of the preceding buckets plus a scan within one bucket. The buckets are built by one sliced scan of
 * a snapshot, plus the commits made meanwhile. Every later commit updates them.
 *
 * Invariants: the least keys ascend. A bucket's count is the number of elements in its range, and `total` is their sum.
 */

import { compareBytes, copyOf, EMPTY } from '../../util/bytes.ts';
import { ElementGathering, SLICE_ELEMENTS } from './element-gathering.ts';
import { eachStep, loadAhead } from './elements.ts';
import type { ElementSteps, TagRange } from './element-steps.ts';
import { Miss } from '../rows/miss.ts';

/**
 * The bounds on the elements of a new bucket. Smaller buckets shorten the scan for a rank, but take more memory and make
 * each split dearer. So they grow with the collection once there are about FEW_BUCKETS.
 */
const MIN_BUCKET_ELEMENTS = 16;
const MAX_BUCKET_ELEMENTS = 128;
const FEW_BUCKETS = 1024;

/** When a bucket exceeds this many elements, everything is rebuilt in slices, since splitting it would take too long. */
const MAX_BUCKET = 8192;

/** Memory of a bucket besides its key, in bytes. */
const BUCKET_OVERHEAD = 250;

interface Bucket {
  least: Uint8Array;
  count: number;
}

/** Where to start a scan, and how many elements to skip. */
export interface Start {
  readonly range: TagRange;
  readonly skip: number;
}

export type Walk = (range: TagRange) => ElementSteps;

export class ElementRanks {
  private buckets: Bucket[] = [];
  /** The buckets that have grown to over twice the size of a new one. They are split when ranks are next needed. */
  private readonly large = new Set<Bucket>();
  private sums: Float64Array | undefined = undefined;
  total = 0;
  private building: Building | undefined = undefined;
  private isBuilt = false;
  /** No key is above it. */
  private greatest: Uint8Array = EMPTY;
  /** Memory in use, estimated. */
  bytes = 0;

  get built(): boolean {
    return this.isBuilt;
  }

  /**
   * Builds the buckets if they do not exist. If that takes more than a tick it throws a `Miss`, whose `load` builds the
   * rest in slices. `walk` scans the committed elements, of which there are about `expected`.
   */
  build(walk: Walk, rest: () => Promise<void>, expected = Infinity): void {
    if (this.isBuilt) return;
    const { building } = this;
    if (building !== undefined) throw new Miss(() => building.done);
    this.greatest = lastKey(walk);
    const begun = new Building(walk({}), rest, bucketElements(expected));
    if (begun.gathering.advance(SLICE_ELEMENTS)) {
      this.finish(begun);
      return;
    }
    this.building = begun;
    const done = begun.gathering.run().then(
      () => this.finish(begun),
      (error: unknown) => {
        this.building = undefined;
        throw error;
      },
    );
    begun.done = done;
    throw new Miss(() => done);
  }

  /** Splits one of the buckets that have grown large, if there is any. Throws `Miss`, and has changed nothing then. */
  splitOne(walk: Walk): void {
    if (this.large.size === 0) return;
    const bucket = this.large.values().next().value as Bucket;
    const at = this.bucketOf(bucket.least);
    const next = this.buckets[at + 1];
    const parts: Bucket[] = [];
    eachStep(walk({ lower: bucket.least, ...(next === undefined ? {} : { upper: next.least }) }), (key) =>
      fill(parts, key, bucketElements(this.total)),
    );
    this.large.delete(bucket);
    this.buckets = this.buckets.slice(0, at).concat(parts, this.buckets.slice(at + 1));
    this.sums = undefined;
    this.bytes += parts.reduce((sum, part) => sum + sizeOf(part), -sizeOf(bucket));
    // A change was missed: the buckets are rebuilt.
    if (parts.reduce((sum, part) => sum + part.count, 0) !== bucket.count) this.forget();
  }

  /** Applies a committed change. `by` is 1 for an added element, -1 for a removed one, and 0 for a replaced one. */
  changed(key: Uint8Array, by: number): void {
    if (by === 0) return;
    if (this.building !== undefined) this.building.gathering.note(key, by);
    if (this.isBuilt) this.count(key, by);
  }

  /** Returns the number of elements before `key`. Requires: built. Throws `Miss`. */
  rankOf(key: Uint8Array, walk: Walk): number {
    const at = this.bucketOf(key);
    if (at < 0) return 0;
    const rank = this.sumBefore(at);
    const { least } = this.buckets[at] as Bucket;
    if (compareBytes(least, key) >= 0) return rank;
    return rank + countSteps(walk({ lower: least, upper: key }));
  }

  /**
   * Returns where to start a scan, forwards or backwards, so that it begins with the element at `place`. Requires:
   * built, and 0 ≤ place < total.
   */
  startAt(place: number, reverse: boolean): Start {
    const { buckets } = this;
    let at = this.placeIn(place);
    const before = this.sumBefore(at);
    if (!reverse) return { range: { lower: (buckets[at] as Bucket).least }, skip: place - before };
    const skip = before + (buckets[at] as Bucket).count - 1 - place;
    at++;
    const next = buckets[at];
    return { range: next === undefined ? { reverse } : { upper: next.least, reverse }, skip };
  }

  private finish({ buckets, gathering: { noted } }: Building): void {
    this.building = undefined;
    this.buckets = buckets;
    this.sums = undefined;
    this.isBuilt = true;
    this.total = 0;
    this.bytes = 0;
    for (const bucket of buckets) {
      this.total += bucket.count;
      this.bytes += sizeOf(bucket);
    }
    if (noted === undefined) this.forget();
    else for (const { key, by } of noted) this.count(key, by);
  }

  forget(): void {
    this.isBuilt = false;
    this.buckets = [];
    this.large.clear();
    this.sums = undefined;
    this.total = 0;
    this.bytes = 0;
  }

  private count(key: Uint8Array, by: number): void {
    this.total += by;
    const at = this.bucketOf(key);
    const { buckets } = this;
    if (by > 0 && this.begins(key, at)) return;
    const bucket = buckets[at];
    // A change was missed: the buckets are rebuilt.
    if (bucket === undefined || bucket.count + by < 0) {
      this.forget();
      return;
    }
    bucket.count += by;
    if (bucket.count > 2 * bucketElements(this.total)) this.large.add(bucket);
    else if (this.large.size > 0) this.large.delete(bucket);
    if (bucket.count > MAX_BUCKET) this.forget();
    else if (bucket.count === 0) {
      buckets.splice(at, 1);
      this.sums = undefined;
      this.bytes -= sizeOf(bucket);
    } else this.add(at, by);
  }

  /**
   * Counts a new element that precedes all others, or that follows all others when the last bucket is full. So elements
   * that are pushed at either end fill new buckets. Returns false if neither is the case.
   */
  private begins(key: Uint8Array, at: number): boolean {
    const { buckets } = this;
    const [first] = buckets;
    if (at < 0 && first !== undefined && first.count < MAX_BUCKET_ELEMENTS) {
      first.least = copyOf(key);
      first.count++;
      this.add(0, 1);
      return true;
    }
    const isGreatest = buckets.length === 0 || compareBytes(key, this.greatest) > 0;
    if (isGreatest) this.greatest = copyOf(key);
    const isFull = isGreatest && (buckets.at(-1)?.count ?? 0) >= MAX_BUCKET_ELEMENTS;
    if (at >= 0 && !isFull) return false;
    const bucket = { least: copyOf(key), count: 1 };
    buckets.splice(at + 1, 0, bucket);
    this.sums = undefined;
    this.bytes += sizeOf(bucket);
    return true;
  }

  /** Returns the index of the key's bucket, or -1 if the key precedes all buckets. */
  private bucketOf(key: Uint8Array): number {
    const { buckets } = this;
    let low = 0;
    let high = buckets.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compareBytes((buckets[middle] as Bucket).least, key) <= 0) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  private tree(): Float64Array {
    let { sums } = this;
    if (sums !== undefined) return sums;
    const { buckets } = this;
    sums = new Float64Array(buckets.length + 1);
    for (let i = 1; i < sums.length; i++) {
      sums[i] = (sums[i] as number) + (buckets[i - 1] as Bucket).count;
      const parent = i + (i & -i);
      if (parent < sums.length) sums[parent] = (sums[parent] as number) + (sums[i] as number);
    }
    this.sums = sums;
    return sums;
  }

  private add(at: number, by: number): void {
    const { sums } = this;
    if (sums === undefined) return;
    for (let i = at + 1; i < sums.length; i += i & -i) sums[i] = (sums[i] as number) + by;
  }

  /** Elements in the buckets before index `at`. */
  private sumBefore(at: number): number {
    const sums = this.tree();
    let sum = 0;
    for (let i = at; i > 0; i -= i & -i) sum += sums[i] as number;
    return sum;
  }

  /** Index of the bucket that has the element at `place`. */
  private placeIn(place: number): number {
    const sums = this.tree();
    let at = 0;
    let left = place;
    let step = 1;
    while (step * 2 < sums.length) step *= 2;
    for (; step > 0; step >>= 1) {
      const next = at + step;
      if (next < sums.length && (sums[next] as number) <= left) {
        at = next;
        left -= sums[next] as number;
      }
    }
    return Math.min(at, this.buckets.length - 1);
  }
}

/** The buckets while the initial scan builds them. */
class Building {
  readonly buckets: Bucket[] = [];
  readonly gathering: ElementGathering;
  done: Promise<void> = Promise.resolve();

  constructor(steps: ElementSteps, rest: () => Promise<void>, size: number) {
    this.gathering = new ElementGathering(steps, (key) => fill(this.buckets, key, size), rest);
  }
}

function bucketElements(total: number): number {
  return Math.min(MAX_BUCKET_ELEMENTS, Math.max(MIN_BUCKET_ELEMENTS, Math.floor(total / FEW_BUCKETS)));
}

/** Counts the next key of an ascending scan, in a new bucket if the last one is full. */
function fill(buckets: Bucket[], key: Uint8Array, size: number): void {
  let last = buckets.at(-1);
  if (last === undefined || last.count === size) {
    last = { least: copyOf(key), count: 0 };
    buckets.push(last);
  }
  last.count++;
}

/** Counts the steps and closes the scan. Throws `Miss`. */
export function countSteps(steps: ElementSteps): number {
  let count = 0;
  try {
    while (steps.next()) count++;
  } catch (thrown) {
    if (thrown instanceof Miss) throw new Miss(() => loadAhead(steps, thrown, count));
    steps.close();
    throw thrown;
  }
  steps.close();
  return count;
}

/** The greatest key. Throws `Miss`. */
function lastKey(walk: Walk): Uint8Array {
  let last: Uint8Array = EMPTY;
  eachStep(walk({ reverse: true }), (key) => {
    last = copyOf(key);
    return false;
  });
  return last;
}

function sizeOf({ least }: Bucket): number {
  return least.length + BUCKET_OVERHEAD;
}
