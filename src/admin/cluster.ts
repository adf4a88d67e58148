/**
 * CLUSTER: what cluster-aware clients ask, and how nodes join and leave. A standalone node owns all 16,384 slots. The
 * replies of clustered nodes are in cluster-answers.ts. Redis refuses these commands unless it was started as a
 * cluster; here they always work.
 */

import { hostIn } from '../config/cluster-options.ts';
import { BUS_PORT_OFFSET } from '../config/cluster-options.ts';
import { SLOT_COUNT, slotOf } from '../schema/slot.ts';
import { hasSameName } from '../cluster/former-selves.ts';
import type { Topology } from '../cluster/topology.ts';
import { TopologyError } from '../repl/topology/topology-register.ts';
import type { View } from '../keyspace/rows/view.ts';
import { scanStep } from '../keyspace/rows/row-scan.ts';
import type { Args } from '../commands/args.ts';
import type { Client } from '../dispatch/client.ts';
import {
  memberMaps,
  ringMaps,
  sharedInfo,
  sharedLinks,
  sharedNodes,
  sharedShards,
  sharedSlots,
  tlsFields,
} from './cluster-answers.ts';
import type { ClusterFacade } from '../dispatch/cluster/cluster-facade.ts';
import { noteNodesAsked } from '../dispatch/cluster/shard.ts';
import type { CommandFlag } from '../commands/command.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError } from '../commands/errors.ts';
import { NOT_JOINED, NOT_MET } from '../commands/errors-cluster.ts';
import { clampedIntegerOf } from '../commands/number.ts';
import { ErrorReply, MapReply, OK, type Reply, VerbatimReply } from '../commands/reply.ts';
import type { Server } from '../dispatch/server-state.ts';
import { container, plainRow, refusing, wrongSubcommand } from './server-row.ts';
import { growthBy, roundedUp, type ScriptQuery, type WrittenKey } from '../commands/script-query.ts';
import type { Sliced } from '../commands/sliced.ts';
import { usage } from '../commands/syntax-words.ts';
import { slotStatsRow } from './slot-stats.ts';
import { survivalFields } from './survival-fields.ts';
import { compareBytes } from '../util/bytes.ts';

const STALE: readonly CommandFlag[] = ['stale'];
const CHANGE: readonly CommandFlag[] = ['admin', 'stale', 'no_async_loading'];
const NO_CLUSTER = 'ERR this node is not in a cluster; start it with cluster-enabled yes, or with join';
const OWN_SLOTS = "ERR the cluster assigns slots automatically, in proportion to each member's weight";
const NO_RESET = 'ERR to remove this node, run CLUSTER FORGET on another node, then restart this one with an empty dir';
const NO_ROLES = 'ERR every node is a master in Kvorum; replicas are assigned automatically';

/** The topology as seen from here, if this node shares its keys with others. */
function shared({
  server,
}: ServerContext): { readonly cluster: ClusterFacade; readonly topology: Topology } | undefined {
  const cluster = server.cluster;
  const topology = cluster?.topology;
  return cluster === undefined || topology === undefined || !cluster.isShared ? undefined : { cluster, topology };
}

/**
 * Like `shared`, for a client that asks for addresses. Throws until every member has announced its ports, because
 * clients cache the first slot map for a long time, but try another node after an error.
 */
function mapped(context: ServerContext): ReturnType<typeof shared> {
  const here = shared(context);
  if (here?.topology.members.some(({ id }) => !here.cluster.isDescribed(id) && here.cluster.isShown(id)) === true) {
    throw new CommandError(NOT_MET);
  }
  return here;
}

/** Whether the node serves clients. One that is configured to join, but has not been admitted yet, does not. */
function isServed({ server }: ServerContext): boolean {
  return server.cluster === undefined || server.cluster.topology !== undefined;
}

/** An error makes clients of Redis Cluster try the next node they know; an empty list does not. */
function checkServed(context: ServerContext): void {
  if (!isServed(context)) throw new CommandError(NOT_JOINED);
}

/** The port of this node alone for a client that has come like this one. */
function portOf({ connection }: Client, { config, port }: Server): number {
  return connection.portKind.isTls ? config.get('tls-port') : port;
}

/** The address at which this client reaches the node; it may be the only one that works for it. */
function hostOf(client: Client): string {
  return hostIn(client.connection.local);
}

function slots(_view: View, _args: Args, context: ServerContext): Reply {
  const { client, server } = context;
  const here = mapped(context);
  if (here !== undefined) return sharedSlots(here.cluster, here.topology, client.connection.portKind);
  checkServed(context);
  return [[0, SLOT_COUNT - 1, [hostOf(client), portOf(client, server), server.nodeId, new MapReply([])]]];
}

