/** Regular expressions from clients. They run on RE2, which takes linear time, and are charged to the budget. */

import { createRequire } from 'node:module';
import type { RE2JS } from 're2js';
import { budget } from './budget.ts';

/** A match cannot be interrupted, so it is charged for its worst case: every instruction at every character. */
const MATCH_COST = 1_000;
const INSTRUCTION_COST = 15;

/** The work to compile one character of a pattern, and one Unicode class. */
const COMPILE_COST = 2_000;
const CLASS_COST = 500_000;

/** RE2 refuses a pattern that repeats a part more often. */
const MAX_REPEATS = 1_000;

/** Whether the expression matches a part of the text. */
export function regexFinds(regex: RE2JS, text: string): boolean {
  budget.spend(MATCH_COST + (text.length + 1) * regex.programSize() * INSTRUCTION_COST);
  return regex.matcher(text).find();
}

/** Counted repetitions are expanded, and a range that ignores case is folded character by character. */
function compileCost(pattern: string): number {
  let repeats = 1;
  for (const [, count] of pattern.matchAll(/(\d+),?\}/g))
    repeats = Math.min(repeats * (Number(count) || 1), MAX_REPEATS);
  const classes = pattern.match(/\\p/gi)?.length ?? 0;
  const foldedRanges = /\(\?[a-z]*i/i.test(pattern) ? (pattern.match(/-(?:\\x|[^ -~])/g)?.length ?? 0) : 0;
  return (pattern.length + 10) * repeats * COMPILE_COST + (classes + 40 * foldedRanges) * CLASS_COST;
}

/** Returns undefined if the pattern is invalid. */
export function compileRegex(pattern: string): RE2JS | undefined {
  budget.spend(compileCost(pattern));
  // Loading the library takes 25 ms, which a node that never needs it should not spend at its start.
  const re2 = createRequire(import.meta.url)('re2js') as typeof import('re2js');
  try {
    return re2.RE2JS.compile(pattern);
  } catch (error) {
    if (error instanceof re2.RE2JSException) return undefined;
    throw error;
  }
}
