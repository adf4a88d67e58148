/**
 * KV.BACKUP: what `kvorum backup --server` asks of each node (features/backups/backups.ts). Not for clients: it may change with the
 * release, and the tool says so when it meets a node that it does not understand.
 */

import { encodeTopology } from '../../cluster/topology-codec.ts';
import { RESTORING } from '../../commands/errors-server.ts';
import { encodeTable } from '../../engine/manifest/manifest.ts';
import type { RetainedTables } from '../../engine/store.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandFlag, Command } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import { MapReply, OK, type Reply } from '../../commands/reply.ts';
import type { Backups } from './backups.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { utf8 } from '../../util/bytes.ts';
import type { ServerContext } from '../../admin/server-command.ts';
import { ADMIN, container, integerOf, type PlainRow, plainRow } from '../../admin/server-row.ts';

/** Writes are never held for longer: clients would give up. */
const MAX_HOLD_MS = 5_000;

const MAX_READ_BYTES = 16 << 20;

const SENT_BYTES_PER_MS = 1 << 20;

const NOT_THERE = 'ERR no such backup on this node; it may have expired';
export const NOT_NUMBER = 'ERR value is not an integer or out of range';

interface BackupContext extends ServerContext {
  readonly backups: Backups;
}

/** A backup of a half-restored cluster would look complete. */
function refuseWhileRestoring({ restore }: Server): void {
  if (restore?.isOn === true) throw new CommandError(RESTORING);
}

/** KV.BACKUP FLUSH: writes the memtable out, so that little is left for the moment of the backup. */
async function flush(_view: View, _args: Args, { server }: BackupContext): Promise<Reply> {
  refuseWhileRestoring(server);
  await server.keyspace.store.flush();
  return OK;
}

/** KV.BACKUP HOLD ms */
async function hold(_view: View, args: Args, { backups }: BackupContext): Promise<Reply> {
  const ms = integerOf(args, 2, NOT_NUMBER, 1, MAX_HOLD_MS);
  if (await backups.hold(ms)) return OK;
  throw new CommandError('TRYAGAIN writes in progress did not complete in time');
}

/** KV.BACKUP TAKE: the name of what was taken, and the epoch of the topology; 0: the node is alone. */
function take(_view: View, _args: Args, { server, backups }: BackupContext): Reply {
  refuseWhileRestoring(server);
  const topology = server.cluster?.topology;
  return [backups.take(topology, server.keyspace.linkedKeys.policies), topology?.epoch ?? 0];
}

/** KV.BACKUP RELEASE [name]: replies for how many microseconds writes were paused, or null if the pause ended early. */
function release(_view: View, args: Args, { backups }: BackupContext): Reply {
  const ms = backups.release(args.count > 2 ? args.text(2) : undefined);
  return ms === undefined ? null : Math.round(ms * 1000);
}

async function tablesAt(args: Args, { backups }: BackupContext): Promise<RetainedTables> {
  const tables = await backups.tables(args.text(2));
  if (tables === undefined) throw new CommandError(NOT_THERE);
  return tables;
}

/** KV.BACKUP TABLES name: which there are, and what is to be known of the node. */
async function tables(_view: View, args: Args, context: BackupContext): Promise<Reply> {
  const { server, backups } = context;
  // The arguments are gone after the first wait.
  const moment = backups.momentOf(args.text(2));
  const { placed } = await tablesAt(args, context);
  if (moment === undefined) throw new CommandError(NOT_THERE);
  const { topology, policies, mayLackWrites } = moment;
  return new MapReply([
    ['node', server.nodeId],
    ['version', server.version],
    ['clock-ceiling', backups.clockCeiling],
    ['may-lack-writes', Number(mayLackWrites)],
    ['topology', topology === undefined ? null : encodeTopology(topology)],
    ['tables', placed.map(encodeTable)],
    ['features', server.keyspace.features.names],
    ['policies', utf8(JSON.stringify(topology?.policies ?? policies))],
    ['keeps-redis-rule', Number(backups.keepsRedisRule)],
  ]);
}