function shards(_view: View, _args: Args, context: ServerContext): Reply {
  const { client, server } = context;
  const here = mapped(context);
  if (here !== undefined) return sharedShards(here.cluster, here.topology);
  checkServed(context);
  const host = hostOf(client);
  const node = new MapReply([
    ['id', server.nodeId],
    ['port', server.port],
    ...tlsFields(server.config.get('tls-port')),
    ['ip', host],
    ['endpoint', host],
    ['role', 'master'],
    ['replication-offset', 0],
    ['health', 'online'],
  ]);
  return [
    new MapReply([
      ['slots', [0, SLOT_COUNT - 1]],
      ['nodes', [node]],
    ]),
  ];
}

function nodes(_view: View, _args: Args, context: ServerContext): Reply {
  noteNodesAsked(context.client);
  const { client, server } = context;
  const here = mapped(context);
  if (here !== undefined)
    return new VerbatimReply('txt', sharedNodes(here.cluster, here.topology, client.connection.portKind));
  const busPort = server.cluster?.topology?.members[0]?.busPort ?? server.port + BUS_PORT_OFFSET;
  const owned = isServed(context) ? ` 0-${SLOT_COUNT - 1}` : '';
  const line = `${server.nodeId} ${hostOf(client)}:${portOf(client, server)}@${busPort} myself,master - 0 0 0 connected${owned}\n`;
  return new VerbatimReply('txt', line);
}

function info(_view: View, _args: Args, context: ServerContext): Reply {
  const here = shared(context);
  const fields =
    here === undefined
      ? aloneFields(context)
      : [...sharedInfo(here.cluster, here.topology), ...survivalFields(here.cluster, here.topology)];
  return new VerbatimReply('txt', fields.map(([name, value]) => `${name}:${value}\r\n`).join(''));
}

function aloneFields(context: ServerContext): readonly (readonly [string, string | number])[] {
  const owned = isServed(context) ? SLOT_COUNT : 0;
  return [
    ['cluster_enabled', 1],
    ['cluster_state', owned > 0 ? 'ok' : 'fail'],
    ['cluster_slots_assigned', owned],
    ['cluster_slots_ok', owned],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', 0],
    ['cluster_known_nodes', 1],
    ['cluster_size', Number(owned > 0)],
    ['cluster_current_epoch', 0],
    ['cluster_my_epoch', 0],
    ['cluster_stats_messages_sent', 0],
    ['cluster_stats_messages_received', 0],
    ['total_cluster_links_buffer_limit_exceeded', 0],
  ];
}

function keySlot(_view: View, args: Args): Reply {
  return slotOf(args.bytes, args.starts[2] as number, args.ends[2] as number);
}

function countKeysInSlot(view: View, args: Args): Reply {
  const slot = clampedIntegerOf(args, 2);
  if (slot < 0 || slot >= SLOT_COUNT) throw new CommandError('ERR Invalid slot');
  return view.sizeOfSlot(slot);
}

function* getKeysInSlot(view: View, args: Args, { client }: ServerContext, spare = 0): Sliced<Uint8Array[]> {
  const slot = clampedIntegerOf(args, 2);
  const count = clampedIntegerOf(args, 3);
  if (slot < 0 || slot >= SLOT_COUNT || count < 0) throw new CommandError('ERR Invalid slot or number of keys');
  const keys: Uint8Array[] = [];
  const scan = view.scan({ slot, endSlot: slot + 1 });
  try {
    while (keys.length < count + spare) {
      const step = scan.next();
      if (step === scanStep.ABSENT) break;
      if (step === scanStep.MISS) yield scan.load();
      else if (step === scanStep.FOUND && client.context.mayList('cluster|getkeysinslot', scan.key))
        keys.push(scan.key);
    }
  } finally {
    scan.close();
  }
  return keys;
}

function keysOfSlotInScript(query: ScriptQuery<ServerContext>): Reply {
  const written = writtenInSlot(query);
  const spare = roundedUp(written.length);
  const stored = query.compute(`${spare}`, (view, args, context) => getKeysInSlot(view, args, context, spare));
  const own = written.filter(
    ({ key, row }) => row.live && query.context.client.context.mayList('cluster|getkeysinslot', key),
  );
  const keys = [...stored.filter((key) => query.writes.find(key) === undefined), ...own.map(({ key }) => key)];
  return keys.sort(compareBytes).slice(0, clampedIntegerOf(query.args, 3));
}

function writtenInSlot({ args, writes }: ScriptQuery<ServerContext>): WrittenKey[] {
  const slot = clampedIntegerOf(args, 2);
  return writes.all().filter(({ key }) => slotOf(key, 0, key.length) === slot);
}

/** Throws unless `name` is this node or a member. */
function checkKnown(name: string, context: ServerContext): void {
  const members = context.server.cluster?.topology?.members ?? [];
  const isKnown = name === context.server.nodeId || members.some((member) => member.identity === name);
  if (!isKnown) throw unknownNode(name);
}

