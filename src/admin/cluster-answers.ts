/**
 * Replies of CLUSTER from a node that shares its keys with others. Hosts are those of the members' entries in the
 * topology; ports are the members' shard ports (shard.ts), with TLS for clients that have come with TLS.
 */

import { formatHostPort } from '../config/cluster-options.ts';
import { centreNames, centreText, criticalCentres } from '../cluster/centres.ts';
import { byMachine, machineOf } from '../cluster/machines.ts';
import type { Member, MemberId } from '../cluster/member.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import type { Topology } from '../cluster/topology.ts';
import type { ClusterFacade } from '../dispatch/cluster/cluster-facade.ts';
import { rangesByMaster, weightShare } from '../dispatch/cluster/cluster-layout.ts';
import { type PortKind, PLAIN_PORT } from '../dispatch/client-connection.ts';
import { layoutOf } from '../dispatch/cluster/shard.ts';
import { slotCountsOf } from './slot-counts.ts';
import { BooleanReply, DoubleReply, MapReply, type Reply } from '../commands/reply.ts';

function membersById(topology: Topology): ReadonlyMap<MemberId, Member> {
  return new Map(topology.members.map((member) => [member.id, member]));
}

export function sharedSlots(cluster: ClusterFacade, topology: Topology, by: PortKind): Reply {
  const nodes = new Map<MemberId, Reply>(
    topology.members.map((member) => [
      member.id,
      [member.host, cluster.portFor(member, by), member.identity, new MapReply([])],
    ]),
  );
  return layoutOf(cluster, topology).ranges.map(({ from, to, master }) => [from, to, nodes.get(master) as Reply]);
}

const TLS_PORT: PortKind = { isTls: true, isShard: false };

/** As in Redis, a node of CLUSTER SHARDS has both ports, whichever way the client has come. 0: it has no TLS. */
export function tlsFields(tlsPort: number): [string, Reply][] {
  return tlsPort === 0 ? [] : [['tls-port', tlsPort]];
}

export function sharedShards(cluster: ClusterFacade, topology: Topology): Reply {
  const members = membersById(topology);
  const nodeOf = (id: MemberId): Reply => {
    const member = members.get(id) as Member;
    const { identity, host } = member;
    const tlsPort = cluster.portsOf(id)?.tls ?? 0;
    return new MapReply([
      ['id', identity],
      ['port', cluster.portFor(member, PLAIN_PORT)],
      ...tlsFields(tlsPort === 0 ? 0 : cluster.portFor(member, TLS_PORT)),
      ['ip', host],
      ['endpoint', host],
      ['role', 'master'],
      ['replication-offset', 0],
      ['health', cluster.isShown(id) ? 'online' : 'failed'],
    ]);
  };
  return [...rangesByMaster(layoutOf(cluster, topology).ranges)].map(
    ([id, ranges]) =>
      new MapReply([
        ['slots', ranges.flatMap(({ from, to }) => [from, to])],
        ['nodes', [nodeOf(id)]],
      ]),
  );
}

/** The lines of CLUSTER NODES: every member is a master, of the slots for which clients should ask it first. */
export function sharedNodes(cluster: ClusterFacade, topology: Topology, by: PortKind): string {
  const ranges = rangesByMaster(layoutOf(cluster, topology).ranges);
  return topology.members
    .map((member) => {
      const { id } = member;
      const own = (ranges.get(id) ?? []).map(({ from, to }) => (from === to ? ` ${from}` : ` ${from}-${to}`));
      return `${nodeLine(cluster, member, topology.epoch, by)}${own.join('')}\n`;
    })
    .join('');
}

function nodeLine(cluster: ClusterFacade, member: Member, epoch: number, by: PortKind): string {
  const { id, identity, host, busPort } = member;
  const isShown = cluster.isShown(id);
  const { status } = cluster.standingOf(id);
  const isGone = status === 'dead' || status === 'left';
  const flags = `${id === cluster.self ? 'myself,' : ''}master${isGone ? ',fail' : isShown ? '' : ',fail?'}`;
  return `${identity} ${host}:${cluster.portFor(member, by)}@${busPort} ${flags} - 0 0 ${epoch} ${isShown ? 'connected' : 'disconnected'}`;
}

