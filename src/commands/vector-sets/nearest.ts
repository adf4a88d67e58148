/** Finds the elements of a vector set that are most similar to a vector, by scanning the nearest leaves. */

import type { Quantized } from './rdb-form.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { compareBytes, copyOf, EMPTY } from '../../util/bytes.ts';
import { Heap } from '../../util/heap.ts';
import { whenLoaded } from '../collections/collection-snapshot.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { Sliced } from '../sliced.ts';
import type { Filter } from './filter.ts';
import { entriesOf, ENTRY, ID_BYTES } from './layout.ts';
import { numbersIn, scoreOf } from './space.ts';
import type { VectorSet } from './vector-set-row.ts';

/** In Redis, a unit of EF or FILTER-EF visits a node of the graph, which by default has up to this many links. */
const VECTORS_PER_EFFORT = 32;

/** The first matches of a rare filter are seldom the best, so the scan goes this many times as far as they took. */
const OVERSCAN = 8;

/** The work of opening a leaf, and of handling one entry. */
const LEAF_COST = 20_000;
const ENTRY_COST = 1_000;

export interface Search {
  readonly count: number;
  /** EF and FILTER-EF. Both are Infinity for an exact search. */
  readonly effort: number;
  readonly filterEffort: number;
  readonly filter: Filter | undefined;
  readonly minScore: number;
  readonly withAttributes: boolean;
}

export interface Match {
  readonly name: Uint8Array;
  readonly score: number;
  readonly attributes: Uint8Array | undefined;
}

interface Candidate {
  readonly name: Uint8Array;
  readonly score: number;
  /** See `VectorSet.attributesOf`. */
  readonly tail: Uint8Array;
}

/** Returns the best matches first, and equal scores by name. */
export function* nearest(set: VectorSet, vector: Quantized, search: Search): Sliced<Match[]> {
  const best = yield* bestCandidates(set, vector, search);
  const matches: Match[] = [];
  const pacer = new Pacer();
  while (best.size > 0) {
    const { name, score, tail } = best.pop() as Candidate;
    const attributes = search.withAttributes ? yield* whenLoaded(() => set.attributesOf(name, tail)) : undefined;
    matches.push({ name, score, attributes });
    budget.spend(ENTRY_COST + (attributes?.length ?? 0));
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return matches.reverse();
}

function* bestCandidates(set: VectorSet, vector: Quantized, search: Search): Sliced<Heap<Candidate>> {
  const { count, filter, minScore } = search;
  const { space } = set.layout;
  const probe = space.direction(numbersIn(space.pack(vector)));
  const needsTails = filter !== undefined || search.withAttributes;
  const width = Math.max(search.effort, count) * VECTORS_PER_EFFORT;
  const leaves = set.tree.leavesNear(probe, width);
  const best = new Heap<Candidate>(worseFirst);
  const pacer = new Pacer();
  let checksLeft = search.filterEffort * VECTORS_PER_EFFORT;
  for (let scanned = 0, limit = width; scanned < limit;) {
    while (yield* whenLoaded(() => leaves.widen())) if (pacer.isDue) yield* pacer.rest(undefined);
    const leaf = leaves.next();
    if (leaf === undefined) break;
    const lowest = best.size < count ? minScore : (best.top as Candidate).score;
    const candidates: Candidate[] = [];
    yield* eachStepSliced(set.elements.walk(ENTRY, entriesOf(leaf.id)), (key, entry) => {
      scanned++;
      budget.spend(ENTRY_COST);
      const score = scoreOf(space.dot(probe, numbersIn(entry)));
      if (score < lowest) return;
      const tail = needsTails ? copyOf(entry.subarray(space.packedBytes)) : EMPTY;
      candidates.push({ name: copyOf(key.subarray(ID_BYTES)), score, tail });
    });
    if (best.size < count && candidates.length > 0) limit = Math.max(limit, OVERSCAN * scanned);
    for (const candidate of candidates.sort(worseFirst).reverse()) {
      if (best.size === count && worseFirst(candidate, best.top as Candidate) < 0) break;
      if (filter !== undefined) {
        if (checksLeft-- === 0) return best;
        if (pacer.isDue) yield* pacer.rest(undefined);
        if (!filter(yield* whenLoaded(() => set.attributesOf(candidate.name, candidate.tail)))) continue;
      }
      if (best.size < count) best.push(candidate);
      else best.replaceTop(candidate);
    }
    budget.spend(LEAF_COST);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return best;
}

function worseFirst(a: Candidate, b: Candidate): number {
  return a.score - b.score || compareBytes(b.name, a.name);
}
