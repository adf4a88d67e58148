/** Collects the matches of a search that have trusted entries. */

import { SLOT_COUNT } from '../../../schema/slot.ts';
import type { Store } from '../../../engine/store.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import { candidatesInSlices, requiredVectorRange } from '../../query/plan.ts';
import type { Match, SortValue } from '../../query/search.ts';
import type { Candidates, Plan } from '../../query/term.ts';
import { slotOfKey } from '../../../keyspace/rows/buckets.ts';
import { IGNORED } from '../coverage.ts';
import { distanceRanker, type Ranker, scoredTerms, scoreRanker } from './entry-rankers.ts';
import { entryKey, EVERY_DOCUMENT } from '../index-keys.ts';
import type { LocalSearch } from '../local-search.ts';
import type { MatchCollector } from '../match-collector.ts';
import { KEY_OVERHEAD_BYTES } from './plan-streams.ts';
import { cost, type Sliced } from '../../../keyspace/rows/reading.ts';
import { total } from '../slot-totals.ts';
import type { SearchedStore, SnapshotSearch } from '../snapshot-search.ts';
import { firstBySortedWalk, type SortedRange, sortedRangeOf } from './sorted-walk.ts';
import type { StoredIndex } from '../stored-index.ts';
import type { TaskOf } from '../document-reader.ts';
import { matchTask } from '../document-tasks.ts';
import { EntryWalks, type KeyVisitor } from './entry-walks.ts';

/** To read all documents of an index with more than this many, a scan is faster than a lookup for each. */
const SCANNED_DOCUMENTS = 2 * SLOT_COUNT;

/** The cost of reading and matching a small row. */
const ROW_COST = 2 * (cost.LOOKUP + cost.DOCUMENT);

export class EntryMatches {
  private readonly walks: EntryWalks;
  private readonly store: Store;
  private readonly snapshot: SnapshotSearch;
  private readonly request: LocalSearch;
  private readonly collector: MatchCollector;
  private readonly match: TaskOf<Match | undefined>;
  /** Whether the matches with trusted entries have been counted, or need not be. */
  private isCounted: boolean;

  constructor(
    { store, limits }: SearchedStore,
    snapshot: SnapshotSearch,
    request: LocalSearch,
    collector: MatchCollector,
  ) {
    this.walks = new EntryWalks(snapshot, limits);
    this.store = store;
    this.snapshot = snapshot;
    this.request = request;
    this.collector = collector;
    const task = matchTask(request.search, request.statistics);
    this.match = () => task;
    this.isCounted = !this.collector.isCounting;
  }

  /** Without `isExact` the entries only propose candidates. Requires: it begins in the tick of the snapshot. */
  *collect(index: StoredIndex, isExact: boolean): Sliced<void> {
    yield* this.walks.findDue(index, this.request.nowMs);
    const candidates = yield* candidatesInSlices(this.request.search);
    yield* this.searchEntries(index, { plan: candidates.plan, isExact: isExact && candidates.isExact });
  }

  private readonly fromRow: Ranker = (key) => this.snapshot.inspect(key, this.match)?.sortValue;

  /** Whether every match has the same sort value, or none is returned. */
  private get needsNoSortValues(): boolean {
    const { search, limit, after } = this.request;
    return search.order.by === 'key' || (limit === 0 && after === undefined);
  }

  private *searchEntries(index: StoredIndex, { plan, isExact }: Candidates): Sliced<void> {
    if (plan.kind === 'all' && isExact && !this.isCounted) yield* this.countFromTotals(index);
    const sorted = isExact && !this.needsNoSortValues ? sortedRangeOf(this.request.search, plan, index) : undefined;
    if (sorted !== undefined && (yield* this.searchSorted(index, plan, sorted))) return;
    const { snapshot } = this;
    const { search, after } = this.request;
    // Once the count is known, a search in key order ends with its last result.
    const stopsEarly = this.isCounted && this.needsNoSortValues;
    if (this.walks.isPlainRange(index, plan) && search.order.by !== 'score') {
      yield* this.walks.visitRange(
        index,
        plan,
        this.visitor(isExact && this.needsNoSortValues ? noSortValue : this.fromRow),
      );
      return;
    }
    const streams = this.walks.streamsOf(index);
    const opened = yield* streams.open(plan);
    const ranker = this.rankerOf(index, isExact && opened.isExact);
    const readsAll = opened.stream === undefined && ranker === this.fromRow && !stopsEarly;
    if (readsAll && index.totals.sum(total.DOCUMENTS) > SCANNED_DOCUMENTS) {
      this.collector.forgetCounts();
      snapshot.coverage.scanEverything();
      return;
    }
    const stream = opened.stream ?? streams.everyDocument();
    yield* this.walks.visitStream(stream, this.visitor(ranker, stopsEarly), stopsEarly ? after?.key : undefined);
  }

