/**
 * Names, tags, words and keys are kept as strings with one character per byte. Such strings hold any bytes, compare in
 * the engine's order, and can be keys of a `Map`. They are decoded only where letters matter.
 */

import { budget } from './budget.ts';

export type ByteText = string;

/** The work to decode, fold and encode one byte. */
const DECODING_COST = 30;

const NOT_ASCII = /[\u0080-\uffff]/;

export function isAscii(text: string): boolean {
  return !NOT_ASCII.test(text);
}

/** Decodes the bytes as UTF-8. Invalid sequences become U+FFFD. */
export function decodeText(text: ByteText): string {
  return isAscii(text) ? text : Buffer.from(text, 'latin1').toString('utf8');
}

/** Encodes the text as UTF-8. */
export function encodeText(text: string): ByteText {
  return isAscii(text) ? text : Buffer.from(text, 'utf8').toString('latin1');
}

/** Converts to lower case. If the bytes are not UTF-8, only ASCII letters change, so that distinct values stay distinct. */
export function foldCase(text: ByteText): ByteText {
  if (isAscii(text)) return text.toLowerCase();
  budget.spend(DECODING_COST * (text.length + 20));
  budget.allocate(8 * text.length);
  const decoded = decodeText(text);
  if (encodeText(decoded) === text) return encodeText(decoded.toLowerCase());
  return text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase());
}

export function compareText(a: ByteText, b: ByteText): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
