/** One line of CLIENT LIST. */

import type { Args } from '../commands/args.ts';
import type { Client } from './client.ts';
import { topicKind } from './pubsub/pubsub-topics.ts';
import type { Clock } from '../env/env.ts';
import type { ServerStats } from './observe/server-stats.ts';

/** Kinds that TYPE of CLIENT LIST and KILL know. */
export type ClientType = 'normal' | 'master' | 'replica' | 'pubsub';

export function clientType(word: string): ClientType | undefined {
  switch (word.toLowerCase()) {
    case 'normal':
      return 'normal';
    case 'master':
    case 'primary':
      return 'master';
    case 'slave':
    case 'replica':
      return 'replica';
    case 'pubsub':
      return 'pubsub';
    default:
      return undefined;
  }
}

export function typeOf(client: Client): ClientType {
  // Redis counts a client in MONITOR as a replica.
  if (client.monitor || client.isFollower) return 'replica';
  return client.subscriptions === undefined ? 'normal' : 'pubsub';
}

export function flagsOf(client: Client): string {
  let flags = '';
  if (client.monitor) flags += 'O';
  if (client.isFollower) flags += 'S';
  if (client.subscriptions !== undefined) flags += 'P';
  if (client.isWaiting) flags += 'b';
  if (client.queue !== undefined) flags += 'x';
  if (client.tracking !== undefined) flags += 't';
  if (client.tracking?.isBroken === true) flags += 'R';
  if (client.tracking?.isBroadcast === true) flags += 'B';
  if (client.connection.peer.startsWith('/')) flags += 'U';
  if (client.readonly) flags += 'r';
  if (client.noEvict) flags += 'e';
  if (client.noTouch) flags += 'T';
  return flags === '' ? 'N' : flags;
}

/** Size of the arguments queued by MULTI. */
function queuedBytes(client: Client): number {
  return (client.queue ?? []).reduce((sum, { args }) => sum + args.byteLength, 0);
}

/** Length of a command as the client has sent it, as an array of bulk strings. */
function requestBytes(args: Args): number {
  let bytes = 3 + String(args.count).length;
  for (let i = 0; i < args.count; i++) bytes += 5 + String(args.length(i)).length + args.length(i);
  return bytes;
}

/** What it needs of the server. */
export interface ListingServer {
  readonly env: { readonly clock: Clock };
  readonly stats: ServerStats;
}

/** `running`: the arguments of the client's own command, which are still in its buffer. */
export function clientLine(server: ListingServer, client: Client, running?: Args): string {
  const counters = client.connection.counters();
  const { subscriptions } = client;
  const ageSeconds = Math.floor((server.env.clock.wallMs() - client.createdMs) / 1000);
  const multiBytes = queuedBytes(client);
  const argvBytes = running?.words().reduce((sum, word) => sum + word.length, 0) ?? 0;
  const queryBytes = counters.queryBuffer + (running === undefined ? 0 : requestBytes(running));
  const total =
    queryBytes + argvBytes + counters.queryBufferFree + counters.outputBuffer + counters.outputMemory + multiBytes;
  const fields: readonly (readonly [string, string | number])[] = [
    ['id', client.id],
    ['addr', client.connection.peer],
    ['laddr', client.connection.local],
    ['fd', client.id % 2 ** 31],
    ['name', client.name],
    ['age', Math.max(0, ageSeconds)],
    ['idle', counters.idleSeconds],
    ['flags', flagsOf(client)],
    ['db', client.database],
    ['sub', subscriptions?.of(topicKind.CHANNEL).size ?? 0],
    ['psub', subscriptions?.of(topicKind.PATTERN).size ?? 0],
    ['ssub', subscriptions?.of(topicKind.SHARD).size ?? 0],
    ['multi', client.queue?.length ?? -1],
    ['qbuf', queryBytes],
    ['qbuf-free', counters.queryBufferFree],
    ['argv-mem', argvBytes],
    ['multi-mem', multiBytes],
    ['rbs', counters.outputBuffer],
    ['rbp', counters.outputBuffer],
    ['obl', counters.outputBuffer],
    ['oll', counters.outputChunks],
    ['omem', counters.outputMemory],
    ['tot-mem', total],
    ['events', 'r'],
    ['cmd', client.lastCommand === undefined ? 'NULL' : server.stats.commands.of(client.lastCommand).name],
    ['user', client.user],
    ['redir', redirectOf(client)],
    ['resp', client.protocol],
    ['lib-name', client.libraryName],
    ['lib-ver', client.libraryVersion],
    ['tot-net-in', counters.bytesIn],
    ['tot-net-out', counters.bytesOut],
    // As in Redis, a command counts once it has ended.
    ['tot-cmds', client.commandsRun - Number(running !== undefined)],
  ];
  return fields.map(([name, value]) => `${name}=${value}`).join(' ');
}

/** −1: tracking is off; 0: the client gets its own messages. */
export function redirectOf({ tracking }: Client): number {
  return tracking === undefined ? -1 : tracking.redirect;
}
