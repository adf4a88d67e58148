/** REPLICAOF ROLE MIGRATE, and what a follower or redis-cli says to get the data: SYNC PSYNC REPLCONF. */

import type { Args } from '../commands/args.ts';
import type { KeyFinder } from '../commands/command.ts';
import { CommandError } from '../commands/errors.ts';
import { noEvents } from '../commands/events.ts';
import { clampedIntegerOf } from '../commands/number.ts';
import { ErrorReply, NO_REPLY, OK, RawReply, type Reply } from '../commands/reply.ts';
import { sleep, messageOf } from '../env/env.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Client } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import { masterRole } from './follower-fields.ts';
import { sentinelRole } from './sentinel.ts';
import type { ServerContext } from './server-command.ts';
import { ADMIN, integerOf, type PlainRow, syntaxError } from './server-row.ts';

const NO_ASYNC = 'no_async_loading';
const NEEDS_PSYNC =
  'ERR a replica must use PSYNC, since SYNC would not send it later writes. ' +
  'Use redis-cli --rdb or kvorum export for a snapshot';

/** What a connection has said by REPLCONF. */
interface Wish {
  host: string | undefined;
  port: number | undefined;
  version: string | undefined;
  readonly capabilities: Set<string>;
  isPipelined: boolean;
  onlyFile: boolean;
  onlyFunctions: boolean;
}

/** The capabilities that make a difference. */
const CAPABILITIES = new Set(['eof', 'psync2', 'rdb-channel-repl', 'kvorum']);

const MAX_HOST_BYTES = 255;

/** A follower that pipelines its greeting sends the next command within this many pauses. */
const GREETING_PAUSES = 100;

const wishes = new WeakMap<Client, Wish>();

function wishOf(client: Client): Wish {
  const wish = wishes.get(client) ?? {
    host: undefined,
    port: undefined,
    version: undefined,
    capabilities: new Set(),
    isPipelined: false,
    onlyFile: false,
    onlyFunctions: false,
  };
  wishes.set(client, wish);
  return wish;
}

function replconf(_view: View, args: Args, { client, server }: ServerContext): Reply | Promise<Reply> {
  if (args.count % 2 !== 1) throw syntaxError();
  const wish = wishOf(client);
  const hadPort = wish.port !== undefined;
  for (let i = 1; i < args.count; i += 2) {
    const name = args.text(i).toLowerCase();
    const value = args.text(i + 1).toLowerCase();
    if (name === 'listening-port') wish.port = /^\d{1,5}$/.test(value) && Number(value) < 2 ** 16 ? Number(value) : 0;
    else if (name === 'ip-address') wish.host = value.slice(0, MAX_HOST_BYTES).replaceAll(/[^\w.:%-]/g, '?');
    else if (name === 'version') wish.version = value;
    else if (name === 'rdb-only') wish.onlyFile = value === '1';
    else if (name === 'capa') {
      if (CAPABILITIES.has(value)) wish.capabilities.add(value);
    } else if (name === 'ack') {
      if (client.isFollower) server.followers?.acknowledge(client, clampedIntegerOf(args, i + 1));
    } else if (name === 'rdb-filter-only') {
      if (value !== '' && value !== 'functions')
        throw new CommandError(`ERR Unsupported rdb-filter-only option: ${value}`);
      wish.onlyFunctions = value === 'functions';
    } else throw new CommandError(`ERR Unrecognized REPLCONF option: ${args.text(i)}`);
  }
  return hadPort || wish.port === undefined ? OK : afterMoreInput(server, client, wish);
}

/** Holds back the reply for a moment, which shows whether the follower waits for it. */
async function afterMoreInput({ env }: Server, { connection }: Client, wish: Wish): Promise<Reply> {
  for (let i = 0; i < GREETING_PAUSES && connection.isOpen && !wish.isPipelined; i++) {
    await sleep(env.timers, PAUSE_MS);
    wish.isPipelined = connection.hasMoreInput === true;
  }
  return OK;
}

