/** Decides whether a document matches a search, and computes its score and sort value. */

import { unreachable } from '../../util/assert.ts';
import { type ByteText, foldCase } from '../../util/byte-text.ts';
import type { Attribute, IndexDefinition } from './definition.ts';
import type { Document } from './document.ts';
import { isInCircle } from './geo.ts';
import { cost, MAX_SORT_BYTES } from './limits.ts';
import { areClose, frequencyOf, POSITION_BYTES } from './occurrences.ts';
import { matchesPattern } from './patterns.ts';
import type { AndNode, NumericNode, QueryNode, TextNode, VectorQuery } from './query.ts';
import { FinalScorer, normOf, scorerOf, WordScorer } from './scorers.ts';
import type { Match, Order, Search, SortValue, Statistics } from './search.ts';
import { distanceBetween } from './vectors.ts';
import { budget } from '../../util/budget.ts';

/** Returns undefined if the document does not match. The statistics affect only the score. */
export function matchDocument(
  search: Search,
  key: ByteText,
  document: Document,
  statistics: Statistics,
): Match | undefined {
  if (search.keys?.has(key) === false) return undefined;
  const evaluation = new Evaluation(search, document, statistics);
  const sum = evaluation.scoreOf(search.root, undefined);
  if (sum === undefined) return undefined;
  if (search.nearest !== undefined && !evaluation.isWithin(search.nearest, Infinity)) return undefined;
  const score = search.isRanked ? new FinalScorer(search).score(sum, document.score, evaluation.norm) : document.score;
  const { distances } = evaluation;
  return {
    key,
    score,
    distances,
    sortValue: sortValueOf(search.definition, search.order, document, { score, distances }),
  };
}

export function distanceIn({ distances }: Pick<Match, 'distances'>, name: ByteText): number | null {
  return distances.find(([each]) => each === name)?.[1] ?? null;
}

function sortValueOf(
  definition: IndexDefinition,
  order: Order,
  document: Document,
  { score, distances }: Pick<Match, 'score' | 'distances'>,
): SortValue {
  switch (order.by) {
    case 'key':
      return null;
    case 'score':
      return score;
    case 'distance':
      return distanceIn({ distances }, order.name);
    case 'attribute':
      return attributeSortValue(definition, document, order.attribute);
    default:
      return unreachable(order);
  }
}

/** Of several values the first counts. As in Redis, only a SORTABLE attribute is sorted without regard to case. */
export function attributeSortValue({ attributes }: IndexDefinition, { values }: Document, i: number): SortValue {
  const value = values[i];
  if (value === undefined || value.type === 'VECTOR') return null;
  if (value.type === 'NUMERIC') return value.numbers[0] ?? null;
  if (value.type === 'GEO')
    return value.points.slice(0, 1).map((point) => `${point.longitude},${point.latitude}`)[0] ?? null;
  const text = value.type === 'TAG' ? value.first : value.texts[0];
  if (text === undefined) return null;
  // The copy keeps a short sort value from holding on to the whole text.
  return Buffer.from(textSortValue(attributes[i] as Attribute, text), 'latin1').toString('latin1');
}

export function textSortValue({ isSortable, isUnnormalized }: Attribute, text: ByteText): ByteText {
  return (isSortable && !isUnnormalized ? foldCase(text) : text).slice(0, MAX_SORT_BYTES);
}

export function isInRange({ min, max, excludesMin, excludesMax }: NumericNode, value: number): boolean {
  return (excludesMin ? value > min : value >= min) && (excludesMax ? value < max : value <= max);
}

/** The evaluation of one query on one document. */
class Evaluation {
  readonly distances: [name: ByteText, distance: number][] = [];
  private readonly search: Search;
  private readonly document: Document;
  private readonly statistics: Statistics;
  private knownNorm: number | undefined = undefined;

  constructor(search: Search, document: Document, statistics: Statistics) {
    this.search = search;
    this.document = document;
    this.statistics = statistics;
  }

  get norm(): number {
    return (this.knownNorm ??= normOf(this.search, this.document));
  }

