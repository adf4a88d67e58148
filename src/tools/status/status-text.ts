/** `kvorum status` as text for people: a line a node, then what is wrong and what to do. */

import { pushAll } from '../../util/arrays.ts';
import { maxOf } from '../../util/arrays.ts';
import { bytesText } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { oneLine } from '../../util/one-line.ts';
import type { Finding } from './finding.ts';
import { followerLine, followersOf } from './followers.ts';
import { linkStateOf } from './following.ts';
import { linkLine, linksOf } from './links.ts';
import { asOneNode, machinesIn, sizeText } from './machines.ts';
import {
  type ClusterFacts,
  copiesIn,
  hasSuccessor,
  isBusy,
  isThere,
  keysIn,
  type NodeFacts,
  numberIn,
  plannedCopiesIn,
  isLoading,
} from './node-facts.ts';
import { stallLines } from './stalls.ts';
import { survivalLines } from './survival.ts';

const COLUMNS = [
  'node',
  'state',
  'copies of',
  'keys',
  'data',
  'free disk',
  'memory',
  'commands/s',
  'clients',
  'version',
];
/** The columns that begin on the left. */
const LEFT = 2;
const GAP = '  ';
const UNKNOWN = '-';

export function statusText(facts: ClusterFacts, findings: readonly Finding[]): string {
  const rows = machinesIn(facts.nodes).map((shards) => rowOf(shards, facts.nodes));
  const lines = [headline(facts), ...survivalLines(facts), '', ...table([COLUMNS, ...rows])];
  const others = [
    ...linksOf(facts).map(linkLine),
    ...followersOf(facts.nodes).map(followerLine),
    ...stallLines(facts.nodes),
  ];
  if (others.length > 0) pushAll(lines, ['', ...others]);
  if (findings.length === 0) lines.push('', 'nothing is wrong');
  for (const { isProblem, what, remedy } of findings) {
    lines.push('', `${isProblem ? 'PROBLEM' : 'notice '} ${what}`, `        ${remedy}`);
  }
  // Keys, commands and error texts come from clients.
  return lines.map(oneLine).join('\n');
}

function headline(facts: ClusterFacts): string {
  const { cluster, nodes } = facts;
  if (!cluster.has('cluster_id')) {
    if (nodes[0]?.contact !== 'answers') return 'a node that DOES NOT REPORT its state';
    // A node refuses the CLUSTER commands while a script blocks it, and an earlier release also while it loads keys.
    if (nodes[0].clusterState === undefined && nodes[0].info.get('cluster_enabled') === '1')
      return 'a cluster node that DOES NOT REPORT the other members now';
    return nodes[0]?.clusterState === 'fail' ? 'a node that HAS NOT JOINED its cluster' : 'a standalone node';
  }
  let state = cluster.get('cluster_state') === 'ok' ? 'every slot is served' : 'NOT EVERY SLOT IS SERVED';
  if (nodes.some(isLoading)) state = 'CLIENTS ARE REFUSED during a restore';
  return `cluster ${cluster.get('cluster_id')}: ${sizeText(nodes)}, ${copiesOf(facts)}, ${state}`;
}

function copiesOf(facts: ClusterFacts): string {
  const { cluster } = facts;
  const copies = copiesIn(cluster);
  const short = numberIn(cluster, 'cluster_slots_short_of_replicas');
  if (short > 0)
    return `fewer than ${plannedCopiesIn(facts)} live copies of ${short === SLOT_COUNT ? 'each key' : 'some keys'}`;
  return `${copies === 1 ? '1 copy' : `${copies} copies`} of each key`;
}

/** A machine has the state of its first shard that is not well. */
function rowOf(shards: readonly NodeFacts[], nodes: readonly NodeFacts[]): string[] {
  const states = shards.map((shard) => (hasSuccessor(shard, nodes) ? 'replaced' : stateOf(shard)));
  const shown = Math.max(
    0,
    states.findIndex((state) => state !== 'ok'),
  );
  const alike = states.filter((state) => state === states[shown]).length;
  const part = shards.length === 1 ? '' : ` (${alike} of ${shards.length} shards)`;
  return cellsOf(asOneNode(shards, shards[shown] as NodeFacts), `${states[shown]}${part}`);
}

function cellsOf(node: NodeFacts, state: string): string[] {
  const { address, member, info } = node;
  const share =
    member === undefined ? (node.clusterState === 'fail' ? 'none' : 'all') : `${Math.round(member.slotsShare * 100)} %`;
  const version = info.get('kvorum_version') ?? (member?.version || UNKNOWN);
  if (info.size === 0) return [address, state, share, ...Array<string>(6).fill(UNKNOWN), version];
  return [
    address,
    state,
    share,
    keysIn(info).toLocaleString('en'),
    bytesText(numberIn(info, 'tables_bytes') + numberIn(info, 'wal_bytes')),
    info.has('disk_free_bytes') ? bytesText(numberIn(info, 'disk_free_bytes')) : UNKNOWN,
    bytesText(numberIn(info, 'used_memory_rss')),
    numberIn(info, 'instantaneous_ops_per_sec').toLocaleString('en'),
    info.get('connected_clients') ?? UNKNOWN,
    version,
  ];
}

function stateOf(node: NodeFacts): string {
  const { member, contact, failure = '' } = node;
  if (isBusy(node) || failure.startsWith('BUSY')) return 'busy';
  if (contact === 'silent') return 'no answer';
  const isUp = contact === 'answers' || contact === 'refuses';
  if (!isThere(node)) return member?.status === 'alive' || isUp ? 'unreachable' : `${member?.status}`;
  if (contact !== 'answers') return 'no answer';
  if (member?.isRecovering) return 'recovering';
  if (node.clusterState === 'fail') return member === undefined ? 'not joined' : 'not serving';
  if (isLoading(node)) return 'restoring';
  if (member?.weight === 0) return member.slots > 0 ? 'draining' : 'drained';
  if (member?.slots === 0) return 'joining';
  return linkStateOf(node.info) ?? 'ok';
}

export function table(rows: readonly (readonly string[])[]): string[] {
  const widths = COLUMNS.map((_, column) => maxOf(rows.map((row) => (row[column] ?? '').length)));
  return rows.map((row) =>
    row
      .map((cell, column) => (column < LEFT ? cell.padEnd(widths[column] ?? 0) : cell.padStart(widths[column] ?? 0)))
      .join(GAP)
      .trimEnd(),
  );
}
