/** The commands on HyperLogLogs: PFADD, PFCOUNT, PFMERGE, PFDEBUG, PFSELFTEST. */

import type { View } from '../../keyspace/rows/view.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import type { Command, CommandDoc, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { cardinalityOf, cardinalityOfRanks, isSketch, REGISTERS, Sketch } from './hyperloglog-sketch.ts';
import { ALL_KEYS, FIRST_KEY } from '../key-row.ts';
import { OK, type Reply, SimpleString } from '../reply.ts';
import { stringRowAt } from './string-row.ts';
import { each, noEvents } from '../events.ts';

const NOT_A_SKETCH = 'WRONGTYPE Key is not a valid HyperLogLog string value.';

function sketchDoc(summary: string, since: string, complexity = 'O(1)'): CommandDoc {
  return { summary, since, group: 'hyperloglog', complexity };
}

export const hyperloglogCommands: readonly Command[] = [
  {
    name: 'pfadd',
    syntax: 'key [element]...',
    keyFlags: 'RW insert',
    events: each('$', 'pfadd'),
    arity: -2,
    flags: ['write', 'denyoom', 'fast'],
    keys: FIRST_KEY,
    access: 'update',
    categories: ['hyperloglog'],
    doc: sketchDoc('Adds elements to a HyperLogLog.', '2.8.9', 'O(1) for each element'),
    run: add,
  },
  {
    name: 'pfcount',
    arity: -2,
    syntax: 'key...',
    keyFlags: 'RW access',
    flags: ['readonly', 'may_replicate'],
    keys: ALL_KEYS,
    access: 'read',
    categories: ['hyperloglog'],
    doc: sketchDoc('Estimates the number of distinct elements in the union of HyperLogLogs.', '2.8.9'),
    run: count,
  },
  {
    name: 'pfmerge',
    syntax: 'destkey:k sourcekey:k...',
    keyFlags: ['RW access insert', 'RO access'],
    events: each('$', 'pfadd'),
    arity: -2,
    flags: ['write', 'denyoom'],
    keys: ALL_KEYS,
    access: 'transaction',
    categories: ['hyperloglog'],
    doc: sketchDoc('Merges HyperLogLogs into one.', '2.8.9', 'O(N) for N HyperLogLogs'),
    run: merge,
  },
  {
    name: 'pfdebug',
    syntax: 'subcommand key',
    keyFlags: 'RW access',
    events: noEvents,
    arity: 3,
    flags: ['write', 'denyoom', 'admin'],
    keys: { first: 2, last: 2, step: 1 },
    access: 'update',
    categories: ['hyperloglog'],
    doc: sketchDoc('Shows the internals of a HyperLogLog.', '2.8.9', 'O(N) for N registers'),
    run: debug,
  },
  {
    name: 'pfselftest',
    arity: 1,
    flags: ['admin'],
    access: 'none',
    categories: ['hyperloglog'],
    doc: sketchDoc('Runs a self-test of the HyperLogLog registers.', '2.8.9', 'O(N) for N registers'),
    run: selfTest,
  },
];

/** The sketch in a row. Returns undefined if there is none. Throws `Miss`, `CommandError`. */
function sketchOf(view: View, row: Row): Sketch | undefined {
  if (!row.live) return undefined;
  const bytes = view.string(row);
  if (!isSketch(bytes)) throw new CommandError(NOT_A_SKETCH);
  return new Sketch(bytes);
}

/** The sketch in the key of word i. */
function sketchAt(view: View, args: Args, i: number): Sketch | undefined {
  return sketchOf(view, stringRowAt(view, args, i));
}

function add(view: View, args: Args): Reply {
  const row = stringRowAt(view, args, 1);
  const known = sketchOf(view, row);
  const sketch = known ?? Sketch.empty();
  let changed = false;
  for (let i = 2; i < args.count; i++) if (sketch.add(args.at(i))) changed = true;
  if (changed) sketch.invalidate();
  else if (known !== undefined) return 0;
  view.setString(row, sketch.bytes, KEEP_DEADLINE);
  return 1;
}

