/** TIME LASTSAVE SAVE BGSAVE BGREWRITEAOF SHUTDOWN ROLE WAIT REPLICAOF FAILOVER SYNC MODULE LOLWUT. */

import { messageOf } from '../env/env.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, NOT_AN_INTEGER } from '../commands/errors.ts';
import { lolwutText } from './lolwut.ts';
import { NO_REPLY, OK, type Reply, SimpleString, VerbatimReply } from '../commands/reply.ts';
import { INT64_MIN } from '../commands/number.ts';
import { ADMIN, container, FAST, integerOf, plainRow, type PlainRow, refusing, syntaxError } from './server-row.ts';
import { waitaofRow } from './waitaof.ts';
import { replicationRows } from './replication.ts';
import { sentinelCommand } from './sentinel.ts';
import type { Server } from '../dispatch/server-state.ts';
import { moduleList } from './modules.ts';

const NO_MODULES = 'ERR Kvorum does not support Redis modules; JSON and search are built in';

function time(_view: View, _args: Args, { server }: ServerContext): Reply {
  const us = Math.floor(server.wallClockUs.now());
  return [String(Math.floor(us / 1_000_000)), String(us % 1_000_000)];
}

const SAVE_RUNS = 'ERR Background save already in progress';
const REWRITE_RUNS = 'ERR Background append only file rewriting already in progress';

async function save(_view: View, _args: Args, { server }: ServerContext): Promise<Reply> {
  if (server.saves.save.isRunning) throw new CommandError(SAVE_RUNS);
  try {
    await server.saves.takeSave();
  } catch (error) {
    server.saves.logFailure('SAVE', error);
    throw new CommandError(`ERR the save failed: ${oneLine(error)}`);
  }
  return OK;
}

function inBackground(server: Server, command: string, work: Promise<void>): void {
  work.catch((error: unknown) => server.saves.logFailure(command, error));
}

function bgsave(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count === 2 && args.upper(1) === 'CANCEL') return cancelSave(server);
  // CHECKPOINT is for kvorum backup, which needs no RDB file.
  const isOnlyCheckpoint = args.count === 2 && args.upper(1) === 'CHECKPOINT';
  if (args.count > 2 || (args.count === 2 && !isOnlyCheckpoint && args.upper(1) !== 'SCHEDULE')) throw syntaxError();
  if (server.saves.save.isRunning) throw new CommandError(SAVE_RUNS);
  inBackground(server, 'BGSAVE', server.saves.takeSave(isOnlyCheckpoint));
  return new SimpleString('Background saving started');
}

function cancelSave({ saves }: Server): Reply {
  if (!saves.save.isRunning) throw new CommandError('ERR Background saving is currently not in progress or scheduled');
  saves.cancelSave();
  return new SimpleString('Background saving cancelled');
}

function bgrewriteaof(_view: View, _args: Args, { server }: ServerContext): Reply {
  if (server.saves.rewrite.isRunning) throw new CommandError(REWRITE_RUNS);
  inBackground(server, 'BGREWRITEAOF', server.saves.takeRewrite());
  return new SimpleString('Background append only file rewriting started');
}

/** The message of an error, as one line of an error reply. */
function oneLine(error: unknown): string {
  return messageOf(error).replaceAll(/\s+/g, ' ');
}

function shutdown(_view: View, args: Args, { client, server }: ServerContext): Reply {
  const words = Array.from({ length: args.count - 1 }, (_, i) => args.upper(i + 1));
  const known = ['NOSAVE', 'SAVE', 'NOW', 'FORCE', 'ABORT'];
  const both = words.includes('SAVE') && words.includes('NOSAVE');
  if (both || words.some((word) => !known.includes(word))) throw syntaxError();
  if (words.includes('ABORT')) {
    if (words.length > 1) throw syntaxError();
    throw new CommandError('ERR No shutdown in progress.');
  }
  if (server.busy.hasScript && !words.includes('NOSAVE')) throw new CommandError(server.busy.text);
  server.env.log.info('a client requested a shutdown', { event: 'node', client: client.connection.peer });
  client.connection.closeAfterReply();
  // Even with NOSAVE acknowledged writes stay: they are in the log.
  server.shutdown({ now: words.includes('NOW') }).catch((error: unknown) => {
    server.env.log.error('the shutdown failed', { reason: String(error) });
  });
  return NO_REPLY;
}

/** A standalone node has no other replica that could acknowledge. */
function wait(_view: View, args: Args, { client, server }: ServerContext): Reply | Promise<Reply> {
  const wanted = integerOf(args, 1, NOT_AN_INTEGER, INT64_MIN);
  const timeoutMs = integerOf(args, 2, 'ERR timeout is not an integer or out of range', INT64_MIN);
  if (timeoutMs < 0) throw new CommandError('ERR timeout is negative');
  if (server.rows?.isShared !== true) return 0;
  client.connection.isBlocked = true;
  return server.rows.wait(client, wanted, timeoutMs);
}

