/**
 * Finds the keys of pipelined commands before the first of them runs.
 *
 * A look-up mostly waits for memory, about a hundred nanoseconds per step, and independent look-ups can wait in
 * parallel. So the layer above is told which keys it will need. This is only a hint: the second argument is taken for
 * the key whatever the command, and anything unusual ends the search. Only the parser decides what the input means.
 */

import type { Args } from '../commands/args.ts';
import { SCOUTED_MAX_KEYS } from './limits.ts';

const CR = 13;
const DOLLAR = 36;
const STAR = 42;
const ZERO = 48;

/** Digits of a count or length that are looked at. */
const MAX_DIGITS = 7;

/** Where `readNumber` has stopped: one past the line. */
let after = 0;

/**
 * Sets `keys` to the second arguments of the commands in bytes[start, end), without repetitions of the previous one. If
 * the first two commands have the same key the search ends: then mostly all of them have.
 */
export function scoutKeys(bytes: Uint8Array, start: number, end: number, keys: Args, maxKeys = SCOUTED_MAX_KEYS): void {
  keys.count = 0;
  keys.bytes = bytes;
  let at = start;
  while (keys.count < maxKeys && at < end && bytes[at] === STAR) {
    const words = readNumber(bytes, at + 1, end);
    if (words < 1) return;
    at = after;
    let keyStart = 0;
    let keyEnd = 0;
    for (let i = 0; i < words; i++) {
      if (at >= end || bytes[at] !== DOLLAR) return;
      const length = readNumber(bytes, at + 1, end);
      if (length < 0) return;
      if (i === 1) {
        keyStart = after;
        keyEnd = after + length;
      }
      at = after + length + 2;
    }
    if (at > end) return;
    if (words < 2) continue;
    if (keys.count > 0 && isLastKey(keys, keyStart, keyEnd)) {
      if (keys.count === 1) return;
    } else keys.push(keyStart, keyEnd);
  }
}

function isLastKey({ bytes, starts, ends, count }: Args, start: number, end: number): boolean {
  const lastStart = starts[count - 1] as number;
  if ((ends[count - 1] as number) - lastStart !== end - start) return false;
  // Keys usually differ at their ends.
  for (let i = end - start - 1; i >= 0; i--) if (bytes[lastStart + i] !== bytes[start + i]) return false;
  return true;
}

/** The number in the line that begins at `start`; -1 if it is unusual or incomplete. */
function readNumber(bytes: Uint8Array, start: number, end: number): number {
  const last = Math.min(end - 1, start + MAX_DIGITS + 1);
  let value = 0;
  for (let at = start; at < last; at++) {
    const byte = bytes[at] as number;
    if (byte === CR) {
      after = at + 2;
      return at > start ? value : -1;
    }
    const digit = byte - ZERO;
    if (digit < 0 || digit > 9) return -1;
    value = value * 10 + digit;
  }
  return -1;
}
