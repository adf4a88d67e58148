/** ARSET, ARMSET, ARINSERT, ARRING, ARSEEK, ARDEL and ARDELRANGE. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { budget } from '../../util/budget.ts';
import { copyOf } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import type { Command, CommandFlag } from '../command.ts';
import { CommandError } from '../errors.ts';
import { each } from '../events.ts';
import { requireFeature } from '../features.ts';
import { rowAt } from '../key-row.ts';
import type { Reply } from '../reply.ts';
import { usage } from '../syntax-words.ts';
import { arityError, arrayCommand, arrayDoc, arrayOf, indexAt, indexReply, integerAt, spanAt } from './array-row.ts';
import { ascending, indexIn, MAX_LENGTH, type Span, SparseArray } from './sparse-array.ts';
import { type Handler, inSteps, type Steps } from '../collections/in-steps.ts';

function write(
  words: string,
  arity: number,
  flags: readonly CommandFlag[],
  summary: string,
  run: Handler,
  steps?: Omit<Steps, 'type'>,
): Command {
  const { name, syntax } = usage(words);
  return arrayCommand({
    name,
    syntax,
    arity,
    ...(steps === undefined ? { run } : inSteps({ type: rowType.ARRAY, ...steps }, run)),
    flags: ['write', ...flags],
    access: 'update',
    keyFlags: name.startsWith('ardel') ? 'RW delete' : 'RW update',
    events: each('a', name),
    doc: arrayDoc(summary, arity > 0 ? 'O(1)' : 'O(N) for N changed elements'),
  });
}

export const writeCommands: readonly Command[] = [
  write('arset key index:i value...', -4, ['denyoom', 'fast'], 'Sets consecutive elements.', set),
  write('armset key (index:i value)...', -4, ['denyoom', 'fast'], 'Sets elements at any indexes.', setMany, {
    width: 2,
    reply: 'sum',
  }),
  write('arinsert key value...', -3, ['denyoom', 'fast'], 'Sets elements at the cursor, and advances it.', insert, {
    reply: 'last',
  }),
  write('arring key size:i value...', -4, ['denyoom'], 'Inserts elements into a ring buffer.', ring),
  write('arseek key index:i', 3, ['fast'], 'Moves the cursor of ARINSERT and ARRING.', seek),
  write(
    'ardel key index:i...',
    -3,
    ['fast'],
    'Deletes elements.',
    (view, args) =>
      remove(
        view,
        args,
        groupsOf(args, 1, (i) => ({ first: indexAt(args, i), last: indexAt(args, i) })),
      ),
    { reply: 'sum' },
  ),
  write('ardelrange key (start:i end:i)...', -4, [], 'Deletes the elements in ranges.', (view, args) =>
    remove(
      view,
      args,
      groupsOf(args, 2, (i) => ascending(spanAt(args, i))),
    ),
  ),
];

/** Parses the arguments after the key, in groups of `size`. */
function groupsOf<T>(args: Args, size: number, parse: (i: number) => T): T[] {
  if ((args.count - 2) % size !== 0) throw arityError(args);
  return Array.from({ length: (args.count - 2) / size }, (_, group) => {
    budget.step();
    return parse(2 + group * size);
  });
}

function arrayToFill(view: View, args: Args): SparseArray {
  const array = arrayOf(view, args);
  if (array !== undefined) return array;
  requireFeature(view, 'arrays');
  return new SparseArray(view.create(rowAt(view, args, 1), rowType.ARRAY));
}

function set(view: View, args: Args): Reply {
  let index = indexAt(args, 2);
  if (index + BigInt(args.count - 3) > MAX_LENGTH) throw new CommandError('ERR array index overflow');
  const array = arrayToFill(view, args);
  const before = array.count;
  for (let i = 3; i < args.count; i++) array.set(index++, args.at(i));
  array.save();
  return array.count - before;
}

function setMany(view: View, args: Args): Reply {
  const indexes = groupsOf(args, 2, (i) => indexAt(args, i));
  const array = arrayToFill(view, args);
  const before = array.count;
  for (const [i, index] of indexes.entries()) array.set(index, args.at(3 + 2 * i));
  array.save();
  return array.count - before;
}

function insert(view: View, args: Args): Reply {
  const array = arrayToFill(view, args);
  if (array.cursor + BigInt(args.count - 2) > MAX_LENGTH) throw new CommandError('ERR insert index overflow');
  for (let i = 2; i < args.count; i++) array.set(array.cursor++, args.at(i));
  array.save();
  return indexReply(array.newest);
}

function ring(view: View, args: Args): Reply {
  const size = integerAt(args, 2, 'ERR invalid size');
  if (size <= 0n) throw new CommandError('ERR size must be positive');
  let array = arrayToFill(view, args);
  const hasWrapped = array.cursor > 0n && array.cursor < array.length;
  if (size < array.length || (size > array.length && hasWrapped)) {
    const kept = newestValues(array, size < array.length ? size : array.length);
    const row = rowAt(view, args, 1);
    array = new SparseArray(view.create(row, rowType.ARRAY, row.expiresAtMs));
    for (const value of kept.reverse()) array.set(array.cursor++, value);
  }
  for (let i = 3; i < args.count; i++) {
    array.cursor %= size;
    array.set(array.cursor++, args.at(i));
  }
  array.save();
  return indexReply(array.newest);
}

/** Returns what a resized ring keeps: its values from the newest back to the first empty position. */
function newestValues(array: SparseArray, most: bigint): Uint8Array[] {
  const values: Uint8Array[] = [];
  for (const span of array.backwards(array.newest % array.length, most)) {
    let expected = span.first;
    array.each(span, (key, value) => {
      if (indexIn(key) !== expected) return false;
      budget.step();
      values.push(copyOf(value));
      expected--;
      return true;
    });
    if (expected >= span.last) break;
  }
  return values;
}

function seek(view: View, args: Args): Reply {
  const cursor = indexAt(args, 2, MAX_LENGTH);
  const array = arrayOf(view, args);
  if (array === undefined) return 0;
  array.cursor = cursor;
  array.save();
  return 1;
}

function remove(view: View, args: Args, spans: Span[]): Reply {
  const array = arrayOf(view, args);
  if (array === undefined) return 0;
  const before = array.count;
  const row = rowAt(view, args, 1);
  if (spans.some(({ first, last }) => first === 0n && last + 1n >= array.length)) {
    view.remove(row);
    return before;
  }
  array.delete(disjoint(spans));
  const removed = before - array.count;
  if (removed > 0) array.save();
  view.removeIfEmpty(row);
  return removed;
}

function disjoint(spans: Span[]): Span[] {
  const merged: Span[] = [];
  for (const span of spans.sort((a, b) => Number(a.first - b.first))) {
    const before = merged.at(-1);
    if (before === undefined || span.first > before.last + 1n) merged.push(span);
    else if (span.last > before.last) merged[merged.length - 1] = { first: before.first, last: span.last };
  }
  return merged;
}
