/** A search: the request as it travels between nodes, its compiled form, and the order of its matches. */

import { type ByteText, compareText } from '../../util/byte-text.ts';
import type { IndexDefinition } from './definition.ts';
import type { Query, TextNode } from './query.ts';

export type Scorer = 'BM25STD' | 'BM25STD.TANH' | 'BM25' | 'TFIDF' | 'TFIDF.DOCNORM' | 'DISMAX' | 'DOCSCORE';

/**
 * Everything that decides which documents match, and in what order. It is plain data that survives `JSON.stringify`.
 * A node sends it to the replicas, and each compiles it with `compileSearch`.
 */
export interface SearchRequest {
  readonly query: ByteText;
  readonly dialect: number;
  readonly params?: readonly (readonly [name: ByteText, value: ByteText])[];
  readonly isVerbatim?: boolean;
  readonly keepsStopWords?: boolean;
  readonly language?: string;
  readonly slop?: number;
  readonly isInOrder?: boolean;
  readonly inKeys?: readonly ByteText[];
  readonly inFields?: readonly ByteText[];
  /** The arguments of each FILTER (attribute, min, max) and GEOFILTER (attribute, longitude, latitude, radius, unit). */
  readonly filters?: readonly (readonly ByteText[])[];
  readonly scorer?: Scorer;
  /** BM25STD.NORM. The client's node divides the scores, and replicas ignore this. */
  readonly normalizesScores?: boolean;
  /** The scores are shown, so they must be computed even if they do not decide the order. */
  readonly showsScores?: boolean;
  readonly sortBy?: { readonly name: ByteText; readonly isDescending: boolean };
  /** The caller needs no order, so the matches come in the order of their keys. KNN overrides this. */
  readonly isUnordered?: boolean;
}

/** What the sort value of a match is. With `key` it is the same for all matches. */
export type Order =
  | { readonly by: 'key'; readonly isDescending: false }
  | { readonly by: 'score'; readonly isDescending: true }
  | { readonly by: 'attribute'; readonly attribute: number; readonly isDescending: boolean }
  | { readonly by: 'distance'; readonly name: ByteText; readonly isDescending: boolean };

/**
 * With KNN the order is always by ascending distance, and every document that passes the filter and has a vector
 * matches. The caller asks for the first `nearest.count` matches, and applies SORTBY and LIMIT to those.
 */
export interface Search extends Query {
  readonly definition: IndexDefinition;
  readonly request: SearchRequest;
  readonly order: Order;
  /** INKEYS: no other key matches. */
  readonly keys: ReadonlySet<ByteText> | undefined;
  /** Whether scores are computed. If not, the score of a match is that of its document. */
  readonly isRanked: boolean;
  /** The words whose frequencies the scorer needs. If there are none, the search needs no statistics. */
  readonly scoredWords: readonly TextNode[];
}

/**
 * What a scorer knows about the whole index. The numbers may be estimates, but all replicas must use the same ones for
 * one query, or their orders would differ.
 */
export interface Statistics {
  readonly documents: number;
  /** The sum of `lengthOf` over these documents. */
  readonly totalLength: number;
  /** For each of `Search.scoredWords`, the number of these documents that match it. */
  readonly frequencies: readonly number[];
}

export const NO_STATISTICS: Statistics = { documents: 0, totalLength: 0, frequencies: [] };

/** Null if the document has no value to sort by. A number may be infinite, but is never NaN. */
export type SortValue = number | ByteText | null;

/** The place of a match in the order of a search. */
export interface Ranked {
  readonly key: ByteText;
  readonly sortValue: SortValue;
}

export interface Match extends Ranked {
  readonly score: number;
  /** The distances that the query names. */
  readonly distances: readonly (readonly [name: ByteText, distance: number])[];
}

/**
 * A total order: by sort value, with null last in both directions, and then by key. SORTBY with DESC also reverses the
 * keys, as Redis reverses the order of insertion. Keys often end in a counter or a time, so the newest comes first.
 */
export function compareRanked(order: Order, a: Ranked, b: Ranked): number {
  if (a.sortValue === b.sortValue) {
    return order.isDescending && order.by !== 'score' ? compareText(b.key, a.key) : compareText(a.key, b.key);
  }
  if (a.sortValue === null) return 1;
  if (b.sortValue === null) return -1;
  return a.sortValue < b.sortValue === order.isDescending ? 1 : -1;
}
