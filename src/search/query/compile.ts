/** Compiles a request: parses its query, and decides the order of the matches and whether they need scores. */

import type { ByteText } from '../../util/byte-text.ts';
import { attributeNamed, type IndexDefinition } from './definition.ts';
import { parseQuery } from './query-parser.ts';
import type { Query, QueryNode } from './query.ts';
import { ranksEverything, scorerOf } from './scorers.ts';
import { SearchError } from './search-error.ts';
import type { Order, Search, SearchRequest } from './search.ts';

const BY_KEY: Order = { by: 'key', isDescending: false };
const BY_SCORE: Order = { by: 'score', isDescending: true };

/** Throws `SearchError`. */
export function compileSearch(
  definition: IndexDefinition,
  request: SearchRequest,
  query = parseQuery(definition, request),
): Search {
  const { root, nearest } = query;
  const scored = scoredNodes(root);
  const distances = distanceNames(query);
  const clash = distances.find((name, i) => attributeNamed(definition, name) >= 0 || distances.indexOf(name) < i);
  if (clash !== undefined) throw new SearchError(`Property \`${clash}\` already exists in schema`);

  // Without these clauses all matches are equally relevant.
  const scoresDiffer =
    ranksEverything({ request, root }) ||
    scored.some(({ kind }) => kind === 'text' || kind === 'optional' || kind === 'weight');
  const isByScore = (scoresDiffer || definition.scoreField !== undefined) && request.isUnordered !== true;
  const requested = requestedOrder(definition, request, query) ?? (isByScore ? BY_SCORE : BY_KEY);
  const order: Order =
    nearest?.distanceName === undefined
      ? requested
      : { by: 'distance', name: nearest.distanceName, isDescending: false };
  const isRanked = scoresDiffer && (order.by === 'score' || request.showsScores === true);
  const needsStatistics = isRanked && !['DISMAX', 'DOCSCORE'].includes(scorerOf({ request }));
  return {
    definition,
    request,
    root,
    nearest,
    order,
    keys: request.inKeys && new Set(request.inKeys),
    isRanked,
    scoredWords: needsStatistics ? scored.filter((node) => node.kind === 'text') : [],
  };
}

/** The order that SORTBY asks for. With KNN it differs from the order of the search. Throws `SearchError`. */
export function requestedOrder(
  definition: IndexDefinition,
  { sortBy }: SearchRequest,
  query: Query,
): Order | undefined {
  if (sortBy === undefined) return undefined;
  const { name, isDescending } = sortBy;
  const attribute = attributeNamed(definition, name);
  if (attribute >= 0) return { by: 'attribute', attribute, isDescending };
  if (distanceNames(query).includes(name)) return { by: 'distance', name, isDescending };
  throw new SearchError(`Property \`${name}\` not loaded nor in schema`);
}

/** The nodes that can add to a score: all that are not negated. */
export function scoredNodes(node: QueryNode, found: QueryNode[] = []): QueryNode[] {
  if (node.kind === 'not') return found;
  found.push(node);
  if ('children' in node) for (const child of node.children) scoredNodes(child, found);
  else if ('child' in node) scoredNodes(node.child, found);
  return found;
}

/** The names under which the matches of the query have distances. */
export function distanceNames({ root, nearest }: Query): ByteText[] {
  const ranges = scoredNodes(root).filter((node) => node.kind === 'vector-range');
  return [nearest, ...ranges].map((query) => query?.distanceName).filter((name) => name !== undefined);
}
