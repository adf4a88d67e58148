/** Ways to find the sort value of a candidate from the payloads of entries, so that its row need not be read. */

import { latin1 } from '../../../util/bytes.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import type { VectorAttribute } from '../../query/definition.ts';
import { planOf } from '../../query/plan.ts';
import type { QueryNode, VectorQuery } from '../../query/query.ts';
import { scorerOf } from '../../query/scorers.ts';
import type { Search, SortValue } from '../../query/search.ts';
import { VALUE } from '../../query/term-format.ts';
import type { Plan, Term } from '../../query/term.ts';
import { distanceBetween } from '../../query/vectors.ts';
import { PostingList } from './key-streams.ts';
import type { Reading } from '../../../keyspace/rows/reading.ts';

/**
 * Returns a candidate's sort value, or undefined if it does not match. Candidates come in ascending order. Throws `Miss`,
 * and is then called again with the same key.
 */
export type Ranker = (key: ByteText) => SortValue | undefined;

/** Comparing this many elements of two vectors costs as much as one step of a cursor. */
const ELEMENTS_PER_STEP = 128;

/** Returns the distance of a key's nearest vector, or undefined if it has none. */
export function distanceRanker(
  reading: Reading,
  number: number,
  { definition }: Search,
  query: VectorQuery,
): (key: ByteText) => number | undefined {
  const attribute = definition.attributes[query.attribute] as VectorAttribute;
  const list = new PostingList(reading, number, query.attribute, VALUE);
  // A payload is not aligned in its block, so each vector is copied.
  const vector = new (attribute.element === 'FLOAT64' ? Float64Array : Float32Array)(attribute.dimensions);
  const bytes = new Uint8Array(vector.buffer);
  return (key) => {
    const payload = list.payloadOf(key);
    if (payload === undefined) return undefined;
    let distance = Infinity;
    for (let at = 0; at < payload.length; at += bytes.length) {
      bytes.set(payload.length === bytes.length ? payload : payload.subarray(at, at + bytes.length));
      distance = Math.min(distance, distanceBetween(attribute, query.vector, vector));
      reading.spend(vector.length / ELEMENTS_PER_STEP);
    }
    return distance;
  };
}

/** Each of these terms takes a cursor. */
const MAX_SCORED_TERMS = 64;

/** The most scores that one search remembers. */
const MAX_KNOWN_SCORES = 50_000;

/**
 * Returns the terms whose payloads determine the score of a match, or undefined if the score depends on more than those.
 */
export function scoredTerms(search: Search): Term[] | undefined {
  // TFIDF divides by the frequency of the document's most frequent word, which no entry has.
  if (scorerOf(search) === 'TFIDF') return undefined;
  const terms: Term[] = [];
  const addPlan = (plan: Plan): boolean => {
    if (plan.kind === 'term') terms.push(plan);
    return plan.kind === 'or' ? plan.children.every(addPlan) : plan.kind === 'term' || plan.kind === 'none';
  };
  // A condition that every match satisfies adds the same to every score, unless it is a word.
  const addNode = (node: QueryNode, isRequired: boolean): boolean => {
    if (node.kind === 'and') {
      return node.proximity === undefined && node.children.every((child) => addNode(child, isRequired));
    }
    if (node.kind === 'or') return node.children.every((child) => addNode(child, false));
    if (node.kind === 'optional' || node.kind === 'weight') {
      return addNode(node.child, isRequired && node.kind === 'weight');
    }
    if (node.kind !== 'text') return isRequired;
    const { plan, isExact } = planOf(search.definition, node);
    return isExact && node.sound === undefined && addPlan(plan);
  };
  return addNode(search.root, true) && terms.length <= MAX_SCORED_TERMS ? terms : undefined;
}

/**
 * Documents of the same length, in which the query's words occur equally often, have the same score. So only the first
 * of each such group is read, by `fromRow`. Requires: every candidate matches.
 */
export function scoreRanker(reading: Reading, number: number, terms: readonly Term[], fromRow: Ranker): Ranker {
  const lists = terms.map(({ attribute, value }) => new PostingList(reading, number, attribute, value));
  const known = new Map<string, SortValue | undefined>();
  return (key) => {
    let signature = '';
    for (let i = 0; i < lists.length; i++) {
      const payload = (lists[i] as PostingList).payloadOf(key);
      if (payload === undefined) continue;
      if (payload.length === 0) return fromRow(key);
      signature += String.fromCharCode(i) + latin1(payload);
    }
    // Without any of the words, nothing tells whether the document has a score of its own.
    if (signature === '') return fromRow(key);
    const score = known.get(signature) ?? fromRow(key);
    if (known.size < MAX_KNOWN_SCORES) known.set(signature, score);
    return score;
  };
}
