/**
 * The state machine that merges the replicas' answers to a query into one page and a total (docs/design/queries.md).
 * The replicas may be out of date, so their answers only propose candidates:
 *
 * 1. Each replica lists its first n matches. The *horizon* is the earliest last match of those that have more.
 * 2. Locked keys, keys on which the replicas differ, and the keys of the page are read and matched again.
 * 3. If fewer than n matches remain up to the horizon, the query starts over with twice the n.
 * 4. The total adds up the buckets on which the replicas agree. The keys of the other buckets are listed.
 *
 * The class is pure: `step(event)` returns the next effect, and query-run.ts carries it out.
 *
 * Invariants: every key of the page was read and found to match. No key beyond the horizon is returned, since a replica
 * may not have listed a match that precedes it. The total counts a key at most once.
 */

import type { ByteText } from '../../util/byte-text.ts';
import { compareRanked, type Order, type Ranked } from '../query/search.ts';
import { assert, must } from '../../util/assert.ts';
import type { ReplicaBuckets } from '../../routing/scans/replica-choice.ts';
import {
  agreedCounts,
  BY_KEY,
  type Candidate,
  type ListRequest,
  lockedKeys,
  mergeLists,
  type ReplicaList,
} from './replica-lists.ts';

/** The most keys that are read at once. */
export const MAX_READ_KEYS = 512;

/**
 * The most keys that a replica lists at once in the order of their names. The lists are merged within one tick, but each
 * may cost the replica a pass over all matches.
 */
export const MAX_LISTED_KEYS = 10_000;

/**
 * Retries double the length of the lists up to this many matches, or twice the page's end. A replica that has missed very
 * many writes may then need several more rounds, in each of which read repair corrects the keys that it has listed.
 */
const MAX_RETRY_MATCHES = 65_536;
const MAX_ROUNDS = 48;

export interface QueryOptions {
  readonly order: Order;
  readonly buckets: ReplicaBuckets;
  readonly offset: number;
  readonly limit: number;
  /** If given, the total is not counted beyond this number. */
  readonly atMost: number | undefined;
  /** Keys that count as no match, whatever the replicas say. */
  readonly hidden?: ReadonlySet<ByteText>;
}

export type QueryEffect<H> =
  | { readonly kind: 'list'; readonly request: ListRequest }
  /** Reads the keys and matches them again. Without `needsContents` they are only counted. */
  | { readonly kind: 'read'; readonly keys: readonly ByteText[]; readonly needsContents: boolean }
  | { readonly kind: 'done'; readonly total: number; readonly hits: readonly H[] }
  /** The replicas keep listing keys that do not match. */
  | { readonly kind: 'failed' };

export type QueryEvent<H> =
  | { readonly kind: 'start' }
  | { readonly kind: 'listed'; readonly lists: readonly ReplicaList[] }
  /** For each key of the effect, its match, or undefined if it does not match. */
  | { readonly kind: 'read'; readonly hits: readonly (H | undefined)[] };

type Steps<H, T> = Generator<QueryEffect<H>, T, QueryEvent<H>>;

/** A candidate, or a match that has been read. */
interface Entry<H> extends Candidate {
  readonly hit?: H;
}

export class QueryCore<H extends Ranked> {
  private readonly options: QueryOptions;
  private readonly steps: Steps<H, QueryEffect<H>> = this.run();
  /** The keys that have been read since the replicas were last asked for their first matches, and whether they match. */
  private readonly verdicts = new Map<ByteText, boolean>();
  private isDone = false;

  constructor(options: QueryOptions) {
    const { offset, limit, atMost = Infinity } = options;
    assert(offset + limit <= atMost, 'the page must end within the matches that are counted');
    this.options = options;
  }

  /** Requires: the first event is `start`, and each further one answers the previous effect. */
  step(event: QueryEvent<H>): QueryEffect<H> {
    assert(!this.isDone, 'a query must end only once');
    const effect = this.steps.next(event).value;
    this.isDone = effect.kind === 'done' || effect.kind === 'failed';
    return effect;
  }

