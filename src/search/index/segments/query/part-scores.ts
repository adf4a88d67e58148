/**
 * Scores documents from their postings and columns, one clause at a time. It adds and multiplies in the same order as
 * `matchDocument`, because the scores must be equal to the last bit.
 */

import type { TextAttribute } from '../../../query/definition.ts';
import type { QueryNode, TextNode } from '../../../query/query.ts';
import { FinalScorer, scorerOf, WordScorer } from '../../../query/scorers.ts';
import type { Search, Statistics } from '../../../query/search.ts';
import type { Sliced } from '../../../../keyspace/rows/reading.ts';
import { file } from '../columns.ts';
import { type Docs, seek } from '../docs.ts';
import { attributeOf, trait } from '../fields.ts';
import { hits } from '../hits.ts';
import type { PostingReader } from '../postings.ts';
import type { PartMatcher } from './part-matcher.ts';

export interface Scoring {
  readonly search: Search;
  readonly statistics: Statistics;
}

/** Stands for the score of a clause that a document does not match. No score is negative. */
const NO_MATCH = -1;

/** Returns the score of each document. Requires: they match. */
export function* scoresOf(matcher: PartMatcher, scoring: Scoring, docs: Docs): Sliced<Float64Array> {
  const { view } = matcher;
  const { search } = scoring;
  const isScored = view.part.traits.has(trait.SCORED);
  const scores = isScored
    ? yield* view.numbers(file.SCORE, docs)
    : new Float64Array(docs.length).fill(search.definition.score);
  if (!search.isRanked) return scores;
  const norms = yield* view.spreadNumbers(scorerOf(search) === 'TFIDF' ? file.HIGHEST : file.LENGTH, docs);
  finish(
    new FinalScorer(search),
    scores,
    yield* new ClauseScores(matcher, scoring, docs, norms).of(search.root, true),
    norms,
  );
  return scores;
}

class ClauseScores {
  private readonly matcher: PartMatcher;
  private readonly scoring: Scoring;
  private readonly docs: Docs;
  private readonly norms: Float64Array;

  constructor(matcher: PartMatcher, scoring: Scoring, docs: Docs, norms: Float64Array) {
    this.matcher = matcher;
    this.scoring = scoring;
    this.docs = docs;
    this.norms = norms;
  }

  /** `isMet` says that all documents are known to match the clause. */
  *of(node: QueryNode, isMet: boolean): Sliced<Float64Array> {
    const { reading } = this.matcher.view;
    reading.spendItems(2 * this.docs.length);
    if (reading.isDue) yield* reading.rest();
    if (node.kind === 'text') return yield* this.ofWord(node);
    if (node.kind === 'optional') return scale(yield* this.of(node.child, false), 1, 0);
    if (node.kind === 'weight') return scale(yield* this.of(node.child, isMet), node.weight, NO_MATCH);
    if (node.kind === 'and') {
      const sums = yield* this.constant(0, node, isMet || node.proximity === undefined);
      for (const child of node.children) addRequired(sums, yield* this.of(child, isMet));
      return sums;
    }
    if (node.kind !== 'or')
      return yield* this.constant(node.kind === 'all' || node.kind === 'tag' ? 1 : 0, node, isMet);
    const sums = this.filled(NO_MATCH);
    const takesHighest = scorerOf(this.scoring.search) === 'DISMAX';
    for (const child of node.children) addAlternative(sums, yield* this.of(child, false), takesHighest);
    return sums;
  }

  private filled(score: number): Float64Array {
    return new Float64Array(this.docs.length).fill(score);
  }

  private *constant(score: number, node: QueryNode, isMet: boolean): Sliced<Float64Array> {
    if (isMet) return this.filled(score);
    const scores = this.filled(NO_MATCH);
    let place = 0;
    for (const doc of yield* this.matcher.match(node, this.docs)) scores[(place = seek(this.docs, place, doc))] = score;
    return scores;
  }

  private *ofWord(node: TextNode): Sliced<Float64Array> {
    const { matcher, docs } = this;
    const { search, statistics } = this.scoring;
    const entries = yield* matcher.termsOf(node, docs);
    const frequencies = this.filled(NO_MATCH);
    const counts = new Int32Array(docs.length);
    for (const [i, entry] of entries.entries()) {
      addCounts(yield* matcher.view.postings(entry), docs, counts);
      const attribute = attributeOf(entry.term);
      const next = entries[i + 1];
      if (next !== undefined && attributeOf(next.term) === attribute) continue;
      moveCounts(counts, (search.definition.attributes[attribute] as TextAttribute).weight, frequencies);
      matcher.view.reading.spendItems(docs.length);
    }
    return score(new WordScorer(search, statistics, node), frequencies, this.norms);
  }
}

function addCounts(reader: PostingReader, docs: Docs, counts: Int32Array): void {
  const { places, frequencies } = hits;
  for (let count = reader.nextHits(docs); count >= 0; count = reader.nextHits(docs)) {
    for (let i = 0; i < count; i++) {
      const place = places[i] as number;
      counts[place] = (counts[place] as number) + (frequencies[i] as number);
    }
  }
}

function moveCounts(counts: Int32Array, weight: number, frequencies: Float64Array): void {
  for (let i = 0; i < counts.length; i++) {
    if (counts[i] !== 0) frequencies[i] = Math.max(frequencies[i] as number, 0) + (counts[i] as number) * weight;
  }
  counts.fill(0);
}

function score(scorer: WordScorer, frequencies: Float64Array, norms: Float64Array): Float64Array {
  for (let i = 0; i < frequencies.length; i++) {
    if (frequencies[i] !== NO_MATCH) frequencies[i] = scorer.score(frequencies[i] as number, norms[i] as number);
  }
  return frequencies;
}

function scale(scores: Float64Array, weight: number, withoutMatch: number): Float64Array {
  for (let i = 0; i < scores.length; i++)
    scores[i] = scores[i] === NO_MATCH ? withoutMatch : (scores[i] as number) * weight;
  return scores;
}

function addRequired(sums: Float64Array, scores: Float64Array): void {
  for (let i = 0; i < sums.length; i++) {
    sums[i] = sums[i] === NO_MATCH || scores[i] === NO_MATCH ? NO_MATCH : (sums[i] as number) + (scores[i] as number);
  }
}

function addAlternative(sums: Float64Array, scores: Float64Array, takesHighest: boolean): void {
  for (let i = 0; i < sums.length; i++) {
    if (scores[i] === NO_MATCH) continue;
    const before = sums[i] === NO_MATCH ? 0 : (sums[i] as number);
    sums[i] = takesHighest ? Math.max(before, scores[i] as number) : before + (scores[i] as number);
  }
}

function finish(scorer: FinalScorer, scores: Float64Array, sums: Float64Array, norms: Float64Array): void {
  for (let i = 0; i < scores.length; i++)
    scores[i] = scorer.score(sums[i] as number, scores[i] as number, norms[i] as number);
}
