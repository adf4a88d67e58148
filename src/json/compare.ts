/** The comparisons of filters. */

import { createRequire } from 'node:module';
import type { RE2JS } from 're2js';
import { unreachable } from '../util/assert.ts';
import { MAX_PATTERN_LENGTH } from './limits.ts';
import type { Comparison } from './path.ts';
import { equalJson, isNumber, type Json, JsonError } from './value.ts';
import { budget } from '../util/budget.ts';

/** Numbers compare by value, so `1 == 1.0`. Values of different types are neither equal nor ordered. */
export function compare(a: Json, operator: Exclude<Comparison, '!=' | '=~'>, b: Json): boolean {
  const order = orderOf(a, b);
  switch (operator) {
    case '==':
      return order === 0;
    case '<':
      return order < 0;
    case '<=':
      return order <= 0;
    case '>':
      return order > 0;
    case '>=':
      return order >= 0;
    default:
      return unreachable(operator);
  }
}

/** Negative, zero or positive; NaN if the values have no order. */
function orderOf(a: Json, b: Json): number {
  if (isNumber(a) && isNumber(b)) return a < b ? -1 : Number(a > b);
  if (typeof a === 'string' && typeof b === 'string') {
    budget.spend(Math.min(a.length, b.length));
    return a < b ? -1 : Number(a > b);
  }
  if (typeof a === 'boolean' && typeof b === 'boolean') return Number(a) - Number(b);
  return equalJson(a, b) ? 0 : NaN;
}

/** Patterns may come from the document, so that one path can meet any number of them. */
const MAX_CACHED_PATTERNS = 64;

/** A match cannot be interrupted, so it is charged for its worst case: every instruction at every character. */
const MATCH_COST = 1_000;
const INSTRUCTION_COST = 15;

/** The work to compile one character of a pattern, and one Unicode class. */
const COMPILE_COST = 2_000;
const CLASS_COST = 500_000;

/** RE2 refuses a pattern that repeats a part more often. */
const MAX_REPEATS = 1_000;

/**
 * The regular expressions of one selection. They run on RE2, which takes linear time like RedisJSON's engine. With
 * JavaScript's backtracking engine a short pattern could block the node for hours.
 */
export class Patterns {
  private readonly compiled = new Map<string, RE2JS | undefined>();

  /** Whether both are strings, and the pattern matches a part of the text. An invalid pattern matches nothing. */
  matches(text: Json, pattern: Json): boolean {
    if (typeof text !== 'string' || typeof pattern !== 'string') return false;
    if (!this.compiled.has(pattern)) {
      if (this.compiled.size === MAX_CACHED_PATTERNS) this.compiled.clear();
      this.compiled.set(pattern, compilePattern(pattern));
    }
    const compiled = this.compiled.get(pattern);
    if (compiled === undefined) return false;
    budget.spend(MATCH_COST + (text.length + 1) * compiled.programSize() * INSTRUCTION_COST);
    return compiled.matcher(text).find();
  }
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

function compilePattern(pattern: string): RE2JS | undefined {
  if (pattern.length > MAX_PATTERN_LENGTH) {
    throw new JsonError(`a regular expression may have at most ${MAX_PATTERN_LENGTH} characters`);
  }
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
