/**
 * What INFO shows with Redis's names, as metrics with the names of redis_exporter, so that boards and alerts made for
 * Redis work unchanged.
 */

import { type Metric, type MetricType, type Sample, single } from './exposition.ts';

/** Field of INFO → name behind `redis_`, and type; a factor brings it to the unit of the name. */
const FIELDS: Readonly<Record<string, readonly [name: string, type: MetricType, factor?: number]>> = {
  uptime_in_seconds: ['uptime_in_seconds', 'gauge'],
  process_id: ['process_id', 'gauge'],
  io_threads_active: ['io_threads_active', 'gauge'],
  connected_clients: ['connected_clients', 'gauge'],
  cluster_connections: ['cluster_connections', 'gauge'],
  maxclients: ['config_maxclients', 'gauge'],
  client_recent_max_input_buffer: ['client_recent_max_input_buffer_bytes', 'gauge'],
  client_recent_max_output_buffer: ['client_recent_max_output_buffer_bytes', 'gauge'],
  blocked_clients: ['blocked_clients', 'gauge'],
  tracking_clients: ['tracking_clients', 'gauge'],
  clients_in_timeout_table: ['clients_in_timeout_table', 'gauge'],
  used_memory: ['memory_used_bytes', 'gauge'],
  used_memory_rss: ['memory_used_rss_bytes', 'gauge'],
  used_memory_peak: ['memory_used_peak_bytes', 'gauge'],
  used_memory_overhead: ['memory_used_overhead_bytes', 'gauge'],
  used_memory_startup: ['memory_used_startup_bytes', 'gauge'],
  used_memory_dataset: ['memory_used_dataset_bytes', 'gauge'],
  used_memory_lua: ['memory_used_lua_bytes', 'gauge'],
  used_memory_scripts: ['memory_used_scripts_bytes', 'gauge'],
  number_of_cached_scripts: ['number_of_cached_scripts', 'gauge'],
  maxmemory: ['memory_max_bytes', 'gauge'],
  allocator_allocated: ['allocator_allocated_bytes', 'gauge'],
  allocator_active: ['allocator_active_bytes', 'gauge'],
  allocator_resident: ['allocator_resident_bytes', 'gauge'],
  allocator_frag_ratio: ['allocator_frag_ratio', 'gauge'],
  allocator_frag_bytes: ['allocator_frag_bytes', 'gauge'],
  allocator_rss_ratio: ['allocator_rss_ratio', 'gauge'],
  allocator_rss_bytes: ['allocator_rss_bytes', 'gauge'],
  mem_fragmentation_ratio: ['mem_fragmentation_ratio', 'gauge'],
  mem_fragmentation_bytes: ['mem_fragmentation_bytes', 'gauge'],
  mem_not_counted_for_evict: ['mem_not_counted_for_eviction_bytes', 'gauge'],
  mem_clients_normal: ['mem_clients_normal', 'gauge'],
  mem_clients_slaves: ['mem_clients_slaves', 'gauge'],
  lazyfree_pending_objects: ['lazyfree_pending_objects', 'gauge'],
  active_defrag_running: ['active_defrag_running', 'gauge'],
  loading: ['loading_dump_file', 'gauge'],
  rdb_changes_since_last_save: ['rdb_changes_since_last_save', 'gauge'],
  rdb_bgsave_in_progress: ['rdb_bgsave_in_progress', 'gauge'],
  rdb_last_save_time: ['rdb_last_save_timestamp_seconds', 'gauge'],
  rdb_last_bgsave_status: ['rdb_last_bgsave_status', 'gauge'],
  rdb_last_bgsave_time_sec: ['rdb_last_bgsave_duration_sec', 'gauge'],
  rdb_current_bgsave_time_sec: ['rdb_current_bgsave_duration_sec', 'gauge'],
  aof_enabled: ['aof_enabled', 'gauge'],
  aof_rewrite_in_progress: ['aof_rewrite_in_progress', 'gauge'],
  aof_last_rewrite_time_sec: ['aof_last_rewrite_duration_sec', 'gauge'],
  aof_current_rewrite_time_sec: ['aof_current_rewrite_duration_sec', 'gauge'],
  aof_last_bgrewrite_status: ['aof_last_bgrewrite_status', 'gauge'],
  aof_last_write_status: ['aof_last_write_status', 'gauge'],
  aof_delayed_fsync: ['aof_delayed_fsync', 'counter'],
  aof_pending_bio_fsync: ['aof_pending_bio_fsync', 'gauge'],
  aof_rewrite_scheduled: ['aof_rewrite_scheduled', 'gauge'],
  sync_full: ['replica_resyncs_full', 'counter'],
  sync_partial_ok: ['replica_partial_resync_accepted', 'counter'],
  sync_partial_err: ['replica_partial_resync_denied', 'counter'],
  total_connections_received: ['connections_received_total', 'counter'],
  total_commands_processed: ['commands_processed_total', 'counter'],
  instantaneous_ops_per_sec: ['instantaneous_ops_per_sec', 'gauge'],
  total_net_input_bytes: ['net_input_bytes_total', 'counter'],
  total_net_output_bytes: ['net_output_bytes_total', 'counter'],
  rejected_connections: ['rejected_connections_total', 'counter'],
  expired_keys: ['expired_keys_total', 'counter'],
  expired_stale_perc: ['expired_stale_percentage', 'gauge'],
  expired_time_cap_reached_count: ['expired_time_cap_reached_total', 'counter'],
  evicted_keys: ['evicted_keys_total', 'counter'],
  keyspace_hits: ['keyspace_hits_total', 'counter'],
  keyspace_misses: ['keyspace_misses_total', 'counter'],
  pubsub_channels: ['pubsub_channels', 'gauge'],
  pubsub_patterns: ['pubsub_patterns', 'gauge'],
  latest_fork_usec: ['latest_fork_seconds', 'gauge', 1e-6],
  tracking_total_keys: ['tracking_total_keys', 'gauge'],
  tracking_total_items: ['tracking_total_items', 'gauge'],
  tracking_total_prefixes: ['tracking_total_prefixes', 'gauge'],
  unexpected_error_replies: ['unexpected_error_replies', 'counter'],
  total_error_replies: ['total_error_replies', 'counter'],
  dump_payload_sanitizations: ['dump_payload_sanitizations', 'counter'],
  total_reads_processed: ['total_reads_processed', 'counter'],
  total_writes_processed: ['total_writes_processed', 'counter'],
  io_threaded_reads_processed: ['io_threaded_reads_processed', 'counter'],
  io_threaded_writes_processed: ['io_threaded_writes_processed', 'counter'],
  connected_slaves: ['connected_slaves', 'gauge'],
  master_repl_offset: ['master_repl_offset', 'gauge'],
  second_repl_offset: ['second_repl_offset', 'gauge'],
  repl_backlog_active: ['repl_backlog_is_active', 'gauge'],
  repl_backlog_size: ['replication_backlog_bytes', 'gauge'],
  repl_backlog_histlen: ['repl_backlog_history_bytes', 'gauge'],
  repl_backlog_first_byte_offset: ['repl_backlog_first_byte_offset', 'gauge'],
  used_cpu_sys: ['cpu_sys_seconds_total', 'counter'],
  used_cpu_user: ['cpu_user_seconds_total', 'counter'],
  used_cpu_sys_children: ['cpu_sys_children_seconds_total', 'counter'],
  used_cpu_user_children: ['cpu_user_children_seconds_total', 'counter'],
  used_cpu_sys_main_thread: ['cpu_sys_main_thread_seconds_total', 'counter'],
  used_cpu_user_main_thread: ['cpu_user_main_thread_seconds_total', 'counter'],
  cluster_enabled: ['cluster_enabled', 'gauge'],
  cluster_state: ['cluster_state', 'gauge'],
  cluster_slots_assigned: ['cluster_slots_assigned', 'gauge'],
  cluster_slots_ok: ['cluster_slots_ok', 'gauge'],
  cluster_slots_pfail: ['cluster_slots_pfail', 'gauge'],
  cluster_slots_fail: ['cluster_slots_fail', 'gauge'],
  cluster_known_nodes: ['cluster_known_nodes', 'gauge'],
  cluster_size: ['cluster_size', 'gauge'],
  cluster_current_epoch: ['cluster_current_epoch', 'gauge'],
  cluster_my_epoch: ['cluster_my_epoch', 'gauge'],
  cluster_stats_messages_sent: ['cluster_messages_sent_total', 'counter'],
  cluster_stats_messages_received: ['cluster_messages_received_total', 'counter'],
};

