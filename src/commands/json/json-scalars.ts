/** JSON.NUMINCRBY, NUMMULTBY, NUMPOWBY, TOGGLE, STRAPPEND and STRLEN. */

import { serializeJson } from '../../json/serialize.ts';
import { isNumber, MAX_INTEGER, MAX_SIGNED, MIN_INTEGER } from '../../json/value.ts';
import type { Args } from '../args.ts';
import { CommandError } from '../errors.ts';
import type { Reply } from '../reply.ts';
import { NO_FINITE_RESULT, NOT_A_NUMBER, NUMERIC_OVERFLOW, wrongValueType } from './json-errors.ts';
import { changeMatches, readMatches, resultsReply } from './json-matches.ts';
import { jsonReader, jsonWriter, numberReply, pathAt, ROOT, valueAt } from './json-row.ts';
import type { Documents, JsonCommand } from './json-job.ts';
import { budget } from '../../util/budget.ts';

/** An operation on two integers gives an integer. With any other operand it is done on doubles. */
interface Arithmetic {
  readonly onIntegers: (a: bigint, b: bigint) => bigint;
  readonly onDoubles: (a: number, b: number) => number;
}

export const jsonScalarCommands: readonly JsonCommand[] = [
  arithmeticCommand('json.numincrby', 'Adds a number to the numbers at a path.', {
    onIntegers: (a, b) => a + b,
    onDoubles: (a, b) => a + b,
  }),
  arithmeticCommand('json.nummultby', 'Multiplies the numbers at a path by a number.', {
    onIntegers: (a, b) => a * b,
    onDoubles: (a, b) => a * b,
  }),
  arithmeticCommand('json.numpowby', 'Raises the numbers at a path to a power.', {
    onIntegers: integerPower,
    onDoubles: (a, b) => a ** b,
  }),
  jsonWriter({
    name: 'json.toggle',
    keyFlags: 'RW access update',
    arity: 3,
    syntax: 'key path',
    summary: 'Negates the booleans at a path.',
    since: '2.0.0',
    run: toggle,
  }),
  jsonWriter({
    name: 'json.strappend',
    arity: -3,
    maxArity: 4,
    syntax: 'key [path] value',
    summary: 'Appends a JSON string to the strings at a path.',
    run: appendString,
  }),
  jsonReader({
    name: 'json.strlen',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    summary: 'Returns the length in bytes of the strings at a path.',
    run: stringLength,
  }),
];

function arithmeticCommand(name: string, summary: string, arithmetic: Arithmetic): JsonCommand {
  return jsonWriter({
    name,
    keyFlags: 'RW access update',
    arity: 4,
    syntax: 'key path value:d',
    summary,
    run: (documents, args, protocol) => {
      const path = pathAt(args, 2);
      const operand = valueAt(args, 3);
      const results = changeMatches(documents, args, path, (match, draft) => {
        const value = draft.valueAt(match);
        if (!isNumber(value)) return undefined;
        if (!isNumber(operand)) throw new CommandError(NOT_A_NUMBER);
        return draft.replace(match, calculate(arithmetic, value, operand));
      });
      // In RESP3 a legacy path is answered with an array too.
      if (protocol === 3) return results.map((result) => (isNumber(result) ? numberReply(result) : null));
      return serializeJson(resultsReply(path, results, 'does not contains a number'));
    },
  });
}

function calculate({ onIntegers, onDoubles }: Arithmetic, a: bigint | number, b: bigint | number): bigint | number {
  if (typeof a === 'bigint' && typeof b === 'bigint') {
    const integer = onIntegers(a, b);
    // Only a value that was beyond the signed range before may be so afterwards.
    const highest = a > MAX_SIGNED ? MAX_INTEGER : MAX_SIGNED;
    if (integer < MIN_INTEGER || integer > highest) throw new CommandError(NUMERIC_OVERFLOW);
    return integer;
  }
  const double = onDoubles(Number(a), Number(b));
  if (!Number.isFinite(double)) throw new CommandError(NO_FINITE_RESULT);
  return double;
}

/** Refuses an exponent that must overflow before it computes a huge number. */
function integerPower(base: bigint, exponent: bigint): bigint {
  const grows = base > 1n || base < -1n;
  if (exponent < 0n || (grows && exponent > 64n)) throw new CommandError(NUMERIC_OVERFLOW);
  return base ** (exponent > 64n ? 2n + (exponent % 2n) : exponent);
}

function toggle(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const results = changeMatches(documents, args, path, (match, draft) => {
    const value = draft.valueAt(match);
    if (typeof value !== 'boolean') return undefined;
    const toggled = draft.replace(match, !value);
    return path.isLegacy ? String(toggled) : Number(toggled);
  });
  return resultsReply(path, results, 'not a bool');
}

function appendString(documents: Documents, args: Args): Reply {
  const path = args.count === 4 ? pathAt(args, 2) : ROOT;
  const suffix = valueAt(args, args.count - 1);
  const results = changeMatches(documents, args, path, (match, draft) => {
    const value = draft.valueAt(match);
    if (typeof value !== 'string') return undefined;
    if (typeof suffix !== 'string') throw wrongValueType('string', suffix);
    // Measuring the result copies it, and a union may name one string many times.
    budget.spend(2 * (value.length + suffix.length));
    budget.allocate(2 * (value.length + suffix.length));
    return Buffer.byteLength(draft.replace(match, value + draft.copyOf(suffix)));
  });
  return resultsReply(path, results, 'not a string');
}

function stringLength(documents: Documents, args: Args): Reply {
  return readMatches(documents, args, pathAt(args, 2), {
    read: (value) => {
      if (typeof value !== 'string') return undefined;
      budget.spend(value.length);
      return Buffer.byteLength(value);
    },
    wrongType: (found) => wrongValueType('string', found),
  });
}
