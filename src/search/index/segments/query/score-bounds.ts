/**
 * Upper bounds on scores, from the headers of the blocks of postings alone, as in Block-Max WAND (Ding and Suel, 2011). The
 * documents of a part are divided into windows, and those of a window that cannot reach the top are not scored.
 */

import type { TextAttribute } from '../../../query/definition.ts';
import type { QueryNode, TextNode } from '../../../query/query.ts';
import { FinalScorer, scorerOf, WordScorer } from '../../../query/scorers.ts';
import type { Sliced } from '../../../../keyspace/rows/reading.ts';
import { type Docs, NO_DOCS } from '../docs.ts';
import { attributeOf, trait } from '../fields.ts';
import type { PostingReader } from '../postings.ts';
import { isCut } from './expansion.ts';
import type { PartMatcher } from './part-matcher.ts';
import type { Scoring } from './part-scores.ts';

const WINDOW_BITS = 7;

/** The sum over more terms of one word is too high to exclude anything. */
const MAX_TERMS = 8;

/** A bound is not computed in the same order as a score, so it is rounded differently. */
const MARGIN = 1 + 1e-9;

/** Returns a bound for each window, or undefined if scores depend on more than the headers tell. */
export function* boundsOf(matcher: PartMatcher, scoring: Scoring): Sliced<Float64Array | undefined> {
  const { search } = scoring;
  if (!search.isRanked || scorerOf(search) === 'TFIDF' || matcher.view.part.traits.has(trait.SCORED)) return undefined;
  const scorer = new FinalScorer(search);
  const sums = yield* ofClause(matcher, scoring, search.root);
  return sums?.map((sum) => (Number.isFinite(sum) ? MARGIN * scorer.score(sum, search.definition.score, 0) : Infinity));
}

/** Returns the documents that may have this score or a higher one. */
export function reaching(docs: Docs, bounds: Float64Array, score: number): Docs {
  const kept = new Int32Array(docs.length);
  let count = 0;
  for (let i = 0; i < docs.length; i++) {
    if ((bounds[(docs[i] as number) >> WINDOW_BITS] as number) >= score) kept[count++] = docs[i] as number;
  }
  return kept.subarray(0, count);
}

function* ofClause(matcher: PartMatcher, scoring: Scoring, node: QueryNode): Sliced<Float64Array | undefined> {
  const { size, reading } = matcher.view;
  const sums = new Float64Array((size >> WINDOW_BITS) + 1);
  reading.spendItems(sums.length);
  if (reading.isDue) yield* reading.rest();
  if (node.kind === 'text') return yield* ofWord(matcher, scoring, node, sums);
  if (node.kind === 'all' || node.kind === 'tag') return sums.fill(1);
  const weight = node.kind === 'weight' ? node.weight : 1;
  for (const child of 'children' in node ? node.children : 'child' in node && node.kind !== 'not' ? [node.child] : []) {
    const bounds = yield* ofClause(matcher, scoring, child);
    if (bounds === undefined) return undefined;
    for (let i = 0; i < sums.length; i++) sums[i] = (sums[i] as number) + weight * (bounds[i] as number);
  }
  return sums;
}

function* ofWord(
  matcher: PartMatcher,
  { search, statistics }: Scoring,
  node: TextNode,
  frequencies: Float64Array,
): Sliced<Float64Array | undefined> {
  const entries = yield* matcher.termsOf(node, NO_DOCS);
  if (entries.length > MAX_TERMS || entries.some(isCut)) return undefined;
  const lengths = new Float64Array(frequencies.length).fill(Infinity);
  for (const entry of entries) {
    const { weight } = search.definition.attributes[attributeOf(entry.term)] as TextAttribute;
    addHeaders(yield* matcher.view.postings(entry), weight, frequencies, lengths);
  }
  const scorer = new WordScorer(search, statistics, node);
  return frequencies.map((frequency, i) => scorer.score(frequency, lengths[i] as number));
}

/** Adds the highest weighted frequency of a term to each window, and lowers the least length. */
function addHeaders(reader: PostingReader, weight: number, frequencies: Float64Array, lengths: Float64Array): void {
  let current = -1;
  let highest = 0;
  while (reader.nextBlock()) {
    for (let i = reader.first >> WINDOW_BITS; i <= reader.last >> WINDOW_BITS && i < lengths.length; i++) {
      const before = i === current ? highest : 0;
      highest = Math.max(before, reader.maxFrequency);
      current = i;
      frequencies[i] = (frequencies[i] as number) + weight * (highest - before);
      lengths[i] = Math.min(lengths[i] as number, reader.minLength);
    }
  }
}
