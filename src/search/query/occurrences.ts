/** Where the words of a query occur in a document, and whether they are close enough to each other. */

import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition, TextAttribute } from './definition.ts';
import type { Document } from './document.ts';
import { hasStem, soundOf } from './languages.ts';
import { matchesPattern } from './patterns.ts';
import type { Proximity, TextNode } from './query.ts';
import { wordsOf } from './words.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';

/** Whether a word of a document matches a word of the query, directly or by its stem or sound. */
export function matchesWord(node: TextNode, attribute: TextAttribute, word: ByteText, language: string): boolean {
  const { pattern, stem, sound } = node;
  if (matchesPattern(pattern, word)) return true;
  if (stem !== undefined && attribute.isStemmed && (word === stem || hasStem(word, language, stem))) return true;
  return sound !== undefined && attribute.phonetic !== undefined && soundOf(word) === sound;
}

/** As in Redis, the words of a document are numbered through all its indexed TEXT attributes. */
function firstPositionOf(definition: IndexDefinition, { values }: Document, attribute: number): number {
  let position = 0;
  budget.spend(attribute * cost.FOLDED_BYTE);
  for (let i = 0; i < attribute; i++) {
    const value = values[i];
    if (value?.type === 'TEXT' && definition.attributes[i]?.isIndexed === true)
      position += wordsOf(definition, value).span;
  }
  return position;
}

/** Appending this many positions at once may double a long array. */
const MANY_POSITIONS = 10_000;

/** A position in an array that grows or is sorted. */
export const POSITION_BYTES = 32;

/**
 * Returns how often the word occurs, weighted by attribute, or undefined if it does not. If `positions` is given, it
 * appends those of the occurrences, in no particular order.
 */
export function frequencyOf(
  definition: IndexDefinition,
  document: Document,
  node: TextNode,
  positions?: number[],
): number | undefined {
  let frequency: number | undefined;
  budget.spend(node.attributes.length * cost.POSITION);
  for (const i of node.attributes) {
    const attribute = definition.attributes[i];
    const value = document.values[i];
    if (attribute?.type !== 'TEXT' || value?.type !== 'TEXT') continue;
    const words = wordsOf(definition, value).positions;
    const isVerbatim = node.pattern.kind === 'exact' && node.stem === undefined && node.sound === undefined;
    let count = 0;
    let first: number | undefined;
    for (const word of isVerbatim ? [node.pattern.text] : words.keys()) {
      const found = matchesWord(node, attribute, word, document.language) ? words.get(word) : undefined;
      if (found === undefined) continue;
      count += found.length;
      if (positions === undefined) continue;
      budget.spend(found.length * cost.POSITION);
      if (found.length > MANY_POSITIONS) budget.allocate(POSITION_BYTES * (positions.length + found.length));
      first ??= firstPositionOf(definition, document, i);
      for (const position of found) positions.push(first + position);
    }
    if (count > 0) frequency = (frequency ?? 0) + count * attribute.weight;
  }
  return frequency;
}

/** Whether one position can be chosen from each list so that they are close enough. Sorts the lists, which are not empty. */
export function areClose(lists: readonly number[][], { slop, isInOrder }: Proximity): boolean {
  if (lists.length < 2) return true;
  for (const list of lists) {
    budget.spend(list.length * cost.WORD);
    budget.allocate(list.length * POSITION_BYTES);
    if (list.some((position, i) => i > 0 && position < (list[i - 1] as number))) list.sort((a, b) => a - b);
  }
  const width = slop + lists.length - 1;
  const next = lists.map(() => 0);
  const current = (i: number): number => lists[i]?.[next[i] as number] ?? Infinity;
  const advance = (i: number): number => (next[i] = (next[i] as number) + 1);
  // Each round looks at the narrowest window that begins at the earliest remaining position, and then drops that position.
  for (;;) {
    budget.spend(lists.length * cost.POSITION);
    let first = 0;
    let end = current(0);
    for (let i = 1; i < lists.length && end < Infinity; i++) {
      if (isInOrder) while (current(i) <= end) advance(i);
      else if (current(i) < current(first)) first = i;
      end = Math.max(end, current(i));
    }
    if (end === Infinity) return false;
    if (end - current(first) <= width) return true;
    advance(first);
  }
}
