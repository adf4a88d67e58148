/** The CMS.* commands. */

import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { LONG_ELEMENTS } from '../../keyspace/cells/long-change.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { sum } from '../../util/arrays.ts';
import { budget } from '../../util/budget.ts';
import type { Args } from '../args.ts';
import { elementsAt } from '../collections/collection-row.ts';
import { inTicks } from '../collections/long-store.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { ErrorReply, OK, type Reply } from '../reply.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { CounterSums, type Summand } from './count-min-merge.ts';
import { CountMinSketch, isValidCountMin } from './count-min-sketch.ts';
import {
  checked,
  createSketch,
  fieldsReply,
  findOption,
  fractionAt,
  type Handler,
  integerAt,
  isWithin,
  itemError,
  mapArguments,
  MAX_COUNTER,
  MERGES,
  READS,
  refuse,
  refuseArity,
  sketchCommands,
  WRITES,
} from './sketch-row.ts';
import { metaOf, PIECE_COST } from './sparse-bytes.ts';

const MERGE_OVERFLOW = 'CMS: MERGE overflow';

export const countMinCommands = sketchCommands({ category: 'cms', group: 'cms', since: '2.0.0', complexity: 'O(1)' }, [
  {
    name: 'cms.initbydim',
    arity: 4,
    syntax: 'key width:i depth:i',
    flags: WRITES,
    summary: 'Creates a count-min sketch of a given size.',
    run: creating(givenSize),
  },
  {
    name: 'cms.initbyprob',
    arity: 4,
    syntax: 'key error:d probability:d',
    flags: WRITES,
    summary: 'Creates a count-min sketch of a given accuracy.',
    run: creating(sizeForAccuracy),
  },
  {
    name: 'cms.incrby',
    arity: -4,
    syntax: 'key (item increment:i)...',
    flags: WRITES,
    summary: 'Increases the counts of items in a count-min sketch.',
    complexity: 'O(depth) for each item',
    run: increase,
  },
  {
    name: 'cms.query',
    arity: -3,
    syntax: 'key item...',
    flags: READS,
    summary: 'Estimates the counts of items in a count-min sketch.',
    complexity: 'O(depth) for each item',
    run: query,
  },
  {
    name: 'cms.merge',
    arity: -4,
    syntax: 'destination:k numkeys:i source:k... [WEIGHTS weight:i...]',
    ...MERGES,
    summary: 'Sets a count-min sketch to the sum of others.',
    complexity: 'O(N) for N counters in all sources',
    spansTicks: true,
    run: merge,
  },
  { name: 'cms.info', arity: 2, syntax: 'key', flags: READS, summary: 'Describes a count-min sketch.', run: info },
]);

type Size = readonly [width: number, depth: number];

function sketchAt(view: View, args: Args, i = 1): CountMinSketch {
  return new CountMinSketch(elementsAt(view, args, i, rowType.COUNT_MIN) ?? refuse('CMS: key does not exist'));
}

function givenSize(args: Args): Size {
  return [
    checked(integerAt(args, 2), 1, Infinity, 'CMS: invalid width'),
    checked(integerAt(args, 3), 1, Infinity, 'CMS: invalid depth'),
  ];
}

function sizeForAccuracy(args: Args): Size {
  const error = fractionAt(args, 2, 'CMS: invalid overestimation value');
  const probability = fractionAt(args, 3, 'CMS: invalid prob value');
  return [Math.ceil(2 / error), Math.ceil(Math.fround(singleLog(probability) / singleLog(0.5)))];
}

/** Redis computes the depth in single precision, and sketches can be merged only if their depths agree. */
function singleLog(value: number): number {
  return Math.fround(Math.log10(Math.fround(value)));
}

function creating(sizeOf: (args: Args) => Size): Handler {
  return (view, args) => {
    const row = rowAt(view, args, 1);
    if (row.live) refuse('CMS: key already exists');
    const [width, depth] = sizeOf(args);
    checked(width * depth, 1, 2 ** 63, 'CMS: invalid init arguments');
    if (!isValidCountMin(width, depth)) refuse('CMS: Insufficient memory to create the key');
    createSketch(view, row, rowType.COUNT_MIN, metaOf([width, depth, 0]));
    return OK;
  };
}

