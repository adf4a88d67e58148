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
  koffi_loaded: { type: 'gauge', help: '0 if the native module koffi did not load, which makes reads slower' },
  rows_to_copy: { type: 'gauge', help: 'keys that this node still has to copy from other replicas' },
  slots_to_compare: { type: 'gauge', help: 'slots that still have to be compared with other replicas' },
  hints_waiting: { type: 'gauge', help: 'hints stored on this node for unreachable replicas' },
  pending_sibling_keys: { type: 'gauge', help: 'keys with siblings whose writes this node has yet to deliver' },
  pending_sibling_bytes: { type: 'gauge', help: 'size of the writes of siblings that this node has yet to deliver' },
  sibling_writes_stored: {
    name: 'sibling_writes_stored_total',
    type: 'counter',
    help: 'writes of siblings that this node accepted without asking a majority',
  },
  sibling_deliveries: {
    name: 'sibling_deliveries_total',
    type: 'counter',
    help: 'merges of such writes into their keys',
  },
  tombstones: { type: 'gauge', help: 'tombstones that are not purged yet' },
  rows_purged: { name: 'rows_purged_total', type: 'counter', help: 'tombstones purged' },
  purge_waits_for_member: {
    type: 'gauge',
    help: 'number of the member that blocks the purge of tombstones; 0: none',
  },
  uncertain: { name: 'uncertain_total', type: 'counter', help: 'writes whose outcome is unknown' },
  no_quorum: { name: 'no_quorum_total', type: 'counter', help: 'requests that failed to reach a quorum' },
  overloaded: { name: 'overloaded_total', type: 'counter', help: 'requests refused because too many were in progress' },
  admission_waiting_clients: { type: 'gauge', help: 'connections that wait because the node is overloaded' },
  admission_commands_in_flight: { type: 'gauge', help: 'admitted commands that wait for other nodes or for the disk' },
  admission_window: { type: 'gauge', help: 'commands that the node admits to be in flight at one time' },
  admission_waits: {
    name: 'admission_waits_total',
    type: 'counter',
    help: 'times that a connection had to wait for its turn',
  },
  admission_refused_commands: {
    name: 'admission_refused_commands_total',
    type: 'counter',
    help: 'commands refused without being executed, because they had waited too long',
  },
  changes: { name: 'changes_total', type: 'counter', help: 'writes that this node coordinated' },
  direct_changes: {
    name: 'direct_changes_total',
    type: 'counter',
    help: 'writes that this node made on the one-round fast path',
  },
  sole_replica_writes: {
    name: 'sole_replica_writes_total',
    type: 'counter',
    help: 'writes, scripts and transactions that this node committed as the only replica of their keys',
  },
  batches: { name: 'batches_total', type: 'counter', help: 'batches of pipelined commands that this node started' },
  chained_batches: {
    name: 'chained_batches_total',
    type: 'counter',
    help: 'batches that sent one request to each shard',
  },
  batched_commands: { name: 'batched_commands_total', type: 'counter', help: 'commands that batches answered' },
  collisions: {
    name: 'collisions_total',
    type: 'counter',
    help: 'fast-path writes that collided with another write and went to the coordinator',
  },
  reads: { name: 'reads_total', type: 'counter', help: 'quorum reads' },
  repairs: { name: 'read_repairs_total', type: 'counter', help: 'read repairs of outdated replicas' },
  forwarded: { name: 'forwarded_total', type: 'counter', help: 'writes forwarded to the coordinator of their key' },
  discarded_writes: { type: 'gauge', help: 'writes below quorum that last-write-wins discarded; see KV.LEDGER' },
  transactions: { name: 'transactions_total', type: 'counter', help: 'multi-key transactions' },
  transactions_aborted: {
    name: 'transactions_aborted_total',
    type: 'counter',
    help: 'transaction attempts that were aborted and retried',
  },
  under_way: { type: 'gauge', help: 'requests in progress' },
  wal_sync_us: {
    name: 'wal_sync_seconds_total',
    type: 'counter',
    help: 'time spent in WAL fsyncs',
    factor: MICROSECONDS,
  },
  wal_syncs: { name: 'wal_syncs_total', type: 'counter', help: 'number of WAL fsyncs' },
  wal_sync_max_us: {
    name: 'wal_sync_max_seconds',
    type: 'gauge',
    help: 'duration of the slowest WAL fsync',
    factor: MICROSECONDS,
  },
  wal_bytes: { type: 'gauge', help: 'size of the WAL' },
  wal_written_bytes: { name: 'wal_written_bytes_total', type: 'counter', help: 'bytes written to the WAL' },
  tables_bytes: { type: 'gauge', help: 'total size of the SSTables and blob files' },
  blob_files: { type: 'gauge', help: 'number of blob files' },
  blob_files_bytes: { type: 'gauge', help: 'total size of the blob files' },
  blob_garbage_bytes: { type: 'gauge', help: 'bytes in blob files to which no SSTable refers' },
  blob_relocated_bytes: {
    name: 'blob_relocated_bytes_total',
    type: 'counter',
    help: 'bytes of values that garbage collection has moved',
  },
  ingested_bytes: {
    name: 'ingested_bytes_total',
    type: 'counter',
    help: 'bytes that moves have stored as files, past the WAL',
  },
  tables_damaged: { type: 'gauge', help: 'SSTables and blob files with a checksum error' },
  compaction_debt_bytes: { type: 'gauge', help: 'bytes that compaction still has to rewrite' },
  compaction_written_bytes: {
    name: 'compaction_written_bytes_total',
    type: 'counter',
    help: 'bytes written by compaction',
  },
  stall_us: {
    name: 'write_stall_seconds_total',
    type: 'counter',
    help: 'time during which writes were slowed down',
    factor: MICROSECONDS,
  },
  write_delay_ms: {
    name: 'write_delay_seconds',
    type: 'gauge',
    help: 'current delay added to each write',
    factor: MILLISECONDS,
  },
  last_backup_time: {
    name: 'last_backup_timestamp_seconds',
    type: 'gauge',
    help: 'time of the last successful cluster backup that this node knows of; 0: none',
  },
  disk_free_bytes: { type: 'gauge', help: 'free space on the data disk' },
  disk_fill_rate: { type: 'gauge', help: 'bytes a second by which the free space has shrunk in the last minute' },
  disk_needed_bytes: { type: 'gauge', help: 'free space below which writes are refused' },
  block_cache_hits: {
    name: 'block_cache_hits_total',
    type: 'counter',
    help: 'SSTable blocks found in the block cache',
  },
  block_cache_misses: { name: 'block_cache_misses_total', type: 'counter', help: 'SSTable blocks read from disk' },
  cluster_slots_moving: { type: 'gauge', help: 'slots that have yet to move between nodes' },
  cluster_rebalance_paused: { type: 'gauge', help: '1 while an operator has paused rebalancing' },
  cluster_peers_relayed: { type: 'gauge', help: 'nodes that this node reaches only through a third one' },
  cluster_slots_short_of_replicas: {
    type: 'gauge',
    help: 'slots with fewer reachable replicas than the replication factor',
  },
  cluster_voters_in_reach: { type: 'gauge', help: 'topology voters that this node can reach' },
};

/** Fields that are no numbers to watch. */
const LEFT_OUT = new Set([
  'kvorum_version',
  'node_id',
  'runtime',
  'koffi_error',
  'stored_features',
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
    single('kvorum_writes_refused', 'gauge', Number(own.get('writes_refused') !== 'no'), '1: this node refuses writes'),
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
