/** The elements of a collection as they are stored, wherever that is: looked up by key, or walked over in order. */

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

/** A walk over the elements of one tag in the order of their keys. Must be closed. */
export interface ElementSteps {
  /** Of the element that the last step stands on; valid until the next step. */
  readonly key: Bytes;
  readonly value: Bytes;
  /** Throws `Miss`: await its `load`, then step again. */
  next(): boolean;
  close(): void;
}

/** The stored elements of a collection. */
export interface ElementBase {
  /** The value, valid until the turn ends. Throws `Miss`. */
  find(tag: number, key: Uint8Array): Bytes | undefined;
  steps(tag: number, range: TagRange): ElementSteps;
  /** Every element, by tag and then by key; bytes as for `find`. Throws `Miss`. */
  all(): Iterable<PackedElement>;
}
