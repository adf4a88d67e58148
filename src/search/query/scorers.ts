/** The scoring functions of Redis. The default, BM25STD, is Okapi BM25 (Robertson and Zaragoza, 2009). */

import { unreachable } from '../../util/assert.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Document, Words } from './document.ts';
import type { Scorer, Search, Statistics } from './search.ts';
import { forEachText, lengthOf } from './words.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';
import type { IndexDefinition } from './definition.ts';
import type { TextNode } from './query.ts';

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

/** What the scorer relates the frequency of a word to: the document's length, or for TFIDF its highest frequency. */
export function normOf(search: Search, document: Document): number {
  return (scorerOf(search) === 'TFIDF' ? highestFrequency : lengthOf)(search.definition, document);
}

/** Scores one word of the query. The score never falls as the frequency rises, and never rises with the norm. */
export class WordScorer {
  private readonly scorer: Scorer;
  private readonly idf: number;
  private readonly coarseIdf: number;
  /** 0 if it is unknown. */
  private readonly averageLength: number;

  constructor(search: Search, statistics: Statistics, word: TextNode) {
    budget.spend(search.scoredWords.length + cost.TERM);
    // The statistics are estimates, and may not include the document that is scored.
    const holders = Math.max(statistics.frequencies[search.scoredWords.indexOf(word)] ?? 0, 1);
    const documents = Math.max(statistics.documents, holders);
    this.scorer = scorerOf(search);
    this.idf = Math.log(1 + (documents - holders + 0.5) / (holders + 0.5));
    this.coarseIdf = Math.floor(Math.log2(1 + (documents + 1) / holders));
    this.averageLength = statistics.totalLength / documents;
  }

  score(frequency: number, norm: number): number {
    if (frequency === 0) return 0;
    const averageLength = this.averageLength > 0 ? this.averageLength : norm;
    switch (this.scorer) {
      case 'BM25STD':
      case 'BM25STD.TANH':
        return (this.idf * frequency * (K1 + 1)) / (frequency + K1 * (1 - B + (B * norm) / averageLength));
      case 'BM25':
        // Redis keeps this older formula, which ignores the length of the document and has single-precision constants.
        return (this.coarseIdf * frequency) / (frequency + Math.fround(K1) * (0.5 + 0.5 * averageLength));
      case 'TFIDF':
      case 'TFIDF.DOCNORM':
        return (this.coarseIdf * frequency) / norm;
      case 'DISMAX':
      case 'DOCSCORE':
        return frequency;
      default:
        return unreachable(this.scorer);
    }
  }
}

/** The weighted frequency of the document's most frequent word. */
export function highestFrequency(definition: IndexDefinition, document: Document): number {
  const texts: [Words, number][] = [];
  forEachText(definition, document, (words, weight) => texts.push([words, weight]));
  const earlier = texts.length > 1 ? new Map<ByteText, number>() : undefined;
  let highest = 0;
  texts.forEach(([{ positions }, weight], i) => {
    budget.spend(positions.size * cost.VALUE);
    positions.forEach(({ length }, word) => {
      const frequency = (earlier?.get(word) ?? 0) + length * weight;
      if (i < texts.length - 1) earlier?.set(word, frequency);
      if (frequency > highest) highest = frequency;
    });
  });
  return highest;
}

/** Makes the score of a match from the sum of the scores of the query's clauses. */
export class FinalScorer {
  private readonly scorer: Scorer;
  private readonly ranksEverything: boolean;

  constructor(search: Search) {
    this.scorer = scorerOf(search);
    this.ranksEverything = ranksEverything(search);
  }

  score(sum: number, ofDocument: number, norm: number): number {
    const { scorer } = this;
    if (scorer === 'DOCSCORE') return ofDocument;
    if (this.ranksEverything) return ofDocument / (norm || 1);
    const score = scorer === 'DISMAX' ? sum : sum * ofDocument;
    // Extreme weights can overflow.
    if (Number.isNaN(score)) return 0;
    return scorer === 'BM25STD.TANH' ? Math.tanh(score / TANH_STRETCH) : score;
  }
}
