/** Asks this node's indexes for the list with which a replica answers a query. */

import type { Sliced } from '../../commands/sliced.ts';
import type { LocalIndexes } from '../index/local-indexes.ts';
import { bucketCountsOf, type StatisticsRequest } from '../index/local-search.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Statistics } from '../query/search.ts';
import { BY_KEY, type ListRequest, type ReplicaList } from './replica-lists.ts';

export interface LocalListOptions {
  readonly request: ListRequest;
  readonly statistics: Statistics;
  /** The keys whose entries cannot be trusted. */
  readonly locked: readonly ByteText[];
}

/** The snapshot is taken in the first slice. The list may be revealed once that is durable. */
export function* listLocally(
  indexes: LocalIndexes,
  query: StatisticsRequest,
  { request: { limit, isCounted, byKey }, statistics, locked }: LocalListOptions,
): Sliced<ReplicaList> {
  const found = yield* indexes.search({
    id: query.id,
    search: byKey === undefined ? query.search : { ...query.search, order: BY_KEY, isRanked: false },
    buckets: query.buckets,
    nowMs: query.nowMs,
    statistics,
    limit,
    after: byKey?.after === undefined ? undefined : { key: byKey.after, sortValue: null },
    counts: isCounted,
    watched: locked.length === 0 ? undefined : new Set(locked),
  });
  const counts = isCounted ? bucketCountsOf(found) : [];
  const isMatch = new Map(locked.map((key) => [key, false]));
  for (const key of found.watchedMatches) isMatch.set(key, true);
  return { matches: found.matches, hasMore: found.hasMore, counts, locked: isMatch };
}
