/**
 * SENTINEL: for clients that ask a Sentinel where the master is. Every node is a master here, so each connection is sent
 * to one that is reachable; different connections to different ones, and each always to the same as long as it lives.
 *
 * The other nodes are named as its replicas, for applications that read from replicas. When a member is lost, `+switch-master` tells subscribers to ask again.
 */

import { utf8 } from '../util/bytes.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import type { Timer } from '../env/env.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { MapReply, NULL_ARRAY, type Reply, SimpleString } from '../commands/reply.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Client } from '../dispatch/client.ts';
import { topicKind } from '../dispatch/pubsub/pubsub-topics.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { InfoFields } from './info-format.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { container, plainRow } from './server-row.ts';

interface Place {
  /** 40 hex digits. */
  readonly id: string;
  readonly host: string;
  readonly port: number;
  readonly isHealthy: boolean;
}

/** All nodes that serve clients of this kind, with addresses that this client can use. */
function placesFor(server: Server, { connection }: Client): Place[] {
  const { isTls } = connection.portKind;
  const topology = server.cluster?.topology;
  const { local } = connection;
  const end = local.lastIndexOf(':');
  if (server.cluster === undefined || topology === undefined || topology.members.length < 2) {
    // The address by which it has come works, whatever is between; but this may be the port for Sentinel clients.
    const host = local.slice(0, end).replaceAll(/^\[|\]$/g, '') || '127.0.0.1';
    const port = isTls ? server.config.get('tls-port') : server.port;
    return [{ id: server.nodeId, host, port, isHealthy: true }];
  }
  return topology.members.map(({ id, identity, host, port }) => {
    const ports = server.cluster?.portsOf(id);
    const own = isTls ? ports?.tls : ports?.plain;
    return { id: identity, host, port: own || port, isHealthy: server.cluster?.isShown(id) === true };
  });
}

function chosen(server: Server, client: Client): Place {
  const places = placesFor(server, client);
  const healthy = places.filter(({ isHealthy }) => isHealthy);
  const all = healthy.length === 0 ? places : healthy;
  return all[client.id % all.length] as Place;
}

/** The nodes besides this client's master. If none of them is healthy, the master itself serves the reads. */
function replicasFor(server: Server, client: Client): Place[] {
  const master = chosen(server, client);
  const others = placesFor(server, client).filter(({ id }) => id !== master.id);
  return others.some(({ isHealthy }) => isHealthy) ? others : [...others, master];
}

function nameOf(server: Server): string {
  return server.config.get('sentinel-master-name');
}

/** Throws as a Sentinel does for a master that it does not know. */
function checkName(args: Args, server: Server): void {
  if (args.utf8(2) !== nameOf(server)) throw new CommandError('ERR No such master with that name');
}

function masterFields(server: Server, client: Client): Reply {
  const { id, host, port } = chosen(server, client);
  const others = placesFor(server, client).length - 1;
  return describe([
    ['name', nameOf(server)],
    ['ip', host],
    ['port', port],
    ['runid', id],
    ['flags', 'master'],
    ['link-pending-commands', 0],
    ['link-refcount', 1],
    ['last-ping-sent', 0],
    ['last-ok-ping-reply', 0],
    ['last-ping-reply', 0],
    ['down-after-milliseconds', 2000],
    ['info-refresh', 0],
    ['role-reported', 'master'],
    ['role-reported-time', 0],
    ['config-epoch', server.cluster?.topology?.epoch ?? 0],
    ['num-slaves', replicasFor(server, client).length],
    ['num-other-sentinels', others],
    ['quorum', Math.floor((others + 1) / 2) + 1],
    ['failover-timeout', 0],
    ['parallel-syncs', 1],
  ]);
}

function describe(fields: readonly (readonly [string, string | number])[]): Reply {
  return new MapReply(fields.map(([name, value]) => [name, String(value)] as const));
}

function replicas(_view: View, args: Args, { server, client }: ServerContext): Reply {
  checkName(args, server);
  const master = chosen(server, client);
  return replicasFor(server, client).map(({ id, host, port, isHealthy }) =>
    describe([
      ['name', formatHostPort({ host, port })],
      ['ip', host],
      ['port', port],
      ['runid', id],
      ['flags', isHealthy ? 'slave' : 's_down,slave,disconnected'],
      ['link-pending-commands', 0],
      ['link-refcount', 1],
      ['last-ping-sent', 0],
      ['last-ok-ping-reply', 0],
      ['last-ping-reply', 0],
      ['down-after-milliseconds', 2000],
      ['info-refresh', 0],
      ['role-reported', 'slave'],
      ['role-reported-time', 0],
      ['master-link-down-time', 0],
      ['master-link-status', isHealthy ? 'ok' : 'err'],
      ['master-host', master.host],
      ['master-port', master.port],
      ['slave-priority', 100],
      ['slave-repl-offset', 0],
      ['replica-announced', 1],
    ]),
  );
}

function sentinels(_view: View, args: Args, { server, client }: ServerContext): Reply {
  checkName(args, server);
  const sentinelPort = server.config.get('sentinel-port');
  return placesFor(server, client)
    .filter(({ id, isHealthy }) => isHealthy && id !== server.nodeId)
    .map(({ id, host, port }) =>
      describe([
        ['name', id],
        ['ip', host],
        ['port', sentinelPort === 0 ? port : sentinelPort],
        ['runid', id],
        ['flags', 'sentinel'],
        ['link-pending-commands', 0],
        ['link-refcount', 1],
        ['last-ping-sent', 0],
        ['last-ok-ping-reply', 0],
        ['last-ping-reply', 0],
        ['down-after-milliseconds', 2000],
        ['last-hello-message', 0],
        ['voted-leader', '?'],
        ['voted-leader-epoch', 0],
      ]),
    );
}

