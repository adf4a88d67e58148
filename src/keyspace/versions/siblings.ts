/**
 * Rows under the policy `siblings` keep concurrent values side by side, each identified by its dot, together with a
 * causal context: the set of all dots that the row has seen. This is a vector clock in the form of a dotted version
 * vector (Preguiça et al. 2012), with the explicit dots of delta CRDTs (Almeida et al. 2018). See
 * docs/design/siblings.md.
 *
 * ```
 * context      vector: actor → stamp up to which all its dots are seen,   dots: single dots above the vector
 * write(v, c)  a new dot d; drop the values that c has seen; add (d, v); context := context ∪ c ∪ d
 * remove(c)    drop the values that c has seen; context := context ∪ c
 * merge(a, b)  keep each value that both have, or that one has and the other has not seen; unite the contexts
 * ```
 *
 * Replicas never merge their copies. A row with siblings is the state of a register, like any other row, and a merge is
 * a write to that register.
 *
 * Invariants:
 * - The row's context covers every value's dot, and no two values have the same dot.
 * - A value that the context of a write or removal has covered never comes back.
 * - A dot is an HLC stamp plus its actor, and is issued once. A node that loses its disk gets a new actor, so it cannot
 *   issue its former dots again (Riak's bug kv679).
 *
 * The functions here are pure, and rows are immutable. GET shows one value, which `visible` chooses in the same way
 * everywhere.
 */

import type { Bytes } from '../../util/bytes.ts';
import { compareVersions, equalVersions, type Version } from './version.ts';

/**
 * A write that would leave more siblings than this is refused. It indicates that the row's writers never read it. A
 * merge may exceed the limit, because its values have been acknowledged.
 */
export const MAX_SIBLINGS = 100;

/** A write that would add to this many explicit dots is refused. Each stands for a write that has not been merged yet. */
export const MAX_DOTS = 1_000;

/** A write that would add to this many entries of the vector is refused, so that the row's context can be handed out. */
export const MAX_ACTORS = 3_000;

/** The highest stamp seen of each actor, ascending by actor. At most one entry for each. */
export type VersionVector = readonly Version[];

/** A set of dots. */
export interface CausalContext {
  readonly vector: VersionVector;
  /** The dots that `vector` does not cover, ascending. They imply nothing about earlier dots of their actors. */
  readonly dots: readonly Version[];
}

export interface Sibling {
  readonly dot: Version;
  readonly value: Bytes;
  /** Deadline in ms since 1970, or 0 for none. An expired value is not shown, but the context still covers its dot. */
  readonly expiresAtMs: number;
}

export interface SiblingRow extends CausalContext {
  /** Ascending by dot. */
  readonly values: readonly Sibling[];
  /**
   * Whether a value that the row has seen may arrive later in a merge. Only such a row has explicit dots, and its
   * tombstone keeps its context. Storing it requires the feature `sibling-merges`.
   */
  readonly takesMerges: boolean;
}

export const NO_CONTEXT: CausalContext = { vector: [], dots: [] };

export const EMPTY_ROW: SiblingRow = { ...NO_CONTEXT, values: [], takesMerges: false };

/** Returns the siblings of a plain string: its value, with the version of its last change as the dot. */
export function soleSibling(dot: Version, value: Bytes): SiblingRow {
  return writeSibling(EMPTY_ROW, NO_CONTEXT, { dot, value, expiresAtMs: 0 });
}

/** Whether `context` covers the write with this dot. */
export function hasSeen(context: CausalContext, dot: Version): boolean {
  return covers(context.vector, dot) || context.dots.some((each) => equalVersions(each, dot));
}

function covers(vector: VersionVector, dot: Version): boolean {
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

/** Returns the union of two contexts. */
export function joinContexts(a: CausalContext, b: CausalContext): CausalContext {
  const vector = joinVectors(a.vector, b.vector);
  const sorted = [...a.dots, ...b.dots].filter((dot) => !covers(vector, dot)).toSorted(compareVersions);
  return { vector, dots: sorted.filter((dot, i) => i === 0 || !equalVersions(dot, sorted[i - 1] as Version)) };
}

/**
 * A write whose client has seen `context`. Requires: `sibling.dot` is new, and `row` has seen every earlier dot of
 * its actor for this row (a coordinator writes to the newest state), since a vector means "everything up to here" for
 * each actor.
 */
export function writeSibling(row: SiblingRow, context: CausalContext, sibling: Sibling): SiblingRow {
  const rest = removeSiblings(row, context);
  const seen = joinContexts(rest, { vector: [sibling.dot], dots: [] });
  return { ...seen, values: byDot([...rest.values, sibling]), takesMerges: row.takesMerges || seen.dots.length > 0 };
}

/** A removal whose client has seen `context`: concurrent values stay. */
export function removeSiblings(row: SiblingRow, context: CausalContext): SiblingRow {
  const seen = joinContexts(row, context);
  const values = row.values.filter((sibling) => !hasSeen(context, sibling.dot));
  return { ...seen, values, takesMerges: row.takesMerges || seen.dots.length > 0 };
}

/** Merges two sibling sets of one key. The merge is commutative, associative and idempotent. */
export function mergeSiblings(a: SiblingRow, b: SiblingRow): SiblingRow {
  const isInBoth = ({ dot }: Sibling): boolean => b.values.some((other) => equalVersions(other.dot, dot));
  const kept = a.values.filter((sibling) => !hasSeen(b, sibling.dot) || isInBoth(sibling));
  const added = b.values.filter((sibling) => !hasSeen(a, sibling.dot));
  return { ...joinContexts(a, b), values: byDot([...kept, ...added]), takesMerges: true };
}

/** Returns what is left of a row that was deleted or has expired. */
export function withoutValues(row: SiblingRow): SiblingRow {
  return row.takesMerges ? { ...row, values: [] } : EMPTY_ROW;
}

/**
 * Returns the context of a client that has read the row. It leaves out the explicit dots of superseded values, which
 * the row remembers itself. So its size depends on the number of actors and siblings, not on the number of writes.
 */
export function contextOfRead({ vector, values }: SiblingRow): CausalContext {
  return { vector, dots: values.map(({ dot }) => dot).filter((dot) => !covers(vector, dot)) };
}

/** The values not expired at `nowMs`, the newest dot first. */
export function liveValues(row: SiblingRow, nowMs: number): Sibling[] {
  return row.values.filter((sibling) => sibling.expiresAtMs === 0 || sibling.expiresAtMs > nowMs).reverse();
}

/** Returns the value that a plain GET shows. It has the highest dot, so all replicas agree on it. */
export function visible(row: SiblingRow, nowMs: number): Sibling | undefined {
  return liveValues(row, nowMs)[0];
}

function byDot(values: readonly Sibling[]): Sibling[] {
  return values.toSorted((a, b) => compareVersions(a.dot, b.dot));
}
