/** Counts the matches of a search, and keeps the first ones. Its memory depends on the limit only. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { compareRanked, type Ranked, type SortValue } from '../query/search.ts';
import { Heap } from '../../util/heap.ts';
import { BucketSums } from './bucket-sums.ts';
import type { Coverage } from './coverage.ts';
import { keyHash, type LocalMatches, type LocalSearch } from './local-search.ts';
import { cost, type Reading, type Sliced } from '../../keyspace/rows/reading.ts';
import { type SlotTotals, total } from './slot-totals.ts';

export class MatchCollector {
  private readonly request: LocalSearch;
  /** The first `limit` matches and one more, which shows that more follow. The last of them is on top. */
  private readonly first: Heap<Ranked>;
  private sums: BucketSums;
  private readonly watchedMatches: ByteText[] = [];
  /** Whether matches must be counted even if they are not among the first. */
  readonly isCounting: boolean;

  constructor(request: LocalSearch) {
    const { order } = request.search;
    this.request = request;
    this.first = new Heap((a, b) => compareRanked(order, b, a));
    this.sums = new BucketSums(request.buckets);
    this.isCounting = request.counts !== false;
  }

  /** The match that a new one must precede to be kept, or undefined if there is room. */
  get last(): Ranked | undefined {
    return this.first.size > this.request.limit ? this.first.top : undefined;
  }

  /** Whether enough matches precede this one. */
  isTooLate(match: Ranked): boolean {
    const { last } = this;
    return last !== undefined && compareRanked(this.request.search.order, match, last) >= 0;
  }

  /** Whether some match with this sort value could still be among the first. */
  mayKeep(sortValue: SortValue): boolean {
    return sortValue === this.last?.sortValue || !this.isTooLate({ key: '', sortValue });
  }

  add(key: ByteText, slot: number, sortValue: SortValue): void {
    this.count(key, slot);
    this.rank(key, sortValue);
  }

  /** Counts a match. `slot` is used only if the request has buckets. */
  count(key: ByteText, slot: number): void {
    if (!this.isCounting) return;
    const { buckets, watched } = this.request;
    this.countMany(slot, 1, buckets === undefined ? 0 : keyHash(key));
    if (watched !== undefined && watched.size > 0 && watched.has(key)) this.watchedMatches.push(key);
  }

  /** Counts matches of one slot, none of which is watched. Negative numbers take matches back. */
  countMany(slot: number, count: number, hash: number): void {
    this.sums.add(slot, count, hash);
  }

  /** Counts every document of the slots that the index answers for. Requires: the totals are those of the snapshot. */
  countTotals(totals: SlotTotals, coverage: Coverage): void {
    if (coverage.isWhole) {
      this.countMany(0, totals.sum(total.DOCUMENTS), 0);
      return;
    }
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const documents = totals.of(slot, total.DOCUMENTS);
      if (documents > 0 && coverage.usesEntries(slot)) this.countMany(slot, documents, totals.of(slot, total.KEY_HASH));
    }
  }

  /** Takes back a key that `countTotals` has counted. */
  uncount(key: ByteText, slot: number): void {
    this.countMany(slot, -1, -keyHash(key));
  }

  forgetCounts(): void {
    this.sums = new BucketSums(this.request.buckets);
    this.watchedMatches.length = 0;
  }

  /** Keeps a match if it is among the first. It does not count it. */
  rank(key: ByteText, sortValue: SortValue): void {
    const { after, search } = this.request;
    const { last } = this;
    const match = { key, sortValue };
    if (this.isTooLate(match)) return;
    if (after !== undefined && compareRanked(search.order, match, after) <= 0) return;
    if (last === undefined) this.first.push(match);
    else this.first.replaceTop(match);
  }

  *finish(reading: Reading): Sliced<LocalMatches> {
    const { first, watchedMatches } = this;
    const { counts, hashes } = this.sums;
    const hasMore = this.last !== undefined;
    if (hasMore) first.pop();
    const matches: Ranked[] = [];
    yield* reading.run(() => {
      while (first.size > 0) {
        reading.begin(2 * cost.STEP);
        matches.push(first.pop() as Ranked);
      }
    });
    return {
      matches: matches.toReversed(),
      hasMore,
      counts,
      hashes,
      watchedMatches,
    };
  }
}