function lolwut(_view: View, args: Args, { server }: ServerContext): Reply {
  // In Redis VERSION selects a picture. It must be a number, but here there is only one picture.
  const hasVersion = args.count > 1 && args.upper(1) === 'VERSION';
  for (let i = hasVersion ? 2 : args.count; i < args.count; i++) integerOf(args, i, NOT_AN_INTEGER);
  return new VerbatimReply(
    'txt',
    lolwutText(server.version, () => server.env.random.next()),
  );
}

const NO_ASYNC = 'no_async_loading';

const rows: readonly PlainRow[] = [
  {
    name: 'time',
    arity: 1,
    tips: ['nondeterministic_output'],
    flags: FAST,
    since: '2.6.0',
    summary: 'Returns the server time in seconds and microseconds.',
    run: time,
  },
  {
    name: 'lastsave',
    arity: 1,
    tips: ['nondeterministic_output'],
    flags: FAST,
    categories: ['admin', 'dangerous'],
    since: '1.0.0',
    summary: 'Returns the Unix time of the last successful SAVE or BGSAVE.',
    run: (_view, _args, { server }) => Math.floor(server.saves.lastSaveMs / 1000),
  },
  {
    name: 'save',
    arity: 1,
    flags: ['admin', 'noscript', NO_ASYNC, 'no_multi'],
    since: '1.0.0',
    summary: 'Takes a checkpoint, a point-in-time copy of the data, in checkpoint-dir.',
    complexity: 'O(N) for N keys in the memtable; SSTables are linked, not copied',
    run: save,
  },
  {
    name: 'bgsave',
    arity: -1,
    syntax: '[SCHEDULE]',
    flags: ['admin', 'noscript', NO_ASYNC],
    since: '1.0.0',
    summary: 'Takes a checkpoint in the background.',
    run: bgsave,
  },
  {
    name: 'bgrewriteaof',
    arity: 1,
    flags: ['admin', 'noscript', NO_ASYNC],
    since: '1.0.0',
    summary: 'Flushes the memtable to SSTables in the background.',
    run: bgrewriteaof,
  },
  {
    name: 'shutdown',
    arity: -1,
    syntax: '[NOSAVE|SAVE] [NOW] [FORCE] [ABORT]',
    flags: [...ADMIN, 'no_multi', 'allow_busy'],
    since: '1.0.0',
    summary: 'Makes all data durable and stops the server.',
    run: shutdown,
  },
  {
    name: 'wait',
    arity: 3,
    syntax: 'numreplicas:i timeout:i',
    tips: ['request_policy:all_shards', 'response_policy:agg_min'],
    flags: ['noscript'],
    categories: ['connection'],
    since: '3.0.0',
    summary: 'Returns how many replicas besides one have the last writes of the connection; 0 on a single node.',
    run: wait,
  },
  waitaofRow,
  {
    name: 'failover',
    arity: -1,
    syntax: '[(TO host port:i [FORCE])] [ABORT] [TIMEOUT milliseconds:i]',
    flags: ['admin', 'noscript', 'stale'],
    since: '6.2.0',
    summary: 'Always refused: there is no master to fail over.',
    run: (_view, args) => {
      const isAbort = args.count === 2 && args.upper(1) === 'ABORT';
      throw new CommandError(isAbort ? 'ERR No failover in progress.' : 'ERR FAILOVER requires connected replicas.');
    },
  },
  {
    name: 'lolwut',
    arity: -1,
    syntax: '[VERSION version:i]',
    flags: ['readonly', 'fast'],
    since: '5.0.0',
    summary: 'Returns the version and a drawing.',
    run: lolwut,
  },
];

const moduleFlags = ['admin', 'noscript', NO_ASYNC] as const;

export const serverCommands: readonly ServerCommand[] = [
  ...rows.map((row) => plainRow('server', row)),
  ...replicationRows.map((row) => plainRow('server', row)),
  sentinelCommand,
  container({
    name: 'module',
    group: 'server',
    since: '4.0.0',
    summary: 'Lists the built-in modules. No other module can be loaded.',
    subcommands: [
      plainRow('server', {
        name: 'list',
        arity: 2,
        tips: ['nondeterministic_output_order'],
        flags: ['admin', 'noscript'],
        since: '4.0.0',
        summary: 'Returns the modules of Redis whose commands are built in.',
        run: moduleList,
      }),
      plainRow('server', {
        name: 'load',
        arity: -3,
        syntax: 'path [arg]...',
        flags: moduleFlags,
        since: '4.0.0',
        summary: 'Refused.',
        run: refusing(NO_MODULES),
      }),
      plainRow('server', {
        name: 'loadex',
        arity: -3,
        syntax: 'path [(CONFIG name value)].. [ARGS {args}]...',
        flags: moduleFlags,
        since: '7.0.0',
        summary: 'Refused.',
        run: refusing(NO_MODULES),
      }),
      plainRow('server', {
        name: 'unload',
        arity: 3,
        syntax: 'name',
        flags: moduleFlags,
        since: '4.0.0',
        summary: 'Refused.',
        run: refusing(NO_MODULES),
      }),
    ],
    help: ['LIST', '    Return the built-in modules.', 'LOAD | LOADEX | UNLOAD', '    Refused.'],
  }),
];
