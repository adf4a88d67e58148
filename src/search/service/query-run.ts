/** Carries out the effects of a query (query-core.ts) on its replicas: this node alone, or those of a cluster. */

import { CommandError } from '../../commands/errors.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { untilLoaded } from '../../commands/waiting.ts';
import type { IndexFigures } from '../index/local-search.ts';
import { isLongQuery } from '../index/query-job.ts';
import { inspectRow } from '../index/view-document.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { matchTask } from '../index/document-tasks.ts';
import { type Match, NO_STATISTICS, type Search, type Statistics } from '../query/search.ts';
import { assert, AssertionError, unreachable } from '../../util/assert.ts';
import type { ReplicaBuckets } from '../../routing/scans/replica-choice.ts';
import { MAX_LISTED_KEYS, MAX_READ_KEYS, QueryCore, type QueryEffect, type QueryEvent } from './query-core.ts';
import { BY_KEY, type ListRequest, lockedKeys, mergeLists, type ReplicaList } from './replica-lists.ts';
import type { Caller, Hit, Load, Matches, Page, PageRequest } from './search-service.ts';
import type { TableAnswer, TableRequest } from '../index/table.ts';

const UNSETTLED =
  'NOQUORUM the replicas differ in too many keys to answer the query; try again when repair has caught up';

/** Looks at the current state of a key. It may throw `Miss`. Its result must own its memory. */
export type Inspect<R> = (view: View, row: Row, key: ByteText) => R;

/** The replicas that one attempt at a query asks. They cover every slot that the index can have keys in. */
export interface Replicas extends ReplicaBuckets {
  list(request: ListRequest, statistics: Statistics): Sliced<readonly ReplicaList[]>;
  /**
   * With keys, each replica sends all its tuples. Otherwise only one does for each bucket, and all send its digest. If
   * `buckets` are given, only those are asked for.
   */
  tables(request: TableRequest, buckets?: readonly number[]): Sliced<readonly TableAnswer[]>;
  bucketOfSlot(slot: number): number;
  /** The number of nodes that are asked. */
  readonly count: number;
}

/** Where one search of one command finds its keys. The methods throw `CommandError`. */
export interface QuerySource {
  statistics(): Sliced<Statistics>;
  figures(): Sliced<IndexFigures>;
  /** Runs `work`. If one of its replicas fails, runs it again from the start with others. */
  withReplicas<T>(work: (replicas: Replicas) => Sliced<T>): Sliced<T>;
  /** Reads the keys as any other command would, and returns the result for each. */
  read<R>(keys: readonly ByteText[], inspect: Inspect<R>): Sliced<readonly R[]>;
}

const NO_KEYS: ReadonlySet<ByteText> = new Set();

export function findPage<T>(source: QuerySource, search: Search, page: PageRequest<T>): Sliced<Page<T>> {
  return findPageWithout(NO_KEYS, source, search, page);
}

/** Answers as if the hidden keys did not match. Also returns the statistics from which the scores were computed. */
export function* findPageWithout<T>(
  hidden: ReadonlySet<ByteText>,
  source: QuerySource,
  search: Search,
  page: PageRequest<T>,
): Sliced<Page<T> & { readonly statistics: Statistics }> {
  const statistics = page.limit > 0 ? yield* statisticsFor(source, search) : NO_STATISTICS;
  const found = yield* source.withReplicas((replicas) =>
    attempt({ source, replicas, search, statistics, hidden }, page),
  );
  return { ...found, statistics };
}

interface Attempt {
  readonly source: QuerySource;
  readonly replicas: Replicas;
  readonly search: Search;
  readonly statistics: Statistics;
  readonly hidden: ReadonlySet<ByteText>;
}

function* attempt<T>({ source, replicas, search, statistics, hidden }: Attempt, page: PageRequest<T>): Sliced<Page<T>> {
  const { offset, limit, atMost, load } = page;
  const core = new QueryCore<Match>({ order: search.order, buckets: replicas, offset, limit, atMost, hidden });
  for (let event: QueryEvent<Match> = { kind: 'start' }; ;) {
    const effect: QueryEffect<Match> = contained(() => core.step(event));
    switch (effect.kind) {
      case 'list':
        event = { kind: 'listed', lists: yield* replicas.list(effect.request, statistics) };
        break;
      case 'read': {
        const inspect = recheck<T | undefined>(search, statistics, effect.needsContents ? load : () => undefined);
        event = { kind: 'read', hits: yield* source.read(effect.keys, inspect) };
        break;
      }
      case 'done':
        return { total: effect.total, hits: effect.hits as readonly Hit<T>[] };
      case 'failed':
        throw new CommandError(UNSETTLED);
      default:
        return unreachable(effect);
    }
  }
}

