/** BM25STD.NORM: divides the scores by the highest one of the query, which a second search finds. */

import type { Sliced } from '../../commands/sliced.ts';
import { compileSearch } from '../query/compile.ts';
import type { Search } from '../query/search.ts';
import { maxOf } from '../../util/arrays.ts';
import type { Caller, Hit, Index, Matches, Page, SearchService } from './search-service.ts';

interface Scored {
  readonly service: Pick<SearchService, 'search'>;
  readonly index: Index;
  readonly search: Search;
}

export function* normalizedPage<T>(scored: Scored, caller: Caller, found: Sliced<Page<T>>): Sliced<Page<T>> {
  const { total, hits } = yield* found;
  return { total, hits: divided(hits, yield* highestScore(scored, caller)) };
}

export function normalizedMatches<T>(scored: Scored, matches: Matches<T>): Matches<T> {
  let highest: number | undefined;
  return {
    *next(caller) {
      const hits = yield* matches.next(caller);
      return hits && divided(hits, (highest ??= yield* highestScore(scored, caller)));
    },
  };
}

/** Returns 0 if no score is shown. */
function* highestScore({ service, index, search }: Scored, caller: Caller): Sliced<number> {
  const { sortBy: _sortBy, ...request } = search.request;
  if (request.showsScores !== true) return 0;
  const byScore = compileSearch(search.definition, { ...request, isUnordered: false, normalizesScores: false }, search);
  const limit = search.nearest?.count ?? 1;
  const { hits } = yield* service.search(caller, index, byScore, {
    offset: 0,
    limit,
    atMost: limit,
    load: () => undefined,
  });
  return maxOf(
    hits.map(({ score }) => score),
    0,
  );
}

/** A write between the two searches may give a hit a score above the highest. */
function divided<T>(hits: readonly Hit<T>[], highest: number): readonly Hit<T>[] {
  return highest === 0 ? hits : hits.map((hit) => ({ ...hit, score: Math.min(hit.score / highest, 1) }));
}