export function unknownNode(name: string): CommandError {
  return new CommandError(`ERR Unknown node ${name}`);
}

function noReplicas(_view: View, args: Args, context: ServerContext): Reply {
  checkKnown(args.text(2), context);
  return [];
}

function failureReports(_view: View, args: Args, context: ServerContext): Reply {
  checkKnown(args.text(2), context);
  return 0;
}

function links(_view: View, _args: Args, context: ServerContext): Reply {
  const here = shared(context);
  return here === undefined ? [] : sharedLinks(here.cluster, here.topology);
}

// --- nodes come and go -----------------------------------------------------------------------------------------------

export function facadeOf({ server }: ServerContext): ClusterFacade {
  if (server.cluster === undefined) throw new CommandError(NO_CLUSTER);
  return server.cluster;
}

/** Returns the reply for a `TopologyError`, and rethrows any other error. */
export function topologyErrorReply(thrown: unknown): Reply {
  if (!(thrown instanceof TopologyError)) throw thrown;
  return new ErrorReply(`${thrown.code === 'refused' ? 'ERR' : 'TRYAGAIN'} ${thrown.message}`);
}

/** OK, or the reason why it was refused. */
function whenChanged(changed: Promise<void>): Promise<Reply> {
  return changed.then(() => OK, topologyErrorReply);
}

const MAX_PORT = 65_535;

function meet(_view: View, args: Args, context: ServerContext): Reply | Promise<Reply> {
  if (args.count > 5) throw wrongSubcommand(args);
  const [host, port] = [args.text(2), clampedIntegerOf(args, 3)];
  const busPort = args.count === 5 ? clampedIntegerOf(args, 4) : port + BUS_PORT_OFFSET;
  const isPort = (value: number): boolean => value > 0 && value <= MAX_PORT;
  if (!isPort(port) || !isPort(busPort) || host === '') {
    throw new CommandError(`ERR Invalid node address specified: ${host}:${args.text(3)}`);
  }
  return whenChanged(facadeOf(context).meet(host, busPort));
}

function forget(_view: View, args: Args, context: ServerContext): Reply | Promise<Reply> {
  const name = args.text(2).toLowerCase();
  if (name === context.server.nodeId) throw new CommandError("ERR I tried hard but I can't forget myself...");
  if (context.server.cluster === undefined) throw unknownNode(name);
  return forgetIn(context.server.cluster, name).catch(topologyErrorReply);
}

/** It also succeeds for a member that the cluster has replaced by itself, before the operator came to it. */
async function forgetIn(cluster: ClusterFacade, name: string): Promise<Reply> {
  const members = cluster.topology?.members ?? [];
  const member = members.find(({ identity }) => identity === name);
  if (member === undefined)
    return (await cluster.replaced.confirm(name)) ? OK : new ErrorReply(unknownNode(name).message);
  await cluster.forget(name);
  if (members.some((other) => other !== member && hasSameName(other, member))) await cluster.replaced.confirm(name);
  return OK;
}

function members(_view: View, _args: Args, context: ServerContext): Reply {
  const { server } = context;
  const topology = server.cluster?.topology;
  checkServed(context);
  if (server.cluster === undefined || topology === undefined) throw new CommandError(NO_CLUSTER);
  return memberMaps(server.cluster, topology);
}

function ring(_view: View, _args: Args, context: ServerContext): Reply {
  const topology = context.server.cluster?.topology;
  checkServed(context);
  if (topology === undefined) throw new CommandError(NO_CLUSTER);
  return ringMaps(topology);
}

const VARYING: ReadonlySet<string> = new Set([
  'bumpepoch',
  'count-failure-reports',
  'info',
  'links',
  'nodes',
  'replicas',
  'shards',
  'slaves',
  'slots',
]);

function row(
  words: string,
  arity: number,
  flags: readonly CommandFlag[],
  summary: string,
  run: NonNullable<ServerCommand['run']>,
): ServerCommand {
  const { name, syntax } = usage(words);
  // What describes the cluster changes by itself.
  const tips = VARYING.has(name) || name === 'myshardid' ? (['nondeterministic_output'] as const) : [];
  const since = name === 'shards' || name === 'links' ? '7.0.0' : '3.0.0';
  return plainRow('cluster', { name, syntax, arity, flags, since, summary, tips, run });
}

