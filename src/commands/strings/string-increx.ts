/** INCREX (Redis 8.8): a counter with bounds and a deadline, as rate limiters need it. */

import { bytesOf, latin1 } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { CommandError, NOT_A_FLOAT, NOT_AN_INTEGER } from '../errors.ts';
import type { EventRule } from '../events.ts';
import { INT64_MAX, INT64_MIN, parseInt64 } from '../number.ts';
import { expiryUnit, optionName, positiveDeadlineOf, syntaxError } from '../options.ts';
import { DecimalReply, type Reply } from '../reply.ts';
import { EXPIRATION } from '../syntax-words.ts';
import {
  addLongDouble,
  formatLongDouble,
  isFinite,
  type LongDouble,
  MAX_LONG_DOUBLE,
  negateLongDouble,
  parseLongDouble,
} from './string-long-double.ts';
import { numberText, stringCommand, stringDoc, stringRowAt } from './string-row.ts';
import { KEEP_DEADLINE } from '../../keyspace/rows/row.ts';

/** The arithmetic of BYINT or BYFLOAT. */
interface Arithmetic<T> {
  readonly event: string;
  readonly min: T;
  readonly max: T;
  /** Ends the error for an argument that `parse` refuses. */
  readonly invalid: string;
  readonly invalidValue: string;
  readonly overflow: string;
  parse(bytes: Uint8Array): T | undefined;
  /** The result may be outside [min, max]. */
  add(a: T, b: T): T;
  subtract(a: T, b: T): T;
  isLess(a: T, b: T): boolean;
  isInfinite(value: T): boolean;
  text(value: T): string;
  reply(value: T): Reply;
}

const INTEGERS: Arithmetic<bigint> = {
  event: 'incrby',
  min: INT64_MIN,
  max: INT64_MAX,
  invalid: 'is not an integer or out of range',
  invalidValue: NOT_AN_INTEGER,
  overflow: 'ERR applied increment would overflow',
  parse(bytes) {
    const value = parseInt64(bytes, 0, bytes.length);
    return value === undefined ? undefined : BigInt(value);
  },
  add: (a, b) => a + b,
  subtract: (a, b) => a - b,
  isLess: (a, b) => a < b,
  isInfinite: (value) => value < INT64_MIN || value > INT64_MAX,
  text: String,
  reply: (value) => value,
};

/** Only infinities of opposite signs have no sum, and INCREX adds at most one infinity. */
const sumOf = (a: LongDouble, b: LongDouble): LongDouble => addLongDouble(a, b) as LongDouble;

const FLOATS: Arithmetic<LongDouble> = {
  event: 'incrbyfloat',
  min: negateLongDouble(MAX_LONG_DOUBLE),
  max: MAX_LONG_DOUBLE,
  invalid: 'is not a valid float',
  invalidValue: NOT_A_FLOAT,
  overflow: 'ERR applied increment would be Infinity',
  parse: (bytes) => parseLongDouble(latin1(bytes)),
  add: sumOf,
  subtract: (a, b) => sumOf(a, negateLongDouble(b)),
  isLess(a, b) {
    const difference = addLongDouble(a, negateLongDouble(b));
    return difference !== undefined && (difference.infinity < 0 || difference.mantissa < 0n);
  },
  isInfinite: (value) => !isFinite(value),
  text: formatLongDouble,
  reply: (value) => new DecimalReply(formatLongDouble(value)),
};

/** Each option may be given once; those with the same name here exclude each other. */
type Slot = 'increment' | 'LBOUND' | 'UBOUND' | 'SATURATE' | 'expiry' | 'ENX';

/** The index of the argument of each option that is given. */
type Options = Partial<Record<Slot, number>>;

/** Returns undefined for an unknown option, and for one whose value is missing. */
function slotOf(name: string, hasNext: boolean): readonly [slot: Slot, words: number] | undefined {
  if (name === 'SATURATE' || name === 'ENX') return [name, 1];
  if (name === 'PERSIST') return ['expiry', 1];
  if (!hasNext) return undefined;
  if (name === 'BYINT' || name === 'BYFLOAT') return ['increment', 2];
  if (name === 'LBOUND' || name === 'UBOUND') return [name, 2];
  return expiryUnit(name) === undefined ? undefined : ['expiry', 2];
}

function optionsOf(args: Args): Options {
  const options: Options = {};
  for (let i = 2; i < args.count;) {
    const name = optionName(args, i);
    const [slot, words] = slotOf(name, i + 1 < args.count) ?? [];
    if (slot === undefined || words === undefined || options[slot] !== undefined) throw syntaxError();
    options[slot] = i;
    if (options.ENX !== undefined && isNamed(args, options.expiry, 'PERSIST')) throw syntaxError();
    if (name === 'BYINT') numberAt(INTEGERS, args, i, 'Increment');
    if (name === 'BYFLOAT' && FLOATS.isInfinite(numberAt(FLOATS, args, i, 'Increment'))) {
      throw new CommandError('ERR BYFLOAT increment cannot be Infinity');
    }
    i += words;
  }
  return options;
}