/** Waits for the background budget. The reply is copied and sent later, so its cost is estimated. */
export function paceSending({ env }: Server, job: string, bytes: number): Promise<void> {
  return env.jobs.pace({ name: job }, bytes / SENT_BYTES_PER_MS);
}

/** KV.BACKUP READ name table offset length */
async function read(_view: View, args: Args, context: BackupContext): Promise<Reply> {
  const name = args.text(2);
  const number = integerOf(args, 3, NOT_NUMBER);
  const offset = integerOf(args, 4, NOT_NUMBER);
  const length = integerOf(args, 5, NOT_NUMBER, 1, MAX_READ_BYTES);
  const taken = await tablesAt(args, context);
  if (!taken.placed.some(({ table }) => table.number === number)) throw new CommandError('ERR there is no such table');
  const bytes = await taken.read(number, offset, length);
  context.backups.countRead(name, bytes.length);
  await paceSending(context.server, 'backup', bytes.length);
  return bytes;
}

/** KV.BACKUP KEEP name: keeps this node's tables pinned while the tool copies those of another node. */
async function keep(_view: View, args: Args, context: BackupContext): Promise<Reply> {
  await tablesAt(args, context);
  return OK;
}

/** KV.BACKUP END name */
function end(_view: View, args: Args, { backups }: BackupContext): Reply {
  backups.letGo(args.text(2));
  return OK;
}

/** KV.BACKUP DONE ms: there is a good backup of this moment, in ms since 1970. */
async function done(_view: View, args: Args, { backups }: BackupContext): Promise<Reply> {
  await backups.note(integerOf(args, 2, NOT_NUMBER));
  return OK;
}

/** KV.BACKUP STATUS */
function status(_view: View, _args: Args, { backups }: BackupContext): Reply {
  return backups.progress.map(
    ({ takenMs, bytes, readBytes }) =>
      new MapReply([
        ['time', takenMs],
        ['bytes', bytes],
        ['bytes-read', readBytes],
      ]),
  );
}

/** They wait for the disk, and for others: what they take says nothing of the server. */
const FLAGS: readonly CommandFlag[] = [...ADMIN, 'skip_slowlog'];

/** `words`: the name, then the syntax of what follows. */
export function subcommand<C = ServerContext>(
  words: string,
  arity: number,
  summary: string,
  run: PlainRow<C>['run'],
): Command<C> {
  const categories = ['admin', 'dangerous'];
  const [name = '', ...rest] = words.split(' ');
  const syntax = rest.length === 0 ? {} : { syntax: rest.join(' ') };
  return plainRow('server', { name, arity, flags: FLAGS, categories, since: '7.0.0', summary, run, ...syntax });
}

export const backupCommands: readonly Command<BackupContext>[] = [
  container({
    name: 'kv.backup',
    group: 'server',
    since: '7.0.0',
    summary: "Performs this node's steps of a cluster backup. Used by kvorum backup.",
    categories: ['admin', 'dangerous'],
    subcommands: [
      subcommand('flush', 2, 'Flushes the memtable to SSTables.', flush),
      subcommand('hold ms:i', 3, 'Briefly pauses client writes.', hold),
      subcommand('take', 2, 'Pins the SSTables that make up the backup.', take),
      subcommand('release [name]', -2, 'Resumes client writes.', release),
      subcommand('tables name', 3, 'Lists the pinned SSTables.', tables),
      subcommand('read name table:i offset:i length:i', 6, 'Reads a part of an SSTable.', read),
      subcommand('keep name', 3, 'Keeps the SSTables pinned for longer.', keep),
      subcommand('end name', 3, 'Releases the pinned SSTables.', end),
      subcommand('done ms:i', 3, 'Records the time of a successful backup.', done),
      subcommand('status', 2, 'Shows the progress of the backups that are running.', status),
    ],
    help: [
      'FLUSH | HOLD <ms> | TAKE | RELEASE [<name>] | TABLES <name> | READ <name> <table> <offset> <length> |',
      'KEEP <name> | END <name> | DONE <ms>',
      '    Used by kvorum backup --server.',
      'STATUS',
      '    Show the progress of the backups that are running.',
    ],
  }),
];
