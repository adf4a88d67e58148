/**
 * Texts of bytes that come again and again: the keys of a script, the rows of a transaction. Comparing bytes takes a fraction of
 * the time of making a text; and a text that was used before knows its hash, and is found in a map by its address.
 */

import { JOINED_TEXT, latin1 } from './bytes.ts';

const LONGEST = 64;
export const PLACES = 512;

/** Recently seen texts and their bytes, each at a position derived from its length and last bytes. */
const seen: string[] = Array.from({ length: PLACES }, () => '');
const seenBytes = new Uint8Array(PLACES * LONGEST);
/** Asking a text for its length would fetch it from memory, mostly in vain where keys do not recur. */
const seenLengths = new Uint8Array(PLACES);

/** Below `PLACES`, by the length and the last bytes of what ends at `end`; of less than five bytes, by what is before them too. */
export function placeOf(bytes: Uint8Array, end: number, length: number): number {
  const last = bytes[end - 1] as number;
  const second = bytes[end - 2] as number;
  const third = bytes[end - 3] as number;
  const fifth = bytes[end - 5] as number;
  return (last * 7 + second * 73 + third * 31 + fifth * 151 + length * 19) & (PLACES - 1);
}

/** Like `latin1`, but usually returns the same string object for the same bytes. */
export function recurringText(bytes: Uint8Array, start: number, end: number): string {
  const length = end - start;
  if (length <= JOINED_TEXT || length > LONGEST) return latin1(bytes, start, end);
  const place = placeOf(bytes, end, length);
  const at = place * LONGEST;
  // Keys mostly differ at their ends.
  let i = length - 1;
  if (seenLengths[place] === length) while (i >= 0 && seenBytes[at + i] === bytes[start + i]) i--;
  if (i < 0) return seen[place] as string;
  seenLengths[place] = length;
  for (; i >= 0; i--) seenBytes[at + i] = bytes[start + i] as number;
  return (seen[place] = latin1(bytes, start, end));
}
