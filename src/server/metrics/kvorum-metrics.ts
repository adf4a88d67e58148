/**
 * What only Kvorum has, as metrics `kvorum_…`: the fields of INFO's sections Kvorum, Coordination and Engine, and those of
 * CLUSTER INFO that Redis does not know. A field that is not described here is shown too, untyped.
 */

import { type Metric, type MetricType, single } from './exposition.ts';
import { type InfoFieldMap, isRedisField } from './redis-metrics.ts';

interface Described {
  /** Behind `kvorum_`. */
  readonly name?: string;
  readonly type: MetricType;
  readonly help: string;
  readonly factor?: number;
}

const MICROSECONDS = 1e-6;
const MILLISECONDS = 1e-3;

const FIELDS: Readonly<Record<string, Described>> = {
  rows_to_copy: { type: 'gauge', help: 'rows that this node still lacks and other owners have' },
  slots_to_compare: { type: 'gauge', help: 'slots that are still to be compared with other owners' },
  hints_waiting: { type: 'gauge', help: 'writes kept here for nodes that are away' },
  rows_purged: { name: 'rows_purged_total', type: 'counter', help: 'deleted rows that were removed for good' },
  purge_waits_for_member: {
    type: 'gauge',
    help: 'number of a member that keeps deleted rows from being removed; 0: none does',
  },
  uncertain: { name: 'uncertain_total', type: 'counter', help: 'changes whose outcome could not be told' },
  no_quorum: { name: 'no_quorum_total', type: 'counter', help: 'requests refused for want of a majority' },
  overloaded: { name: 'overloaded_total', type: 'counter', help: 'requests refused since too many waited' },
  changes: { name: 'changes_total', type: 'counter', help: 'changes of rows that this node coordinated' },
  direct_changes: {
    name: 'direct_changes_total',
    type: 'counter',
    help: 'changes that this node made as any owner may, in one round',
  },
  collisions: {
    name: 'collisions_total',
    type: 'counter',
    help: 'direct changes that met another one, and went to the coordinator',
  },
  reads: { name: 'reads_total', type: 'counter', help: 'quorum reads of rows' },
  repairs: { name: 'read_repairs_total', type: 'counter', help: 'rows brought to an owner that a read found behind' },
  forwarded: { name: 'forwarded_total', type: 'counter', help: 'changes sent on to the coordinator of the row' },
  discarded_writes: { type: 'gauge', help: 'overwrites at levels below quorum that lost, to be seen in KV.LEDGER' },
  transactions: { name: 'transactions_total', type: 'counter', help: 'transactions over several rows' },
  transactions_aborted: { name: 'transactions_aborted_total', type: 'counter', help: 'attempts that began again' },
  under_way: { type: 'gauge', help: 'requests under way' },
  wal_sync_us: {
    name: 'wal_sync_seconds_total',
    type: 'counter',
    help: 'time spent in fsync of the log',
    factor: MICROSECONDS,
  },
  wal_syncs: { name: 'wal_syncs_total', type: 'counter', help: 'calls of fsync for the log' },
  wal_sync_max_us: { name: 'wal_sync_max_seconds', type: 'gauge', help: 'the slowest of them', factor: MICROSECONDS },
  wal_bytes: { type: 'gauge', help: 'size of the log' },
  wal_written_bytes: { name: 'wal_written_bytes_total', type: 'counter', help: 'written to the log' },
  tables_bytes: { type: 'gauge', help: 'size of the tables' },
  tables_damaged: { type: 'gauge', help: 'tables with a wrong checksum' },
  compaction_debt_bytes: { type: 'gauge', help: 'what compaction still has to rewrite' },
  compaction_written_bytes: { name: 'compaction_written_bytes_total', type: 'counter', help: 'written by compaction' },
  stall_us: {
    name: 'write_stall_seconds_total',
    type: 'counter',
    help: 'time during which writes were slowed down',
    factor: MICROSECONDS,
  },
  write_delay_ms: { name: 'write_delay_seconds', type: 'gauge', help: 'delay of each write now', factor: MILLISECONDS },
  last_backup_time: {
    name: 'last_backup_timestamp_seconds',
    type: 'gauge',
    help: 'moment of the last good backup of the cluster that this node knows of; 0: none',
  },
  disk_free_bytes: { type: 'gauge', help: 'free space on the disk of the data' },
  disk_needed_bytes: { type: 'gauge', help: 'free space without which writes are refused' },
  block_cache_hits: { name: 'block_cache_hits_total', type: 'counter', help: 'blocks of tables found in memory' },
  block_cache_misses: { name: 'block_cache_misses_total', type: 'counter', help: 'blocks of tables read from disk' },
  cluster_slots_moving: { type: 'gauge', help: 'slots that are changing owners' },
  cluster_slots_short_of_replicas: { type: 'gauge', help: 'slots with fewer reachable copies than wanted' },
  cluster_voters_in_reach: { type: 'gauge', help: 'voters on the topology that this node reaches' },
};

/** Fields that are no numbers to watch. */
const LEFT_OUT = new Set([
  'kvorum_version',
  'node_id',
  'runtime',
  'appendfsync',
  'cluster_id',
  'total_cluster_links_buffer_limit_exceeded',
]);

/** `own`: the fields of the sections that Redis does not have. */
export function kvorumMetrics(own: InfoFieldMap, members: readonly { address: string; isUp: boolean }[]): Metric[] {
  const metrics: Metric[] = [
    {
      name: 'kvorum_info',
      type: 'gauge',
      samples: [
        {
          value: 1,
          labels: {
            version: String(own.get('kvorum_version') ?? ''),
            node_id: String(own.get('node_id') ?? ''),
            runtime: String(own.get('runtime') ?? ''),
          },
        },
      ],
    },
    single(
      'kvorum_writes_refused',
      'gauge',
      Number(own.get('writes_refused') !== 'no'),
      '1: this node takes no writes',
    ),
    {
      name: 'kvorum_member_up',
      type: 'gauge',
      help: 'whether this node reaches the member',
      samples: members.map(({ address, isUp }) => ({ value: Number(isUp), labels: { member: address } })),
    },
  ];
  for (const [field, value] of own) {
    if (LEFT_OUT.has(field) || field === 'writes_refused' || isRedisField(field)) continue;
    const described = FIELDS[field];
    const number = Number(value) * (described?.factor ?? 1);
    if (Number.isNaN(number)) continue;
    metrics.push(single(`kvorum_${described?.name ?? field}`, described?.type ?? 'untyped', number, described?.help));
  }
  return metrics;
}
