/**
 * Runs a search on one snapshot. Its answer is the one that `matchDocument` would give for every row; the index only saves
 * reading rows.
 */

import type { ByteText } from '../../util/byte-text.ts';
import { slotOfKey } from '../../keyspace/rows/buckets.ts';
import { collectFromSegments } from './segments/query/segment-search.ts';
import { matchTask } from './document-tasks.ts';
import { EntryMatches } from './entries/entry-matches.ts';
import type { Choice } from './index-choice.ts';
import type { LocalMatches, LocalSearch } from './local-search.ts';
import { MatchCollector } from './match-collector.ts';
import type { Sliced } from '../../keyspace/rows/reading.ts';
import { type SearchedStore, SnapshotSearch } from './snapshot-search.ts';

export function* findMatches(
  searched: SearchedStore,
  { index, isExact }: Choice,
  request: LocalSearch,
): Sliced<LocalMatches> {
  const { search, statistics } = request;
  const collector = new MatchCollector(request);
  const task = matchTask(search, statistics);
  const snapshot = new SnapshotSearch(searched, index, request);
  const { coverage, reading } = snapshot;
  const read = (key: ByteText, slot: number): void => {
    const match = snapshot.inspect(key, () => task);
    if (match !== undefined) collector.add(key, slot, match.sortValue);
  };
  try {
    if (search.keys !== undefined) {
      const keys = [...search.keys].map((key) => [key, slotOfKey(key)] as const);
      yield* snapshot.visitKeys(
        keys.filter(([, slot]) => coverage.isAsked(slot)),
        read,
      );
      return yield* collector.finish(reading);
    }
    if (index !== undefined && coverage.usesAnyEntries) {
      if (index.segments === undefined)
        yield* new EntryMatches(searched, snapshot, request, collector).collect(index, isExact);
      else yield* collectFromSegments(snapshot, index.segments, index.totals, request, collector, isExact);
      yield* snapshot.visitKeys(coverage.rechecked(), read);
    }
    yield* snapshot.scan(
      () => task,
      (key, slot, { sortValue }) => collector.add(key, slot, sortValue),
    );
    return yield* collector.finish(reading);
  } finally {
    snapshot.close();
  }
}