/**
 * Makes a failed assertion fail the command, and be logged as a bug, without ending the process. A merge changes no state
 * of this node, and the fault may lie in another node's answer.
 */
function contained<T>(merge: () => T): T {
  try {
    return merge();
  } catch (thrown) {
    throw thrown instanceof AssertionError ? new Error(thrown.message, { cause: thrown }) : thrown;
  }
}

export function* statisticsFor(source: QuerySource, search: Search): Sliced<Statistics> {
  return search.scoredWords.length === 0 ? NO_STATISTICS : yield* source.statistics();
}

export function recheck<T>(search: Search, statistics: Statistics, load: Load<T>): Inspect<Hit<T> | undefined> {
  const task = matchTask(search, statistics);
  return (view, row) => {
    const match = inspectRow(view, row, task);
    return match && { ...match, contents: load(view, row) };
  };
}

/** Walks all matches, with the writes of its script if the first caller has one. */
export function matchesOf<T>(
  sourceFor: (caller: Caller) => QuerySource,
  search: Search,
  load: Load<T>,
  purpose?: object,
): Matches<T> {
  let walk: Matches<T> | undefined;
  return {
    next: (caller) =>
      (walk ??= caller.script?.matches(search, load, purpose) ?? new MatchWalk(sourceFor, search, load)).next(caller),
  };
}

/**
 * Walks all matches in the order of their keys. Unlike a page of a sorted query, each list continues from the horizon of
 * the previous one, because a key cannot move across it.
 */
export class MatchWalk<T> implements Matches<T> {
  private readonly sourceFor: (caller: Caller) => QuerySource;
  private readonly search: Search;
  private readonly load: Load<T>;
  private statistics: Statistics | undefined = undefined;
  /** The candidates up to the horizon. Those from `place` on have not been read yet. */
  private keys: readonly ByteText[] = [];
  private place = 0;
  private horizon: ByteText | undefined = undefined;
  private hasMore = true;

  constructor(sourceFor: (caller: Caller) => QuerySource, search: Search, load: Load<T>) {
    assert(search.order.by === 'key', 'all matches must be walked in the order of their keys');
    this.sourceFor = sourceFor;
    this.search = search;
    this.load = load;
  }

  *next(caller: Caller): Sliced<readonly Hit<T>[] | undefined> {
    const source = this.sourceFor(caller);
    const statistics = (this.statistics ??= yield* statisticsFor(source, this.search));
    while (this.place < this.keys.length || this.hasMore) {
      if (this.place === this.keys.length) yield* source.withReplicas((replicas) => this.list(replicas, statistics));
      const keys = this.keys.slice(this.place, this.place + MAX_READ_KEYS);
      const read = yield* source.read(keys, recheck(this.search, statistics, this.load));
      this.place += keys.length;
      const hits = read.filter((hit) => hit !== undefined);
      if (hits.length > 0) return hits;
    }
    return undefined;
  }

  private *list(replicas: Replicas, statistics: Statistics): Sliced<void> {
    const after = this.horizon;
    const lists = yield* replicas.list({ limit: MAX_LISTED_KEYS, isCounted: false, byKey: { after } }, statistics);
    const { candidates, horizon } = contained(() => mergeLists(lists, BY_KEY, replicas));
    const keys = new Set(candidates.map(({ key }) => key));
    for (const key of lockedKeys(lists).keys()) {
      if ((after === undefined || key > after) && (horizon === undefined || key <= horizon.key)) keys.add(key);
    }
    this.keys = [...keys].sort();
    this.place = 0;
    this.horizon = horizon?.key;
    this.hasMore = horizon !== undefined;
  }
}

/** Runs `prepare`, which compiles a query with `compileInTime`. After a long query it lets other clients run. */
export function* whenCompiled<T extends { readonly search: Search }>(prepare: () => T): Sliced<T> {
  const prepared = yield* untilLoaded(prepare);
  if (isLongQuery(prepared.search.request)) yield undefined;
  return prepared;
}
