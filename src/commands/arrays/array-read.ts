/** ARGET, ARMGET, ARLEN, ARCOUNT, ARNEXT, ARINFO, ARGETRANGE, ARLASTITEMS and ARSCAN. */

import type { View } from '../../keyspace/rows/view.ts';
import { budget } from '../../util/budget.ts';
import { copyOf } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { optionName, syntaxError } from '../options.ts';
import { DoubleReply, MapReply, type Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { usage } from '../syntax-words.ts';
import {
  arityError,
  arrayCommand,
  arrayDoc,
  arrayOf,
  indexAt,
  indexReply,
  integerAt,
  limitAt,
  rangeHandlers,
  type RangeRead,
  spanAt,
} from './array-row.ts';
import { indexIn, MAX_LENGTH, type Span, SparseArray, widthOf } from './sparse-array.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { lookups } from '../collections/lookups.ts';

/** As in Redis, since ARGETRANGE also returns the empty positions. */
const MAX_RANGE = 1_000_000;
const POINTER_BYTES = 8;

function lookup(
  words: string,
  arity: number,
  summary: string,
  read: (array: SparseArray | undefined, args: Args) => Reply,
): Command {
  return arrayCommand({
    ...usage(words),
    arity,
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: arrayDoc(summary),
    run: (view, args) => read(arrayOf(view, args), args),
  });
}

export const readCommands: readonly Command[] = [
  lookup('arget key index:i', 3, 'Returns an element.', (array, args) => valueAt(array, indexAt(args, 2))),
  arrayCommand({
    ...usage('armget key index:i...'),
    arity: -3,
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: arrayDoc('Returns elements.', 'O(N) for N indexes'),
    ...lookups(rowType.ARRAY, (elements, args) => {
      const array = elements && new SparseArray(elements);
      return (i) => valueAt(array, indexAt(args, i));
    }),
  }),
  lookup('arlen key', 2, 'Returns the highest index plus one.', (array) => indexReply(array?.length ?? 0n)),
  lookup('arcount key', 2, 'Returns the number of elements.', (array) => array?.count ?? 0),
  lookup('arnext key', 2, 'Returns the index at which ARINSERT writes next.', nextIndex),
  arrayCommand({
    ...usage('arinfo key [FULL]'),
    arity: -2,
    flags: ['readonly'],
    access: 'read',
    doc: arrayDoc('Describes an array.'),
    run: info,
  }),
  arrayCommand({
    ...usage('argetrange key start:i end:i'),
    arity: 4,
    doc: arrayDoc('Returns every position of a range.', 'O(N) for N positions'),
    ...rangeHandlers(getRange),
  }),
  arrayCommand({
    ...usage('arlastitems key count:i [REV]'),
    arity: -3,
    doc: arrayDoc('Returns the elements that were inserted last.', 'O(N) for N positions'),
    ...rangeHandlers(lastItems),
  }),
  arrayCommand({
    ...usage('arscan key start:i end:i [LIMIT limit:i]'),
    arity: -4,
    doc: arrayDoc('Returns the elements of a range with their indexes.', 'O(N) for N elements'),
    ...rangeHandlers(scan),
  }),
];

function valueAt(array: SparseArray | undefined, index: bigint): Reply {
  budget.step();
  return array?.get(index) ?? null;
}

function nextIndex(array: SparseArray | undefined): Reply {
  return array?.cursor === MAX_LENGTH ? null : indexReply(array?.cursor ?? 0n);
}

/** Clients expect the fields that describe Redis's slices of memory. There are no slices here, so they count none. */
function info(view: View, args: Args, { config }: Context): Reply {
  const isFull = args.count === 3 && optionName(args, 2) === 'FULL';
  if (args.count > 2 && !isFull) throw syntaxError();
  const array = arrayOf(view, args);
  if (array === undefined) throw new CommandError('ERR no such key');
  const none = (names: string, zero: Reply = 0): [string, Reply][] => names.split(' ').map((name) => [name, zero]);
  const averages = none('avg-dense-size avg-dense-fill avg-sparse-size', new DoubleReply(0));
  return new MapReply([
    ['count', array.count],
    ['len', indexReply(array.length)],
    ['next-insert-index', nextIndex(array) ?? 0],
    ...none('slices directory-size super-dir-entries'),
    ['slice-size', Number(config.matching(['array-slice-size'])[0]?.[1])],
    ...(isFull ? [...none('dense-slices sparse-slices'), ...averages] : []),
  ]);
}

function emptyPositions(span: Span): Reply[] {
  const positions: Reply[] = [];
  budget.reserve(widthOf(span) * POINTER_BYTES);
  positions.length = widthOf(span);
  return positions.fill(null);
}

function* positionsOf(array: SparseArray, span: Span): Sliced<Reply[]> {
  const positions = emptyPositions(span);
  yield* array.eachSliced(span, (key, value) => {
    budget.step();
    positions[Math.abs(Number(indexIn(key) - span.first))] = copyOf(value);
  });
  return positions;
}

function getRange(args: Args): RangeRead {
  const span = spanAt(args, 2);
  // A wrong type is reported before this error.
  const checked = (): Span => {
    if (widthOf(span) > MAX_RANGE) throw new CommandError(`ERR range exceeds maximum of ${MAX_RANGE} items`);
    return span;
  };
  return {
    work: () => widthOf(span),
    read: (array) => positionsOf(array, checked()),
    absent: () => emptyPositions(checked()),
  };
}

function lastItems(args: Args): RangeRead {
  const count = Number(integerAt(args, 2, 'ERR invalid COUNT'));
  if (count > 0 && args.count > 4) throw arityError(args);
  const isReversed = args.count === 4;
  if (count > 0 && isReversed && optionName(args, 3) !== 'REV') throw syntaxError();
  const work = (array: SparseArray): number => Math.min(count, array.count);
  return {
    work,
    *read(array) {
      let items: Reply[] = [];
      if (count <= 0) return items;
      for (const span of array.backwards(array.newest, BigInt(work(array))))
        items = items.concat(yield* positionsOf(array, span));
      return isReversed ? items : items.reverse();
    },
    absent: () => [],
  };
}

function scan(args: Args): RangeRead {
  const span = spanAt(args, 2);
  if (args.count !== 4 && args.count !== 6) throw arityError(args);
  if (args.count === 6 && optionName(args, 4) !== 'LIMIT') throw syntaxError();
  const limit = args.count === 6 ? limitAt(args, 5) : Infinity;
  return {
    work: ({ count }) => Math.min(count, limit, widthOf(span)),
    *read(array) {
      const pairs: Reply[] = [];
      yield* array.eachSliced(span, (key, value) => {
        budget.step();
        return pairs.push([indexReply(indexIn(key)), copyOf(value)]) < limit;
      });
      return pairs;
    },
    absent: () => [],
  };
}