/** Words in INFO that redis_exporter turns into numbers. */
const WORDS: Readonly<Record<string, number>> = { ok: 1, err: 0, fail: 0 };

/** Labels of `redis_instance_info`. */
const INSTANCE = [
  'role',
  'redis_version',
  'redis_build_id',
  'redis_mode',
  'os',
  'maxmemory_policy',
  'tcp_port',
  'run_id',
  'process_id',
];

export type InfoFieldMap = ReadonlyMap<string, string | number>;

export function isRedisField(name: string): boolean {
  return Object.hasOwn(FIELDS, name);
}

/** Metrics of the fields of INFO and CLUSTER INFO. `databases`: those without keys are shown as empty. */
export function redisMetrics(info: InfoFieldMap, databases: number): Metric[] {
  const metrics = [single('redis_up', 'gauge', 1)];
  for (const [field, [name, type, factor = 1]] of Object.entries(FIELDS)) {
    const value = info.get(field);
    if (value === undefined) continue;
    const number = WORDS[value] ?? Number(value);
    if (!Number.isNaN(number)) metrics.push(single(`redis_${name}`, type, number * factor));
  }
  const labels = Object.fromEntries(INSTANCE.map((name) => [name, String(info.get(name) ?? '')]));
  metrics.push({ name: 'redis_instance_info', type: 'gauge', samples: [{ value: 1, labels }] });
  const startSeconds = Number(info.get('server_time_usec')) / 1e6 - Number(info.get('uptime_in_seconds'));
  metrics.push(single('redis_start_time_seconds', 'gauge', Math.floor(startSeconds)));
  return [...metrics, ...keyMetrics(info, databases), ...errorMetrics(info)];
}

