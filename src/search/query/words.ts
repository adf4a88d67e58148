/** Splits text into words, by the rules of Redis. */

import { CHINESE, chineseWords } from './chinese.ts';
import { type ByteText, foldCase, isAscii } from '../../util/byte-text.ts';
import type { IndexDefinition } from './definition.ts';
import type { Document, TextValue, Words } from './document.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';
import { RELEASED_ANALYZER } from './languages.ts';

const DEFAULT_STOP_WORDS: ReadonlySet<ByteText> = new Set(
  (
    'a is the an and are as at be but by for if in into it no not of on or such that their then there these they ' +
    'this to was will with'
  ).split(' '),
);

/** The unused positions after a value of a JSON array, so that a phrase does not span two, and after an attribute. */
const GAPS = { value: 99, attribute: 0 };

/** Nodes of release 9acbb08 must find the same matches in their indexes, where no phrase spans two attributes. */
const RELEASED_GAPS = { value: 100, attribute: 2 ** 20 };

/** A longer text is folded word by word, which needs no copy of it. */
const MAX_FOLDED_BYTES = 65_536;

const BACKSLASH = 0x5c;

/** Whether the byte belongs to a word: an ASCII letter or digit, an underscore, or a part of any other character. */
export function isWordByte(code: number): boolean {
  const letter = code | 0x20;
  return (letter >= 0x61 && letter <= 0x7a) || (code >= 0x30 && code <= 0x39) || code === 0x5f || code >= 0x80;
}

/** The end of the word that begins at `start`. A backslash makes the next byte a part of the word. */
export function wordEnd(text: ByteText, start: number): number {
  let at = start;
  while (at < text.length) {
    const code = text.charCodeAt(at);
    if (code === BACKSLASH && at + 1 < text.length) at += 2;
    else if (isWordByte(code)) at++;
    else break;
  }
  return at;
}

export function unescape(text: ByteText, escapes = /\\(.)/gs): ByteText {
  if (!text.includes('\\')) return text;
  budget.spend(text.length * cost.PARSED_BYTE);
  budget.allocate(16 * text.length);
  return text.replaceAll(escapes, '$1');
}

/** In a tag or a parameter, a backslash is an escape only before punctuation or white space. */
export function unescapePunctuation(text: ByteText): ByteText {
  return unescape(text, /\\([\t-\r -/:-@[-`{-~])/g);
}

/** Calls `visit` with each word, in lower case, and with its place in the text. Stop words are included. */
export function forEachWord(
  text: ByteText,
  visit: (word: ByteText, start: number, end: number) => void,
  language?: string,
): void {
  budget.spend(text.length * cost.FOLDED_BYTE);
  // Most texts can be folded at once.
  const folded =
    text.length <= MAX_FOLDED_BYTES && isAscii(text) && !text.includes('\\') ? text.toLowerCase() : undefined;
  for (let start = 0; start < text.length; start++) {
    const end = wordEnd(text, start);
    if (end > start && language === CHINESE) {
      for (const [from, to] of chineseWords(text, start, end))
        visit(foldCase(unescape(text.slice(from, to))), from, to);
    } else if (end > start) {
      budget.spend(cost.WORD);
      visit(folded?.slice(start, end) ?? foldCase(unescape(text.slice(start, end))), start, end);
    }
    start = end;
  }
}

const customStopWords = new WeakMap<readonly ByteText[], ReadonlySet<ByteText>>();

export function stopWordsOf({ stopWords }: IndexDefinition): ReadonlySet<ByteText> {
  if (stopWords === undefined) return DEFAULT_STOP_WORDS;
  let set = customStopWords.get(stopWords);
  if (set === undefined) customStopWords.set(stopWords, (set = new Set(stopWords)));
  return set;
}

/** An empty text, which a value has only with INDEXEMPTY, consists of the empty word. */
export function wordsOf(definition: IndexDefinition, value: TextValue): Words {
  if (value.words !== undefined) return value.words;
  const stopWords = stopWordsOf(definition);
  const positions = new Map<ByteText, number[]>();
  let count = 0;
  const gap = definition.analyzer === RELEASED_ANALYZER ? RELEASED_GAPS : GAPS;
  let gaps = 0;
  const add = (word: ByteText): void => {
    if (stopWords.has(word)) return;
    const known = positions.get(word);
    if (known === undefined) positions.set(word, [gaps + count]);
    else known.push(gaps + count);
    count++;
  };
  for (const text of value.texts) {
    if (text === '') add(text);
    else forEachWord(text, add, value.language);
    gaps += gap.value;
  }
  return (value.words = { positions, count, span: count + Math.max(0, gaps - gap.value) + gap.attribute });
}

/** Calls `visit` for each indexed TEXT attribute that the document has. */
export function forEachText(
  definition: IndexDefinition,
  document: Document,
  visit: (words: Words, weight: number) => void,
): void {
  budget.spend(definition.attributes.length * cost.POSITION);
  definition.attributes.forEach((attribute, i) => {
    const value = document.values[i];
    if (attribute.type !== 'TEXT' || !attribute.isIndexed || value?.type !== 'TEXT') return;
    visit(wordsOf(definition, value), attribute.weight);
  });
}

/** The number of words in the document, each multiplied by the weight of its attribute. */
export function lengthOf(definition: IndexDefinition, document: Document): number {
  let length = 0;
  forEachText(definition, document, ({ count }, weight) => (length += count * weight));
  return length;
}
