/** The comparisons of filters. */

import type { RE2JS } from 're2js';
import { unreachable } from '../util/assert.ts';
import { MAX_PATTERN_LENGTH } from './limits.ts';
import type { Comparison } from './path.ts';
import { equalJson, isNumber, type Json, JsonError } from './value.ts';
import { budget } from '../util/budget.ts';
import { compileRegex, regexFinds } from '../util/regex.ts';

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
    return compiled !== undefined && regexFinds(compiled, text);
  }
}

function compilePattern(pattern: string): RE2JS | undefined {
  if (pattern.length > MAX_PATTERN_LENGTH) {
    throw new JsonError(`a regular expression may have at most ${MAX_PATTERN_LENGTH} characters`);
  }
  return compileRegex(pattern);
}
