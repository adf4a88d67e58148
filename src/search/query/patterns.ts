/** Compares a tag or a word with a pattern. */

import { unreachable } from '../../util/assert.ts';
import { type ByteText, decodeText, isAscii } from '../../util/byte-text.ts';
import type { Pattern } from './query.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';

export function matchesPattern(pattern: Pattern, text: ByteText): boolean {
  budget.spend(
    cost.CLAUSE + ((pattern.kind === 'infix' ? 8 * text.length : Math.min(pattern.text.length, text.length)) >> 2),
  );
  switch (pattern.kind) {
    case 'exact':
      return text === pattern.text;
    case 'prefix':
      return text.startsWith(pattern.text);
    case 'suffix':
      return text.endsWith(pattern.text);
    case 'infix':
      return text.includes(pattern.text);
    case 'wildcard':
      return matchesWildcard(charactersOf(pattern.text), charactersOf(text));
    case 'fuzzy':
      return isWithinDistance(charactersOf(pattern.text), charactersOf(text), pattern.distance);
    default:
      return unreachable(pattern);
  }
}

/** What every text that matches the pattern begins with. */
export function fixedPrefixOf(pattern: Pattern): ByteText {
  if (pattern.kind === 'exact' || pattern.kind === 'prefix') return pattern.text;
  // It ends before the first byte that is not ASCII, since a wildcard compares decoded characters.
  return pattern.kind === 'wildcard' ? (/^[^*?\\\u0080-\u00ff]*/.exec(pattern.text)?.[0] ?? '') : '';
}

function charactersOf(text: ByteText): ArrayLike<string> {
  budget.spend(cost.CLAUSE + text.length);
  if (isAscii(text)) return text;
  budget.spend(cost.TERM + text.length * cost.CLAUSE);
  budget.allocate(16 * text.length);
  return Array.from(decodeText(text));
}

/** After a mismatch only the last `*` takes one more character, so the time is at most the product of the lengths. */
function matchesWildcard(pattern: ArrayLike<string>, text: ArrayLike<string>): boolean {
  let p = 0;
  let afterStar = -1;
  let starEnd = 0;
  for (let t = 0; t < text.length;) {
    budget.spend(cost.POSITION);
    const isEscaped = pattern[p] === '\\' && p + 1 < pattern.length;
    if (pattern[p] === '*') {
      afterStar = ++p;
      starEnd = t;
    } else if (pattern[p] === '?' || pattern[isEscaped ? p + 1 : p] === text[t]) {
      p += isEscaped ? 2 : 1;
      t++;
    } else if (afterStar < 0) return false;
    else {
      p = afterStar;
      t = ++starEnd;
    }
  }
  while (pattern[p] === '*') p++;
  return p === pattern.length;
}

/** Whether the Levenshtein distance of a[i…] and b[j…] is at most `edits`. It branches at most 3^edits times. */
function isWithinDistance(a: ArrayLike<string>, b: ArrayLike<string>, edits: number, i = 0, j = 0): boolean {
  if (Math.abs(a.length - i - (b.length - j)) > edits) return false;
  budget.spend(cost.CLAUSE);
  while (i < a.length && a[i] === b[j]) {
    budget.spend(cost.FOLDED_BYTE);
    i++;
    j++;
  }
  if (i === a.length || j === b.length) return true;
  return (
    edits > 0 &&
    (isWithinDistance(a, b, edits - 1, i + 1, j + 1) ||
      isWithinDistance(a, b, edits - 1, i + 1, j) ||
      isWithinDistance(a, b, edits - 1, i, j + 1))
  );
}