async function psync(_view: View, args: Args, { client, server }: ServerContext): Promise<Reply> {
  const { followers } = server;
  const wish = wishOf(client);
  // The offset is that of the first byte which the follower lacks.
  const from = { id: args.text(1), offset: clampedIntegerOf(args, 2) - 1 };
  if (client.isFollower) return NO_REPLY;
  if (args.count > 3) throw new CommandError('ERR PSYNC FAILOVER is not supported; use kvorum cutover');
  if (wish.onlyFile || wish.onlyFunctions) throw new CommandError('ERR use SYNC to get only an RDB file');
  if (followers === undefined || client.connection.hangUp === undefined)
    throw new CommandError('ERR PSYNC needs a connection of its own');
  await followers.accept(client, wish, from);
  return NO_REPLY;
}

function role(_view: View, _args: Args, { server, client }: ServerContext): Reply {
  return sentinelRole(server, client) ?? server.transfer?.role() ?? masterRole(server.followers?.list() ?? []);
}

function sync(_view: View, _args: Args, { client, server }: ServerContext): Reply {
  const wish = wishOf(client);
  if (wish.port !== undefined || wish.host !== undefined || client.isFollower) throw new CommandError(NEEDS_PSYNC);
  sendFile(server, client, wish.onlyFunctions ? 'functions' : 'everything').catch((error: unknown) => {
    server.saves.logFailure('SYNC', error);
    client.connection.push(new ErrorReply(`ERR ${messageOf(error).replaceAll(/\s+/g, ' ')}`));
    client.connection.closeAfterReply();
  });
  return NO_REPLY;
}

const CHUNK_BYTES = 256 * 1024;
/** What a client has not read yet, at most. */
const MAX_UNREAD_BYTES = 4 * 2 ** 20;
const PAUSE_MS = 5;
const SAVE_PAUSE_MS = 100;

async function sendFile(server: Server, client: Client, what: 'everything' | 'functions'): Promise<void> {
  const { disk, timers } = server.env;
  const { connection } = client;
  while (server.saves.save.isRunning) await sleep(timers, SAVE_PAUSE_MS);
  const path = await server.saves.makeRdb(what);
  const file = disk.open(path, 'read');
  try {
    const size = file.size();
    connection.push(new RawReply(Buffer.from(`$${size}\r\n`)));
    for (let at = 0; at < size && connection.isOpen;) {
      const chunk = new Uint8Array(CHUNK_BYTES);
      const length = await file.read(chunk, at);
      connection.push(new RawReply(chunk.subarray(0, length)));
      at += length;
      while (connection.isOpen && unread(client) > MAX_UNREAD_BYTES) await sleep(timers, PAUSE_MS);
    }
    connection.closeAfterReply();
  } finally {
    file.close();
    disk.unlink(path);
  }
}

function unread({ connection }: Client): number {
  const { outputBuffer, outputMemory } = connection.counters();
  return outputBuffer + outputMemory;
}

async function replicaof(_view: View, args: Args, { server }: ServerContext): Promise<Reply> {
  const { transfer } = server;
  if (args.upper(1) === 'NO' && args.upper(2) === 'ONE') {
    await transfer?.leave();
    return OK;
  }
  const port = integerOf(args, 2, 'ERR Invalid master port', 0, 65_535);
  if (transfer === undefined) throw new CommandError('ERR this node cannot follow a source');
  await transfer.follow(args.utf8(1), port);
  return OK;
}

/** The key of MIGRATE, or those after KEYS. A password or user name may be the word KEYS. */
const MIGRATED_KEYS: KeyFinder = {
  range: { first: 3, last: 3, step: 1 },
  find(args) {
    for (let i = 6; i + 1 < args.count; i++) {
      const name = args.upper(i);
      if (name === 'AUTH' || name === 'AUTH2') i += name === 'AUTH' ? 1 : 2;
      else if (name === 'KEYS') return Array.from({ length: args.count - i - 1 }, (_, n) => i + 1 + n);
    }
    return [3];
  },
};