  /**
   * Returns undefined if the node does not match. A word scores what the scorer says, a tag and `*` score 1, and other
   * conditions 0. If the node matches, the positions of its words are appended to `positions`.
   */
  scoreOf(node: QueryNode, positions: number[] | undefined): number | undefined {
    const { values } = this.document;
    budget.spend(cost.CLAUSE);
    switch (node.kind) {
      case 'all':
        return 1;
      case 'none':
        return undefined;
      case 'and':
        return this.scoreOfAll(node, positions);
      case 'or':
        return this.scoreOfAny(node.children, positions);
      case 'not':
        return this.scoreOf(node.child, undefined) === undefined ? 0 : undefined;
      case 'optional':
        return this.scoreOf(node.child, undefined) ?? 0;
      case 'weight': {
        const score = this.scoreOf(node.child, positions);
        return score === undefined ? undefined : score * node.weight;
      }
      case 'missing':
        return values[node.attribute] === undefined ? 0 : undefined;
      case 'tag': {
        const value = values[node.attribute];
        if (value?.type !== 'TAG') return undefined;
        return value.tags.some((tag) => node.patterns.some((pattern) => matchesPattern(pattern, tag))) ? 1 : undefined;
      }
      case 'numeric': {
        const value = values[node.attribute];
        if (value?.type !== 'NUMERIC') return undefined;
        budget.spend(value.numbers.length * cost.POSITION);
        return value.numbers.some((number) => isInRange(node, number)) ? 0 : undefined;
      }
      case 'geo': {
        const value = values[node.attribute];
        if (value?.type !== 'GEO') return undefined;
        budget.spend(value.points.length * cost.POINT);
        return value.points.some((point) => isInCircle(node, point)) ? 0 : undefined;
      }
      case 'text':
        return this.scoreOfWord(node, positions);
      case 'vector-range':
        return this.isWithin(node, node.radius) ? 0 : undefined;
      default:
        return unreachable(node);
    }
  }

  /** Whether the document has a vector within the radius. If so, the distance of the nearest one is recorded. */
  isWithin(query: VectorQuery, radius: number): boolean {
    const attribute = this.search.definition.attributes[query.attribute];
    const value = this.document.values[query.attribute];
    if (attribute?.type !== 'VECTOR' || value?.type !== 'VECTOR' || value.vectors.length === 0) return false;
    let distance = Infinity;
    for (const vector of value.vectors) distance = Math.min(distance, distanceBetween(attribute, query.vector, vector));
    if (distance > radius) return false;
    if (query.distanceName !== undefined) this.distances.push([query.distanceName, distance]);
    return true;
  }

  private scoreOfAll({ children, proximity }: AndNode, positions: number[] | undefined): number | undefined {
    const needsPositions = proximity !== undefined || positions !== undefined;
    const lists: number[][] = [];
    let sum = 0;
    for (const child of children) {
      const own = needsPositions ? [] : undefined;
      const score = this.scoreOf(child, own);
      if (score === undefined) return undefined;
      sum += score;
      if (own !== undefined && own.length > 0) lists.push(own);
    }
    if (proximity !== undefined && !areClose(lists, proximity)) return undefined;
    if (positions === undefined) return sum;
    for (const list of lists) {
      budget.spend(list.length * cost.POSITION);
      budget.allocate((positions.length + list.length) * POSITION_BYTES);
      for (const position of list) positions.push(position);
    }
    return sum;
  }

  private scoreOfAny(children: readonly QueryNode[], positions: number[] | undefined): number | undefined {
    const takesHighest = scorerOf(this.search) === 'DISMAX';
    let total: number | undefined;
    for (const child of children) {
      const score = this.scoreOf(child, positions);
      if (score !== undefined) total = takesHighest ? Math.max(total ?? 0, score) : (total ?? 0) + score;
    }
    return total;
  }

  private scoreOfWord(node: TextNode, positions: number[] | undefined): number | undefined {
    const { search, document, statistics } = this;
    const frequency = frequencyOf(search.definition, document, node, positions);
    if (frequency === undefined) return undefined;
    if (!search.isRanked) return 0;
    return new WordScorer(search, statistics, node).score(frequency, this.norm);
  }
}
