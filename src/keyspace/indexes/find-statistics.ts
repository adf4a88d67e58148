/**
 * Computes what a scorer needs to know about the asked slots. Pending and due keys count as their entries say, and a
 * word that entries cannot decide counts its candidates, since statistics may be estimates.
 */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import { planOf } from '../../search/plan.ts';
import type { Statistics } from '../../search/search.ts';
import { StatisticsCounter } from '../../search/statistics.ts';
import type { Coverage } from './coverage.ts';
import type { StatisticsRequest } from './local-search.ts';
import type { Sliced } from './reading.ts';
import { type Total, total } from './slot-totals.ts';
import { type SearchedStore, SnapshotSearch } from './snapshot-search.ts';
import type { StoredIndex } from './stored-index.ts';

export function* findStatistics(
  searched: SearchedStore,
  index: StoredIndex | undefined,
  request: StatisticsRequest,
): Sliced<Statistics> {
  const snapshot = new SnapshotSearch(searched, index, request);
  try {
    const built = index === undefined ? undefined : yield* fromEntries(snapshot, index, request);
    const counter = new StatisticsCounter(request.search);
    yield* snapshot.scan((_key, _slot, document) => counter.add(document));
    const { documents, totalLength, frequencies } = counter.result();
    return {
      documents: documents + (built?.documents ?? 0),
      totalLength: totalLength + (built?.totalLength ?? 0),
      frequencies: frequencies.map((frequency, i) => frequency + (built?.frequencies[i] ?? 0)),
    };
  } finally {
    snapshot.close();
  }
}

function* fromEntries(snapshot: SnapshotSearch, index: StoredIndex, { search }: StatisticsRequest): Sliced<Statistics> {
  const documents = sumOf(index, snapshot.coverage, total.DOCUMENTS);
  const totalLength = Math.max(0, sumOf(index, snapshot.coverage, total.TEXT_LENGTH));
  const frequencies: number[] = [];
  for (const word of documents === 0 ? [] : search.scoredWords) {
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
