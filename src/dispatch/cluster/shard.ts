/**
 * Makes a node act as one shard of a Redis Cluster for clients at its shard port (docs/design/routing.md).
 *
 * At its client port a node answers for the whole keyspace. Redis Cluster clients instead send DBSIZE, KEYS, SCAN or
 * FLUSHDB to every master and combine the replies. So each node has a second port for them, where such commands cover
 * only the slots of which the node is shown as master.
 *
 * ```
 * client port   one server      DBSIZE = all keys               no MOVED
 * shard port    one shard       DBSIZE = keys of its slots      MOVED to clients whose map of the slots is old
 * ```
 *
 * `redis-cli --cluster` also asks all nodes, but it reaches the first node at the address that the user gave, which may
 * be a client port. The node recognises the tool by its first two commands, INFO and CLUSTER NODES. The tool's next few
 * commands are then treated as if they came by the shard port. (An interactive redis-cli begins with COMMAND, and
 * libraries send their name first.)
 *
 * A client may still use the slot map from before a slot changed its master. So a flush also covers the slots of which
 * the node was master until recently. Together, the nodes then flush every slot under either map.
 *
 * Invariants:
 * - In any one layout each slot has exactly one master, so the shards add up to the keyspace.
 * - MOVED points to a replica that is earlier in the slot's replica list, so redirects cannot loop. Until a slot has
 *   had its master for `MOVED_DELAY_MS`, the command is run without a redirect.
 * - A node that is cut off also redirects (wiring/cut-off.ts), but only to one that does not reach it, and so does not
 *   redirect back.
 */

import type { SlotRange as CoveredRange } from '../../repl/replica/slot-list.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Topology } from '../../cluster/topology.ts';
import type { Client } from '../client.ts';
import type { ClusterFacade } from './cluster-facade.ts';
import { lostRanges, rangesOf, type SlotRange } from './cluster-layout.ts';

/**
 * How long a slot must have had the same master before this node redirects clients there with MOVED. Nodes go on
 * showing an unreachable master for two seconds (cluster-facade.ts). The delay gives them time to agree on the new
 * master.
 */
const MOVED_DELAY_MS = 4_000;

/** How long the check for a MOVED redirect reuses the cached slot map before it looks for changes. */
const LAYOUT_CACHE_MS = 50;

/** The slot map that Redis Cluster clients see, which names one node as the master of each slot. */
export interface Layout {
  readonly topology: Topology;
  /** One digit for each member: 1 if the member is shown to clients, else 0. */
  readonly reach: string;
  readonly ranges: readonly SlotRange[];
  /** The master of each slot. */
  readonly masters: Uint32Array;
}

/** The most commands that `redis-cli --cluster` sends after its opening INFO and CLUSTER NODES. */
const TOOL_COMMANDS = 5;

/**
 * How long FLUSHALL and FLUSHDB at the shard port still delete the keys of a slot after this node has stopped being its
 * master. A client with an old slot map may not send the command to the new master.
 */
const FLUSHED_MS = 10_000;

interface Seen {
  layout: Layout;
  /** For each slot, when this node last stopped being the slot's master, or -Infinity if it never has. */
  readonly leftMs: Float64Array;
  /** For each slot, when it got its current master. */
  readonly givenMs: Float64Array;
  /** When the layout was last checked. */
  atMs: number;
}

const seen = new WeakMap<ClusterFacade, Seen>();

/**
 * Returns the current slot map for Redis Cluster clients. They ask for it every few seconds, so it is cached until it
 * changes.
 */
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
  for (const { from, to, master } of lostRanges(before?.layout.ranges ?? ranges, ranges)) {
    givenMs.fill(atMs, from, to + 1);
    if (master === cluster.self) leftMs.fill(atMs, from, to + 1);
  }
  seen.set(cluster, { layout, leftMs, givenMs, atMs });
  return layout;
}

/**
 * Recomputes the layout on every topology change. The time at which a slot changes its master is then recorded even if
 * no client asks for the layout.
 */
export function followLayouts(cluster: ClusterFacade): void {
  cluster.onTopology((topology) => layoutOf(cluster, topology));
}

/** Whether a command on whole databases, such as DBSIZE, includes this slot when it runs at this node. */
export type CoversSlot = (slot: number) => boolean;

/** Called on CLUSTER NODES. Recognizes `redis-cli --cluster`, which is about to query each node. */
export function noteNodesAsked({ cluster, commandsRun, libraryName }: Client): void {
  // `redis-cli --cluster` begins with INFO and CLUSTER NODES. INFO may be its second command, if AUTH comes first.
  const isOpening = cluster.infoAt > 0 && cluster.infoAt <= 2 && commandsRun === cluster.infoAt + 1;
  if (isOpening && libraryName === '') cluster.toolUntil = commandsRun + TOOL_COMMANDS;
}

/** Whether the client treats this node as one shard, and also queries the other nodes. */
export function asksEveryNode({ cluster, commandsRun, connection }: Client): boolean {
  return connection.portKind.isShard || (cluster.toolUntil > 0 && commandsRun <= cluster.toolUntil);
}

/** Returns the layout if this client treats the node as one of its shards. */
function shardLayoutOf(client: Client, cluster: ClusterFacade | undefined): Layout | undefined {
  const topology = cluster?.topology;
  if (!asksEveryNode(client) || cluster === undefined || topology === undefined || !cluster.isShared) return undefined;
  return layoutOf(cluster, topology);
}

/** Returns the slots that a command on whole databases covers for this client, or undefined for all slots. */
export function coverageOf(client: Client, cluster: ClusterFacade | undefined): CoversSlot | undefined {
  const masters = shardLayoutOf(client, cluster)?.masters;
  return masters && ((slot) => masters[slot] === cluster?.self);
}

/** Like `coverageOf`, as ascending ranges. */
export function coveredRangesOf(client: Client, cluster: ClusterFacade | undefined): CoveredRange[] | undefined {
  const own = shardLayoutOf(client, cluster)?.ranges.filter(({ master }) => master === cluster?.self);
  return own?.map(({ from, to }) => ({ from, end: to + 1 }));
}

/** Returns the slots that FLUSHALL or FLUSHDB covers for this client, or undefined for all slots. */
export function flushCoverageOf(client: Client, cluster: ClusterFacade | undefined): CoversSlot | undefined {
  const covers = coverageOf(client, cluster);
  const leftMs = cluster === undefined ? undefined : seen.get(cluster)?.leftMs;
  if (covers === undefined || cluster === undefined || leftMs === undefined) return covers;
  const sinceMs = cluster.nowMs() - FLUSHED_MS;
  return (slot) => covers(slot) || (leftMs[slot] as number) > sinceMs;
}

/** Returns the MOVED error that redirects a client to the slot's master, or undefined if the command runs here. */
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
