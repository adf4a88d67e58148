/** Passes the nearest matches of a KNN query to the collector. It holds segments back, so as to search several at once. */

import type { VectorQuery } from '../../../query/query.ts';
import type { MatchCollector } from '../../match-collector.ts';
import type { Sliced } from '../../../../keyspace/rows/reading.ts';
import { distancesIn } from '../distances.ts';
import type { Docs } from '../docs.ts';
import { findNearest } from '../nearest.ts';
import type { PartView } from '../part-view.ts';
import { Probe } from '../probe.ts';

/** Each holds its centroids and a bitset, so this bounds the memory of a search. */
const SEGMENTS_AT_ONCE = 16;

/** What it needs of a `PartRanker`. */
interface Ranker {
  readonly view: PartView;
  readonly wanted: number;
  byNumbers(docs: Docs, values: Float64Array): Sliced<void>;
}

export class NearestRanker {
  private readonly query: VectorQuery;
  private readonly collector: MatchCollector;
  private readonly waiting: { probe: Probe; ranker: Ranker }[] = [];

  constructor(query: VectorQuery, collector: MatchCollector) {
    this.query = query;
    this.collector = collector;
  }

  /** Takes the matches of one part. `flush` must follow the last. */
  *add(ranker: Ranker, docs: Docs): Sliced<void> {
    const probe = yield* Probe.open(ranker.view, docs, this.query, ranker.wanted);
    if (probe === undefined) yield* ranker.byNumbers(docs, yield* distancesIn(ranker.view, docs, this.query));
    else if (this.waiting.push({ probe, ranker }) === SEGMENTS_AT_ONCE) yield* this.flush();
  }

  *flush(): Sliced<void> {
    const waiting = this.waiting.splice(0);
    const count = waiting[0]?.ranker.wanted;
    if (count === undefined) return;
    const last = this.collector.last?.sortValue;
    const probes = waiting.map(({ probe }) => probe);
    const limit = yield* findNearest(probes, { count, within: typeof last === 'number' ? last : Infinity });
    for (const { probe, ranker } of waiting) {
      const { docs, distances } = yield* probe.neighbours(limit);
      yield* ranker.byNumbers(docs, distances);
    }
  }
}
