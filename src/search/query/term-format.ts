/**
 * The values of terms. They are stored in index entries, so a change needs a new `ANALYZER_VERSION`.
 *
 * ```
 * "m"                                     the document lacks the attribute (INDEXMISSING)
 * "v" tag, or "v" word                    cut to MAX_TERM_BYTES
 * "s" stem                                only if it differs from its word
 * "p" phonetic code
 * "v" number                              8 bytes, see `sortableNumber`
 * "v" band u16 | longitude | latitude     a point; big-endian, and the coordinates are numbers as above
 * "v"                                     the document has a vector
 * ```
 *
 * A band is a tenth of a degree of latitude. So the points in a small circle lie in a few short ranges of terms.
 */

import { latin1 } from '../../util/bytes.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { GeoPoint } from './query.ts';
import { MAX_TERM_BYTES } from './term.ts';

export const MISSING = 'm';
export const VALUE = 'v';
export const STEM = 's';
export const SOUND = 'p';

export function textTerm(kind: typeof VALUE | typeof STEM | typeof SOUND, text: ByteText): ByteText {
  return kind + text.slice(0, MAX_TERM_BYTES - 1);
}

/** Whether the term may stand for a longer text. */
export function mayBeCut(term: ByteText): boolean {
  return term.length === MAX_TERM_BYTES;
}

const scratch = Buffer.alloc(8);

/** A big-endian double with its sign bit inverted, or all bits if it is negative, so that byte order is numeric order. */
function sortableNumber(value: number): ByteText {
  scratch.writeDoubleBE(value === 0 ? 0 : value);
  if (value < 0) for (let i = 0; i < 8; i++) scratch[i] = ~(scratch[i] as number);
  else scratch[0] = (scratch[0] as number) | 0x80;
  return latin1(scratch);
}

function numberAt(term: ByteText, at: number): number {
  const isNegative = term.charCodeAt(at) < 0x80;
  for (let i = 0; i < 8; i++) scratch[i] = isNegative ? ~term.charCodeAt(at + i) : term.charCodeAt(at + i);
  if (!isNegative) scratch[0] = (scratch[0] as number) & 0x7f;
  return scratch.readDoubleBE();
}

export function numberTerm(value: number): ByteText {
  return VALUE + sortableNumber(value);
}

export function numberOfTerm(term: ByteText): number {
  return numberAt(term, VALUE.length);
}

export function bandOf(latitude: number): number {
  return Math.floor((Math.min(Math.max(latitude, -90), 90) + 90) * 10);
}

/** What the terms of all points with this band and longitude begin with. */
export function meridianTerm(band: number, longitude: number): ByteText {
  return VALUE + String.fromCharCode(band >> 8, band & 0xff) + sortableNumber(longitude);
}

export function pointTerm({ longitude, latitude }: GeoPoint): ByteText {
  return meridianTerm(bandOf(latitude), longitude) + sortableNumber(latitude);
}

export function pointOfTerm(term: ByteText): GeoPoint {
  return { longitude: numberAt(term, 3), latitude: numberAt(term, 11) };
}

/** The first value after all that begin with `prefix`. Requires: `prefix` begins with the kind of a term. */
export function afterPrefix(prefix: ByteText): ByteText {
  let last = prefix.length - 1;
  while (prefix.charCodeAt(last) === 0xff) last--;
  return prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}
