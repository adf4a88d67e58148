/** The kinds of elements in a linked row, and the value that the entries of each kind show to commands. */

import { bytesOf, compareBytes, EMPTY, equalBytes, latin1 } from '../../util/bytes.ts';
import { elementKind, type Kind } from '../../keyspace/linked/link-header.ts';
import { rowType, type RowType } from '../../keyspace/rows/head.ts';
import { doubleText } from '../../commands/double-text.ts';
import { CommandError } from '../../commands/errors.ts';
import { scoreBytes, scoreOf } from '../../commands/sorted-sets/sorted-set-row.ts';
import { isSketch, REGISTERS, Sketch } from '../../commands/strings/hyperloglog-sketch.ts';
import { addDecimals, type Decimal, parseDecimal, subtractDecimals, ZERO } from './decimal.ts';
import { addedBy, type Entries, type Entry, isLive, joinEntries, newestWrite, removeEntries } from './entries.ts';
import { joinSiblingEntries, removeSiblingEntries, visibleOfEntries } from './sibling-entries.ts';

/** A row has at most one element of each of these kinds, with an empty key. They are not in its log. DEADLINE is last. */
export const SINGLE_KINDS: readonly Kind[] = [
  elementKind.STRING,
  elementKind.JSON,
  elementKind.SIBLINGS,
  elementKind.DEADLINE,
];

const TYPES: Readonly<Record<Kind, RowType>> = {
  [elementKind.STRING]: rowType.STRING,
  [elementKind.JSON]: rowType.JSON,
  [elementKind.SIBLINGS]: rowType.STRING,
  [elementKind.DEADLINE]: rowType.DELETED,
  [elementKind.FIELD]: rowType.HASH,
  [elementKind.MEMBER]: rowType.SET,
  [elementKind.SCORE]: rowType.SORTED_SET,
};

const KINDS: readonly Kind[] = Object.values(elementKind);

export function isKind(number: number): number is Kind {
  return number in TYPES;
}

export function isSingle(kind: number): boolean {
  return kind <= elementKind.DEADLINE;
}

export function typeOfKind(kind: Kind): RowType {
  return TYPES[kind];
}

/** Returns undefined for a type that cannot be linked. Requires: the type of a key that exists. */
export function kindOfType(type: RowType): Kind | undefined {
  return KINDS.find((kind) => TYPES[kind] === type);
}

/** Returns `own` itself if `other` has nothing new. */
export function joinOfKind(kind: Kind, own: Entries, other: Entries): Entries {
  return kind === elementKind.SIBLINGS ? joinSiblingEntries(own, other) : joinEntries(own, other);
}

export function removeOfKind(kind: Kind, entries: Entries, stamp: number): Entries {
  return kind === elementKind.SIBLINGS ? removeSiblingEntries(entries, stamp) : removeEntries(entries, stamp);
}

/** Returns the value that commands see, or undefined if all entries are wholly cut. */
export function shownValue(kind: Kind, entries: Entries): Uint8Array | undefined {
  if (!entries.some(isLive)) return undefined;
  if (kind === elementKind.MEMBER) return EMPTY;
  if (kind === elementKind.DEADLINE) return latestDeadline(entries);
  if (kind === elementKind.SIBLINGS) return visibleOfEntries(entries);
  const value = unionOfSketches(kind, entries) ?? newestWrite(entries)?.value;
  if (value !== undefined && entries.every((entry) => addedBy(entry) === ZERO)) return value;
  const total = totalOf(kind, entries);
  if (total === undefined) return value;
  return kind === elementKind.SCORE ? scoreBytes(Number(total)) : bytesOf(total);
}

/** Returns what must be added to the entries to make them show `sum`, or undefined if one of them is not a number. */
export function amountUpTo(kind: Kind, entries: Entries, sum: Uint8Array): Decimal | undefined {
  const [from, to] = [totalOf(kind, entries), numberOf(kind, sum)];
  return from === undefined || to === undefined ? undefined : subtractDecimals(to, from);
}

/** A write or an addition that commands do not see because of a concurrent one. */
export interface Loser {
  readonly entry: Entry;
  readonly value: Uint8Array;
}

/** Returns the entries that have lost to the newest write. If `isHidden`, all have lost to a write of another type. */
export function losersOf(kind: Kind, entries: Entries, isHidden: boolean): Loser[] {
  if (kind === elementKind.DEADLINE) return [];
  const winner = newestWrite(entries);
  if (isHidden) {
    const value = shownValue(kind, entries);
    const entry = winner ?? entries.find(isLive);
    return value === undefined || entry === undefined ? [] : [{ entry, value: readable(kind, value) }];
  }
  if (winner === undefined || entries.length === 1 || sketchesOf(kind, entries) !== undefined) return [];
  const takesAdditions = totalOf(kind, entries) !== undefined;
  return entries.flatMap((entry) => {
    const { value } = entry;
    if (value !== undefined && !equalBytes(value, winner.value as Uint8Array))
      return [{ entry, value: readable(kind, value) }];
    return takesAdditions || addedBy(entry) === ZERO ? [] : [{ entry, value: bytesOf(addedBy(entry)) }];
  });
}

function readable(kind: Kind, value: Uint8Array): Uint8Array {
  return kind === elementKind.SCORE ? bytesOf(doubleText(scoreOf(value))) : value;
}

/** The newest value plus all additions that are not cut. Returns undefined if that value is not a finite number. */
function totalOf(kind: Kind, entries: Entries): Decimal | undefined {
  const value = newestWrite(entries)?.value;
  let total = value === undefined ? ZERO : numberOf(kind, value);
  if (total === undefined) return undefined;
  for (const entry of entries) total = addDecimals(total, addedBy(entry));
  return total;
}

function numberOf(kind: Kind, value: Uint8Array): Decimal | undefined {
  return parseDecimal(kind === elementKind.SCORE ? String(scoreOf(value)) : latin1(value));
}

/** A deadline is a u64 BE. No deadline is an empty value, and counts as the latest. */
function latestDeadline(entries: Entries): Uint8Array | undefined {
  let latest: Uint8Array | undefined;
  for (const { value } of entries) {
    if (value?.length === 0) return value;
    if (value !== undefined && (latest === undefined || compareBytes(value, latest) > 0)) latest = value;
  }
  return latest;
}

/** Returns the concurrent values of a string, if there are several and all are HyperLogLogs. */
function sketchesOf(kind: Kind, entries: Entries): Uint8Array[] | undefined {
  if (kind !== elementKind.STRING || entries.length === 1) return undefined;
  const values = entries.flatMap(({ value }) => (value === undefined ? [] : [value]));
  return values.length > 1 && values.every(isSketch) ? values : undefined;
}

function unionOfSketches(kind: Kind, entries: Entries): Uint8Array | undefined {
  const sketches = sketchesOf(kind, entries)?.map((bytes) => new Sketch(bytes));
  if (sketches === undefined) return undefined;
  const ranks = new Uint8Array(REGISTERS);
  try {
    for (const sketch of sketches) sketch.mergeInto(ranks);
  } catch (thrown) {
    // A client can SET a damaged HyperLogLog. It then merges like any other string.
    if (thrown instanceof CommandError) return undefined;
    throw thrown;
  }
  const union = Sketch.empty();
  if (sketches.some((sketch) => sketch.isDense)) union.makeDense();
  for (let i = 0; i < REGISTERS; i++) if (ranks[i] !== 0) union.raise(i, ranks[i] as number);
  union.invalidate();
  return union.bytes;
}
