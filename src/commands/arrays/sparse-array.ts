/**
 * How an array is stored. All numbers are u64, big-endian.
 *
 * ```
 * meta      length | cursor        the highest index plus one; the index at which ARINSERT writes next
 * ELEMENT   index → value          an empty position takes no space
 * ```
 */

import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { budget } from '../../util/budget.ts';
import { copyOf } from '../../util/bytes.ts';
import { eachSliced } from '../collections/collection-row.ts';
import type { Sliced } from '../sliced.ts';

/** Every index is below this. */
export const MAX_LENGTH = 2n ** 64n - 1n;

const INDEX_BYTES = 8;

/** More elements than this are deleted with one range tombstone, which slows later reads a little. */
const DROPPED_ONE_BY_ONE = 1_000;

/** The indexes from `first` to `last`, inclusive. They descend if `first` is the greater. */
export interface Span {
  readonly first: bigint;
  readonly last: bigint;
}

export function ascending({ first, last }: Span): Span {
  return first <= last ? { first, last } : { first: last, last: first };
}

export function widthOf(span: Span): number {
  const { first, last } = ascending(span);
  return Number(last - first + 1n);
}

export function indexKey(index: bigint): Uint8Array {
  const key = Buffer.allocUnsafe(INDEX_BYTES);
  key.writeBigUInt64BE(index);
  return copyOf(key);
}

export function indexIn(bytes: Uint8Array, at = 0): bigint {
  const half = (from: number): bigint => {
    let value = 0;
    for (let i = from; i < from + 4; i++) value = value * 256 + (bytes[i] ?? 0);
    return BigInt(value);
  };
  return (half(at) << 32n) | half(at + 4);
}

export function metaOf(length: bigint, cursor: bigint): Uint8Array {
  const meta = new Uint8Array(2 * INDEX_BYTES);
  meta.set(indexKey(length));
  meta.set(indexKey(cursor), INDEX_BYTES);
  return meta;
}

function rangeOf(span: Span): { lower: Uint8Array; upper: Uint8Array; reverse: boolean } {
  const { first, last } = ascending(span);
  return { lower: indexKey(first), upper: indexKey(last + 1n), reverse: span.first > span.last };
}

/** Methods that are not sliced throw `Miss`. */
export class SparseArray {
  length: bigint;
  cursor: bigint;
  private readonly elements: Elements;

  constructor(elements: Elements) {
    this.elements = elements;
    this.length = indexIn(elements.meta);
    this.cursor = indexIn(elements.meta, INDEX_BYTES);
  }

  get count(): number {
    return this.elements.count;
  }

  /** The index that was inserted last, or the highest if the cursor is at the start. */
  get newest(): bigint {
    return (this.cursor === 0n ? this.length : this.cursor) - 1n;
  }

  /** Stages `length` and `cursor`. A command calls it after its changes. */
  save(): void {
    this.elements.meta = metaOf(this.length, this.cursor);
  }

  /** The value is valid until the tick ends. */
  get(index: bigint): Uint8Array | undefined {
    return index < this.length ? this.elements.get(ELEMENT, indexKey(index)) : undefined;
  }

  set(index: bigint, value: Uint8Array): void {
    if (index < this.length) this.elements.set(ELEMENT, indexKey(index), value);
    else {
      this.elements.add(ELEMENT, indexKey(index), value);
      this.length = index + 1n;
    }
  }

  /** Requires: the spans ascend and do not overlap. */
  delete(spans: readonly Span[]): void {
    const { elements } = this;
    const most = elements.base instanceof CellElements ? DROPPED_ONE_BY_ONE : Infinity;
    // All scans come first, because each would have to pass the deletions before it.
    const found = spans.map((span) => {
      const keys: Uint8Array[] = [];
      let count = 0;
      this.each(span, (key) => {
        if (++count <= most) keys.push(copyOf(key));
      });
      return { span, keys, count };
    });
    this.length = this.lengthWithout(spans);
    for (const { span, count } of found) {
      const { lower, upper } = rangeOf(span);
      if (count > most) elements.dropRange({ tag: ELEMENT, lower, upper }, count);
    }
    for (const { keys, count } of found) if (count <= most) for (const key of keys) elements.drop(ELEMENT, key);
  }

  /** Visits the elements until `visit` returns false. Key and value are valid during the call. */
  each(span: Span, visit: (key: Uint8Array, value: Uint8Array) => boolean | void): void {
    budget.step();
    if (span.first !== span.last) {
      this.elements.each(ELEMENT, rangeOf(span), visit);
      return;
    }
    const value = this.get(span.first);
    if (value !== undefined) visit(indexKey(span.first), value);
  }

  eachSliced(span: Span, visit: (key: Uint8Array, value: Uint8Array) => boolean | void): Sliced<void> {
    return eachSliced(this.elements, rangeOf(span), visit);
  }

  /** Returns `count` positions from `first` downwards, which continue at the end. Requires: 0 < count ≤ length. */
  backwards(first: bigint, count: bigint): Span[] {
    const last = first - count + 1n;
    if (last >= 0n) return [{ first, last }];
    return [
      { first, last: 0n },
      { first: this.length - 1n, last: this.length + last },
    ];
  }

  private lengthWithout(spans: readonly Span[]): bigint {
    let { length } = this;
    for (const { first, last } of spans.toReversed()) {
      if (length <= first || length > last + 1n) continue;
      length = 0n;
      if (first === 0n) break;
      this.each({ first: first - 1n, last: 0n }, (key) => {
        length = indexIn(key) + 1n;
        return false;
      });
    }
    return length;
  }
}
