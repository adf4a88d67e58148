/** Patterns of SORT: they name a key, or a field of a hash, that contains the element. */

import { concatBytes, copyOf } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { HashFields } from '../collections/hash-fields.ts';
import { memberKey } from '../collections/member-key.ts';

const STAR = 0x2a;
const HASH_SIGN = 0x23;
const ARROW = Buffer.from('->', 'latin1');

export interface SortPattern {
  /** `#`: the element itself. */
  readonly isElement: boolean;
  /** The key before and after the element. Undefined if the pattern has no `*`, and nothing is ever found. */
  readonly around: readonly [before: Uint8Array, after: Uint8Array] | undefined;
  readonly field: Uint8Array | undefined;
}

/** Whether an argument contains `*`. */
export function hasStar(word: Uint8Array): boolean {
  return word.includes(STAR);
}

export function sortPattern(word: Uint8Array): SortPattern {
  const isElement = word.length === 1 && word[0] === HASH_SIGN;
  const star = word.indexOf(STAR);
  if (isElement || star < 0) return { isElement, around: undefined, field: undefined };
  const arrow = Buffer.from(word.buffer, word.byteOffset, word.length).indexOf(ARROW, star + 1);
  const hasField = arrow >= 0 && arrow + 2 < word.length;
  const after = word.slice(star + 1, hasField ? arrow : word.length);
  return { isElement, around: [word.slice(0, star), after], field: hasField ? word.slice(arrow + 2) : undefined };
}

/** The value that a pattern names for an element, copied. Returns undefined if there is none. Throws `Miss`. */
export function lookUpPattern(view: View, pattern: SortPattern, element: Uint8Array): Uint8Array | undefined {
  const { isElement, around, field } = pattern;
  if (isElement) return element;
  if (around === undefined) return undefined;
  const row = view.row(concatBytes(around[0], element, around[1]));
  if (!row.live) return undefined;
  if (field === undefined) return row.type === rowType.STRING ? copyOf(view.string(row)) : undefined;
  if (row.type !== rowType.HASH) return undefined;
  const value = new HashFields(view.elements(row), view.expiryMs).get(memberKey(field));
  return value === undefined ? undefined : copyOf(value);
}
