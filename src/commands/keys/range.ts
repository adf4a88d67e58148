/**
 * KV.RANGE min max [LIMIT n] [REV] [WITHVALUES]: keys of the database in order, from min to max.
 *
 * Bounds are written as for ZRANGEBYLEX: `[key` inclusive, `(key` exclusive, `-` and `+` for no bound. The reply is
 * an array of keys; with WITHVALUES each key is followed by its value, in RESP3 as pairs (a map would lose the order
 * in most clients). With REV the greatest keys come first. Keys that the user may not read are left out.
 *
 * Within an ordered prefix, the walk reads just the keys that it returns. Elsewhere rows are in key order only within a
 * slot. So the walk visits every slot that has rows; with a LIMIT it keeps the best n keys so far, and leaves a slot at
 * the first key that is not among them. If both bounds begin with the same hash tag, only its slot is visited.
 */

import { compareBytes, copyOf, latin1 } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { boundAt, type RowScan, type ScanOptions, scanStep } from '../../keyspace/rows/row-scan.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { keyCommand, keyDoc } from '../key-row.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { SLICE_CELLS, slotOfPrefix } from './scan.ts';
import type { Sliced } from '../sliced.ts';
import { containsRange, isEmptyRange, keyAfter, type KeyRange } from '../../keyspace/order/key-range.ts';
import { walkInOrder } from './ordered-walk.ts';

/** Most keys in one reply, and most bytes of keys and values; for more the client has to ask in parts. */
const RANGE_KEYS_MAX = 1_000_000;
const RANGE_BYTES_MAX = 256 * 1024 * 1024;

/** Values read in one slice. */
const SLICE_VALUES = 200;

/** If a value needs the disk, so many of the next ones are loaded at the same time. */
const VALUES_AHEAD = 32;

const OPEN_PARENTHESIS = 0x28;
const OPEN_BRACKET = 0x5b;
const PLUS = 0x2b;
const MINUS = 0x2d;

const BAD_BOUND = 'ERR min or max not valid string range item';

export const rangeCommands: readonly Command[] = [
  keyCommand({
    name: 'kv.range',
    tellsMisses: false,
    arity: -3,
    syntax: 'min max [LIMIT count:i] [REV] [WITHVALUES]',
    flags: ['readonly'],
    access: 'read',
    needsAllKeys: valuesDenied,
    doc: keyDoc(
      'Returns the keys in a lexicographic range, in order.',
      '0.1.0',
      'O(N) for N keys returned from an ordered prefix, and otherwise O(S+N) for S slots and N keys in the range',
    ),
    runSliced: range,
  }),
];

function valuesDenied(args: Args): string | undefined {
  for (let i = 3; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'WITHVALUES') return 'NOPERM this user has no permissions to read all keys, which WITHVALUES requires';
    if (name === 'LIMIT') i++;
  }
  return undefined;
}

export interface RangeOptions {
  readonly limit: number;
  readonly reverse: boolean;
  readonly withValues: boolean;
}

/** One end of the range. It is open if `key` is undefined. */
export interface End {
  readonly key: Uint8Array | undefined;
  readonly inclusive: boolean;
  readonly infinite: -1 | 0 | 1;
}

function* range(view: View, args: Args, context: Context): Sliced<Reply> {
  const min = endOf(args, 1);
  const max = endOf(args, 2);
  const options = rangeOptions(args);
  if (options.limit === 0 || min.infinite > 0 || max.infinite < 0) return [];
  if (!options.withValues) return yield* keysBetween(view, [min, max], options, context);
  const [entries] = yield* rangeEntries(view, [min, max], options, context);
  return rangeReply(entries, options, context);
}

/** The value is null if it was not asked for, or is no string. */
export type RangeEntry = readonly [key: Uint8Array, value: Uint8Array | null];

