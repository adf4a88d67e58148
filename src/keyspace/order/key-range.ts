/** Ranges of user keys, and the interface through which their keys are read in order. */

import type { ByteText } from '../../util/byte-text.ts';
import type { Sliced } from '../rows/reading.ts';
import type { RowType } from '../rows/head.ts';

/** The keys from `from` up to, but not including, `to`. Without `to`, the range has no end. */
export interface KeyRange {
  readonly from: ByteText;
  readonly to: ByteText | undefined;
}

export interface OrderedQuery {
  readonly range: KeyRange;
  readonly reverse: boolean;
  /** Types are in the rows, so they cost a lookup for each key. */
  readonly needsTypes: boolean;
}

export interface OrderedKey {
  readonly key: ByteText;
  /** It has a meaning only if the query needs types. */
  readonly type: RowType;
}

export interface KeyPage {
  /** The live keys, in the order of the query. There may be none, even if more pages follow. */
  readonly keys: readonly OrderedKey[];
  /** The page covers the range up to and including this key, which need not exist. Undefined on the last page. */
  readonly last: ByteText | undefined;
}

/** The most keys that may be asked for in one page. */
export const MAX_PAGE_KEYS = 1_024;

/** The keys of a query, from this node's store or from the replicas. It must be closed. */
export interface KeyPages {
  /** Returns about `count` more keys, or undefined if some replica does not have them in order. */
  next(count: number): Sliced<KeyPage | undefined>;
  close(): void;
}

/** Returns the lowest key above `key`. */
export function keyAfter(key: ByteText): ByteText {
  return `${key}\0`;
}

export function rangeOfPrefix(prefix: ByteText): KeyRange {
  let end = prefix.length;
  while (end > 0 && prefix.charCodeAt(end - 1) === 0xff) end--;
  if (end === 0) return { from: prefix, to: undefined };
  return { from: prefix, to: prefix.slice(0, end - 1) + String.fromCharCode(prefix.charCodeAt(end - 1) + 1) };
}

/** Returns a prefix with which all keys of the range begin. */
export function commonPrefix(range: KeyRange): ByteText {
  const { from, to = '' } = range;
  let length = 0;
  while (length < from.length && from[length] === to[length]) length++;
  const longer = from.slice(0, length + 1);
  return containsRange(rangeOfPrefix(longer), range) ? longer : from.slice(0, length);
}

export function hasKey({ from, to }: KeyRange, key: ByteText): boolean {
  return key >= from && (to === undefined || key < to);
}

export function isEmptyRange({ from, to }: KeyRange): boolean {
  return to !== undefined && to <= from;
}

export function containsRange(outer: KeyRange, { from, to }: KeyRange): boolean {
  return from >= outer.from && (outer.to === undefined || (to !== undefined && to <= outer.to));
}

export function intersection(a: KeyRange, b: KeyRange): KeyRange {
  const to = a.to === undefined || (b.to !== undefined && b.to < a.to) ? b.to : a.to;
  return { from: a.from > b.from ? a.from : b.from, to };
}

/** Returns the part of the range that a walk has left when it has passed `last`. */
export function rangeAfter(range: KeyRange, last: ByteText, reverse: boolean): KeyRange {
  return intersection(range, reverse ? { from: '', to: last } : { from: keyAfter(last), to: undefined });
}

/** Whether a walk has passed `key` at the end of a page. */
export function isPassed(key: ByteText, last: KeyPage['last'], reverse: boolean): boolean {
  return last === undefined || (reverse ? key >= last : key <= last);
}

/** Sorts distinct keys in place. */
export function sortKeys(keys: OrderedKey[], reverse: boolean): OrderedKey[] {
  return keys.sort((a, b) => (a.key < b.key === reverse ? 1 : -1));
}

/** Returns the prefixes that do not begin with another of them, in ascending order. */
export function outermost(prefixes: Iterable<ByteText>): ByteText[] {
  const shortest: ByteText[] = [];
  for (const prefix of [...prefixes].sort()) {
    const last = shortest.at(-1);
    if (last === undefined || !prefix.startsWith(last)) shortest.push(prefix);
  }
  return shortest;
}

/** Returns the ranges of the keys that begin with `prefix`, but with none of `others`. */
export function rangesWithout(prefix: ByteText, others: readonly ByteText[]): KeyRange[] {
  if (others.some((other) => prefix.startsWith(other))) return [];
  const ranges: KeyRange[] = [];
  let from: ByteText | undefined = prefix;
  for (const inner of outermost(others.filter((other) => other.startsWith(prefix)))) {
    if (from !== undefined) ranges.push({ from, to: inner });
    from = rangeOfPrefix(inner).to;
  }
  if (from !== undefined) ranges.push({ from, to: rangeOfPrefix(prefix).to });
  return ranges.filter((range) => !isEmptyRange(range));
}