function count(view: View, args: Args, context: Context): Reply {
  if (args.count === 2) {
    const sketch = sketchAt(view, args, 1);
    const cached = sketch?.cached();
    if (sketch === undefined || cached !== undefined) return cached ?? 0;
    const cardinality = cardinalityOf(sketch);
    context.cacheCount(args.at(1));
    return cardinality;
  }
  const ranks = new Uint8Array(REGISTERS);
  for (let i = 1; i < args.count; i++) sketchAt(view, args, i)?.mergeInto(ranks);
  return cardinalityOfRanks(ranks);
}

function merge(view: View, args: Args): Reply {
  const ranks = new Uint8Array(REGISTERS);
  let isDense = false;
  for (let i = 1; i < args.count; i++) {
    const sketch = sketchAt(view, args, i);
    if (sketch?.isDense === true) isDense = true;
    sketch?.mergeInto(ranks);
  }
  const row = stringRowAt(view, args, 1);
  const target = sketchOf(view, row) ?? Sketch.empty();
  if (isDense) target.makeDense();
  for (let i = 0; i < REGISTERS; i++) if (ranks[i] !== 0) target.raise(i, ranks[i] as number);
  target.invalidate();
  view.setString(row, target.bytes, KEEP_DEADLINE);
  return OK;
}

/** The subcommand of PFDEBUG by which the server stores a count after PFCOUNT (dispatch/count-cache.ts). */
export const CACHE_COUNT = 'KV.CACHE';

/** Stores the count of the key in word 2. Throws `Miss`, `CommandError`. */
export function cacheCount(view: View, args: Args): Reply {
  const row = stringRowAt(view, args, 2);
  const sketch = sketchOf(view, row);
  // On a linked key this would count as a write, and undo a concurrent DEL in another centre.
  if (sketch === undefined || sketch.cached() !== undefined || row.link !== undefined) return OK;
  sketch.cache(cardinalityOf(sketch));
  view.setString(row, sketch.bytes, KEEP_DEADLINE);
  return OK;
}

function debug(view: View, args: Args): Reply {
  if (args.upper(1) === CACHE_COUNT) return cacheCount(view, args);
  const row = stringRowAt(view, args, 2);
  const sketch = sketchOf(view, row);
  if (sketch === undefined) throw new CommandError('ERR The specified key does not exist');
  switch (args.upper(1)) {
    case 'GETREG': {
      toDense(view, row, sketch);
      const ranks = new Uint8Array(REGISTERS);
      sketch.mergeInto(ranks);
      return Array.from(ranks);
    }
    case 'DECODE':
      if (sketch.isDense) throw new CommandError('ERR HLL encoding is not sparse');
      return sketch.runsInWords();
    case 'ENCODING':
      return new SimpleString(sketch.isDense ? 'dense' : 'sparse');
    case 'TODENSE':
      return toDense(view, row, sketch) ? 1 : 0;
    default:
      throw new CommandError(`ERR Unknown PFDEBUG subcommand '${args.text(1)}'`);
  }
}

function toDense(view: View, row: Row, sketch: Sketch): boolean {
  if (sketch.isDense) return false;
  sketch.makeDense();
  view.setString(row, sketch.bytes, KEEP_DEADLINE);
  return true;
}

/** Checks that registers of both encodings keep their values and leave their neighbours alone. */
function selfTest(): Reply {
  for (const makes of ['sparse', 'dense']) {
    const sketch = Sketch.empty();
    if (makes === 'dense') sketch.makeDense();
    const expected = new Uint8Array(REGISTERS);
    for (let i = 0; i < REGISTERS; i += 61) {
      expected[i] = (i % 50) + 1;
      sketch.raise(i, expected[i] as number);
    }
    const ranks = new Uint8Array(REGISTERS);
    sketch.mergeInto(ranks);
    const wrong = ranks.findIndex((rank, i) => rank !== expected[i]);
    if (wrong >= 0)
      throw new CommandError(`ERR TESTFAILED Register ${wrong} should be ${expected[wrong]} but is ${ranks[wrong]}`);
  }
  return OK;
}