  private visitor(ranker: Ranker, stopsEarly = false): KeyVisitor {
    const { collector } = this;
    return (key, slot) => {
      const sortValue = ranker(key);
      if (sortValue === undefined) return true;
      if (!this.isCounted) collector.count(key, slot);
      collector.rank(key, sortValue);
      return !stopsEarly || collector.last === undefined;
    };
  }

  /** Chooses the cheapest way to rank the candidates. With `isExact` all of them match. */
  private rankerOf({ number }: StoredIndex, isExact: boolean): Ranker {
    const { search } = this.request;
    const { reading } = this.snapshot;
    if (isExact) {
      if (this.needsNoSortValues) return noSortValue;
      if (search.nearest !== undefined) return distanceRanker(reading, number, search, search.nearest);
      const terms = search.order.by === 'score' ? scoredTerms(search) : undefined;
      if (terms !== undefined) return scoreRanker(reading, number, terms, this.fromRow);
    }
    const range = requiredVectorRange(search.root);
    if (range === undefined) return this.fromRow;
    const distanceOf = distanceRanker(reading, number, search, range);
    return (key) => ((distanceOf(key) ?? Infinity) > range.radius ? undefined : this.fromRow(key));
  }

  /** Counts all documents without walking over their entries, unless the totals have changed since the snapshot. */
  private *countFromTotals(index: StoredIndex): Sliced<void> {
    const { snapshot, collector } = this;
    const { coverage, reading } = snapshot;
    if (this.store.lastSequence !== reading.snapshot.sequence) return;
    this.isCounted = true;
    collector.countTotals(index.totals, coverage);
    const special = new Map(coverage.rechecked());
    for (const key of this.request.watched ?? []) special.set(key, slotOfKey(key));
    yield* snapshot.visitKeys([...special], (key, slot) => {
      reading.begin(cost.LOOKUP);
      const entry = entryKey(index.number, EVERY_DOCUMENT, '', key);
      if (!coverage.usesEntries(slot) || reading.get(entry, entry.length) === undefined) return;
      collector.uncount(key, slot);
      if (coverage.slotOfEntry(key) !== IGNORED) collector.count(key, slot);
    });
  }

  /**
   * Counts the matches of an exact plan from its entries, and finds the first ones in the entries of the sort attribute.
   * Returns false if the caller must still rank them.
   */
  private *searchSorted(index: StoredIndex, plan: Plan, sorted: SortedRange): Sliced<boolean> {
    const { snapshot, collector, request } = this;
    const { coverage, reading } = snapshot;
    let isMatch = (key: ByteText): boolean => coverage.slotOfEntry(key) !== IGNORED;
    let mostCost = Infinity;
    const isEveryEntry = plan.kind === 'all' || plan === sorted.range;
    if (!isEveryEntry || !this.isCounted) {
      const counted = yield* this.countAndKeep(index, plan, isEveryEntry ? 0 : this.walks.limits.heldBytes);
      if (counted === undefined) return false;
      const { count, keys } = counted;
      if (!isEveryEntry) {
        const isTrusted = isMatch;
        isMatch =
          keys === undefined ? (key) => isTrusted(key) && this.fromRow(key) !== undefined : (key) => keys.has(key);
        mostCost = (count * ROW_COST) / 2;
        // If the matches are spread evenly over the entries, the walk needs this many steps.
        const steps = ((request.limit + 1) * index.totals.sum(total.DOCUMENTS)) / count;
        if (!sorted.isRequired && steps * cost.STEP > mostCost) mostCost = 0;
      }
    }
    const first = yield* firstBySortedWalk({ ...sorted, reading, number: index.number, request, isMatch, mostCost });
    if (first === undefined) return false;
    let done = 0;
    yield* reading.run(() => {
      for (let match = first[done]; match !== undefined; match = first[++done]) {
        reading.begin(2 * cost.STEP);
        collector.rank(match.key, match.sortValue);
      }
    });
    return true;
  }

  /** Counts the plan's keys, and keeps them if they fit in `bytes`. Returns undefined if that would need their rows. */
  private *countAndKeep(
    index: StoredIndex,
    plan: Plan,
    bytes: number,
  ): Sliced<{ count: number; keys: ReadonlySet<ByteText> | undefined } | undefined> {
    const { snapshot, collector } = this;
    let keys: Set<ByteText> | undefined = new Set();
    let free = bytes;
    let count = 0;
    const visit: KeyVisitor = (key, slot) => {
      count++;
      if (!this.isCounted) collector.count(key, slot);
      free -= 2 * KEY_OVERHEAD_BYTES + key.length;
      if (free < 0) keys = undefined;
      keys?.add(key);
      return true;
    };
    if (this.walks.isPlainRange(index, plan)) yield* this.walks.visitRange(index, plan, visit);
    else {
      const streams = this.walks.streamsOf(index);
      const { stream, isExact } = yield* streams.open(plan);
      if (isExact) yield* this.walks.visitStream(stream ?? streams.everyDocument(), visit);
      snapshot.reading.closeCursors();
      if (!isExact) return undefined;
    }
    this.isCounted = true;
    return { count, keys };
  }
}

function noSortValue(): SortValue {
  return null;
}
