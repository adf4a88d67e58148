/** Finds the words of Chinese text, which has no spaces, with the dictionary of Node.js's ICU. */

import { budget } from '../../util/budget.ts';
import { type ByteText, decodeText, encodeText, isAscii } from '../../util/byte-text.ts';

export const CHINESE = 'chinese';

/** The work to find the words in one byte. */
const SEGMENTING_COST = 500;

/**
 * A clause: the text between punctuation marks that are not escaped. The segmenter takes quadratic time, so a very long
 * clause is cut.
 */
const CLAUSE = /(?:\\.|[\p{L}\p{M}\p{N}_]){1,256}/gsu;

let segmenter: Intl.Segmenter | undefined;

/** Returns the offsets in bytes of the words within text[start, end), which would be one word in another language. */
export function* chineseWords(text: ByteText, start: number, end: number): Generator<readonly [number, number]> {
  const bytes = text.slice(start, end);
  budget.spend(bytes.length * SEGMENTING_COST);
  const decoded = decodeText(bytes);
  if (isAscii(bytes) || encodeText(decoded) !== bytes) {
    yield [start, end];
    return;
  }
  segmenter ??= new Intl.Segmenter('zh', { granularity: 'word' });
  let at = start;
  let read = 0;
  for (const { 0: clause, index } of decoded.matchAll(CLAUSE)) {
    at += Buffer.byteLength(decoded.slice(read, index));
    read = index + clause.length;
    const words = clause.includes('\\') ? [{ segment: clause }] : segmenter.segment(clause);
    for (const { segment } of words) yield [at, (at += Buffer.byteLength(segment))];
  }
}
