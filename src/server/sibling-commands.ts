/**
 * Commands on siblings, for keys with the policy `conflict siblings`: KV.GET, KV.SET, KV.DEL.
 *
 * A write replaces exactly the values that its context has seen; all others stay. A plain SET, DEL or INCR counts as
 * having seen everything at its coordinator. GET shows one of the values, the same at every node.
 */

import { decodeContext, encodeContext } from '../keyspace/versions/causal-context.ts';
import { rowType } from '../keyspace/rows/head.ts';
import {
  joinVectors,
  liveValues,
  MAX_SIBLINGS,
  removeSiblings,
  type VersionVector,
  writeSibling,
} from '../keyspace/versions/siblings.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, WRONG_TYPE } from '../commands/errors.ts';
import { FIRST_KEY, keyCommand, keyDoc, rowAt } from '../commands/key-row.ts';
import { MapReply, type Reply } from '../commands/reply.ts';
import type { Server } from '../run/server-state.ts';
import { stores } from '../commands/events.ts';

const NO_SIBLINGS = 'ERR the policy of this key does not keep siblings: see KV.POLICY SET <prefix> CONFLICT siblings';
const NO_CONTEXT =
  'ERR invalid causal context for this key: pass the one from KV.GET, or an empty string if nothing was read';

export const siblingCommands: readonly ServerCommand[] = [
  keyCommand({
    name: 'kv.get',
    tellsMisses: false,
    arity: 2,
    syntax: 'key',
    flags: ['readonly', 'fast'],
    keys: FIRST_KEY,
    access: 'read',
    doc: keyDoc('Returns all concurrent values of a key, the newest first, and their causal context.', '0.1.0'),
    run: getAll,
  }),
  keyCommand({
    name: 'kv.set',
    syntax: 'key context value',
    events: stores('$', 'set'),
    arity: 4,
    flags: ['write', 'denyoom', 'fast'],
    keys: FIRST_KEY,
    access: 'update',
    doc: keyDoc('Replaces the values that the causal context covers; returns the new context.', '0.1.0'),
    run: set,
  }),
  keyCommand({
    name: 'kv.del',
    syntax: 'key context',
    events: stores('g', 'del'),
    arity: 3,
    flags: ['write', 'fast'],
    keys: FIRST_KEY,
    access: 'update',
    doc: keyDoc('Removes the values that the causal context covers; returns how many remain.', '0.1.0'),
    run: remove,
  }),
];

function nameOf(row: Row): Uint8Array {
  return row.head.subarray(0, row.headLength);
}

function stringRow(view: View, args: Args): Row {
  const row = rowAt(view, args, 1);
  if (row.live && row.type !== rowType.STRING) throw new CommandError(WRONG_TYPE);
  return row;
}

/** The row of a key whose policy keeps siblings, and the context in argument 2. Throws `CommandError`. */
function siblingRow(view: View, args: Args, server: Server): { row: Row; context: VersionVector } {
  const row = stringRow(view, args);
  if (server.rows?.keepsSiblings(nameOf(row)) !== true) throw new CommandError(NO_SIBLINGS);
  const context = decodeContext(args.text(2), nameOf(row));
  if (context === undefined) throw new CommandError(NO_CONTEXT);
  return { row, context };
}

function getAll(view: View, args: Args): Reply {
  const row = stringRow(view, args);
  const { vector, values } = view.siblings(row);
  return new MapReply([
    ['context', values.length === 0 ? '' : encodeContext(vector, nameOf(row))],
    ['values', liveValues({ vector, values }, view.nowMs).map((sibling) => sibling.value)],
  ]);
}

function set(view: View, args: Args, { server }: ServerContext): Reply {
  const { row, context } = siblingRow(view, args, server);
  const dot = (server.rows as NonNullable<Server['rows']>).levelRun.newVersion();
  const after = writeSibling(view.siblings(row), context, { dot, value: args.at(3).slice(), expiresAtMs: 0 });
  if (after.values.length > MAX_SIBLINGS) {
    throw new CommandError(
      `ERR this key already has ${MAX_SIBLINGS} concurrent values: read them with KV.GET, ` +
        'then write with the returned context',
    );
  }
  view.setSiblings(row, after);
  return encodeContext(joinVectors(context, [dot]), nameOf(row));
}

function remove(view: View, args: Args, { server }: ServerContext): Reply {
  const { row, context } = siblingRow(view, args, server);
  if (!row.live) return 0;
  const before = view.siblings(row);
  const after = removeSiblings(before, context);
  if (after.values.length === 0) view.remove(row);
  else if (after.values.length < before.values.length) view.setSiblings(row, after);
  return after.values.length;
}
