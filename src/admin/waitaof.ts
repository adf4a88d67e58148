/** WAITAOF: waits until the connection's writes are fsynced. It starts the fsync itself, whatever `appendfsync` says. */

import type { Args } from '../commands/args.ts';
import { CommandError, NOT_AN_INTEGER } from '../commands/errors.ts';
import { INT64_MIN } from '../commands/number.ts';
import type { Reply } from '../commands/reply.ts';
import { syncStore } from '../engine/store.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { ServerContext } from './server-command.ts';
import { integerOf, type PlainRow } from './server-row.ts';

/** Timers take 31 bits. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

function waitaof(_view: View, args: Args, context: ServerContext): Reply | Promise<Reply> {
  const local = integerOf(args, 1, NOT_AN_INTEGER, INT64_MIN);
  if (local !== 0 && local !== 1) throw new CommandError('ERR value is out of range, value must between 0 and 1');
  const replicas = integerOf(args, 2, 'ERR value is out of range, must be positive');
  const timeoutMs = integerOf(args, 3, 'ERR timeout is not an integer or out of range', INT64_MIN);
  if (timeoutMs < 0) throw new CommandError('ERR timeout is negative');
  const { client, server } = context;
  const { store } = server.keyspace;
  // As in Redis it does not wait within a transaction or script, whose own writes do not count.
  if (client.isOfScript || client.queue !== undefined || client.lastCommand?.runs === 'queue') {
    const isSynced = store.log.isSynced && store.durableSequence === store.lastSequence;
    return replyOf(isSynced && server.rows?.isShared !== true ? 1 : 0);
  }
  return syncedCopies(context, replicas > 0 ? replicas + 1 : local, timeoutMs).then(replyOf);
}

/** The first copy counts as the local one, on whichever node it is. */
function replyOf(copies: number): Reply {
  return [Math.min(copies, 1), Math.max(copies - 1, 0)];
}

async function syncedCopies({ client, server }: ServerContext, wanted: number, timeoutMs: number): Promise<number> {
  const wait = { copies: 0, isOver: false };
  const { connection } = client;
  const counting =
    server.rows?.isShared === true && server.syncedCopies !== undefined
      ? server.syncedCopies.count(client, Math.max(wanted, 1), wait)
      : syncStore(server.keyspace.store).then(() => void (wait.copies = 1));
  const { promise: timeout, resolve } = withResolver();
  const timer = timeoutMs === 0 ? undefined : server.env.timers.after(Math.min(timeoutMs, MAX_TIMEOUT_MS), resolve);
  connection.isBlocked = true;
  try {
    await Promise.race([counting, timeout]);
    return wait.copies;
  } finally {
    wait.isOver = true;
    timer?.cancel();
  }
}

function withResolver(): { readonly promise: Promise<void>; readonly resolve: () => void } {
  let resolve = (): void => {};
  const promise = new Promise<void>((given) => (resolve = given));
  return { promise, resolve };
}

export const waitaofRow: PlainRow = {
  name: 'waitaof',
  arity: 4,
  syntax: 'numlocal:i numreplicas:i timeout:i',
  tips: ['request_policy:all_shards', 'response_policy:agg_min'],
  flags: ['blocking'],
  categories: ['connection', 'blocking'],
  since: '7.2.0',
  summary: 'Waits until the writes of the connection are fsynced, on one node and on further replicas.',
  run: waitaof,
};
