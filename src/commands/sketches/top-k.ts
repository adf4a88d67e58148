/** The TOPK.* commands. */

import type { Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { elementsAt } from '../collections/collection-row.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { OK, type Reply } from '../reply.ts';
import { scoreAt } from '../sorted-sets/sorted-set-words.ts';
import { HeavyKeeper, isValidTopK, topKMeta } from './heavy-keeper.ts';
import { operate } from './sketch-job.ts';
import {
  booleanReply,
  checked,
  createSketch,
  doubleReply,
  fieldsReply,
  type Handler,
  integerAt,
  isWithin,
  itemError,
  itemsFrom,
  mapArguments,
  MAX_COUNTER,
  READS,
  refuse,
  refuseArity,
  sketchCommands,
  WRITES,
} from './sketch-row.ts';

const DEFAULTS = { width: 8, depth: 7, decay: 0.9 };
const MAX_INCREMENT = 100_000;

const BAD_DECAY = "TopK: invalid decay value. must be '<= 1' & '> 0'";

/** Redis's text has these spaces. */
const BAD_INCREMENT = `TopK: increment must be an integer greater or equal to 0${' '.repeat(28)}and smaller or equal to 100,000`;

export const topKCommands = sketchCommands(
  { category: 'topk', group: 'topk', since: '2.0.0', complexity: 'O(depth + log K) for each item' },
  [
    {
      name: 'topk.reserve',
      arity: -3,
      syntax: 'key topk:i [width:i depth:i decay:d]',
      flags: WRITES,
      summary: 'Creates a top-k list.',
      complexity: 'O(1)',
      run: reserve,
    },
    {
      name: 'topk.add',
      arity: -3,
      syntax: 'key item...',
      flags: WRITES,
      summary: 'Counts items in a top-k list.',
      run: add,
    },
    {
      name: 'topk.incrby',
      arity: -4,
      syntax: 'key (item increment:i)...',
      flags: WRITES,
      summary: 'Increases the counts of items in a top-k list.',
      run: increase,
    },
    {
      name: 'topk.query',
      arity: -3,
      syntax: 'key item...',
      flags: READS,
      summary: 'Tests which items are in a top-k list.',
      complexity: 'O(1) for each item',
      run: asking((keeper, item) => booleanReply(keeper.has(item))),
    },
    {
      name: 'topk.count',
      arity: -3,
      syntax: 'key item...',
      flags: READS,
      summary: 'Estimates the counts of items in a top-k list.',
      run: asking((keeper, item) => keeper.count(item)),
    },
    {
      name: 'topk.list',
      arity: -2,
      syntax: 'key [WITHCOUNT]',
      flags: READS,
      summary: 'Returns the items of a top-k list.',
      complexity: 'O(K log K)',
      run: list,
    },
    {
      name: 'topk.info',
      arity: 2,
      syntax: 'key',
      flags: READS,
      summary: 'Describes a top-k list.',
      complexity: 'O(1)',
      run: info,
    },
  ],
);

function elementsOf(view: View, args: Args): Elements {
  return elementsAt(view, args, 1, rowType.TOP_K) ?? refuse('TopK: key does not exist');
}

function keeperOf(view: View, args: Args): HeavyKeeper {
  return new HeavyKeeper(elementsOf(view, args));
}

function reserve(view: View, args: Args): Reply {
  if (args.count !== 3 && args.count !== 6) refuseArity(args);
  const row = rowAt(view, args, 1);
  if (row.live) refuse('TopK: key already exists');
  const sizeAt = (i: number, name: string): number =>
    checked(integerAt(args, i), 1, MAX_COUNTER, `TopK: invalid ${name}`);
  const k = sizeAt(2, 'k');
  const shape =
    args.count === 3
      ? { k, ...DEFAULTS }
      : { k, width: sizeAt(3, 'width'), depth: sizeAt(4, 'depth'), decay: scoreAt(args, 5, BAD_DECAY) };
  if (shape.decay <= 0 || shape.decay > 1) refuse(BAD_DECAY);
  if (!isValidTopK(shape)) refuse('ERR Insufficient memory to create topk data structure');
  createSketch(view, row, rowType.TOP_K, topKMeta(shape));
  return OK;
}

function add(view: View, args: Args, context: Context): Reply {
  return operate(elementsOf(view, args), { name: 'addToTopK', items: itemsFrom(args, 2) }, args, context);
}

/** As in Redis, the items before a bad increment are counted. */
function increase(view: View, args: Args, context: Context): Reply {
  if (args.count % 2 === 1) refuseArity(args);
  const increments = mapArguments(args, 3, (i) => integerAt(args, i) ?? -1, 2);
  const bad = increments.findIndex((increment) => !isWithin(increment, 0, MAX_INCREMENT));
  if (bad >= 0) increments.length = bad;
  const items = increments.map((_, i) => args.at(2 + 2 * i));
  const expelled = operate(elementsOf(view, args), { name: 'addToTopK', items, increments }, args, context);
  return bad < 0 ? expelled : [...expelled, itemError(context, BAD_INCREMENT)];
}

function asking(ask: (keeper: HeavyKeeper, item: Uint8Array) => Reply): Handler {
  return (view, args) => {
    const keeper = keeperOf(view, args);
    const replies = mapArguments(args, 2, (i) => ask(keeper, args.at(i)));
    keeper.array.confirm();
    return replies;
  };
}

function list(view: View, args: Args): Reply {
  if (args.count > 3) refuseArity(args);
  const withCounts = args.count === 3;
  if (withCounts && !'WITHCOUNT'.startsWith(args.upper(2))) refuse('WITHCOUNT keyword expected');
  return keeperOf(view, args)
    .list()
    .flatMap(({ item, count }) => (withCounts ? [item, count] : [item]));
}

function info(view: View, args: Args): Reply {
  const { k, width, depth, decay } = keeperOf(view, args);
  return fieldsReply({ k, width, depth, decay: doubleReply(decay) });
}
