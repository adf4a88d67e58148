/** What a search asks of one replica, and what the replica answers. */

import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from '../query/definition.ts';
import type { Ranked, Search, Statistics } from '../query/search.ts';
import type { Buckets } from '../../keyspace/rows/buckets.ts';
import type { AttributeFailures, KeyFailure } from './failure-log.ts';

export interface IdentifiedIndex {
  /** It is never reused, and always stands for the same definition. */
  readonly id: string;
  readonly definition: IndexDefinition;
}

export interface StatisticsRequest {
  readonly id: string;
  /** If this replica has no index that fits its definition, it scans the keys instead. */
  readonly search: Search;
  /** By default all slots are asked, and form one bucket. */
  readonly buckets?: Buckets | undefined;
  /** Keys and hash fields whose deadline is at or before this time do not exist. */
  readonly nowMs: number;
}

export interface LocalSearch extends StatisticsRequest {
  readonly statistics: Statistics;
  /** The number of matches to return. It may be 0. */
  readonly limit: number;
  /** Only matches that come after this one are returned. All matches are counted nevertheless. */
  readonly after?: Ranked | undefined;
  /** If false, the search may stop early, and `counts`, `hashes` and `watchedMatches` mean nothing. */
  readonly counts?: boolean | undefined;
  /** Keys of which the caller wants to know whether they were counted. */
  readonly watched?: ReadonlySet<ByteText> | undefined;
}

export interface LocalMatches {
  /** The first matches, in the order of the search. */
  readonly matches: readonly Ranked[];
  /** Whether further matches follow them. */
  readonly hasMore: boolean;
  /** The number of matches in each bucket. */
  readonly counts: Uint32Array;
  /** For each bucket, the sum of `keyHash` over its matches, modulo 2^32. It is computed only if `buckets` were given. */
  readonly hashes: Uint32Array;
  readonly watchedMatches: readonly ByteText[];
}

/** The number of a replica's matches or tuples in a bucket, and the sum of their hashes. */
export interface BucketCount {
  readonly bucket: number;
  readonly count: number;
  readonly hash: number;
}

/** Leaves out the empty buckets. */
export function bucketCountsOf({ counts, hashes }: Pick<LocalMatches, 'counts' | 'hashes'>): BucketCount[] {
  const found: BucketCount[] = [];
  for (let bucket = 0; bucket < counts.length; bucket++) {
    const count = counts[bucket] as number;
    if (count > 0) found.push({ bucket, count, hash: hashes[bucket] ?? 0 });
  }
  return found;
}

/** What FT.INFO reports about the asked slots of one replica. During a backfill it covers the keys indexed so far. */
export interface IndexFigures {
  readonly documents: number;
  /** Keys that are not in the index because a value does not fit its attribute. */
  readonly failures: number;
  /** The latest such key since this process started. */
  readonly lastFailure: KeyFailure | undefined;
  /** The failures since this process started. An attribute may be listed once for each replica. Earlier releases send none. */
  readonly attributeFailures?: readonly AttributeFailures[];
  /** The number of entries. */
  readonly entries: number;
  /** The number of asked slots, and how many of them are built. The backfill is complete when the two are equal. */
  readonly slots: number;
  readonly builtSlots: number;
}

/** FNV-1a with the finalizer of MurmurHash3. Replicas compare sums of it, and it is stored, so it must never change. */
export function keyHash(key: ByteText): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
