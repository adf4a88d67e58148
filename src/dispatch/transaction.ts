/**
 * MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * Queued commands run one after another in EXEC's own view, which is committed as one batch: no client sees half of it,
 * not even after a crash. WATCH remembers each row's modification version, and EXEC compares.
 */

import { latin1 } from '../util/bytes.ts';
import type { View } from '../keyspace/rows/view.ts';
import { OutOfMemory } from '../util/budget.ts';
import { isRowChanged } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import {
  type AnyCommand,
  type Client,
  type ClientContext,
  type QueuedCommand,
  QueuedRun,
  type WatchedKey,
} from './client.ts';
import { CommandError } from '../commands/errors.ts';
import { Resting } from './scripts/lua-host.ts';
import { ErrorReply, NULL_ARRAY, OK, QUEUED, type Reply } from '../commands/reply.ts';
import { keyIndexes } from '../commands/table.ts';
import { checkReply } from './handler-faults.ts';
import type { Server } from './server-state.ts';
import { ARGUMENT_BYTES, COMMAND_BYTES, holdMemory, WATCH_BYTES } from './transaction-memory.ts';
import type { Run } from './effects/run.ts';

/** Up to this many watched keys are searched one by one for a key that is watched again. */
const FEW_WATCHED = 16;

/** Runs one queued command in EXEC's view; errors are replies. Passed in by the dispatcher. */
export type RunQueued = (view: View, run: QueuedRun, context: ClientContext) => void;

/** Ends a client's transaction and its watches. */
export function forgetTransaction(client: Client): void {
  client.queue = undefined;
  client.queueFailed = false;
  client.execBegun = undefined;
  client.execRested = undefined;
  forgetWatches(client);
}

function forgetWatches(client: Client): void {
  client.watched = [];
  client.watchedNames = undefined;
  client.watchFailed = false;
  client.heldHeapBytes = client.heldDataBytes = 0;
}

/** Adds a command to the client's transaction. Requires: the client is in MULTI. */
export function enqueue(server: Server, client: Client, command: AnyCommand, args: Args): Reply {
  // As in Redis, a transaction that cannot run any more keeps no further commands.
  if (client.queueFailed) return QUEUED;
  const refusal = holdMemory(server, client, COMMAND_BYTES + ARGUMENT_BYTES * args.count, args.byteLength);
  if (refusal === undefined) {
    client.queue?.push({ command, args: args.copy() });
    return QUEUED;
  }
  // Frees the memory now, instead of when the client sends EXEC.
  forgetWatches(client);
  client.queue = [];
  client.queueFailed = true;
  server.observer.rejected(client, command, refusal);
  return refusal;
}

export function transactionCommands(server: Server, runQueued: RunQueued): readonly AnyCommand[] {
  return [
    {
      name: 'multi',
      inPipeline: 'at-once',
      arity: 1,
      isNeverQueued: true,
      flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
      access: 'none',
      categories: ['transaction'],
      doc: doc('Starts queueing commands for EXEC.', '1.2.0', 'O(1)'),
      run: multi,
    },
    {
      name: 'exec',
      arity: 1,
      isNeverQueued: true,
      runs: 'queue',
      flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
      access: 'transaction',
      categories: ['transaction'],
      doc: doc('Runs the queued commands atomically.', '1.2.0', 'Depends on the queued commands.'),
      run: (view, _args, context) => exec(server.collector.current, view, context, runQueued),
    },
    {
      name: 'discard',
      arity: 1,
      isNeverQueued: true,
      flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
      access: 'none',
      categories: ['transaction'],
      doc: doc('Discards the queued commands.', '2.0.0', 'O(N) for N queued commands'),
      run: discard,
    },
    {
      name: 'watch',
      tellsMisses: false,
      arity: -2,
      isNeverQueued: true,
      marksClient: true,
      syntax: 'key...',
      keyFlags: 'RO',
      flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
      keys: { first: 1, last: -1, step: 1 },
      access: 'read',
      categories: ['transaction'],
      doc: doc('Makes the next EXEC fail if one of these keys changes.', '2.2.0', 'O(1) for each key'),
      run: (view, args, { client }) => watch(server, view, args, client),
    },
    {
      name: 'unwatch',
      arity: 1,
      flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
      access: 'none',
      categories: ['transaction'],
      doc: doc('Stops watching all keys.', '2.2.0', 'O(1)'),
      run: unwatch,
    },
  ];
}

function doc(summary: string, since: string, complexity: string): AnyCommand['doc'] {
  return { summary, since, group: 'transactions', complexity };
}

function multi(_view: View, _args: Args, { client }: ClientContext): Reply {
  if (client.queue !== undefined) throw new CommandError('ERR MULTI calls can not be nested');
  client.queue = [];
  client.queueFailed = false;
  return OK;
}

function discard(_view: View, _args: Args, { client }: ClientContext): Reply {
  if (client.queue === undefined) throw new CommandError('ERR DISCARD without MULTI');
  forgetTransaction(client);
  return OK;
}

function watch(server: Server, view: View, args: Args, client: Client): Reply {
  if (client.queue !== undefined) throw new CommandError('ERR WATCH inside MULTI is not allowed');
  try {
    addWatches(server, view, args, client);
  } catch (thrown) {
    // EXEC must not run unguarded after a WATCH that failed.
    if (thrown instanceof CommandError || thrown instanceof OutOfMemory) client.watchFailed = true;
    throw thrown;
  }
  return OK;
}

