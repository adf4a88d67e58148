/** What the handlers of arrays share. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { commandsOf, docsOf, elementsAt, SLICED_FROM, typedRowAt } from '../collections/collection-row.ts';
import { readAtOnce, readSnapshot, type SlicedRead } from '../collections/collection-snapshot.ts';
import type { Command, CommandDoc } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf, INT64_MAX, parseInt64 } from '../number.ts';
import { BigNumberReply, type Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { MAX_LENGTH, type Span, SparseArray } from './sparse-array.ts';

const MAX_INDEX_TEXT = 64;

export const arrayCommand = commandsOf('array');

export function arrayDoc(summary: string, complexity?: string): CommandDoc {
  return docsOf('array')(summary, '8.8.0', complexity);
}

/** Returns undefined if the key does not exist. Throws `Miss` and `CommandError`. */
export function arrayOf(view: View, args: Args): SparseArray | undefined {
  const elements = elementsAt(view, args, 1, rowType.ARRAY);
  return elements && new SparseArray(elements);
}

/** Like Redis, it accepts leading blanks, zeros and a plus sign. */
export function indexAt(args: Args, i: number, max = MAX_LENGTH - 1n): bigint {
  const text = args.length(i) > MAX_INDEX_TEXT ? '' : args.text(i);
  const index = /^[ \t-\r]*(?:\+?\d+|-0+)$/.test(text) ? BigInt(text) : undefined;
  if (index === undefined || index > max) throw new CommandError('ERR invalid array index');
  return index;
}

export function spanAt(args: Args, i: number): Span {
  return { first: indexAt(args, i), last: indexAt(args, i + 1) };
}

export function integerAt(args: Args, i: number, error: string): bigint {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined) throw new CommandError(error);
  return BigInt(value);
}

export function limitAt(args: Args, i: number): number {
  const limit = clampedIntegerOf(args, i);
  if (limit <= 0) throw new CommandError('ERR LIMIT must be positive');
  return limit;
}

export function arityError(args: Args): CommandError {
  return new CommandError(`ERR wrong number of arguments for '${args.text(0).toLowerCase()}' command`);
}

/** An integer of RESP is signed, so the upper half of the indexes are big numbers. */
export function indexReply(index: bigint): Reply {
  if (index > INT64_MAX) return new BigNumberReply(String(index));
  return index > Number.MAX_SAFE_INTEGER ? index : Number(index);
}

/** A read of a range, with its arguments parsed. */
export interface RangeRead {
  /** The most elements that it visits, or Infinity if even a few may take long. */
  work(array: SparseArray): number;
  read(array: SparseArray): Sliced<Reply>;
  /** The reply if the key does not exist. */
  absent(): Reply;
}

/** Returns the handlers of a read that runs in slices, on a snapshot, if it is long. */
export function rangeHandlers(
  parse: (args: Args) => RangeRead,
): Required<Pick<Command, 'flags' | 'access' | 'run' | 'isLong' | 'runSliced'>> {
  const reading =
    (range: RangeRead): SlicedRead<Reply> =>
    (elements) =>
      range.read(new SparseArray(elements));
  return {
    flags: ['readonly'],
    access: 'read',
    isLong(view, args) {
      const [range, array] = [parse(args), arrayOf(view, args)];
      return array !== undefined && range.work(array) > SLICED_FROM;
    },
    run(view, args) {
      const [range, row] = [parse(args), typedRowAt(view, args, 1, rowType.ARRAY)];
      return row.live ? readAtOnce(view, row, reading(range)) : range.absent();
    },
    *runSliced(view, args) {
      const [range, row] = [parse(args), typedRowAt(view, args, 1, rowType.ARRAY)];
      return row.live ? yield* readSnapshot(view, row, reading(range)) : range.absent();
    },
  };
}
