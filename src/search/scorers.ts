/** The scoring functions of Redis. The default, BM25STD, is Okapi BM25 (Robertson and Zaragoza, 2009). */

import { unreachable } from '../util/assert.ts';
import type { ByteText } from './byte-text.ts';
import type { Document } from './document.ts';
import type { Scorer, Search, Statistics } from './search.ts';
import { forEachText, lengthOf } from './words.ts';
import { budget } from '../util/budget.ts';
import { cost } from './limits.ts';

export const SCORERS: readonly Scorer[] = [
  'BM25STD',
  'BM25STD.TANH',
  'BM25',
  'TFIDF',
  'TFIDF.DOCNORM',
  'DISMAX',
  'DOCSCORE',
];

/** How quickly repetitions of a word stop adding to the score, and how much the length of the document counts. */
const K1 = 1.2;
const B = 0.75;

/** BM25STD.TANH divides by this before it maps the score into [0, 1). */
const TANH_STRETCH = 4;

export function scorerOf({ request }: Pick<Search, 'request'>): Scorer {
  return request.scorer ?? 'BM25STD';
}

/** TFIDF treats the query `*` as a word that occurs once in each document, so the scores of its matches differ. */
export function ranksEverything(search: Pick<Search, 'request' | 'root'>): boolean {
  return search.root.kind === 'all' && scorerOf(search) === 'TFIDF';
}

/** The score of one word of the query, which occurs `frequency` times in this document, and in `holders` documents. */
export function wordScore(
  search: Search,
  statistics: Statistics,
  document: Document,
  word: { readonly frequency: number; readonly holders: number },
): number {
  const { frequency } = word;
  if (frequency === 0) return 0;
  // The statistics are estimates, and may not include this document.
  const holders = Math.max(word.holders, 1);
  const documents = Math.max(statistics.documents, holders);
  const length = lengthOf(search.definition, document);
  const averageLength = statistics.totalLength > 0 ? statistics.totalLength / documents : length;
  const coarseIdf = Math.floor(Math.log2(1 + (documents + 1) / holders));
  const scorer = scorerOf(search);
  switch (scorer) {
    case 'BM25STD':
    case 'BM25STD.TANH': {
      const idf = Math.log(1 + (documents - holders + 0.5) / (holders + 0.5));
      return (idf * frequency * (K1 + 1)) / (frequency + K1 * (1 - B + (B * length) / averageLength));
    }
    case 'BM25':
      // Redis keeps this older formula, which ignores the length of the document and has single-precision constants.
      return (coarseIdf * frequency) / (frequency + Math.fround(K1) * (0.5 + 0.5 * averageLength));
    case 'TFIDF':
      return (coarseIdf * frequency) / highestFrequency(search, document);
    case 'TFIDF.DOCNORM':
      return (coarseIdf * frequency) / length;
    case 'DISMAX':
    case 'DOCSCORE':
      return frequency;
    default:
      return unreachable(scorer);
  }
}

function highestFrequency({ definition }: Search, document: Document): number {
  const frequencies = new Map<ByteText, number>();
  let highest = 0;
  forEachText(definition, document, ({ positions }, weight) => {
    budget.spend(positions.size * cost.VALUE);
    for (const [word, { length }] of positions) {
      const frequency = (frequencies.get(word) ?? 0) + length * weight;
      frequencies.set(word, frequency);
      highest = Math.max(highest, frequency);
    }
  });
  return highest;
}

/** The score of the document, given the sum of the scores of the query's clauses. */
export function documentScore(search: Search, document: Document, sum: number): number {
  const scorer = scorerOf(search);
  if (scorer === 'DOCSCORE') return document.score;
  if (ranksEverything(search)) return document.score / (highestFrequency(search, document) || 1);
  const score = scorer === 'DISMAX' ? sum : sum * document.score;
  // Extreme weights can overflow.
  if (Number.isNaN(score)) return 0;
  return scorer === 'BM25STD.TANH' ? Math.tanh(score / TANH_STRETCH) : score;
}
