/**
 * A query of a script in a cluster that has written keys of the index. The replicas are asked for the matches among all other
 * keys, and the written ones are matched here. What is asked does not depend on the written values, so the answer still serves
 * when the script starts over and writes other ones, such as the time.
 */

import { READ_AHEAD, type WrittenKey } from '../../commands/script-query.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { pushAll } from '../../util/arrays.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { latin1 } from '../../util/bytes.ts';
import { compareRanked, type Search, type Statistics } from '../query/search.ts';
import { findPageWithout, MatchWalk, type QuerySource, recheck, statisticsFor } from './query-run.ts';
import type { Caller, Hit, Index, Load, Matches, Page, PageRequest, ScriptedIndex } from './search-service.ts';

type SourceFor = (caller: Caller) => QuerySource;

/** Like `compute` of a `ScriptQuery`. */
export type Compute = <T>(topic: string, work: (caller: Caller) => Sliced<T>) => T;

export interface ScriptWrites {
  readonly view: View;
  readonly written: readonly WrittenKey[];
  readonly compute: Compute;
}

export class ScriptSearch implements ScriptedIndex {
  readonly index: Index;
  private readonly sourcesOf: (search: Search) => SourceFor;
  private readonly view: View;
  private readonly compute: Compute;
  private readonly written: ReadonlyMap<ByteText, WrittenKey['row']>;

  constructor(index: Index, sourcesOf: (search: Search) => SourceFor, { view, written, compute }: ScriptWrites) {
    this.index = index;
    this.sourcesOf = sourcesOf;
    this.view = view;
    this.compute = compute;
    this.written = new Map(written.map(({ key, row }) => [latin1(key), row]));
  }

  page<T>(search: Search, request: PageRequest<T>): Page<T> {
    const sourceFor = this.sourcesOf(search);
    const { offset, limit, atMost = Infinity, load } = request;
    // The name of a new key may differ in each run, and no replica has it.
    const hidden = [...this.written].filter(([, row]) => row.counted).map(([key]) => key);
    const wanted = { ...request, offset: 0, limit: limit === 0 ? 0 : offset + limit };
    const found = this.compute(JSON.stringify([search.request, wanted, hidden]), (caller) =>
      findPageWithout(new Set(hidden), sourceFor(caller), search, wanted),
    );
    const hits = this.merged(search, found.hits, this.ownHits(search, found.statistics, load));
    const total = Math.min(found.total - found.hits.length + hits.length, atMost);
    return { total, hits: hits.slice(offset, offset + limit) };
  }

  matches<T>(search: Search, load: Load<T>, purpose?: object): Matches<T> {
    const sourceFor = this.sourcesOf(search);
    const { compute } = this;
    const topic = JSON.stringify([search.request, purpose]);
    // All runs of the script share this walk, and only the first that needs a part of it moves it on.
    const { walk, statistics } = compute(topic, function* (caller) {
      return {
        walk: new MatchWalk(sourceFor, search, load),
        statistics: yield* statisticsFor(sourceFor(caller), search),
      };
    });
    let own = this.ownHits(search, statistics, load);
    let taken = 0;
    let isOver = false;
    const withOwn = (stored: readonly Hit<T>[]): Hit<T>[] => {
      const last = isOver ? undefined : stored.at(-1)?.key;
      const due = own.filter(({ key }) => last === undefined || key <= last);
      own = own.filter(({ key }) => last !== undefined && key > last);
      return this.merged(search, stored, due);
    };
    return {
      *next(caller) {
        while (!isOver) {
          // A cursor is read when the script has ended.
          const wanted = 1 + (caller.script === undefined ? 0 : READ_AHEAD * taken);
          const more = (asker: Caller): Sliced<Hit<T>[]> => atLeast(wanted, walk, asker);
          const stored = caller.script === undefined ? yield* more(caller) : compute(`${topic} ${taken}`, more);
          taken += stored.length;
          isOver = stored.length < wanted;
          const hits = withOwn(stored);
          if (hits.length > 0) return hits;
        }
        return undefined;
      },
    };
  }

  read<T>(search: Search, keys: readonly ByteText[], load: Load<T>): T[] {
    const sourceFor = this.sourcesOf(search);
    const stored = this.compute(JSON.stringify(keys), (caller) => sourceFor(caller).read(keys, load));
    return keys.map((key, i) => {
      const row = this.written.get(key);
      return row === undefined ? (stored[i] as T) : load(this.view, row);
    });
  }

  private ownHits<T>(search: Search, statistics: Statistics, load: Load<T>): Hit<T>[] {
    const inspect = recheck(search, statistics, load);
    return [...this.written].flatMap(([key, row]) => inspect(this.view, row, key) ?? []);
  }

  /** The stored hits are copied, because an aggregation changes them, and the script's next run needs them again. */
  private merged<T>({ order }: Search, stored: readonly Hit<T>[], own: readonly Hit<T>[]): Hit<T>[] {
    const others = structuredClone(stored.filter(({ key }) => !this.written.has(key)));
    return [...others, ...own].sort((a, b) => compareRanked(order, a, b));
  }
}

/** Returns fewer only at the end. */
function* atLeast<T>(count: number, matches: Matches<T>, caller: Caller): Sliced<Hit<T>[]> {
  const all: Hit<T>[] = [];
  while (all.length < count) {
    const hits = yield* matches.next(caller);
    if (hits === undefined) break;
    pushAll(all, hits);
  }
  return all;
}
