/**
 * Computes what a scorer needs to know about the asked slots. Pending and due keys count as the index says, and a
 * word that the index cannot decide counts its candidates, since statistics may be estimates.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { planOf } from '../query/plan.ts';
import type { Statistics } from '../query/search.ts';
import { addStatistics, StatisticsCounter } from '../query/statistics.ts';
import type { Coverage } from './coverage.ts';
import type { StatisticsRequest } from './local-search.ts';
import type { Sliced } from '../../keyspace/rows/reading.ts';
import { type Total, total } from './slot-totals.ts';
import { type SearchedStore, SnapshotSearch } from './snapshot-search.ts';
import type { StoredIndex } from './stored-index.ts';
import { statisticsTask } from './document-tasks.ts';
import { SegmentSearch } from './segments/query/segment-search.ts';
import { EntryWalks } from './entries/entry-walks.ts';

export function* findStatistics(
  searched: SearchedStore,
  index: StoredIndex | undefined,
  request: StatisticsRequest,
): Sliced<Statistics> {
  const snapshot = new SnapshotSearch(searched, index, request);
  try {
    let sum =
      index === undefined
        ? new StatisticsCounter(request.search).result()
        : yield* fromIndex(searched, snapshot, index, request);
    const task = statisticsTask(request.search);
    yield* snapshot.scan(
      () => task,
      (_key, _slot, statistics) => (sum = addStatistics(sum, statistics)),
    );
    return sum;
  } finally {
    snapshot.close();
  }
}

function* fromIndex(
  { limits }: SearchedStore,
  snapshot: SnapshotSearch,
  index: StoredIndex,
  request: StatisticsRequest,
): Sliced<Statistics> {
  const { search } = request;
  const documents = sumOf(index, snapshot.coverage, total.DOCUMENTS);
  const totalLength = Math.max(0, sumOf(index, snapshot.coverage, total.TEXT_LENGTH));
  if (documents === 0) return { documents, totalLength, frequencies: search.scoredWords.map(() => 0) };
  const frequencies: number[] = [];
  const segments = index.segments && new SegmentSearch(snapshot, index.segments, request);
  for (const word of search.scoredWords) {
    const counting =
      segments?.frequencyOf(word) ??
      new EntryWalks(snapshot, limits).count(index, planOf(search.definition, word).plan);
    frequencies.push((yield* counting) ?? documents);
  }
  return { documents, totalLength, frequencies };
}

function sumOf({ totals }: StoredIndex, coverage: Coverage, field: Total): number {
  if (coverage.usesAllSlots) return totals.sum(field);
  let sum = 0;
  for (let slot = 0; slot < SLOT_COUNT; slot++) if (coverage.usesEntries(slot)) sum += totals.of(slot, field);
  return sum;
}