function increase(view: View, args: Args, context: Context): Reply {
  if (args.count % 2 === 1) refuseArity(args);
  const sketch = sketchAt(view, args);
  const increaseAt = (i: number): Reply => {
    const increment = integerAt(args, i + 1) ?? refuse('CMS: Cannot parse number');
    if (increment < 0) refuse('CMS: Number cannot be negative');
    const count = sketch.increase(args.at(i), increment);
    return count < MAX_COUNTER ? count : itemError(context, 'CMS: INCRBY overflow');
  };
  const replies = mapArguments(args, 2, increaseAt, 2);
  sketch.save();
  return replies;
}

function query(view: View, args: Args): Reply {
  const sketch = sketchAt(view, args);
  const counts = mapArguments(args, 2, (i) => sketch.increase(args.at(i), 0));
  sketch.array.confirm();
  return counts;
}

function merge(view: View, args: Args): Reply {
  const { width, depth } = sketchAt(view, args);
  const count = integerAt(args, 2) ?? refuse('CMS: invalid numkeys');
  if (count <= 0) refuse('CMS: Number of keys must be positive');
  const weightsAt = findOption(args, 3, 'WEIGHTS');
  if (weightsAt === undefined) {
    if (args.count !== 3 + count) refuse('CMS: wrong number of keys');
  } else if (weightsAt !== 3 + count || args.count !== 4 + 2 * count) refuse('CMS: wrong number of keys/weights');
  const summands: Summand[] = [];
  let total = 0;
  for (let i = 0; i < count; i++) {
    const weight =
      weightsAt === undefined ? 1 : (integerAt(args, weightsAt + 1 + i) ?? refuse('CMS: invalid weight value'));
    const source = sketchAt(view, args, 3 + i);
    if (source.width !== width || source.depth !== depth) refuse('CMS: width/depth is not equal');
    summands.push({ elements: source.array.elements, weight });
    total += source.total * weight;
  }
  if (!isWithin(total, 0)) refuse(MERGE_OVERFLOW);
  return storeSum(view, args, summands, metaOf([width, depth, total]));
}

function storeSum(view: View, args: Args, summands: readonly Summand[], meta: Uint8Array): Reply {
  const row = rowAt(view, args, 1);
  const pieces = sum(summands.map(({ elements }) => elements.count));
  budget.spend(pieces * PIECE_COST);
  const becoming = { type: rowType.COUNT_MIN, expiresAtMs: row.expiresAtMs, isLong: pieces > LONG_ELEMENTS };
  const reply = inTicks(view, row, becoming, (cells) => sumSliced(cells, summands, meta));
  if (reply !== undefined) return reply;
  const { keys, values } = inOneGo(piecesOfSum(summands));
  createSketch(view, row, rowType.COUNT_MIN, meta).addRising(ELEMENT, keys, (i) => values[i] as Uint8Array);
  return OK;
}

type Pieces = Record<'keys' | 'values', Uint8Array[]>;

function* piecesOfSum(summands: readonly Summand[]): Sliced<Pieces> {
  const sums = new CounterSums();
  for (const summand of summands) sums.add(summand);
  if (!sums.fits) refuse(MERGE_OVERFLOW);
  const keys: Uint8Array[] = [];
  const values: Uint8Array[] = [];
  yield* sums.writeTo({
    add(_tag, key, value) {
      keys.push(key);
      values.push(value);
    },
  });
  return { keys, values };
}

function* sumSliced(cells: CellsAhead, summands: readonly Summand[], meta: Uint8Array): Sliced<Reply> {
  const sums = new CounterSums();
  yield* sums.addSliced(summands);
  if (!sums.fits) return new ErrorReply(MERGE_OVERFLOW);
  cells.begin();
  cells.meta = meta;
  yield* sums.writeTo(cells);
  return OK;
}

function info(view: View, args: Args): Reply {
  const { width, depth, total } = sketchAt(view, args);
  return fieldsReply({ width, depth, count: total });
}
