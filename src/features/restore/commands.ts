/**
 * KV.RESTORE: what `kvorum restore --server` asks of each node (features/restore/node-restore.ts). Like KV.BACKUP, it is not
 * for clients, and may change with the release.
 */

import { DamagedError } from '../../util/byte-cursor.ts';
import { isFeature } from '../../schema/capabilities.ts';
import { hasFollowers, type Policy, withoutFollowers } from '../../schema/policy.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { readPolicies } from '../../cluster/topology-codec.ts';
import type { Args } from '../../commands/args.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import { enableFeature } from '../../commands/features.ts';
import { MapReply, OK, type Reply } from '../../commands/reply.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { SlotRange } from '../../repl/replica/slot-list.ts';
import type { NodeRestore } from './node-restore.ts';
import { must } from '../../util/assert.ts';
import { copyOf } from '../../util/bytes.ts';
import { NOT_NUMBER, subcommand } from '../backups/commands.ts';
import type { ServerContext } from '../../admin/server-command.ts';
import { container, integerOf } from '../../admin/server-row.ts';

interface RestoreContext extends ServerContext {
  /** Undefined if no cluster is configured. */
  readonly restore: NodeRestore | undefined;
}

function restoreOf({ restore }: RestoreContext): NodeRestore {
  if (restore === undefined) throw new CommandError('ERR this node is not in a cluster');
  return restore;
}

/** KV.RESTORE STATUS */
function status(_view: View, _args: Args, context: RestoreContext): Reply {
  const { record, slots, keys } = restoreOf(context);
  const { stamp, actor } = record?.ballot ?? ZERO_VERSION;
  const bounds = (ranges: readonly SlotRange[]): number[] => ranges.flatMap(({ from, end }) => [from, end]);
  return new MapReply([
    ['state', record?.state ?? 'idle'],
    ['backup', record?.backup ?? ''],
    ['ballot', [stamp, actor]],
    ['keys', keys],
    ['slots', bounds(slots)],
    ['loaded', bounds(record?.loaded ?? [])],
    [
      'policies',
      withoutFollowers(context.server.cluster?.topology?.policies ?? []).map(({ prefix }) =>
        Buffer.from(prefix, 'latin1').toString('hex'),
      ),
    ],
  ]);
}

/** KV.RESTORE BEGIN backup clock-ceiling */
async function begin(_view: View, args: Args, context: RestoreContext): Promise<Reply> {
  await restoreOf(context).begin(args.text(2), integerOf(args, 3, NOT_NUMBER));
  return OK;
}

/** KV.RESTORE SETUP backup policies [EXACT] [feature ...] */
async function setup(_view: View, args: Args, context: RestoreContext): Promise<Reply> {
  const { keyspace, rows, cluster } = context.server;
  restoreOf(context).loading(args.text(2));
  const policies = withoutFollowers(policiesIn(args.at(3)));
  const words = Array.from({ length: args.count - 4 }, (_, i) => args.text(4 + i));
  const isExact = words[0]?.toUpperCase() === 'EXACT';
  for (const feature of words.slice(Number(isExact))) {
    if (!isFeature(feature)) throw new CommandError(`ERR the feature ${feature} needs a later release`);
    await enableFeature(keyspace.features, feature);
  }
  const inForce = new Set(cluster?.topology?.policies.map((policy) => JSON.stringify(policy)));
  // The change logs leave out restored rows that are old, so followers must lose their places and make a new copy.
  const hasSurplus = (isExact && inForce.size > policies.length) || hasFollowers(cluster?.topology?.policies ?? []);
  if (!hasSurplus && policies.every((policy) => inForce.has(JSON.stringify(policy)))) return OK;
  return await must(rows, 'a cluster is configured').changePolicies((before) => [
    ...withoutFollowers(before).filter(
      ({ prefix }) => !isExact && !policies.some((policy) => policy.prefix === prefix),
    ),
    ...policies,
  ]);
}

function policiesIn(json: Uint8Array): Policy[] {
  try {
    return readPolicies(json);
  } catch (error) {
    if (error instanceof DamagedError) throw new CommandError(`ERR ${error.message}`);
    throw error;
  }
}

/** KV.RESTORE LOAD backup timestamp chunk */
async function load(_view: View, args: Args, context: RestoreContext): Promise<Reply> {
  await restoreOf(context).load(args.text(2), context.client.id, integerOf(args, 3, NOT_NUMBER), copyOf(args.at(4)));
  return OK;
}

/** KV.RESTORE LOADED backup from end */
async function loaded(_view: View, args: Args, context: RestoreContext): Promise<Reply> {
  const from = integerOf(args, 3, NOT_NUMBER, 0, SLOT_COUNT);
  const end = integerOf(args, 4, NOT_NUMBER, from, SLOT_COUNT);
  await restoreOf(context).noteLoaded(args.text(2), { from, end });
  return OK;
}

/** KV.RESTORE FINISH backup */
async function finish(_view: View, args: Args, context: RestoreContext): Promise<Reply> {
  await restoreOf(context).finish(args.text(2));
  return OK;
}

/** KV.RESTORE CANCEL */
async function cancel(_view: View, _args: Args, context: RestoreContext): Promise<Reply> {
  await restoreOf(context).cancel();
  return OK;
}

export const restoreCommands: readonly Command<RestoreContext>[] = [
  container({
    name: 'kv.restore',
    group: 'server',
    since: '7.0.0',
    summary: "Performs this node's steps of restoring a cluster backup. Used by kvorum restore.",
    categories: ['admin', 'dangerous'],
    subcommands: [
      subcommand('status', 2, 'Shows how far this node has restored a backup.', status),
      subcommand('begin backup clock-ceiling:i', 4, 'Refuses clients until the restore has ended.', begin),
      subcommand(
        'setup backup policies [EXACT] [feature]...',
        -4,
        "Applies the backup's policies and features.",
        setup,
      ),
      subcommand('load backup timestamp:i chunk', 5, 'Stores a chunk of rows.', load),
      subcommand('loaded backup from:i end:i', 5, 'Records that a range of slots is complete.', loaded),
      subcommand('finish backup', 3, 'Ends a complete restore, and serves clients again.', finish),
      subcommand('cancel', 2, 'Gives up a restore, and serves clients again.', cancel),
    ],
    help: [
      'BEGIN <backup> <clock-ceiling> | SETUP <backup> <policies> [EXACT] [<feature> ...] | LOAD <backup> <timestamp> <chunk> |',
      'LOADED <backup> <from> <end> | FINISH <backup> | CANCEL',
      '    Used by kvorum restore --server.',
      'STATUS',
      '    Show how far this node has restored a backup.',
    ],
  }),
];
