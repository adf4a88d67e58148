/**
 * A node as one shard of a Redis Cluster, for clients that come by its shard port.
 *
 * Any node takes any command for any key, and at its client port answers for the whole keyspace. Clients of Redis Cluster
 * expect otherwise: they ask every master for DBSIZE, KEYS, SCAN or FLUSHDB, and add up. So each node has a second port
 * for them, where such commands cover only the slots that it *speaks for*: those of which it is shown as the master.
 *
 * ```
 * client port   one server      DBSIZE = all keys               no MOVED
 * shard port    one shard       DBSIZE = keys of its slots      MOVED to clients whose map of the slots is old
 * ```
 *
 * `redis-cli --cluster` asks all nodes too, but the first one at the address that it was given. It is known by its first two
 * commands, INFO and CLUSTER NODES, and treated as if it had come by the shard port for the few that follow. (redis-cli with a
 * prompt begins with COMMAND, and libraries name themselves first.)
 *
 * A client may still have the map from before a slot got another master. So a flush also covers the slots that a node spoke for
 * until a moment ago: together the nodes flush everything that either map names.
 *
 * Invariants:
 * - By any one layout every slot has exactly one node that speaks for it, so the shards together are the keyspace.
 * - MOVED leads to an owner that stands before this one among the slot's owners, so it cannot go round in circles. None is
 *   sent before the slot has had its master for MOVED_DELAY_MS; until then the command is simply run.
 */

import { SLOT_COUNT } from '../../../cluster/slot.ts';
import type { Topology } from '../../../cluster/topology.ts';
import type { Client } from '../../client.ts';
import type { ClusterFacade } from './cluster-facade.ts';
import { rangesOf, type SlotRange } from './cluster-layout.ts';

/**
 * How long a slot must have had its master before clients are sent there: by then all nodes show the same, also if a member
 * was lost, which is shown for two seconds more.
 */
const MOVED_DELAY_MS = 4_000;

/** How long the layout is taken to be the same by commands on keys, which are many. */
const LAYOUT_CACHE_MS = 50;

/** Who is shown as the master of each slot. */
export interface Layout {
  readonly topology: Topology;
  /** Which members are shown, a digit each. */
  readonly reach: string;
  readonly ranges: readonly SlotRange[];
  /** By slot. */
  readonly masters: Uint32Array;
}

/** Commands of `redis-cli --cluster` after the first two, at most. */
const TOOL_COMMANDS = 5;

/** How long a node goes on flushing slots that it does not speak for any more. */
const FLUSHED_MS = 10_000;

interface Seen {
  layout: Layout;
  /** By slot: when this node stopped speaking for it; -Infinity: it never did. */
  readonly leftMs: Float64Array;
  /** By slot: when it got its master. */
  readonly givenMs: Float64Array;
  /** When it was last found to be the present one. */
  atMs: number;
}

const seen = new WeakMap<ClusterFacade, Seen>();

/** The present layout, which is made anew only if it has changed: clients ask for it every few seconds. */
export function layoutOf(cluster: ClusterFacade, topology: Topology): Layout {
  const before = seen.get(cluster);
  const atMs = cluster.nowMs();
  const reach = topology.members.map(({ id }) => (cluster.isShown(id) ? '1' : '0')).join('');
  if (before?.layout.topology === topology && before.layout.reach === reach) {
    before.atMs = atMs;
    return before.layout;
  }
  const shown = new Set(topology.members.filter((_, i) => reach[i] === '1').map(({ id }) => id));
  const ranges = rangesOf(topology, (id) => shown.has(id));
  const masters = new Uint32Array(SLOT_COUNT);
  for (const { from, to, master } of ranges) masters.fill(master, from, to + 1);
  const layout = { topology, reach, ranges, masters };
  const leftMs = before?.leftMs ?? new Float64Array(SLOT_COUNT).fill(Number.NEGATIVE_INFINITY);
  const givenMs = before?.givenMs ?? new Float64Array(SLOT_COUNT).fill(atMs);
  before?.layout.masters.forEach((master, slot) => {
    if (master === masters[slot]) return;
    givenMs[slot] = atMs;
    if (master === cluster.self) leftMs[slot] = atMs;
  });
  seen.set(cluster, { layout, leftMs, givenMs, atMs });
  return layout;
}

/** Notes every layout from now on, also those that no client asks for. */
export function followLayouts(cluster: ClusterFacade): void {
  cluster.onTopology((topology) => layoutOf(cluster, topology));
}

/** Whether this node speaks for a slot. */
export type SpeaksFor = (slot: number) => boolean;

/** The last words before the client asks each node: notes whether it is `redis-cli --cluster`. */
export function noteNodesAsked({ cluster, commandsRun, libraryName }: Client): void {
  // AUTH may come before INFO.
  const isOpening = cluster.infoAt > 0 && cluster.infoAt <= 2 && commandsRun === cluster.infoAt + 1;
  if (isOpening && libraryName === '') cluster.toolUntil = commandsRun + TOOL_COMMANDS;
}

/** Whether the client takes this node for one shard, and asks the others as well. */
export function asksEveryNode({ cluster, commandsRun, connection }: Client): boolean {
  return connection.portKind.isShard || (cluster.toolUntil > 0 && commandsRun <= cluster.toolUntil);
}

/** The slots that a command about a whole node covers for this client; undefined: all. */
export function coverageOf(client: Client, cluster: ClusterFacade | undefined): SpeaksFor | undefined {
  const topology = cluster?.topology;
  if (!asksEveryNode(client) || cluster === undefined || topology === undefined || !cluster.isShared) return undefined;
  const { masters } = layoutOf(cluster, topology);
  return (slot) => masters[slot] === cluster.self;
}

/** The slots that a flush covers for this client; undefined: all. */
export function flushCoverageOf(client: Client, cluster: ClusterFacade | undefined): SpeaksFor | undefined {
  const covers = coverageOf(client, cluster);
  const leftMs = cluster === undefined ? undefined : seen.get(cluster)?.leftMs;
  if (covers === undefined || cluster === undefined || leftMs === undefined) return covers;
  const sinceMs = cluster.nowMs() - FLUSHED_MS;
  return (slot) => covers(slot) || (leftMs[slot] as number) > sinceMs;
}

/** The error that sends a client to the node that speaks for the slot; undefined: the command is run here. */
export function movedText({ connection }: Client, slot: number, cluster: ClusterFacade): string | undefined {
  const { topology, self } = cluster;
  if (topology === undefined) return undefined;
  const last = seen.get(cluster);
  const nowMs = cluster.nowMs();
  const layout = last !== undefined && nowMs - last.atMs < LAYOUT_CACHE_MS ? last.layout : layoutOf(cluster, topology);
  const master = layout.masters[slot];
  const givenMs = seen.get(cluster)?.givenMs[slot] ?? nowMs;
  if (master === self || nowMs - givenMs < MOVED_DELAY_MS) return undefined;
  const member = topology.members.find(({ id }) => id === master);
  if (member === undefined || !cluster.isHealthy(member.id)) return undefined;
  const port = cluster.portFor(member, connection.portKind);
  return `MOVED ${slot} ${member.host}:${port}`;
}