function keyMetrics(info: InfoFieldMap, databases: number): Metric[] {
  const keys: Sample[] = [];
  const expiring: Sample[] = [];
  const ttl: Sample[] = [];
  for (let database = 0; database < databases; database++) {
    const labels = { db: `db${database}` };
    const [, count = '0', expires = '0', ttlMs = '0'] =
      /^keys=(\d+),expires=(\d+),avg_ttl=(\d+)/.exec(String(info.get(labels.db) ?? '')) ?? [];
    keys.push({ value: Number(count), labels });
    expiring.push({ value: Number(expires), labels });
    if (ttlMs !== '0') ttl.push({ value: Number(ttlMs) / 1000, labels });
  }
  return [
    { name: 'redis_db_keys', type: 'gauge', samples: keys },
    { name: 'redis_db_keys_expiring', type: 'gauge', samples: expiring },
    { name: 'redis_db_avg_ttl_seconds', type: 'gauge', samples: ttl },
  ];
}

const ERROR_FIELD = 'errorstat_';

function errorMetrics(info: InfoFieldMap): Metric[] {
  const samples: Sample[] = [];
  for (const [field, value] of info) {
    if (!field.startsWith(ERROR_FIELD)) continue;
    samples.push({
      value: Number(String(value).replace('count=', '')),
      labels: { err: field.slice(ERROR_FIELD.length) },
    });
  }
  return [{ name: 'redis_errors_total', type: 'counter', samples }];
}