export function rangeReply(entries: readonly RangeEntry[], options: RangeOptions, { protocol }: Context): Reply {
  if (!options.withValues) return entries.map(([key]) => key);
  if (protocol === 3) return entries;
  const flat: Reply[] = [];
  for (const [key, value] of entries) flat.push(key, value);
  return flat;
}

/** Also returns the key after which the range goes on, if the limit was reached. */
export function* rangeEntries(
  view: View,
  ends: [End, End],
  options: RangeOptions,
  context: Context,
): Sliced<[RangeEntry[], Uint8Array | undefined]> {
  const keys = yield* keysBetween(view, ends, options, context);
  return [options.withValues ? yield* withValues(view, keys) : keys.map((key) => [key, null]), keys[options.limit - 1]];
}

function* keysBetween(
  view: View,
  [min, max]: [End, End],
  options: RangeOptions,
  context: Context,
): Sliced<Uint8Array[]> {
  let keys = yield* orderedKeys(view, keyRangeOf(min, max), options, context);
  if (keys === undefined) {
    const rows = view.scan({ ...scanOptions(min, max), reverse: options.reverse, budget: SLICE_CELLS });
    try {
      keys = yield* bestKeys(rows, options, context);
    } finally {
      rows.close();
    }
  }
  return keys;
}

export function keyRangeOf(min: End, max: End): KeyRange {
  const textOf = (key: Uint8Array, isAfter: boolean): string => (isAfter ? keyAfter(latin1(key)) : latin1(key));
  return {
    from: min.key === undefined ? '' : textOf(min.key, !min.inclusive),
    to: max.key && textOf(max.key, max.inclusive),
  };
}

/** Returns the keys of the reply if they all lie in the ordered prefix in which the walk begins, and otherwise undefined. */
function* orderedKeys(
  view: View,
  whole: KeyRange,
  { limit, reverse }: RangeOptions,
  context: Context,
): Sliced<Uint8Array[] | undefined> {
  if (isEmptyRange(whole)) return [];
  const part = view.keyspace.order.leadingPart(whole, reverse);
  if (part === undefined) return undefined;
  const isWhole = containsRange(part, whole);
  if (!isWhole && limit > RANGE_KEYS_MAX) return undefined;
  const keys: Uint8Array[] = [];
  const walk = { range: part, reverse, needsTypes: false, wanted: limit, mostEntries: Infinity };
  const end = yield* walkInOrder(view, walk, (key) => {
    if (context.mayRead('kv.range', key)) keys.push(key);
    if (keys.length > RANGE_KEYS_MAX) throw tooMuch(`${RANGE_KEYS_MAX} keys`);
    return keys.length < limit;
  });
  return end !== undefined && (isWhole || keys.length === limit) ? keys : undefined;
}

/** Argument i as one end. Throws `CommandError`. */
export function endOf(args: Args, i: number): End {
  const word = args.at(i);
  const sign = word[0];
  if (word.length === 1 && (sign === MINUS || sign === PLUS)) {
    return { key: undefined, inclusive: true, infinite: sign === MINUS ? -1 : 1 };
  }
  if (sign !== OPEN_BRACKET && sign !== OPEN_PARENTHESIS) throw new CommandError(BAD_BOUND);
  return { key: word.subarray(1), inclusive: sign === OPEN_BRACKET, infinite: 0 };
}

/** Parses the arguments after the ends. Throws `CommandError`. */
export function rangeOptions(args: Args): RangeOptions {
  let limit = Number.POSITIVE_INFINITY;
  let reverse = false;
  let wantsValues = false;
  for (let i = 3; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'REV') reverse = true;
    else if (name === 'WITHVALUES') wantsValues = true;
    else if (name === 'LIMIT' && i + 1 < args.count) {
      limit = clampedIntegerOf(args, ++i);
      if (limit < 0) throw new CommandError('ERR LIMIT must not be negative');
    } else throw syntaxError();
  }
  return { limit, reverse, withValues: wantsValues };
}

