/** Single bits of strings: SETBIT, GETBIT. */

import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { bitAt } from './bitmap-bits.ts';
import { bitmapCommand, bitmapDoc, bitOffsetOf, bytesWithin } from './bitmap-row.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { parseInt64 } from '../number.ts';
import type { Reply } from '../reply.ts';
import { editString } from './string-edit.ts';
import { stringRowAt } from './string-row.ts';
import { each } from '../events.ts';

export const plainBitmapCommands: readonly Command[] = [
  bitmapCommand({
    name: 'setbit',
    syntax: 'key offset:i value:i',
    events: each('$', 'setbit'),
    arity: 4,
    flags: ['write', 'denyoom'],
    access: 'update',
    doc: bitmapDoc('Sets a bit of a string, which grows as needed, and returns the old bit.', '2.2.0', 'O(1)'),
    run: setBit,
  }),
  bitmapCommand({
    name: 'getbit',
    arity: 3,
    syntax: 'key offset:i',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: bitmapDoc('Returns a bit of a string; bits beyond its end are 0.', '2.2.0', 'O(1)'),
    run: getBit,
  }),
];

function setBit(view: View, args: Args, context: Context): Reply {
  const offset = bitOffsetOf(args, 2, context.maxBulkBytes);
  const bit = parseInt64(args.bytes, args.starts[3] as number, args.ends[3] as number);
  if (bit !== 0 && bit !== 1) throw new CommandError('ERR bit is not an integer or out of range');
  const row = stringRowAt(view, args, 1);
  const at = Math.floor(offset / 8);
  const before = bytesWithin(view, row, at, at + 1);
  const old = bitAt(before, offset % 8);
  if (old === bit && before.length > 0) return old;
  const byte = (before[0] ?? 0) ^ (old === bit ? 0 : 0x80 >> (offset % 8));
  editString(view, row, at + 1, context).write(at, Uint8Array.of(byte));
  return old;
}

function getBit(view: View, args: Args, { maxBulkBytes }: Context): Reply {
  const offset = bitOffsetOf(args, 2, maxBulkBytes);
  const at = Math.floor(offset / 8);
  return bitAt(bytesWithin(view, stringRowAt(view, args, 1), at, at + 1), offset % 8);
}
