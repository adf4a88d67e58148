/**
 * Redis's patterns over bytes: `*` any run, `?` any byte, `[a-c]` and `[^a-c]` one of (or none of) these, `\` takes
 * the next byte as it is. A class that is not closed takes the rest of the pattern.
 *
 * Matching is iterative and backtracks only to the last `*`, so its cost is at most the product of both lengths,
 * whatever the pattern (Redis's recursive matcher can take exponential time).
 */

import { budget, work } from './budget.ts';

/** Bytes, or the UTF-16 code units of a string. */
type Units = Uint8Array | Uint16Array;

const STAR = 0x2a;
const QUESTION = 0x3f;
const OPEN = 0x5b;
const CLOSE = 0x5d;
const CARET = 0x5e;
const DASH = 0x2d;
const BACKSLASH = 0x5c;

/** The work to compare one byte of a pattern, in the budget's nanoseconds. */
const STEP_COST = 60;

/** These comparisons for each byte of the text are always allowed, so that a plain pattern works on any name. */
const FREE_STEPS = 4;

/** Like `globMatches`, for a command that can fail. Throws `OverBudget` if one comparison would delay other clients. */
export function globMatchesInTime(pattern: Uint8Array, text: Uint8Array): boolean {
  if (pattern.length * text.length * STEP_COST < work.STEP) return globMatches(pattern, text);
  return budget.within(work.STEP + text.length * FREE_STEPS * STEP_COST, text, (name) => globMatches(pattern, name));
}

/** Whether the whole text matches the pattern. An empty text matches only an empty pattern, as in Redis. */
export function globMatches(pattern: Units, text: Units): boolean {
  if (text.length === 0) return pattern.length === 0;
  let at = 0;
  let textAt = 0;
  let starAt = -1;
  let starTextAt = 0;
  while (textAt < text.length) {
    if (at < pattern.length && pattern[at] === STAR) {
      starAt = ++at;
      if (at === pattern.length) return true;
      starTextAt = textAt;
      continue;
    }
    const next = at < pattern.length ? matchOne(pattern, at, text[textAt] as number) : -1;
    if (next >= 0) {
      at = next;
      textAt++;
    } else if (starAt >= 0) {
      budget.spend((at - starAt + 1) * STEP_COST);
      at = starAt;
      textAt = ++starTextAt;
    } else return false;
  }
  while (at < pattern.length && pattern[at] === STAR) at++;
  return at === pattern.length;
}

/** Like `globMatches`, for the characters of strings, such as the names of directives and files. */
export function globMatchesText(pattern: string, text: string): boolean {
  return globMatches(unitsOf(pattern), unitsOf(text));
}

/** Prefers bytes, so that the matcher stays compiled for the type that keys have. */
function unitsOf(text: string): Units {
  if (!/[\u0100-\uffff]/.test(text)) return Buffer.from(text, 'latin1');
  const units = new Uint16Array(text.length);
  for (let i = 0; i < text.length; i++) units[i] = text.charCodeAt(i);
  return units;
}

/** Index after the pattern element at `at` if that matches `byte`, else −1. */
function matchOne(pattern: Units, at: number, byte: number): number {
  const element = pattern[at];
  if (element === QUESTION) return at + 1;
  if (element === OPEN) return matchClass(pattern, at + 1, byte);
  const literal = element === BACKSLASH && at + 1 < pattern.length ? at + 1 : at;
  return pattern[literal] === byte ? literal + 1 : -1;
}

function matchClass(pattern: Units, start: number, byte: number): number {
  let at = start;
  const inverted = pattern[at] === CARET;
  if (inverted) at++;
  let inside = false;
  while (at < pattern.length && pattern[at] !== CLOSE) {
    if (pattern[at] === BACKSLASH && at + 1 < pattern.length) {
      inside ||= pattern[at + 1] === byte;
      at += 2;
    } else if (pattern[at + 1] === DASH && at + 2 < pattern.length) {
      const a = pattern[at] as number;
      const b = pattern[at + 2] as number;
      inside ||= byte >= Math.min(a, b) && byte <= Math.max(a, b);
      at += 3;
    } else {
      inside ||= pattern[at] === byte;
      at++;
    }
  }
  budget.spend((at - start) * STEP_COST);
  return inside === inverted ? -1 : Math.min(at + 1, pattern.length);
}

/** Whether the pattern is `*`, which matches every key, even the empty one. */
export function matchesAll(pattern: Uint8Array): boolean {
  return pattern.length === 1 && pattern[0] === STAR;
}

/** The literal bytes with which every match begins. Used to search only the slot of a hash tag in them. */
export function literalPrefix(pattern: Uint8Array): Uint8Array {
  const bytes: number[] = [];
  for (let at = 0; at < pattern.length; at++) {
    const byte = pattern[at] as number;
    if (byte === STAR || byte === QUESTION || byte === OPEN) break;
    if (byte === BACKSLASH && at + 1 < pattern.length) bytes.push(pattern[++at] as number);
    else bytes.push(byte);
  }
  return Uint8Array.from(bytes);
}