const refusals: readonly ServerCommand[] = (
  [
    ['addslots slot:i...', -3, OWN_SLOTS],
    ['addslotsrange (start-slot:i end-slot:i)...', -4, OWN_SLOTS],
    ['bumpepoch', 2, OWN_SLOTS],
    ['delslots slot:i...', -3, OWN_SLOTS],
    ['delslotsrange (start-slot:i end-slot:i)...', -4, OWN_SLOTS],
    ['failover [FORCE|TAKEOVER]', -2, NO_ROLES],
    ['flushslots', 2, OWN_SLOTS],
    ['replicate node-id', 3, NO_ROLES],
    ['set-config-epoch config-epoch:i', 3, OWN_SLOTS],
    ['setslot slot:i (IMPORTING node-id|MIGRATING node-id|NODE node-id|STABLE)', -4, OWN_SLOTS],
  ] as const
).map(([words, arity, reason]) => row(words, arity, CHANGE, 'Refused.', refusing(reason)));

export const clusterCommands: readonly ServerCommand[] = [
  container({
    name: 'cluster',
    group: 'cluster',
    since: '3.0.0',
    summary: 'Inspects and manages the cluster.',
    subcommands: [
      row('slots', 2, STALE, 'Returns the slot ranges and their nodes.', slots),
      row('shards', 2, STALE, 'Returns the shards with their slot ranges and nodes.', shards),
      row('nodes', 2, STALE, 'Lists the nodes, one per line.', nodes),
      row('info', 2, STALE, 'Returns the state of the cluster.', info),
      row('myid', 2, STALE, 'Returns the id of this node.', (_view, _args, { server }) => server.nodeId),
      // CLUSTER SHARDS shows each node as a shard of its own.
      row(
        'myshardid',
        2,
        ['loading', 'stale'],
        "Returns the id of this node's shard.",
        (_view, _args, { server }) => server.nodeId,
      ),
      row('keyslot key:s', 3, STALE, 'Returns the slot of a key.', keySlot),
      row('links', 2, STALE, 'Lists the connections to other nodes.', links),
      {
        ...row('countkeysinslot slot:i', 3, STALE, 'Counts the keys in a slot.', countKeysInSlot),
        access: 'read',
        slotAt: 2,
        inScript: (query) => Math.max(0, Number(query.ask()) + growthBy(writtenInSlot(query))),
      },
      {
        name: 'getkeysinslot',
        slotAt: 2,
        arity: 4,
        syntax: 'slot:i count:i',
        tips: ['nondeterministic_output'],
        flags: STALE,
        access: 'read',
        categories: [],
        doc: {
          summary: 'Returns keys in a slot.',
          since: '3.0.0',
          group: 'cluster',
          complexity: 'O(N) for N keys',
        },
        runSliced: getKeysInSlot,
        inScript: keysOfSlotInScript,
      },
      slotStatsRow,
      row('replicas node-id', 3, ['admin', 'stale'], 'Returns an empty list: every node is a master.', noReplicas),
      row('slaves node-id', 3, ['admin', 'stale'], 'The older name of REPLICAS.', noReplicas),
      row('count-failure-reports node-id', 3, ['admin', 'stale'], 'Always 0.', failureReports),
      row('meet ip port:i [cluster-bus-port:i]', -4, CHANGE, 'Joins this node and another one into one cluster.', meet),
      row('forget node-id', 3, CHANGE, 'Removes a member that is down or owns no slots.', forget),
      row('reset [HARD|SOFT]', -2, ['admin', 'noscript', 'stale'], 'Refused.', refusing(NO_RESET)),
      row('saveconfig', 2, CHANGE, 'Accepted but ignored: the cluster configuration is always saved.', () => OK),
      ...refusals,
    ],
    help: [
      'SLOTS | SHARDS | NODES',
      '    Return the nodes and their slots.',
      'INFO | MYID | MYSHARDID | LINKS',
      '    Return the state of the cluster, the id of this node or of its shard, or its connections.',
      'KEYSLOT <key> | COUNTKEYSINSLOT <slot> | GETKEYSINSLOT <slot> <count>',
      '    Return the slot of a key, the number of keys in a slot, or keys in a slot.',
      'SLOT-STATS SLOTSRANGE <first> <last> | SLOT-STATS ORDERBY KEY-COUNT [LIMIT <count>] [ASC|DESC]',
      '    Return the number of keys in each slot.',
      'MEET <host> <port> [<bus-port>]',
      '    Join this node and another one into one cluster; one of them must be a single node without keys.',
      'FORGET <node>',
      '    Remove a member that is down or owns no slots.',
      'REPLICAS <node> | COUNT-FAILURE-REPORTS <node>',
      '    Always empty: there are no Redis replicas and no failure reports.',
    ],
  }),
  plainRow('cluster', {
    name: 'kv.members',
    arity: 1,
    flags: STALE,
    since: '1.0.0',
    summary: 'Lists the members of the cluster with their addresses, states and slots.',
    complexity: 'O(N) for N members',
    run: members,
  }),
  plainRow('cluster', {
    name: 'kv.ring',
    arity: 1,
    flags: STALE,
    since: '0.1.0',
    summary: 'Lists the slots of which each member is a replica, or is becoming one.',
    complexity: 'O(N) for N members',
    run: ring,
  }),
];
