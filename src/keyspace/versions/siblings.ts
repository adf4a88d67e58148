/**
 * Rows under the policy `siblings`: concurrent values side by side, each with its dot, under one version vector
 * (dotted version vectors, Preguiça et al. 2012).
 *
 * ```
 * row          vector: actor → highest stamp seen,   values: [(dot, value)]
 * write(v, c)  a new dot d; drop the values whose dot c has seen; add (d, v); vector := vector ⊔ c ⊔ d
 * remove(c)    drop the values whose dot c has seen; vector := vector ⊔ c        (no values left: a tombstone)
 * ```
 *
 * Copies are never merged: a row with siblings is the state of a register, as any other row (register-core.ts).
 *
 * Invariants:
 * - every value's dot is seen by the row's vector; no two values have the same dot;
 * - a value that was seen by the context of a write, or of a removal, never comes back;
 * - a dot is an HLC stamp and the actor that gave it, given once: an actor is a node's identity, which a node that lost
 *   its disk does not get back, so it cannot give its former dots again (Riak's kv679).
 *
 * Pure: rows are immutable values. GET shows one value, chosen the same way everywhere (`visible`).
 */

import type { Bytes } from '../../util/bytes.ts';
import { compareVersions, type Version } from './version.ts';

/** A write to a row with this many siblings is refused: its writers never read. */
export const MAX_SIBLINGS = 100;

/** The highest stamp seen of each actor, ascending by actor. At most one entry for each. */
export type VersionVector = readonly Version[];

export interface Sibling {
  readonly dot: Version;
  readonly value: Bytes;
  /** Deadline in ms since 1970; 0: none. An expired value is not shown, yet its dot stays seen. */
  readonly expiresAtMs: number;
}

export interface SiblingRow {
  readonly vector: VersionVector;
  /** Ascending by dot. */
  readonly values: readonly Sibling[];
}

export const EMPTY_ROW: SiblingRow = { vector: [], values: [] };

/** Whether whoever holds `vector` has seen the write with this dot. */
export function hasSeen(vector: VersionVector, dot: Version): boolean {
  for (const entry of vector) if (entry.actor === dot.actor) return entry.stamp >= dot.stamp;
  return false;
}

/** Everything that either has seen. */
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

/** The value that a plain GET shows: that of the highest dot, the same on every owner. */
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
