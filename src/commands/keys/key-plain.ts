/** Commands on whole keys: DEL UNLINK EXISTS TYPE TOUCH RENAME RENAMENX COPY MOVE. */

import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { dataTypeOf } from '../families.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError, NO_SUCH_KEY, SAME_OBJECT } from '../errors.ts';
import {
  ALL_KEYS,
  databaseAt,
  FIRST_KEY,
  keyCommand,
  keyDoc,
  rowAt,
  TWO_KEYS,
  typeName,
  bareRowAt,
} from '../key-row.ts';
import { optionName, syntaxError } from '../options.ts';
import { OK, type Reply, SimpleString } from '../reply.ts';
import { moves, overwrites, stores } from '../events.ts';

export const plainKeyCommands: readonly Command[] = [
  keyCommand({
    name: 'del',
    syntax: 'key...',
    keyFlags: 'RM delete',
    tips: ['request_policy:multi_shard', 'response_policy:agg_sum'],
    events: stores('g', 'del'),
    arity: -2,
    flags: ['write'],
    keys: ALL_KEYS,
    access: 'transaction',
    doc: keyDoc('Deletes keys.', '1.0.0', 'O(N) for N keys'),
    byKey: 'sum',
    run: remove,
  }),
  keyCommand({
    name: 'unlink',
    syntax: 'key...',
    keyFlags: 'RM delete',
    tips: ['request_policy:multi_shard', 'response_policy:agg_sum'],
    events: stores('g', 'del'),
    arity: -2,
    flags: ['write', 'fast'],
    keys: ALL_KEYS,
    access: 'transaction',
    doc: keyDoc('Deletes keys. The same as DEL, which also frees space in the background.', '4.0.0', 'O(N) for N keys'),
    byKey: 'sum',
    run: remove,
  }),
  keyCommand({
    name: 'exists',
    arity: -2,
    syntax: 'key...',
    keyFlags: 'RO',
    tips: ['request_policy:multi_shard', 'response_policy:agg_sum'],
    flags: ['readonly', 'fast'],
    keys: ALL_KEYS,
    access: 'read',
    doc: keyDoc('Counts how many of the keys exist.', '1.0.0', 'O(N) for N keys'),
    byKey: 'sum',
    run: countLive,
  }),
  keyCommand({
    name: 'touch',
    arity: -2,
    syntax: 'key...',
    keyFlags: 'RO',
    tips: ['request_policy:multi_shard', 'response_policy:agg_sum'],
    flags: ['readonly', 'fast'],
    keys: ALL_KEYS,
    access: 'read',
    doc: keyDoc('Counts how many of the keys exist; access times are not tracked.', '3.2.1', 'O(N) for N keys'),
    byKey: 'sum',
    run: countLive,
  }),
  keyCommand({
    name: 'type',
    arity: 2,
    syntax: 'key',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    keys: FIRST_KEY,
    access: 'read',
    doc: keyDoc('Returns the type of a key.', '1.0.0'),
    run: type,
  }),
  keyCommand({
    name: 'rename',
    syntax: 'key newkey:k',
    keyFlags: ['RW access delete', 'OW update'],
    events: moves('rename_from', 'rename_to'),
    arity: 3,
    flags: ['write'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: keyDoc('Renames a key, overwriting the destination.', '1.0.0'),
    spansTicks: true,
    run: rename,
  }),
  keyCommand({
    name: 'renamenx',
    syntax: 'key newkey:k',
    keyFlags: ['RW access delete', 'OW insert'],
    events: moves('rename_from', 'rename_to'),
    arity: 3,
    flags: ['write', 'fast'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: keyDoc('Renames a key if the destination does not exist.', '1.0.0'),
    spansTicks: true,
    run: renameIfFree,
  }),
  keyCommand({
    name: 'copy',
    syntax: 'source:k destination:k [DB destination-db:i] [REPLACE]',
    keyFlags: ['RO access', 'OW update'],
    events: overwrites('g', 'copy_to'),
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: keyDoc('Copies a key with its expiry to another name or database.', '6.2.0', 'O(N) for a value of N bytes'),
    spansTicks: true,
    run: copy,
  }),
  keyCommand({
    name: 'move',
    syntax: 'key db:i',
    events: moves('move_from', 'move_to', 1),
    arity: 3,
    flags: ['write', 'fast'],
    keys: FIRST_KEY,
    access: 'transaction',
    meetsOtherRows: 'always',
    doc: keyDoc('Moves a key to another database, unless it exists there.', '1.0.0'),
    spansTicks: true,
    run: move,
  }),
];

function remove(view: View, args: Args): Reply {
  let removed = 0;
  for (let i = 1; i < args.count; i++) if (view.remove(bareRowAt(view, args, i))) removed++;
  return removed;
}

function countLive(view: View, args: Args): Reply {
  let live = 0;
  for (let i = 1; i < args.count; i++) if (bareRowAt(view, args, i).live) live++;
  return live;
}

function type(view: View, args: Args): Reply {
  return new SimpleString(typeName(bareRowAt(view, args, 1).type));
}

function rename(view: View, args: Args): Reply {
  const from = rowAt(view, args, 1);
  if (!from.live) throw new CommandError(NO_SUCH_KEY);
  const to = rowAt(view, args, 2);
  if (from === to) return OK;
  renameRow(view, args, from, to);
  return OK;
}

function renameIfFree(view: View, args: Args): Reply {
  const from = rowAt(view, args, 1);
  if (!from.live) throw new CommandError(NO_SUCH_KEY);
  const to = rowAt(view, args, 2);
  if (to.live) return 0;
  renameRow(view, args, from, to);
  return 1;
}

function renameRow(view: View, args: Args, from: Row, to: Row): void {
  view.copyRow(from, to);
  dataTypeOf(to.type)?.renamed?.(view, to, args.at(1), args.at(2));
  view.remove(from);
}

function copy(view: View, args: Args, { databases }: Context): Reply {
  let { database } = view;
  let replace = false;
  for (let i = 3; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'REPLACE') replace = true;
    else if (name === 'DB' && i + 1 < args.count) database = databaseAt(args, ++i, databases);
    else throw syntaxError();
  }
  const from = rowAt(view, args, 1);
  const to = rowAt(view, args, 2, database);
  if (from === to) throw new CommandError(SAME_OBJECT);
  if (!from.live || (to.live && !replace)) return 0;
  view.copyRow(from, to);
  dataTypeOf(to.type)?.copied?.(view, to);
  return 1;
}

function move(view: View, args: Args, { databases }: Context): Reply {
  const database = databaseAt(args, 2, databases);
  if (database === view.database) throw new CommandError(SAME_OBJECT);
  const from = rowAt(view, args, 1);
  if (!from.live) return 0;
  const to = rowAt(view, args, 1, database);
  if (to.live) return 0;
  view.copyRow(from, to);
  view.remove(from);
  return 1;
}
