/** What a replica answers to a query, and the pure functions that compare the answers of several replicas. */

import type { BucketCount } from '../index/local-search.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { compareRanked, type Order, type Ranked } from '../query/search.ts';
import { assert } from '../../util/assert.ts';
import type { ReplicaBuckets } from '../../routing/scans/replica-choice.ts';

export const BY_KEY: Order = { by: 'key', isDescending: false };

export interface ListRequest {
  readonly limit: number;
  /** Whether the replicas also count all their matches. */
  readonly isCounted: boolean;
  /** If given, matches come in the order of their keys: those after this key, and only those of these buckets. */
  readonly byKey?: { readonly after?: ByteText | undefined; readonly buckets?: readonly number[] };
}

/** The answer of one replica, from one snapshot. */
export interface ReplicaList {
  /** Its first matches, in order. */
  readonly matches: readonly Ranked[];
  readonly hasMore: boolean;
  /** The buckets in which it has matches, if they were counted. */
  readonly counts: readonly BucketCount[];
  /** The keys under the index's prefixes that a transaction has locked, and whether each is among the counted matches. */
  readonly locked: ReadonlyMap<ByteText, boolean>;
}

/** A key that some replica lists, with the earliest sort value that any gives. */
export interface Candidate extends Ranked {
  /** Whether all replicas that were asked for the key list it, with the same sort value. */
  readonly isAgreed: boolean;
}

export interface MergedLists {
  /** The candidates up to the horizon, in order. */
  readonly candidates: Candidate[];
  /** The last place up to which every list is complete. Undefined if no list was cut off after a match. */
  readonly horizon: Ranked | undefined;
}

export function mergeLists(lists: readonly ReplicaList[], order: Order, buckets: ReplicaBuckets): MergedLists {
  const horizon = horizonOf(lists, order);
  const byKey = new Map<ByteText, { first: Ranked; votes: number }>();
  for (const { matches } of lists) {
    for (const match of matches) {
      if (horizon !== undefined && compareRanked(order, match, horizon) > 0) break;
      const known = byKey.get(match.key);
      if (known === undefined) byKey.set(match.key, { first: match, votes: 1 });
      else if (known.first.sortValue === match.sortValue) known.votes++;
      else if (compareRanked(order, match, known.first) < 0) known.first = match;
    }
  }
  const candidates: Candidate[] = [];
  for (const [key, { first, votes }] of byKey) {
    const replicas = buckets.replicasOf(buckets.bucketOf(key));
    assert(votes <= replicas, 'a key must be listed only by replicas that were asked for it, and only once');
    candidates.push({ key, sortValue: first.sortValue, isAgreed: votes === replicas });
  }
  return { candidates: candidates.sort((a, b) => compareRanked(order, a, b)), horizon };
}

function horizonOf(lists: readonly ReplicaList[], order: Order): Ranked | undefined {
  let horizon: Ranked | undefined;
  for (const { matches, hasMore } of lists) {
    const last = matches.at(-1);
    if (!hasMore || last === undefined) continue;
    if (horizon === undefined || compareRanked(order, last, horizon) < 0) horizon = last;
  }
  return horizon;
}

/** Returns the keys that any replica has locked, and whether that replica has counted them. */
export function lockedKeys(lists: readonly ReplicaList[]): ReadonlyMap<ByteText, boolean> {
  return new Map(lists.flatMap(({ locked }) => [...locked]));
}

/** Adds up the buckets for which all replicas report the same keys, and returns the other buckets and the doubted ones as disputed. */
export function agreedCounts(
  lists: readonly Pick<ReplicaList, 'counts'>[],
  buckets: ReplicaBuckets,
  doubted: readonly number[] = [],
): { readonly sum: number; readonly disputed: ReadonlySet<number> } {
  const firsts: (BucketCount | undefined)[] = [];
  const allVotes: number[] = [];
  for (const { counts } of lists) {
    for (const each of counts) {
      const first = (firsts[each.bucket] ??= each);
      const isSame = first.count === each.count && first.hash === each.hash;
      if (isSame) allVotes[each.bucket] = (allVotes[each.bucket] ?? 0) + 1;
    }
  }
  let sum = 0;
  const disputed = new Set(doubted);
  for (const first of firsts) {
    if (first === undefined || disputed.has(first.bucket)) continue;
    const { bucket } = first;
    const votes = allVotes[bucket];
    if (votes === buckets.replicasOf(bucket)) sum += first.count;
    else disputed.add(bucket);
  }
  return { sum, disputed };
}
