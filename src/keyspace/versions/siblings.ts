/**
 * Rows under the policy `siblings` keep concurrent values side by side, each with its dot, under one version vector.
 * This is a vector clock in the form of a dotted version vector (Preguiça et al. 2012).
 *
 * ```
 * row          vector: actor → highest stamp seen,   values: [(dot, value)]
 * write(v, c)  a new dot d; drop the values whose dot c has seen; add (d, v); vector := vector ⊔ c ⊔ d
 * remove(c)    drop the values whose dot c has seen; vector := vector ⊔ c        (no values left: a tombstone)
 * ```
 *
 * Replicas never merge their copies. A row with siblings is the state of a register, like any other row.
 *
 * Invariants:
 * - The row's vector covers every value's dot, and no two values have the same dot.
 * - A value that the context of a write or removal has covered never comes back.
 * - A dot is an HLC stamp plus its actor, and is issued once. A node that loses its disk gets a new actor, so it cannot
 *   issue its former dots again (Riak's bug kv679).
 *
 * The functions here are pure, and rows are immutable. GET shows one value, which `visible` chooses in the same way
 * everywhere.
 */

import type { Bytes } from '../../util/bytes.ts';
import { compareVersions, type Version } from './version.ts';

/** A write to a row with this many siblings is refused. It indicates that the row's writers never read it. */
export const MAX_SIBLINGS = 100;

/** The highest stamp seen of each actor, ascending by actor. At most one entry for each. */
export type VersionVector = readonly Version[];

export interface Sibling {
  readonly dot: Version;
  readonly value: Bytes;
  /** Deadline in ms since 1970, or 0 for none. An expired value is not shown, but the vector still covers its dot. */
  readonly expiresAtMs: number;
}

export interface SiblingRow {
  readonly vector: VersionVector;
  /** Ascending by dot. */
  readonly values: readonly Sibling[];
}

export const EMPTY_ROW: SiblingRow = { vector: [], values: [] };

/** Whether `vector` covers the write with this dot. */
export function hasSeen(vector: VersionVector, dot: Version): boolean {
  for (const entry of vector) if (entry.actor === dot.actor) return entry.stamp >= dot.stamp;
  return false;
}

/** Returns the pointwise maximum of two vectors. */
export function joinVectors(a: VersionVector, b: VersionVector): VersionVector {
  const joined: Version[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const left = a[i];
    const right = b[j];
    if (right === undefined || (left !== undefined && left.actor < right.actor)) {
      joined.push(left as Version);
      i++;
    } else if (left === undefined || right.actor < left.actor) {
      joined.push(right);
      j++;
    } else {
      joined.push(left.stamp >= right.stamp ? left : right);
      i++;
      j++;
    }
  }
  return joined;
}

/**
 * A write whose client has seen `context`. Requires: `sibling.dot` is new, and `row` has seen every earlier dot of
 * its actor for this row (a coordinator writes to its own copy), since a vector means "everything up to here" for
 * each actor. The caller refuses the write if the row would then have more than `MAX_SIBLINGS` values.
 */
export function writeSibling(row: SiblingRow, context: VersionVector, sibling: Sibling): SiblingRow {
  return {
    vector: joinVectors(joinVectors(row.vector, context), [sibling.dot]),
    values: insert(unseenBy(row.values, context), sibling),
  };
}

/** A removal whose client has seen `context`: concurrent values stay. */
export function removeSiblings(row: SiblingRow, context: VersionVector): SiblingRow {
  return { vector: joinVectors(row.vector, context), values: unseenBy(row.values, context) };
}

/** The values not expired at `nowMs`, the newest dot first. */
export function liveValues(row: SiblingRow, nowMs: number): Sibling[] {
  return row.values.filter((sibling) => sibling.expiresAtMs === 0 || sibling.expiresAtMs > nowMs).reverse();
}

/** Returns the value that a plain GET shows. It has the highest dot, so all replicas agree on it. */
export function visible(row: SiblingRow, nowMs: number): Sibling | undefined {
  return liveValues(row, nowMs)[0];
}

function unseenBy(values: readonly Sibling[], context: VersionVector): Sibling[] {
  return values.filter((sibling) => !hasSeen(context, sibling.dot));
}

function insert(values: readonly Sibling[], sibling: Sibling): Sibling[] {
  const at = values.findIndex((other) => compareVersions(other.dot, sibling.dot) > 0);
  return at < 0 ? [...values, sibling] : [...values.slice(0, at), sibling, ...values.slice(at)];
}