function isNamed(args: Args, at: number | undefined, name: string): boolean {
  return at !== undefined && optionName(args, at) === name;
}

/** The value of the option in argument `at`. */
function numberAt<T>(arithmetic: Arithmetic<T>, args: Args, at: number, what: string): T {
  const value = arithmetic.parse(args.at(at + 1));
  if (value === undefined) throw new CommandError(`ERR ${what} ${arithmetic.invalid}`);
  return value;
}

/** The deadline that the options ask for: 0 for PERSIST, undefined if there is no such option. */
function deadlineOf(args: Args, { expiry }: Options, nowMs: number): number | undefined {
  if (expiry === undefined) return undefined;
  const unit = expiryUnit(optionName(args, expiry));
  return unit === undefined ? 0 : positiveDeadlineOf(args, expiry + 1, unit, nowMs, 'increx');
}

const ZERO = bytesOf('0');
const ONE = bytesOf('1');

function increment<T>(arithmetic: Arithmetic<T>, view: View, args: Args, options: Options): Reply {
  const given = (at: number | undefined, what: string, otherwise: T): T =>
    at === undefined ? otherwise : numberAt(arithmetic, args, at, what);
  const zero = arithmetic.parse(ZERO) as T;
  const step = given(options.increment, 'Increment', arithmetic.parse(ONE) as T);
  const lower = given(options.LBOUND, 'LBOUND', arithmetic.min);
  const upper = given(options.UBOUND, 'UBOUND', arithmetic.max);
  if (arithmetic.isLess(upper, lower)) throw new CommandError("ERR LBOUND can't be greater than UBOUND");
  if (options.ENX !== undefined && options.expiry === undefined) {
    throw new CommandError('ERR ENX flag requires an expiration');
  }
  const wantedMs = deadlineOf(args, options, view.nowMs);

  const row = stringRowAt(view, args, 1);
  const current = row.live ? arithmetic.parse(numberText(view, row)) : zero;
  if (current === undefined) throw new CommandError(arithmetic.invalidValue);
  if (arithmetic.isInfinite(current)) throw new CommandError('ERR value cannot be Infinity');
  let value = arithmetic.add(current, step);
  const isAbove = arithmetic.isLess(upper, value);
  if (isAbove || arithmetic.isLess(value, lower) || arithmetic.isInfinite(value)) {
    if (options.SATURATE === undefined) return [arithmetic.reply(current), arithmetic.reply(zero)];
    if (isAbove || arithmetic.isLess(value, lower)) value = isAbove ? upper : lower;
  }
  const applied = arithmetic.subtract(value, current);
  if (arithmetic.isInfinite(applied)) throw new CommandError(arithmetic.overflow);

  const currentMs = row.live ? row.expiresAtMs : 0;
  const sum = bytesOf(arithmetic.text(value));
  if (wantedMs === undefined || (options.ENX !== undefined && currentMs !== 0)) view.setSum(row, sum, KEEP_DEADLINE);
  else if (wantedMs === 0 || wantedMs > view.expiryMs) view.setSum(row, sum, wantedMs);
  else if (row.live) view.remove(row);
  return [arithmetic.reply(value), arithmetic.reply(applied)];
}

function run(view: View, args: Args): Reply {
  const options = optionsOf(args);
  return isNamed(args, options.increment, 'BYFLOAT')
    ? increment(FLOATS, view, args, options)
    : increment(INTEGERS, view, args, options);
}

const events: EventRule = (touched, args, put, nowMs) => {
  for (const one of touched) {
    const { row, hadDeadline } = one;
    if (!row.live) {
      put('g', 'del', one);
      continue;
    }
    const options = optionsOf(args);
    put('$', (isNamed(args, options.increment, 'BYFLOAT') ? FLOATS : INTEGERS).event, one);
    const wantedMs = deadlineOf(args, options, nowMs);
    if (wantedMs !== row.expiresAtMs) continue;
    if (wantedMs === 0 ? hadDeadline : !(hadDeadline && options.ENX !== undefined)) {
      put('g', wantedMs === 0 ? 'persist' : 'expire', one);
    }
  }
};

export const increxCommands: readonly Command[] = [
  stringCommand({
    name: 'increx',
    syntax: `key [BYFLOAT float:d|BYINT integer:i] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] [${EXPIRATION}|PERSIST)] [ENX]`,
    events,
    arity: -2,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: stringDoc('Increments the number at a key within bounds, and sets its expiry.', '8.8.0'),
    run,
  }),
];