function migrate(_view: View, args: Args, { client, server }: ServerContext): Promise<Reply> {
  if (client.isOfScript) throw new CommandError('ERR This Redis command is not allowed from script');
  const { transfer } = server;
  if (transfer === undefined) throw new CommandError('ERR this node cannot reach other servers');
  const request = {
    host: args.utf8(1),
    port: integerOf(args, 2, 'ERR Invalid port', 1, 65_535),
    keys: [args.at(3)] as Uint8Array[],
    database: integerOf(args, 4, 'ERR value is not an integer or out of range', 0),
    timeoutMs: clampedIntegerOf(args, 5) > 0 ? clampedIntegerOf(args, 5) : 1000,
    copies: false,
    replaces: false,
    user: '',
    password: '',
  };
  for (let i = 6; i < args.count; i++) {
    const name = args.upper(i);
    const left = args.count - 1 - i;
    if (name === 'COPY') request.copies = true;
    else if (name === 'REPLACE') request.replaces = true;
    else if (name === 'AUTH' && left >= 1) request.password = args.utf8(++i);
    else if (name === 'AUTH2' && left >= 2) {
      request.user = args.utf8(++i);
      request.password = args.utf8(++i);
    } else if (name === 'KEYS') {
      if (args.length(3) > 0) {
        throw new CommandError('ERR When using MIGRATE KEYS option, the key argument must be set to the empty string');
      }
      request.keys = args.words().slice(i + 1);
      break;
    } else throw syntaxError();
  }
  request.keys = request.keys.map((key) => key.slice());
  return transfer.migrate(client, request);
}

export const replicationRows: readonly PlainRow[] = [
  {
    name: 'role',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast'],
    categories: ['admin', 'dangerous'],
    since: '2.8.12',
    summary: 'Returns the role of this node: master, with its followers, or replica of the source that it follows.',
    run: role,
  },
  {
    name: 'replicaof',
    arity: 3,
    syntax: '({host port:i}|{NO ONE})',
    flags: ['admin', 'noscript', 'stale', NO_ASYNC],
    since: '5.0.0',
    summary: 'Makes this node and its cluster replicate from a Redis or Valkey server; NO ONE stops that.',
    run: replicaof,
  },
  {
    name: 'slaveof',
    arity: 3,
    syntax: '({host port:i}|{NO ONE})',
    flags: ['admin', 'noscript', 'stale', NO_ASYNC],
    since: '1.0.0',
    summary: 'The older name of REPLICAOF.',
    run: replicaof,
  },
  {
    name: 'sync',
    arity: 1,
    flags: ['admin', 'noscript', NO_ASYNC, 'no_multi'],
    since: '1.0.0',
    summary: 'Sends all data as an RDB file, for redis-cli --rdb.',
    run: sync,
  },
  {
    name: 'psync',
    arity: -3,
    syntax: 'replicationid offset:i',
    flags: ['admin', 'noscript', NO_ASYNC, 'no_multi'],
    since: '2.8.0',
    summary: 'Makes the connection that of a follower, which gets all keys and then their changes.',
    run: psync,
  },
  {
    name: 'replconf',
    arity: -1,
    syntax: '',
    flags: [...ADMIN, 'allow_busy'],
    since: '3.0.0',
    summary: 'Describes a follower, acknowledges its stream, or selects what SYNC sends.',
    run: replconf,
  },
  {
    name: 'migrate',
    arity: -6,
    flags: ['write'],
    keys: MIGRATED_KEYS,
    // It deletes the keys by commands that have their own events.
    events: noEvents,
    keyFlags: 'RW access delete',
    tips: ['nondeterministic_output'],
    categories: ['keyspace', 'dangerous'],
    since: '2.6.0',
    summary: 'Transfers keys to another server.',
    syntax:
      'host port:i (key|"") destination-db:i timeout:i [COPY] [REPLACE] [AUTH password|AUTH2 (username password)] ' +
      '[KEYS keys:k...]',
    complexity: 'O(N) for N bytes, on both servers',
    run: migrate,
  },
];
