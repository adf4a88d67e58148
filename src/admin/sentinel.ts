/**
 * SENTINEL, for clients that ask a Sentinel where the master is. Every node could be that, but clients take each change of
 * the answer for a failover, so all nodes name the same one (features/sentinel/).
 */

import { formatHostPort } from '../config/cluster-options.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { MapReply, NULL_ARRAY, type Reply, SimpleString } from '../commands/reply.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Client } from '../dispatch/client.ts';
import { isAtSentinelPort } from '../dispatch/sentinel-port.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { InfoFields } from './info-format.ts';
import { type Place, type Places, placesFor } from './sentinel-places.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { container, plainRow } from './server-row.ts';

const NO_SUCH_MASTER = 'ERR No such master with that name';

function namesOf(server: Server): readonly string[] {
  return server.config.get('sentinel-master-name');
}

/** Throws as a Sentinel does for a master that it does not know. */
function placesNamed(args: Args, { server, client }: ServerContext): Places {
  if (!namesOf(server).includes(args.utf8(2))) throw new CommandError(NO_SUCH_MASTER);
  return placesFor(server, client);
}

function describe(role: string, name: string, { id, host, port, isUp }: Place, more: InfoFields): Reply {
  const fields: InfoFields = [
    ['name', name],
    ['ip', host],
    ['port', port],
    ['runid', id],
    ['flags', isUp ? role : `s_down,${role},disconnected`],
    ['link-pending-commands', 0],
    ['link-refcount', 1],
    ['last-ping-sent', 0],
    ['last-ok-ping-reply', 0],
    ['last-ping-reply', 0],
    ...(isUp ? [] : [['s-down-time', 0] as const]),
    ['down-after-milliseconds', 2000],
    ...more,
  ];
  return new MapReply(fields.map(([field, value]) => [field, String(value)] as const));
}

function describeMaster(name: string, { all, master, replicas, term }: Places): Reply {
  if (master === undefined) throw new CommandError(NO_SUCH_MASTER);
  return describe('master', name, master, [
    ['info-refresh', 0],
    ['role-reported', 'master'],
    ['role-reported-time', 0],
    ['config-epoch', term],
    ['num-slaves', replicas.length],
    ['num-other-sentinels', all.length - 1],
    ['quorum', Math.floor(all.length / 2) + 1],
    ['failover-timeout', 0],
    ['parallel-syncs', 1],
  ]);
}

function masterAddress(_view: View, args: Args, { server, client }: ServerContext): Reply {
  const { master } = placesFor(server, client);
  return master !== undefined && namesOf(server).includes(args.utf8(2))
    ? [master.host, String(master.port)]
    : NULL_ARRAY;
}

/** Without a master the list is empty. An error would keep redis-py from asking the next Sentinel. */
function listMasters(_view: View, _args: Args, { server, client }: ServerContext): Reply {
  const places = placesFor(server, client);
  return places.master === undefined ? [] : namesOf(server).map((name) => describeMaster(name, places));
}

function listReplicas(_view: View, args: Args, context: ServerContext): Reply {
  const { master, replicas } = placesNamed(args, context);
  if (master === undefined) return [];
  return replicas.map((place) =>
    describe('slave', formatHostPort(place), place, [
      ['info-refresh', 0],
      ['role-reported', 'slave'],
      ['role-reported-time', 0],
      ['master-link-down-time', 0],
      ['master-link-status', place.isUp ? 'ok' : 'err'],
      ['master-host', master.host],
      ['master-port', master.port],
      ['slave-priority', 100],
      ['slave-repl-offset', 0],
      ['replica-announced', 1],
    ]),
  );
}

function listSentinels(_view: View, args: Args, context: ServerContext): Reply {
  // `sentinel-port` has no TLS.
  const ownPort = context.client.connection.portKind.isTls ? 0 : context.server.config.get('sentinel-port');
  const portOf = ({ port, sentinelPort = ownPort }: Place): number => (ownPort === 0 ? port : sentinelPort || port);
  return placesNamed(args, context)
    .all.filter(({ isOwn }) => !isOwn)
    .map((place) =>
      describe('sentinel', place.id, { ...place, port: portOf(place) }, [
        ['last-hello-message', 0],
        ['voted-leader', '?'],
        ['voted-leader-epoch', 0],
      ]),
    );
}

function checkQuorum(_view: View, args: Args, context: ServerContext): Reply {
  const { all } = placesNamed(args, context);
  const usable = all.filter(({ isUp }) => isUp).length;
  if (2 * usable > all.length) {
    return new SimpleString(`OK ${usable} usable Sentinels. Quorum and failover authorization can be reached`);
  }
  throw new CommandError(`NOQUORUM ${usable} usable Sentinels. Not enough available Sentinels to reach the majority`);
}

/**
 * `redis_mode` of INFO, and `mode` of HELLO. Told `standalone` at the shard ports, StackExchange.Redis takes them for rival
 * masters and disables all but one. Told `cluster` at the client port, clients forbid SELECT and commands on several slots.
 */
export function modeFor(server: Server, client: Client | undefined): 'sentinel' | 'cluster' | 'standalone' {
  if (client?.connection.portKind.isShard === true) return 'cluster';
  return isAtSentinelPort(server.config, client) ? 'sentinel' : 'standalone';
}

/** The reply to ROLE, if this node presents itself to the client as a Sentinel or as a replica of the master. */
export function sentinelRole(server: Server, client: Client): Reply | undefined {
  if (modeFor(server, client) === 'sentinel') return ['sentinel', [...namesOf(server)]];
  if (!server.config.get('sentinel-replica-role') || client.connection.portKind.isShard) return undefined;
  // Other nodes may name a new master a moment before that node does.
  const master = placesFor(server, client).all.find(({ id }) => id === server.sentinel?.newest?.master);
  return master === undefined || master.isOwn ? undefined : ['slave', master.host, master.port, 'connected', 0];
}

/** The section Sentinel of INFO. */
export function sentinelFields(server: Server, client: Client): InfoFields {
  const { all, master, replicas } = placesFor(server, client);
  const names = master === undefined ? [] : namesOf(server);
  const state = master && `status=${master.isUp ? 'ok' : 'sdown'},address=${formatHostPort(master)}`;
  return [
    ['sentinel_masters', names.length],
    ['sentinel_tilt', 0],
    ['sentinel_tilt_since_seconds', -1],
    ['sentinel_running_scripts', 0],
    ['sentinel_scripts_queue_length', 0],
    ['sentinel_simulate_failure_flags', 0],
    ...names.map(
      (name, i) => [`master${i}`, `name=${name},${state},slaves=${replicas.length},sentinels=${all.length}`] as const,
    ),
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
    row('get-master-addr-by-name', 3, 'Returns the address of the master.', masterAddress),
    row('masters', 2, 'Lists the master under each of its names.', listMasters),
    row('master', 3, 'Returns the state of a master.', (_view, args, context) =>
      describeMaster(args.utf8(2), placesNamed(args, context)),
    ),
    ...['replicas', 'slaves'].map((name) => row(name, 3, 'Lists the other nodes as replicas.', listReplicas)),
    row('sentinels', 3, 'Lists the other nodes as Sentinels.', listSentinels),
    row('ckquorum', 3, 'Checks that a majority of the nodes is reachable.', checkQuorum),
    row(
      'myid',
      2,
      'Returns the id of this node.',
      (_view, _args, { server, client }) =>
        placesFor(server, client).all.find(({ isOwn }) => isOwn)?.id ?? server.nodeId,
    ),
  ],
  help: [
    'GET-MASTER-ADDR-BY-NAME <master-name>',
    '    Return the address of the master.',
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
