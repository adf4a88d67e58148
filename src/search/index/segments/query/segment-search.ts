/** A search of the parts of an index, as of one snapshot. It decides which documents can be trusted, and reads the others. */

import type { ByteText } from '../../../../util/byte-text.ts';
import type { QueryNode } from '../../../query/query.ts';
import { VALUE } from '../../../query/term-format.ts';
import { matchTask } from '../../document-tasks.ts';
import { recordKey, recordKind } from '../../index-keys.ts';
import type { LocalSearch, StatisticsRequest } from '../../local-search.ts';
import type { MatchCollector } from '../../match-collector.ts';
import { cost, type Sliced } from '../../../../keyspace/rows/reading.ts';
import { termsKind } from '../../record-header.ts';
import type { SlotTotals } from '../../slot-totals.ts';
import type { SnapshotSearch } from '../../snapshot-search.ts';
import { slotOfKey } from '../../../../keyspace/rows/buckets.ts';
import { file, slotOfAddress } from '../columns.ts';
import { difference, type Docs, DocUnion, NO_DOCS, select } from '../docs.ts';
import { fieldOf, HIDDEN_TERM, trait } from '../fields.ts';
import type { NumberRun, PartView } from '../part-view.ts';
import { type SegmentSet, serialOf } from '../segment-set.ts';
import { NearestRanker } from './nearest-ranker.ts';
import { PartMatcher } from './part-matcher.ts';
import { PartRanker } from './part-ranker.ts';

/** The keys of this many documents are held at once, to read their rows. */
const READ_AT_ONCE = 1024;

export class SegmentSearch {
  readonly views: readonly PartView[];
  private readonly snapshot: SnapshotSearch;
  private readonly number: number;
  private readonly request: StatisticsRequest;
  /** The serials of the documents whose keys the caller reads one by one. */
  private rechecked: number[] | undefined = undefined;

  /** Requires: it is called in the tick of the snapshot. */
  constructor(snapshot: SnapshotSearch, set: SegmentSet, request: StatisticsRequest) {
    this.views = set.views(snapshot.reading);
    this.snapshot = snapshot;
    this.number = set.number;
    this.request = request;
  }

  /** Returns the documents of a part that match, and those whose rows must decide. Neither has a key of `Coverage.rechecked`. */
  *match(matcher: PartMatcher): Sliced<{ sure: Docs; unsure: Docs }> {
    const { view } = matcher;
    const { search, nowMs } = this.request;
    let found = yield* matcher.match(search.root, view.all);
    if (search.nearest !== undefined) found = yield* matcher.withTerm(fieldOf(search.nearest.attribute) + VALUE, found);
    if (view.part.traits.has(trait.HIDDEN)) found = difference(found, yield* matcher.withTerm(HIDDEN_TERM, found));
    const doubts = new DocUnion(view.size);
    doubts.addAll(matcher.takeUnsure());
    doubts.addAll(yield* view.due(nowMs));
    const unsure = doubts.result();
    if (found.length + unsure.length === 0) return { sure: NO_DOCS, unsure };
    const rechecked = new Int32Array(yield* view.docsOf((this.rechecked ??= yield* this.findRechecked()))).sort();
    return {
      sure: yield* this.covered(view, difference(difference(found, unsure), rechecked)),
      unsure: yield* this.covered(view, difference(unsure, rechecked)),
    };
  }

  /** Counts the documents that match a word, as their postings say. */
  *frequencyOf(word: QueryNode): Sliced<number> {
    let frequency = 0;
    for (const view of this.views)
      frequency += (yield* this.covered(view, yield* new PartMatcher(view).match(word, view.all))).length;
    return frequency;
  }

  /** `visit` may throw `Miss`, and then gets the same key again. */
  *visitKeys(view: PartView, docs: Docs, visit: (key: ByteText, slot: number) => void): Sliced<void> {
    for (let from = 0; from < docs.length; from += READ_AT_ONCE) {
      const keys = yield* view.keys(docs.subarray(from, from + READ_AT_ONCE));
      yield* this.snapshot.visitKeys(
        keys.map((key) => [key, slotOfKey(key)]),
        visit,
      );
    }
  }