  private *run(): Steps<H, QueryEffect<H>> {
    const { offset, limit, atMost, hidden } = this.options;
    const wanted = atMost ?? (limit === 0 ? 0 : offset + limit);
    // A retry does not continue from the horizon, because a key may have moved across it meanwhile.
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const asked = Math.min(wanted * 2 ** round, Math.max(2 * wanted, MAX_RETRY_MATCHES));
      this.verdicts.clear();
      for (const key of hidden ?? []) this.verdicts.set(key, false);
      const lists = yield* this.list({ limit: asked && asked + this.verdicts.size, isCounted: atMost === undefined });
      const entries = yield* this.firstMatches(lists, wanted);
      if (entries.length < wanted && lists.some(({ hasMore }) => hasMore)) continue;
      const hits = entries.slice(offset, offset + limit).map(({ hit }) => must(hit, 'a key of the page was read'));
      // A key before the page may be deleted before its bucket is listed, but the total must still cover the page.
      const total = atMost === undefined ? Math.max(entries.length, yield* this.count(lists)) : entries.length;
      return { kind: 'done', total, hits };
    }
    return { kind: 'failed' };
  }

  /** Returns the first `wanted` matches, or fewer if no more are certain. Those of the page have been read. */
  private *firstMatches(lists: readonly ReplicaList[], wanted: number): Steps<H, readonly Entry<H>[]> {
    const { order, buckets, offset, limit } = this.options;
    const { candidates, horizon } = mergeLists(lists, order, buckets);
    let entries: Entry<H>[] = candidates.filter(({ key }) => !this.verdicts.has(key));
    // A committed transaction may not have written its keys yet, so no replica's index can be trusted for them.
    let unsure = [...lockedKeys(lists).keys()].filter((key) => !this.verdicts.has(key));
    for (;;) {
      for (const [place, { key, isAgreed, hit }] of entries.slice(0, wanted).entries()) {
        const isShown = place >= offset && place < offset + limit;
        if (hit === undefined && (isShown || !isAgreed)) unsure.push(key);
      }
      if (unsure.length === 0) return entries.slice(0, wanted);
      const hits = yield* this.read([...new Set(unsure)], limit > 0);
      unsure = [];
      entries = entries.filter(({ key, hit }) => hit !== undefined || !this.verdicts.has(key));
      for (const hit of hits) {
        const isInSight = horizon === undefined || compareRanked(order, hit, horizon) <= 0;
        if (isInSight) entries.push({ key: hit.key, sortValue: hit.sortValue, isAgreed: true, hit });
      }
      entries.sort((a, b) => compareRanked(order, a, b));
    }
  }

  /** Returns the number of matches. Requires: the locked keys of the lists have been read. */
  private *count(lists: readonly ReplicaList[]): Steps<H, number> {
    const { buckets, hidden = [] } = this.options;
    // Only the keys of a bucket tell whether a hidden one was counted.
    const { sum, disputed } = agreedCounts(
      lists,
      buckets,
      Array.from(hidden, (key) => buckets.bucketOf(key)),
    );
    const locked = lockedKeys(lists);
    let total = sum;
    for (const [key, isMatch] of this.verdicts) {
      // A key that was read either is locked, or was listed as a match. Either way it is known whether it is in `sum`.
      const isInSum = !disputed.has(buckets.bucketOf(key)) && (locked.get(key) ?? true);
      total += Number(isMatch) - Number(isInSum);
    }
    if (disputed.size > 0) total += yield* this.countUnread(lists, disputed);
    assert(total >= 0, 'a total must not be negative');
    return total;
  }

  /** Counts the matches of these buckets that have not been read, by comparing the replicas' keys. */
  private *countUnread(first: readonly ReplicaList[], disputed: ReadonlySet<number>): Steps<H, number> {
    const { buckets } = this.options;
    const request = { limit: MAX_LISTED_KEYS, isCounted: false, byKey: { buckets: [...disputed] } };
    // Lists without more matches already have every key.
    let lists = first.some(({ hasMore }) => hasMore) ? yield* this.list(request) : first;
    let count = 0;
    for (;;) {
      const { candidates, horizon } = mergeLists(lists, lists === first ? this.options.order : BY_KEY, buckets);
      const unread = candidates.filter(({ key }) => !this.verdicts.has(key) && disputed.has(buckets.bucketOf(key)));
      const unsure = unread.filter(({ isAgreed }) => !isAgreed).map(({ key }) => key);
      count += unread.length - unsure.length + (yield* this.read(unsure, false)).length;
      if (horizon === undefined) return count;
      // The next lists begin after these keys, so their verdicts need not be kept.
      for (const key of unsure) this.verdicts.delete(key);
      lists = yield* this.list({ ...request, byKey: { ...request.byKey, after: horizon.key } });
    }
  }

  private *list(request: ListRequest): Steps<H, readonly ReplicaList[]> {
    const event = yield { kind: 'list', request };
    assert(event.kind === 'listed', 'a request for lists must be answered with lists');
    for (const { matches, hasMore } of event.lists) {
      assert(hasMore ? matches.length === request.limit : matches.length <= request.limit, 'a list must fit its limit');
    }
    return event.lists;
  }

  /** Reads the keys, records the verdicts, and returns the matches. */
  private *read(all: readonly ByteText[], needsContents: boolean): Steps<H, H[]> {
    const hits: H[] = [];
    for (let at = 0; at < all.length; at += MAX_READ_KEYS) {
      const keys = all.slice(at, at + MAX_READ_KEYS);
      const event = yield { kind: 'read', keys, needsContents };
      assert(event.kind === 'read' && event.hits.length === keys.length, 'a read must be answered for every key');
      for (const [i, key] of keys.entries()) {
        const hit = event.hits[i];
        assert(!this.verdicts.has(key), 'a key must be read only once');
        this.verdicts.set(key, hit !== undefined);
        if (hit !== undefined) hits.push(hit);
      }
    }
    return hits;
  }
}
