/** Commands on parts of strings: APPEND, SETRANGE, GETRANGE, SUBSTR. */

import { EMPTY } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import type { Reply } from '../reply.ts';
import { editString } from './string-edit.ts';
import { stringCommand, stringDoc, stringRowAt } from './string-row.ts';
import { partReply, setArgument } from './string-whole.ts';
import { each } from '../events.ts';

export const stringRangeCommands: readonly Command[] = [
  stringCommand({
    name: 'append',
    syntax: 'key value',
    keyFlags: 'RW insert',
    events: each('$', 'append'),
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: stringDoc('Adds bytes to the end of a string; a missing key counts as empty.', '2.0.0'),
    run: append,
    spansTicks: true,
  }),
  stringCommand({
    name: 'setrange',
    syntax: 'key offset:i value',
    keyFlags: 'RW update',
    events: each('$', 'setrange'),
    arity: 4,
    flags: ['write', 'denyoom'],
    access: 'update',
    doc: stringDoc(
      'Overwrites part of a string from an offset on, padding it with zero bytes.',
      '2.2.0',
      'O(N) for N bytes',
    ),
    run: setRange,
  }),
  stringCommand({
    name: 'getrange',
    arity: 4,
    syntax: 'key start:i end:i',
    flags: ['readonly'],
    access: 'read',
    doc: stringDoc('Returns part of a string by the offsets of its first and last byte.', '2.4.0', 'O(N) for N bytes'),
    run: getRange,
  }),
  stringCommand({
    name: 'substr',
    arity: 4,
    syntax: 'key start:i end:i',
    flags: ['readonly'],
    access: 'read',
    doc: stringDoc('The old name of GETRANGE.', '1.0.0', 'O(N) for N bytes'),
    run: getRange,
  }),
];

function append(view: View, args: Args, context: Context): Reply {
  const row = stringRowAt(view, args, 1);
  const tail = args.at(2);
  if (!row.live) {
    setArgument(view, row, tail, 0);
    return tail.length;
  }
  return overwrite(view, row, view.stringLength(row), tail, context);
}

function setRange(view: View, args: Args, context: Context): Reply {
  const offset = clampedIntegerOf(args, 2);
  if (offset < 0) throw new CommandError('ERR offset is out of range');
  const row = stringRowAt(view, args, 1);
  const part = args.at(3);
  if (part.length === 0) return row.live ? view.stringLength(row) : 0;
  return overwrite(view, row, offset, part, context);
}

/** Returns the new length. */
function overwrite(view: View, row: Row, offset: number, part: Uint8Array, context: Context): number {
  editString(view, row, offset + part.length, context).write(offset, part);
  return view.stringLength(row);
}

function getRange(view: View, args: Args): Reply {
  const first = clampedIntegerOf(args, 2);
  const last = clampedIntegerOf(args, 3);
  const row = stringRowAt(view, args, 1);
  if (!row.live || (first < 0 && last < 0 && first > last)) return EMPTY;
  const length = view.stringLength(row);
  const start = Math.max(first < 0 ? length + first : first, 0);
  const end = Math.min(Math.max(last < 0 ? length + last : last, 0), length - 1);
  return start > end ? EMPTY : partReply(view, row, start, end + 1);
}
