/**
 * Commands on siblings, for keys with the policy `conflict siblings`: KV.GET, KV.SET, KV.DEL and KV.DELIVER.
 * At the levels `one` and `available`, KV.SET and KV.DEL do not run these handlers (routing/pending-run.ts).
 *
 * A write replaces exactly the values that its context has seen; all others stay. A plain SET, DEL or INCR counts as
 * having seen everything at its coordinator. GET shows one of the values, the same at every node.
 */

import { encodeContext } from '../keyspace/versions/causal-context.ts';
import { rowType } from '../keyspace/rows/head.ts';
import {
  type CausalContext,
  contextOfRead,
  hasSeen,
  joinVectors,
  liveValues,
  removeSiblings,
  type SiblingRow,
  writeSibling,
} from '../keyspace/versions/siblings.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, WRONG_TYPE } from '../commands/errors.ts';
import { FIRST_KEY, keyCommand, keyDoc, rowAt } from '../commands/key-row.ts';
import { MapReply, OK, type Reply } from '../commands/reply.ts';
import type { Server } from '../dispatch/server-state.ts';
import { stores } from '../commands/events.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { decodePending, mergePending, type PendingSiblings } from '../keyspace/versions/pending-siblings.ts';
import { copyOf } from '../util/bytes.ts';
import { requireFeature } from '../commands/features.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { checkGrowth, contextArgument } from '../routing/sibling-write.ts';

const NO_SIBLINGS = 'ERR the policy of this key does not keep siblings: see KV.POLICY SET <prefix> CONFLICT siblings';

export const siblingCommands: readonly ServerCommand[] = [
  keyCommand({
    name: 'kv.get',
    siblings: 'get',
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
    siblings: 'set',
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
    siblings: 'del',
    syntax: 'key context',
    events: stores('g', 'del'),
    arity: 3,
    flags: ['write', 'fast'],
    keys: FIRST_KEY,
    access: 'update',
    doc: keyDoc('Removes the values that the causal context covers; returns how many remain.', '0.1.0'),
    run: remove,
  }),
  keyCommand({
    name: 'kv.deliver',
    syntax: 'key writes',
    events: stores('$', 'set'),
    arity: 3,
    flags: ['write', 'admin', 'noscript'],
    keys: FIRST_KEY,
    access: 'update',
    categories: ['keyspace', 'admin', 'dangerous'],
    doc: keyDoc('An internal command that merges the writes which a node has accepted without a majority.', '0.1.0'),
    run: deliver,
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
function siblingRow(view: View, args: Args, server: Server): { row: Row; context: CausalContext } {
  const row = stringRow(view, args);
  const hasPolicy = view.keyspace.linkedKeys.conflictOf(row.head, row.headLength) === 'siblings';
  if (hasPolicy && server.rows === undefined) server.localPolicies.requireLinkedKeys();
  const isLinked = hasPolicy && row.link !== undefined;
  if (!isLinked && server.rows?.keepsSiblings(nameOf(row)) !== true) throw new CommandError(NO_SIBLINGS);
  return { row, context: contextArgument(args, nameOf(row)) };
}

function getAll(view: View, args: Args): Reply {
  const row = stringRow(view, args);
  const siblings = view.siblings(row);
  return new MapReply([
    ['context', row.live ? encodeContext(contextOfRead(siblings), nameOf(row)) : ''],
    ['values', liveValues(siblings, view.nowMs).map((sibling) => sibling.value)],
  ]);
}

function set(view: View, args: Args, { server }: ServerContext): Reply {
  const { row, context } = siblingRow(view, args, server);
  const before = view.siblings(row);
  // GET shows the value with the highest dot, and another node's clock may have been ahead of this one.
  for (const sibling of before.values) server.rows?.levelRunner.follow(sibling.dot);
  const dot = server.rows?.levelRunner.newVersion() ?? view.keyspace.newVersion(view.nowMs);
  const after = writeSibling(before, context, { dot, value: args.at(3).slice(), expiresAtMs: 0 });
  checkGrowth(before, after);
  store(view, row, after);
  return encodeContext(contextOfWriter(view, context, after, dot), nameOf(row));
}

/**
 * Returns the context for a client that has written `dot`. An entry in the vector would cover all earlier dots of the
 * same actor too. So if one of those is a sibling, which the client has not seen, the context names the dot explicitly.
 * The releases cannot read such a context, so while one of them is a member, the dot is left out instead.
 */
function contextOfWriter(view: View, { vector }: CausalContext, after: SiblingRow, dot: Version): CausalContext {
  const isOnlyOne = after.values.every((sibling) => sibling.dot === dot || sibling.dot.actor !== dot.actor);
  if (isOnlyOne) return { vector: joinVectors(vector, [dot]), dots: [] };
  return { vector, dots: view.keyspace.features.isAvailable('sibling-merges') ? [dot] : [] };
}

function remove(view: View, args: Args, { server }: ServerContext): Reply {
  const { row, context } = siblingRow(view, args, server);
  const before = view.siblings(row);
  const after = removeSiblings(before, context);
  checkGrowth(before, after);
  // Even if nothing is removed now, the context may name values that a merge will bring later.
  const isNews = after.takesMerges && [...context.vector, ...context.dots].some((dot) => !hasSeen(before, dot));
  if (after.values.length < before.values.length || isNews) store(view, row, after);
  return after.values.length;
}

/** The key's policy is not checked, because the writes were acknowledged while it kept siblings. */
function deliver(view: View, args: Args, { server }: ServerContext): Reply {
  if (server.rows === undefined) throw new CommandError(NO_SIBLINGS);
  const row = stringRow(view, args);
  store(view, row, mergePending(view.siblings(row), pendingArgument(args)));
  return OK;
}

function pendingArgument(args: Args): PendingSiblings {
  try {
    return decodePending(copyOf(args.at(2)));
  } catch (error) {
    throw error instanceof DamagedError ? new CommandError('ERR the pending writes are malformed') : error;
  }
}

function store(view: View, row: Row, siblings: SiblingRow): void {
  if (siblings.takesMerges && row.link === undefined) requireFeature(view, 'sibling-merges');
  view.setSiblings(row, siblings);
}