function addWatches(server: Server, view: View, args: Args, client: Client): void {
  const marks: WatchedKey[] = [];
  for (let i = 1; i < args.count; i++) {
    const key = args.at(i);
    marks.push({ database: view.database, key: key.slice(), mark: view.markOf(view.row(key)) });
  }
  for (const watched of marks) {
    if (isWatched(client, watched)) continue;
    const refusal = holdMemory(server, client, WATCH_BYTES + watched.key.length, watched.key.length);
    if (refusal !== undefined) {
      forgetWatches(client);
      throw new CommandError(refusal.message);
    }
    client.watched.push(watched);
    client.watchedNames?.add(nameOf(watched));
  }
}

function isWatched(client: Client, wanted: WatchedKey): boolean {
  const { watched } = client;
  if (watched.length > FEW_WATCHED) return (client.watchedNames ??= new Set(watched.map(nameOf))).has(nameOf(wanted));
  return watched.some(({ database, key }) => database === wanted.database && Buffer.compare(key, wanted.key) === 0);
}

function nameOf({ database, key }: WatchedKey): string {
  return `${database} ${latin1(key)}`;
}

function unwatch(_view: View, _args: Args, { client }: ClientContext): Reply {
  // An EXEC that starts over must check its watches again. It ends them itself.
  if (client.queue === undefined) forgetWatches(client);
  return OK;
}

/** The transaction outlasts this handler, because the commit may throw `Miss` too. The dispatcher then ends it. */
function exec(run: Run, view: View, context: ClientContext, runQueued: RunQueued): Reply | Promise<Reply> {
  const { client } = context;
  const queue = client.queue;
  if (queue === undefined) throw new CommandError('ERR EXEC without MULTI');
  if (client.queueFailed) {
    forgetTransaction(client);
    throw new CommandError('EXECABORT Transaction discarded because of previous errors.');
  }
  if (client.watchFailed) {
    forgetTransaction(client);
    throw new CommandError('EXECABORT Transaction discarded because keys to WATCH could not be read.');
  }
  if (client.execRested === undefined && client.watched.some((watched) => isChanged(view, watched))) {
    client.database = client.execBegun?.before ?? client.database;
    return NULL_ARRAY;
  }
  const runs = runQueue(view, queue, context, runQueued);
  run.parts = runs;
  return runs.some(({ promised }) => promised !== undefined)
    ? Promise.all(runs.map(async ({ promised, reply }) => promised ?? reply))
    : runs.map(({ reply }) => reply);
}

/**
 * Runs the queue. After a `Miss` EXEC starts over: commands that touch no row keep their first run, so that they take
 * effect only once, and the client's database is reset. If a script pauses, EXEC is called again over the same view and
 * resumes it.
 */
function runQueue(
  view: View,
  queue: readonly QueuedCommand[],
  context: ClientContext,
  runQueued: RunQueued,
): QueuedRun[] {
  const { client } = context;
  client.execBegun ??= { before: client.database, kept: new Map(), holdsMessages: !queue.some(changesSubscriptions) };
  const { before, kept } = client.execBegun;
  const runs = client.execRested?.runs ?? [];
  client.database = client.execRested?.database ?? before;
  client.execRested = undefined;
  let done = false;
  let replyBytes = 0;
  try {
    for (let i = Math.max(0, runs.length - 1); i < queue.length; i++) {
      const run = (runs[i] ??= kept.get(i) ?? new QueuedRun(queue[i] as QueuedCommand));
      const { access, selectsDatabase } = run.queued.command;
      view.database = client.database;
      if (!kept.has(i)) runQueued(view, run, context);
      if (access === 'none' && selectsDatabase !== true) kept.set(i, run);
      replyBytes = checkReply(run.reply, replyBytes);
    }
    done = true;
    return runs;
  } catch (thrown) {
    if (thrown instanceof Resting) client.execRested = { database: client.database, runs };
    throw thrown;
  } finally {
    if (!done) client.database = before;
  }
}

function changesSubscriptions({ command }: QueuedCommand): boolean {
  return command.isForSubscribers === true && command.flags.includes('pubsub');
}

function isChanged(view: View, watched: Client['watched'][number]): boolean {
  return isRowChanged(watched.mark, view.markOf(view.row(watched.key, watched.database)));
}

/** A command that is refused while MULTI queues dooms the transaction; a refused EXEC ends it. */
export function refuseQueued(client: Client, command: AnyCommand | undefined, error: ErrorReply): ErrorReply {
  if (command?.runs !== 'queue') {
    if (client.queue !== undefined) client.queueFailed = true;
    return error;
  }
  forgetTransaction(client);
  return new ErrorReply(`EXECABORT Transaction discarded because of: ${error.message.replace(/^ERR /, '')}`);
}

/** The keys of a command; for EXEC those of its queued commands. */
export function queuedKeys(client: Client, command: AnyCommand, args: Args): Uint8Array[] {
  if (command.runs !== 'queue') return keyIndexes(command, args).map((i) => args.at(i));
  return (client.queue ?? []).flatMap((queued) =>
    keyIndexes(queued.command, queued.args).map((i) => queued.args.at(i)),
  );
}