  /** Returns the documents that are live, and in a slot that is asked and built. */
  private *covered(view: PartView, docs: Docs): Sliced<Docs> {
    const { coverage } = this.snapshot;
    const live = yield* view.live(docs);
    if (live.length === 0 || coverage.usesAllSlots) return live;
    const addresses = yield* view.spreadNumbers(file.ADDRESS, live);
    view.reading.spendItems(2 * live.length);
    return select(live, (place) => coverage.usesEntries(slotOfAddress(addresses[place] as number)));
  }

  /** Returns the terms record of a key. Throws `Miss`. */
  recordOf(key: ByteText, slot: number): Uint8Array | undefined {
    const { reading } = this.snapshot;
    reading.begin(cost.LOOKUP);
    const name = recordKey(this.number, recordKind.TERMS, slot, key);
    return reading.get(name, name.length);
  }

  private *findRechecked(): Sliced<number[]> {
    const serials: number[] = [];
    yield* this.snapshot.visitKeys(this.snapshot.coverage.rechecked(), (key, slot) => {
      const record = this.recordOf(key, slot);
      if (record !== undefined) serials.push(serialOf(record));
    });
    return serials;
  }
}

/**
 * Collects the matches in the built slots, apart from the keys of `Coverage.rechecked`. Without `isExact` the parts only
 * propose candidates. Requires: it begins in the tick of the snapshot.
 */
export function* collectFromSegments(
  snapshot: SnapshotSearch,
  set: SegmentSet,
  totals: SlotTotals,
  request: LocalSearch,
  collector: MatchCollector,
  isExact: boolean,
): Sliced<void> {
  const search = new SegmentSearch(snapshot, set, request);
  const task = matchTask(request.search, request.statistics);
  const fromRows = (view: PartView, docs: Docs, isCounted: boolean): Sliced<void> =>
    search.visitKeys(view, docs, (key, slot) => {
      const match = snapshot.inspect(key, () => task);
      if (match === undefined) return;
      if (!isCounted) collector.count(key, slot);
      collector.rank(key, match.sortValue);
    });
  const nearest = request.search.nearest && new NearestRanker(request.search.nearest, collector);
  // Documents are counted without their keys, so the watched ones are read instead.
  if (collector.isCounting) snapshot.coverage.distrust(request.watched ?? []);
  // The totals count all documents by bucket without a look at each. Those whose rows are read are taken back.
  const isAll = isExact && request.search.root.kind === 'all' && nearest === undefined;
  const usesTotals = isAll && collector.isCounting && request.buckets !== undefined;
  const uncount = (key: ByteText, slot: number): void => {
    if (search.recordOf(key, slot)?.[0] === termsKind.DOCUMENT) collector.uncount(key, slot);
  };
  if (usesTotals) {
    collector.countTotals(totals, snapshot.coverage);
    yield* snapshot.visitKeys(snapshot.coverage.rechecked(), uncount);
  }
  for (const view of search.views) {
    const matcher = new PartMatcher(view);
    const { sure, unsure } = yield* search.match(matcher);
    yield* fromRows(view, unsure, false);
    if (!isExact) {
      yield* fromRows(view, sure, false);
      continue;
    }
    if (usesTotals) yield* search.visitKeys(view, unsure, uncount);
    else if (request.buckets === undefined) collector.countMany(0, sure.length, 0);
    else if (collector.isCounting) yield* view.spreadRuns(file.ADDRESS, sure, (run) => countAddresses(collector, run));
    yield* fromRows(view, yield* new PartRanker(matcher, request, collector).rank(sure, nearest), true);
  }
  if (nearest !== undefined) yield* nearest.flush();
}

function countAddresses(collector: MatchCollector, { docs, from, to, values, firstDoc }: NumberRun): void {
  for (let i = from; i < to; i++) {
    const address = values[(docs[i] as number) - firstDoc] as number;
    collector.countMany(slotOfAddress(address), 1, address | 0);
  }
}
