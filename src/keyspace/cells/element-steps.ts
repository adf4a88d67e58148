/** The interface to a collection's stored elements, packed or in cells: lookup by key, and ordered scans. */

import type { Bytes } from '../../util/bytes.ts';

/** One element to be packed. */
export interface PackedElement {
  readonly tag: number;
  readonly key: Bytes;
  readonly value: Bytes;
}

/** Keys in [lower, upper); a missing bound is no bound. With `reverse` the greatest key comes first. */
export interface TagRange {
  readonly lower?: Uint8Array;
  /** Exclusive; `keyAfter` turns an inclusive bound into this one. */
  readonly upper?: Uint8Array;
  readonly reverse?: boolean;
}

/** A scan over the elements of one tag in key order. The caller must close it. */
export interface ElementSteps {
  /** The key of the current element. It and `value` are valid until the next step. */
  readonly key: Bytes;
  readonly value: Bytes;
  /** After a `Miss`, await its `load` and call this again. */
  next(): boolean;
  close(): void;
}

/** The stored elements of a collection. */
export interface ElementBase {
  /**
   * Whether elements seem absent only because they are not fetched yet (fetched-cells.ts). The run is then discarded, so a
   * handler may go on past an absent element, to have all that it needs fetched at once.
   */
  readonly isIncomplete?: boolean;
  /** Returns the value, valid until the tick ends. Throws `Miss`. */
  find(tag: number, key: Uint8Array): Bytes | undefined;
  steps(tag: number, range: TagRange): ElementSteps;
  /** Returns every element, by tag and then by key. The bytes are valid until the tick ends. Throws `Miss`. */
  all(): Iterable<PackedElement>;
}