function checkQuorum(_view: View, args: Args, { server, client }: ServerContext): Reply {
  checkName(args, server);
  const places = placesFor(server, client);
  const healthy = places.filter(({ isHealthy }) => isHealthy).length;
  const needed = Math.floor(places.length / 2) + 1;
  if (healthy >= needed) {
    return new SimpleString(`OK ${healthy} usable Sentinels. Quorum and failover authorization can be reached`);
  }
  throw new CommandError(`NOQUORUM ${healthy} usable Sentinels. Not enough available Sentinels to reach the majority`);
}

/** Whether the client has connected to `sentinel-port`, where the node presents itself as a Sentinel. */
export function isAtSentinelPort(server: Server, client: Client | undefined): client is Client {
  const port = server.config.get('sentinel-port');
  return port !== 0 && client?.connection.local.endsWith(`:${port}`) === true;
}

/** `redis_mode` of INFO, and `mode` of HELLO. */
export function modeFor(server: Server, client: Client | undefined): 'sentinel' | 'standalone' {
  return isAtSentinelPort(server, client) ? 'sentinel' : 'standalone';
}

/** The reply to ROLE at `sentinel-port`. */
export function sentinelRole(server: Server): Reply {
  return ['sentinel', [nameOf(server)]];
}

/** The section Sentinel of INFO. */
export function sentinelFields(server: Server, client: Client): InfoFields {
  const address = formatHostPort(chosen(server, client));
  const counts = `slaves=${replicasFor(server, client).length},sentinels=${placesFor(server, client).length}`;
  return [
    ['sentinel_masters', 1],
    ['sentinel_tilt', 0],
    ['sentinel_tilt_since_seconds', -1],
    ['sentinel_running_scripts', 0],
    ['sentinel_scripts_queue_length', 0],
    ['sentinel_simulate_failure_flags', 0],
    ['master0', `name=${nameOf(server)},status=ok,address=${address},${counts}`],
  ];
}

/** The most commands that ioredis sends when it connects, its INFO included. */
const HANDSHAKE_COMMANDS = 8;

/**
 * Whether a bare INFO is the check with which ioredis ends its handshake. If it was told to read from replicas, it drops a
 * connection whose INFO says `role:master`, and reconnects for ever. It accepts a reply that names no role.
 */
export function isReadyCheck({ libraryName, commandsRun, cluster, connection }: Client): boolean {
  const isFirst = cluster.infoAt === 0 && commandsRun <= HANDSHAKE_COMMANDS;
  return isFirst && libraryName.startsWith('ioredis') && !connection.portKind.isShard;
}

const SINCE = '2.8.4';

function row(name: string, arity: number, summary: string, run: ServerCommand['run'] & {}): ServerCommand {
  return plainRow('sentinel', {
    name,
    arity,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    since: SINCE,
    summary,
    ...(arity > 2 ? { syntax: 'master-name' } : {}),
    run,
  });
}

export const sentinelCommand: ServerCommand = container({
  name: 'sentinel',
  group: 'sentinel',
  since: SINCE,
  summary: 'Answers clients that discover their master through Sentinel.',
  subcommands: [
    row(
      'get-master-addr-by-name',
      3,
      'Returns the address of a node for this client to use.',
      (_view, args, { server, client }) => {
        if (args.utf8(2) !== nameOf(server)) return NULL_ARRAY;
        const { host, port } = chosen(server, client);
        return [host, String(port)];
      },
    ),
    row('masters', 2, 'Lists the masters; there is always one.', (_view, _args, { server, client }) => [
      masterFields(server, client),
    ]),
    row('master', 3, 'Returns the state of a master.', (_view, args, { server, client }) => {
      checkName(args, server);
      return masterFields(server, client);
    }),
    ...['replicas', 'slaves'].map((name) => row(name, 3, 'Lists the other nodes as replicas.', replicas)),
    row('sentinels', 3, 'Lists the other nodes as Sentinels.', sentinels),
    row('ckquorum', 3, 'Checks that a majority of the nodes is reachable.', checkQuorum),
    row('myid', 2, 'Returns the id of this node.', (_view, _args, { server }) => server.nodeId),
  ],
  help: [
    'GET-MASTER-ADDR-BY-NAME <master-name>',
    '    Return the address of a node.',
    'MASTERS | MASTER <master-name>',
    '    Show the master and its state.',
    'REPLICAS <master-name> | SENTINELS <master-name>',
    '    Show the other nodes, as replicas or as Sentinels.',
    'CKQUORUM <master-name>',
    '    Check that a majority of the nodes is reachable.',
    'MYID',
    '    Return the id of this node.',
  ],
});

const LOOK_MS = 500;

/** Publishes `+switch-master` at this node when a member is lost, or comes back. */
export function announceSwitches(server: Server): Timer {
  let known = new Map<number, string>();
  return server.env.jobs.every({ name: 'primary-watch', intervalMs: LOOK_MS }, () => {
    const { cluster } = server;
    const topology = cluster?.topology;
    if (cluster === undefined || topology === undefined) return;
    const now = new Map<number, string>();
    for (const { id, host, port } of topology.members) {
      if (cluster.isShown(id)) now.set(id, `${host} ${cluster.portsOf(id)?.plain || port}`);
    }
    const [next] = now.values();
    for (const [id, address] of known) {
      if (now.has(id) || next === undefined) continue;
      const message = utf8(`${nameOf(server)} ${address} ${next}`);
      server.pubsub.deliver(topicKind.CHANNEL, utf8('+switch-master'), message);
    }
    known = now;
  });
}
