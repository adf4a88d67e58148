/**
 * Computes what a scorer needs to know about the asked slots. Pending and due keys count as their entries say, and a
 * word that entries cannot decide counts its candidates, since statistics may be estimates.
 */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import { planOf } from '../../search/plan.ts';
import type { Statistics } from '../../search/search.ts';
import { addStatistics, StatisticsCounter } from '../../search/statistics.ts';
import type { Coverage } from './coverage.ts';
import type { StatisticsRequest } from './local-search.ts';
import type { Sliced } from './reading.ts';
import { type Total, total } from './slot-totals.ts';
import { type SearchedStore, SnapshotSearch } from './snapshot-search.ts';
import type { StoredIndex } from './stored-index.ts';
import { statisticsTask } from './document-tasks.ts';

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
        : yield* fromEntries(snapshot, index, request);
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

function* fromEntries(snapshot: SnapshotSearch, index: StoredIndex, { search }: StatisticsRequest): Sliced<Statistics> {
  const documents = sumOf(index, snapshot.coverage, total.DOCUMENTS);
  const totalLength = Math.max(0, sumOf(index, snapshot.coverage, total.TEXT_LENGTH));
  if (documents === 0) return { documents, totalLength, frequencies: search.scoredWords.map(() => 0) };
  const frequencies: number[] = [];
  for (const word of search.scoredWords) {
    const { stream } = yield* snapshot.streamsOf(index).open(planOf(search.definition, word).plan);
    let frequency = stream === undefined ? documents : 0;
    if (stream !== undefined) yield* snapshot.visitStream(stream, () => ++frequency > 0);
    snapshot.reading.closeCursors();
    frequencies.push(frequency);
  }
  return { documents, totalLength, frequencies };
}

function sumOf({ totals }: StoredIndex, coverage: Coverage, field: Total): number {
  if (coverage.isWhole) return totals.sum(field);
  let sum = 0;
  for (let slot = 0; slot < SLOT_COUNT; slot++) if (coverage.usesEntries(slot)) sum += totals.of(slot, field);
  return sum;
}