export function sharedInfo(
  cluster: ClusterFacade,
  topology: Topology,
): readonly (readonly [string, string | number])[] {
  const { byReplica, served, moving, shortOfReplicas } = slotCountsOf(cluster, topology);
  const replicas = topology.members.filter(({ id }) => (byReplica.get(id) ?? 0) > 0);
  const metrics = cluster.busMetrics();
  const critical = criticalCentres(topology);
  const namesOf = (centres: typeof critical): string => centres.map(({ name }) => centreText(name)).join();
  return [
    ['cluster_enabled', 1],
    ['cluster_state', served === SLOT_COUNT ? 'ok' : 'fail'],
    ['cluster_slots_assigned', SLOT_COUNT],
    ['cluster_slots_ok', served],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', SLOT_COUNT - served],
    ['cluster_known_nodes', topology.members.length],
    ['cluster_size', replicas.length],
    ['cluster_current_epoch', topology.epoch],
    ['cluster_my_epoch', topology.epoch],
    ['cluster_stats_messages_sent', metrics['messages_out'] ?? 0],
    ['cluster_stats_messages_received', metrics['messages_in'] ?? 0],
    ['total_cluster_links_buffer_limit_exceeded', 0],
    ['cluster_id', topology.clusterId],
    ['cluster_replicas', topology.replicas],
    ['cluster_peers_relayed', metrics['peers_relayed'] ?? 0],
    ['cluster_machines', byMachine(replicas).size],
    ['cluster_voters', topology.voters.current.length],
    ['cluster_voters_in_reach', topology.voters.current.filter((id) => cluster.isHealthy(id)).length],
    ['cluster_voters_changing', Number(topology.voters.incoming.length > 0)],
    ['cluster_slots_moving', cluster.rebalance.progress.slotsLeft || moving],
    ['cluster_slots_short_of_replicas', shortOfReplicas],
    ['cluster_rebalance_paused', Number(topology.steering.isPaused)],
    ['cluster_centres', centreNames(topology).length],
    ['cluster_centres_critical_for_slots', namesOf(critical.filter(({ slotsStopped }) => slotsStopped > 0))],
    ['cluster_centres_critical_for_topology', namesOf(critical.filter(({ stopsTopology }) => stopsTopology))],
  ];
}

/** Two entries for each connection to another member, as in Redis; in fact one connection serves both directions. */
export function sharedLinks(cluster: ClusterFacade, topology: Topology): Reply {
  return topology.members
    .filter(({ id }) => id !== cluster.self && cluster.isHealthy(id))
    .map(
      ({ identity }) =>
        new MapReply([
          ['direction', 'to'],
          ['node', identity],
          ['create-time', 0],
          ['events', 'rw'],
          ['send-buffer-allocated', 0],
          ['send-buffer-used', 0],
        ]),
    );
}

/** KV.MEMBERS: a map for each member of the topology. */
export function memberMaps(cluster: ClusterFacade, topology: Topology): Reply {
  const { byReplica: owned } = slotCountsOf(cluster, topology);
  const firsts = rangesByMaster(layoutOf(cluster, topology).ranges);
  const machines = byMachine(topology.members);
  return topology.members.map((member) => {
    const { id } = member;
    const { status, incarnation, version, epoch } = cluster.standingOf(id);
    const slots = owned.get(id) ?? 0;
    const first = (firsts.get(id) ?? []).reduce((sum, { from, to }) => sum + to - from + 1, 0);
    const rttMs = cluster.rttMs(id);
    const tlsPort = cluster.portsOf(id)?.tls ?? 0;
    const at = (port: number): string => formatHostPort({ host: member.host, port });
    return new MapReply([
      ['id', member.identity],
      ['number', id],
      ['self', new BooleanReply(id === cluster.self)],
      ['status', status],
      ['reachable', new BooleanReply(cluster.isHealthy(id))],
      ['incarnation', incarnation],
      ['address', formatHostPort(member)],
      ['tls-address', tlsPort === 0 ? '' : at(tlsPort)],
      ['shard-address', at(cluster.portFor(member, PLAIN_PORT))],
      ['bus-address', at(member.busPort)],
      ['rack', member.rack],
      ['data-centre', member.dataCentre],
      ['weight', new DoubleReply(member.weight)],
      ['weight-share', new DoubleReply(weightShare(topology, member))],
      ['slots', slots],
      ['slots-share', new DoubleReply(slots / SLOT_COUNT)],
      ['slots-first', first],
      ['votes', new BooleanReply(topology.voters.current.includes(id) || topology.voters.incoming.includes(id))],
      ['version', version],
      ['epoch', epoch],
      ['round-trip-ms', new DoubleReply(Number.isFinite(rttMs) ? rttMs : -1)],
      ['capabilities', cluster.capabilitiesOf(id).join(',')],
      ['shard-tls-address', tlsPort === 0 ? '' : at(cluster.portFor(member, TLS_PORT))],
      ['machine', machineOf(member)],
      ['shards', machines.get(machineOf(member))?.length ?? 1],
      ['recovering', new BooleanReply(cluster.isRecovering(id))],
    ]);
  });
}

/** KV.RING: a map for each member with its ranges of slots, as pairs of the first and the last slot. */
export function ringMaps({ members, slots }: Topology): Reply {
  const ranges = new Map(members.map(({ id }) => [id, { held: [] as number[], incoming: [] as number[] }]));
  const extend = (pairs: number[] | undefined, slot: number): void => {
    if (pairs?.at(-1) === slot - 1) pairs[pairs.length - 1] = slot;
    else pairs?.push(slot, slot);
  };
  slots.forEach(({ replicas: { current, incoming } }, slot) => {
    for (const id of current) extend(ranges.get(id)?.held, slot);
    for (const id of incoming) if (!current.includes(id)) extend(ranges.get(id)?.incoming, slot);
  });
  return [...ranges].map(
    ([id, { held, incoming }]) =>
      new MapReply([
        ['member', id],
        ['slots', held],
        ['incoming', incoming],
      ]),
  );
}
