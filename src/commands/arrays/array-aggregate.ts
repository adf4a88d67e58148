/** AROP. Like Redis, it computes with 80-bit floats and skips the values that are not numbers. */

import { budget } from '../../util/budget.ts';
import { compareBytes, copyOf, latin1 } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { optionName } from '../options.ts';
import type { Reply } from '../reply.ts';
import {
  addLongDouble,
  type LongDouble,
  longDoubleText,
  negateLongDouble,
  parseLongDouble,
} from '../strings/string-long-double.ts';
import { arityError, arrayCommand, arrayDoc, rangeHandlers, type RangeRead, spanAt } from './array-row.ts';
import { widthOf } from './sparse-array.ts';

/** The work to parse a number and combine it with another. */
const NUMBER_COST = 4_000;

export const aggregateCommand: Command = arrayCommand({
  name: 'arop',
  syntax: 'key start:i end:i (SUM|MIN|MAX|AND|OR|XOR|MATCH value|USED)',
  arity: -5,
  doc: arrayDoc('Aggregates the elements of a range.', 'O(N) for N elements in the range'),
  ...rangeHandlers(aggregate),
});

interface Aggregate {
  add(value: Uint8Array): void;
  result(): Reply;
}

function aggregate(args: Args): RangeRead {
  const span = spanAt(args, 2);
  const name = optionName(args, 4);
  const total = aggregateNamed(name, args);
  if (name !== 'MATCH' && args.count !== 5) throw arityError(args);
  return {
    work: ({ count }) => Math.min(count, widthOf(span)),
    *read(array) {
      yield* array.eachSliced(span, (_key, value) => total.add(value));
      return total.result();
    },
    absent: () => total.result(),
  };
}

function aggregateNamed(name: string, args: Args): Aggregate {
  switch (name) {
    case 'SUM':
      return numeric(addLongDouble);
    case 'MIN':
      return numeric((a, b) => (isLess(b, a) ? b : a));
    case 'MAX':
      return numeric((a, b) => (isLess(a, b) ? b : a));
    case 'AND':
      return bitwise((a, b) => a & b);
    case 'OR':
      return bitwise((a, b) => a | b);
    case 'XOR':
      return bitwise((a, b) => a ^ b);
    case 'USED':
      return counting(() => true);
    case 'MATCH': {
      if (args.count !== 6) throw new CommandError('ERR MATCH requires a value argument');
      const wanted = copyOf(args.at(5));
      return counting((value) => compareBytes(value, wanted) === 0);
    }
    default:
      throw new CommandError('ERR unknown operation');
  }
}

function counting(counts: (value: Uint8Array) => boolean): Aggregate {
  let count = 0;
  return { add: (value) => void (count += Number(counts(value))), result: () => count };
}

/** `combine` returns undefined for NaN. */
function numeric(combine: (a: LongDouble, b: LongDouble) => LongDouble | undefined): Aggregate {
  let total: LongDouble | 'nan' | null = null;
  return {
    add(value) {
      const number = numberIn(value);
      if (number !== undefined && total !== 'nan') total = total === null ? number : (combine(total, number) ?? 'nan');
    },
    result: () => (total === null || total === 'nan' ? total : longDoubleText(total)),
  };
}

/** A fraction is truncated, and a number beyond 64 bits is skipped. */
function bitwise(combine: (a: bigint, b: bigint) => bigint): Aggregate {
  let total: bigint | null = null;
  return {
    add(value) {
      const number = numberIn(value);
      if (number?.infinity !== 0) return;
      const { mantissa, exponent } = number;
      const whole = exponent >= 0 ? mantissa << BigInt(exponent) : mantissa / (1n << BigInt(-exponent));
      if (BigInt.asIntN(64, whole) === whole) total = total === null ? whole : combine(total, whole);
    },
    result: () => total,
  };
}

function numberIn(value: Uint8Array): LongDouble | undefined {
  budget.spend(NUMBER_COST + value.length);
  return parseLongDouble(latin1(value));
}

function isLess(a: LongDouble, b: LongDouble): boolean {
  const difference = addLongDouble(a, negateLongDouble(b));
  return difference !== undefined && (difference.infinity < 0 || difference.mantissa < 0n);
}
