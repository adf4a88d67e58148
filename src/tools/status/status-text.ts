/** `kvorum status` as text for people: a line a node, then what is wrong and what to do. */

import { maxOf } from '../../arrays.ts';
import { bytesText } from '../../bytes.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { counted } from '../tool.ts';
import type { Finding } from './findings.ts';
import { type ClusterFacts, hasSuccessor, isBusy, isThere, keysIn, type NodeFacts, numberIn } from './node-facts.ts';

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
  const lines = [headline(facts), '', ...table([COLUMNS, ...facts.nodes.map((node) => cellsOf(node, facts.nodes))])];
  if (findings.length === 0) return [...lines, '', 'nothing is wrong'].join('\n');
  for (const { isProblem, what, remedy } of findings) {
    lines.push('', `${isProblem ? 'PROBLEM' : 'notice '} ${what}`, `        ${remedy}`);
  }
  return lines.join('\n');
}

function headline({ cluster, nodes }: ClusterFacts): string {
  if (!cluster.has('cluster_id')) return 'a node on its own';
  const state = cluster.get('cluster_state') === 'ok' ? 'every slot is served' : 'NOT EVERY SLOT IS SERVED';
  return `cluster ${cluster.get('cluster_id')}: ${counted(nodes.length, 'node')}, ${copiesOf(cluster)}, ${state}`;
}

function copiesOf(cluster: ClusterFacts['cluster']): string {
  const wanted = numberIn(cluster, 'cluster_replicas');
  const short = numberIn(cluster, 'cluster_slots_short_of_replicas');
  if (short > 0) return `fewer than ${wanted} live copies of ${short === SLOT_COUNT ? 'each key' : 'some keys'}`;
  return `${counted(wanted, 'copy').replace('copys', 'copies')} of each key`;
}

function cellsOf(node: NodeFacts, nodes: readonly NodeFacts[]): string[] {
  const { address, member, info } = node;
  const state = hasSuccessor(node, nodes) ? 'replaced' : stateOf(node);
  const share = member === undefined ? 'all' : `${Math.round(member.slotsShare * 100)} %`;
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
  if (!isThere(node)) return member?.status === 'alive' || isUp ? 'out of reach' : `${member?.status}`;
  return contact === 'answers' ? 'ok' : 'no answer';
}

function table(rows: readonly (readonly string[])[]): string[] {
  const widths = COLUMNS.map((_, column) => maxOf(rows.map((row) => (row[column] ?? '').length)));
  return rows.map((row) =>
    row
      .map((cell, column) => (column < LEFT ? cell.padEnd(widths[column] ?? 0) : cell.padStart(widths[column] ?? 0)))
      .join(GAP)
      .trimEnd(),
  );
}