function scanOptions(min: End, max: End): ScanOptions {
  const bounds = {
    ...(min.key && { lower: boundAt(min.key, min.inclusive) }),
    ...(max.key && { upper: boundAt(max.key, max.inclusive) }),
  };
  const only = slotOfRange(min, max);
  return only === undefined ? bounds : { ...bounds, slot: only, endSlot: only + 1 };
}

/** The only slot that can have keys of the range. Returns undefined if any slot can. */
function slotOfRange(min: End, max: End): number | undefined {
  return min.key && max.key && slotOfPrefix(commonPrefix(min.key, max.key));
}

function commonPrefix(a: Uint8Array, b: Uint8Array): Uint8Array {
  let length = 0;
  while (length < a.length && length < b.length && a[length] === b[length]) length++;
  return a.subarray(0, length);
}

/** The first keys of the range in the requested order. */
function* bestKeys(rows: RowScan, { limit, reverse }: RangeOptions, context: Context): Sliced<Uint8Array[]> {
  const order = (a: Uint8Array, b: Uint8Array): number => (reverse ? compareBytes(b, a) : compareBytes(a, b));
  let keys: Uint8Array[] = [];
  /** The last of the best keys so far, once there are `limit` of them. */
  let worst: Uint8Array | undefined;
  for (;;) {
    const step = rows.next();
    if (step === scanStep.MISS) yield rows.load();
    else if (step === scanStep.PAUSE) yield undefined;
    else if (step === scanStep.ABSENT) break;
    else {
      const key = rows.key;
      if (worst !== undefined && order(key, worst) >= 0) {
        rows.skipSlot();
        continue;
      }
      if (!context.mayRead('kv.range', key)) continue;
      keys.push(key);
      if (keys.length > RANGE_KEYS_MAX && limit >= RANGE_KEYS_MAX) throw tooMuch(`${RANGE_KEYS_MAX} keys`);
      if (keys.length >= 2 * limit) {
        keys = keys.sort(order).slice(0, limit);
        worst = keys[limit - 1];
      }
    }
  }
  keys.sort(order);
  return keys.length > limit ? keys.slice(0, limit) : keys;
}

function* withValues(view: View, keys: readonly Uint8Array[]): Sliced<RangeEntry[]> {
  const entries: RangeEntry[] = [];
  let bytes = 0;
  let loadingUpTo = 0;
  const readAhead = (from: number): void => {
    view.readAhead(keys.slice(Math.max(from, loadingUpTo), from + VALUES_AHEAD));
    loadingUpTo = from + VALUES_AHEAD;
  };
  for (let i = 0; i < keys.length; i++) {
    if (i % SLICE_VALUES === 0) {
      const coming = view.bring(keys.slice(i, i + SLICE_VALUES));
      if (coming !== undefined || i > 0) yield coming;
    }
    const key = keys[i] as Uint8Array;
    const value = yield* valueOf(view, key, () => readAhead(i + 1));
    // Deleted since the walk passed it.
    if (value === undefined) continue;
    bytes += key.length + (value?.length ?? 0);
    if (bytes > RANGE_BYTES_MAX) throw tooMuch(`${RANGE_BYTES_MAX} bytes`);
    entries.push([key, value]);
    if ((i + 1) % SLICE_VALUES === 0) view.forgetUnchanged();
  }
  return entries;
}

/** Returns a copy of the value, null if it is not a string, or undefined if the key is gone. */
function* valueOf(view: View, key: Uint8Array, onMiss: () => void): Sliced<Uint8Array | null | undefined> {
  for (;;) {
    try {
      const row = view.row(key);
      if (!row.live) return undefined;
      return row.type === rowType.STRING ? copyOf(view.string(row)) : null;
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      onMiss();
      yield thrown.load();
      // A head from an earlier tick may not match the value's records any more.
      view.forgetUnchanged();
    }
  }
}

function tooMuch(what: string): CommandError {
  return new CommandError(`ERR the range holds more than ${what}: use LIMIT to read it in parts`);
}
