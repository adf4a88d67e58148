/**
 * The sections of INFO. Fields have Redis's names where they apply; those without meaning here are left out unless a
 * tool needs them. `kvorum` and `engine` are additional sections.
 */

import { followerFields, sentOffset } from './follower-fields.ts';
import { MEMTABLES } from '../config/memory-budget.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { typeOf } from '../dispatch/client-list.ts';
import type { Client } from '../dispatch/client.ts';
import { humanBytes, type InfoFields, percent, secondsOf } from './info-format.ts';
import { topicKind } from '../dispatch/pubsub/pubsub-topics.ts';
import type { Server } from '../dispatch/server-state.ts';
import { modeFor } from './sentinel.ts';

const SECONDS_A_DAY = 86_400;
/** Redis's LRU clock: seconds, 24 bits. */
const LRU_CLOCK_MASK = 0xff_ffff;

export function serverFields(server: Server, client?: Client): InfoFields {
  const { config, machine, env } = server;
  const uptime = Math.floor((env.clock.wallMs() - server.startedMs) / 1000);
  return [
    ['redis_version', config.get('reported-redis-version')],
    ['redis_git_sha1', '00000000'],
    ['redis_git_dirty', 0],
    ['redis_build_id', '0'],
    ['redis_mode', modeFor(server, client)],
    ['os', machine.system],
    ['arch_bits', 64],
    ['monotonic_clock', 'libuv'],
    ['multiplexing_api', 'libuv'],
    ['process_id', machine.processId],
    ['process_supervised', machine.supervisor],
    ['run_id', server.runId],
    ['tcp_port', server.port],
    ['server_time_usec', server.wallClockUs.now()],
    ['uptime_in_seconds', uptime],
    ['uptime_in_days', Math.floor(uptime / SECONDS_A_DAY)],
    ['hz', config.get('hz')],
    ['configured_hz', config.get('hz')],
    ['lru_clock', Math.floor(env.clock.wallMs() / 1000) & LRU_CLOCK_MASK],
    ['executable', machine.executable],
    ['config_file', config.path ?? ''],
    ['io_threads_active', Number(env.ioThreads !== undefined)],
  ];
}

export function clientFields(server: Server): InfoFields {
  let longestInput = 0;
  let longestOutput = 0;
  let pubsub = 0;
  for (const client of server.clients.values()) {
    const counters = client.connection.counters();
    longestInput = Math.max(longestInput, counters.queryBuffer);
    longestOutput = Math.max(longestOutput, counters.outputBuffer + counters.outputMemory);
    if (typeOf(client) === 'pubsub') pubsub++;
  }
  return [
    ['connected_clients', server.clients.size],
    ['cluster_connections', 0],
    ['maxclients', server.config.get('maxclients')],
    ['client_recent_max_input_buffer', longestInput],
    ['client_recent_max_output_buffer', longestOutput],
    ['blocked_clients', server.pause.waiting + server.blocked.blockedCount],
    ['tracking_clients', server.tracking.clients.size],
    ['pubsub_clients', pubsub],
    ['clients_in_timeout_table', server.blocked.timed],
  ];
}

export function memoryFields(server: Server): InfoFields {
  const { machine, config, eviction } = server;
  const { residentBytes, heapBytes, heapTotalBytes, externalBytes } = machine.memory();
  const used = heapBytes + externalBytes;
  // Clients and dashboards compare `used_memory` with `maxmemory`.
  const bounded = eviction.isOn ? eviction.storedBytes : used;
  const peak = server.stats.notePeakMemory(bounded);
  const maxmemory = config.get('maxmemory');
  return [
    ['used_memory', bounded],
    ['used_memory_human', humanBytes(bounded)],
    ['used_memory_rss', residentBytes],
    ['used_memory_rss_human', humanBytes(residentBytes)],
    ['used_memory_peak', peak],
    ['used_memory_peak_human', humanBytes(peak)],
    ['used_memory_peak_perc', percent(bounded, peak)],
    ['used_memory_overhead', heapBytes],
    ['used_memory_startup', 0],
    ['used_memory_dataset', externalBytes],
    ['used_memory_dataset_perc', percent(externalBytes, used)],
    ['allocator_allocated', used],
    ['allocator_active', heapTotalBytes + externalBytes],
    ['allocator_resident', residentBytes],
    ['allocator_frag_ratio', ratio(heapTotalBytes + externalBytes, used)],
    ['allocator_frag_bytes', heapTotalBytes + externalBytes - used],
    ['allocator_rss_ratio', ratio(residentBytes, heapTotalBytes + externalBytes)],
    ['allocator_rss_bytes', residentBytes - heapTotalBytes - externalBytes],
    ['rss_overhead_ratio', '1.00'],
    ['rss_overhead_bytes', 0],
    ['total_system_memory', machine.totalMemoryBytes],
    ['total_system_memory_human', humanBytes(machine.totalMemoryBytes)],
    // Scripts live in the heap of the process.
    ['used_memory_vm_eval', 0],
    ['used_memory_vm_functions', 0],
    ['used_memory_vm_total', 0],
    ['used_memory_vm_total_human', humanBytes(0)],
    ['used_memory_lua', 0],
    ['used_memory_lua_human', humanBytes(0)],
    ['used_memory_scripts_eval', server.scripts.bytes],
    ['used_memory_scripts', server.scripts.bytes],
    ['used_memory_scripts_human', humanBytes(server.scripts.bytes)],
    ['number_of_cached_scripts', server.scripts.count],
    ['number_of_functions', server.functions.count],
    ['number_of_libraries', server.functions.libraryCount],
    ['maxmemory', maxmemory],
    ['maxmemory_human', humanBytes(maxmemory)],
    ['maxmemory_policy', config.get('maxmemory-policy')],
    ['mem_fragmentation_ratio', ratio(residentBytes, used)],
    ['mem_fragmentation_bytes', residentBytes - used],
    ['mem_not_counted_for_evict', 0],
    ['mem_replication_backlog', 0],
    ['mem_total_replication_buffers', 0],
    ['mem_clients_slaves', 0],
    ['mem_clients_normal', clientMemory(server)],
    ['mem_cluster_links', 0],
    ['mem_aof_buffer', 0],
    ['mem_allocator', machine.runtime.replace(' ', '-')],
    ['active_defrag_running', 0],
    ['lazyfree_pending_objects', 0],
    ['lazyfreed_objects', 0],
    ...budgetFields(server),
    ...evictionFields(server),
  ];
}

export function evictionFields({ eviction }: Server): InfoFields {
  return [
    ['eviction_enabled', Number(eviction.isOn)],
    ['eviction_stored_bytes', eviction.storedBytes],
    ['eviction_counting', Number(eviction.isCounting)],
    ['eviction_refusing_writes', Number(eviction.isFull)],
  ];
}

export function budgetFields({ memoryPlan }: Server): InfoFields {
  return [
    ['memory_budget_bytes', memoryPlan.budgetBytes],
    ['memory_budget_runtime_bytes', memoryPlan.runtimeBytes],
    ['memory_budget_memtables_bytes', MEMTABLES * memoryPlan.memtableBytes],
    ['memory_budget_block_cache_bytes', memoryPlan.blockCacheBytes],
    ['memory_budget_index_cache_bytes', memoryPlan.indexCacheBytes],
    ['memory_budget_requests_bytes', memoryPlan.requestBytes],
    ['memory_budget_other_caches_bytes', memoryPlan.otherCacheBytes],
  ];
}

function ratio(bytes: number, of: number): string {
  return of === 0 ? '0.00' : (bytes / of).toFixed(2);
}

export function clientMemory(server: Server): number {
  let bytes = 0;
  for (const client of server.clients.values()) {
    const counters = client.connection.counters();
    bytes += counters.queryBuffer + counters.queryBufferFree + counters.outputBuffer + counters.outputMemory;
  }
  return bytes;
}

export function persistenceFields(server: Server): InfoFields {
  const isFailing = server.keyspace.store.isFull || server.keyspace.store.refusal !== undefined;
  const { saves } = server;
  const { save, rewrite } = saves;
  const nowUs = server.env.clock.monotonicUs();
  return [
    ['loading', Number(server.restore?.isOn === true)],
    ['async_loading', 0],
    ['current_cow_peak', 0],
    ['current_cow_size', 0],
    ['current_cow_size_age', 0],
    ['current_fork_perc', '0.00'],
    ['current_save_keys_processed', 0],
    ['current_save_keys_total', 0],
    ['rdb_changes_since_last_save', saves.changesSinceLastSave],
    ['rdb_bgsave_in_progress', save.isRunning ? 1 : 0],
    ['rdb_last_save_time', Math.floor(saves.lastSaveMs / 1000)],
    ['rdb_last_bgsave_status', save.isLastGood ? 'ok' : 'err'],
    ['rdb_last_bgsave_time_sec', save.lastSeconds],
    ['rdb_current_bgsave_time_sec', save.secondsSoFar(nowUs)],
    ['rdb_saves', saves.count],
    ['rdb_last_cow_size', 0],
    ['rdb_last_load_keys_expired', 0],
    ['rdb_last_load_keys_loaded', 0],
    ['aof_enabled', 1],
    ['aof_rewrite_in_progress', rewrite.isRunning ? 1 : 0],
    ['aof_rewrite_scheduled', 0],
    ['aof_last_rewrite_time_sec', rewrite.lastSeconds],
    ['aof_current_rewrite_time_sec', rewrite.secondsSoFar(nowUs)],
    ['aof_last_bgrewrite_status', rewrite.isLastGood ? 'ok' : 'err'],
    ['aof_last_write_status', isFailing ? 'err' : 'ok'],
    ['aof_last_cow_size', 0],
    ['module_fork_in_progress', 0],
    ['module_fork_last_cow_size', 0],
    ['aof_pending_bio_fsync', 0],
    ['aof_delayed_fsync', 0],
    ['last_checkpoint', saves.lastCheckpoint],
  ];
}

export function statFields(server: Server): InfoFields {
  const { keyspace } = server;
  const { traffic } = server.stats;
  return [
    ['total_connections_received', traffic.connectionsReceived],
    ['total_commands_processed', server.stats.commandsRun],
    ['instantaneous_ops_per_sec', Math.round(server.stats.opsRate.perSecond)],
    ['total_net_input_bytes', traffic.bytesIn],
    ['total_net_output_bytes', traffic.bytesOut],
    ['total_net_repl_input_bytes', 0],
    ['total_net_repl_output_bytes', server.followers?.counts.sentBytes ?? 0],
    ['instantaneous_input_kbps', (server.stats.inputRate.perSecond / 1024).toFixed(2)],
    ['instantaneous_output_kbps', (server.stats.outputRate.perSecond / 1024).toFixed(2)],
    ['instantaneous_input_repl_kbps', '0.00'],
    ['instantaneous_output_repl_kbps', '0.00'],
    ['rejected_connections', traffic.connectionsRejected],
    ['sync_full', server.followers?.counts.copies ?? 0],
    ['sync_partial_ok', server.followers?.counts.resumed ?? 0],
    ['sync_partial_err', server.followers?.counts.notResumed ?? 0],
    ['expired_keys', keyspace.expiredRows],
    ['expired_subkeys', keyspace.expiredFields],
    ['expired_stale_perc', '0.00'],
    ['expired_time_cap_reached_count', 0],
    ['expire_cycle_cpu_milliseconds', Math.round(keyspace.sweptUs / 1000)],
    ['evicted_keys', server.eviction.evictedKeys],
    ['evicted_clients', 0],
    ['total_eviction_exceeded_time', server.eviction.exceededMs.total],
    ['current_eviction_exceeded_time', server.eviction.exceededMs.current],
    ['keyspace_hits', server.stats.keyspaceHits],
    ['keyspace_misses', server.stats.keyspaceMisses],
    ['pubsub_channels', server.pubsub.topics.count(topicKind.CHANNEL)],
    ['pubsub_patterns', server.pubsub.topics.count(topicKind.PATTERN)],
    ['pubsubshard_channels', server.pubsub.topics.count(topicKind.SHARD)],
    ['latest_fork_usec', 0],
    ['total_forks', 0],
    ['migrate_cached_sockets', 0],
    ['slave_expires_tracked_keys', 0],
    ['active_defrag_hits', 0],
    ['active_defrag_misses', 0],
    ['active_defrag_key_hits', 0],
    ['active_defrag_key_misses', 0],
    ['total_active_defrag_time', 0],
    ['current_active_defrag_time', 0],
    ['tracking_total_keys', server.tracking.keyCount],
    ['tracking_total_items', server.tracking.items],
    ['tracking_total_prefixes', server.tracking.prefixCount],
    ['unexpected_error_replies', 0],
    ['total_error_replies', server.stats.errors.total],
    // Every payload of RESTORE is checked as a whole.
    ['dump_payload_sanitizations', server.stats.commands.callsOf('restore')],
    ['total_reads_processed', traffic.reads],
    ['total_writes_processed', traffic.writes],
    // If there are I/O threads, they serve all connections.
    ['io_threaded_reads_processed', server.env.ioThreads === undefined ? 0 : traffic.reads],
    ['io_threaded_writes_processed', server.env.ioThreads === undefined ? 0 : traffic.writes],
    ['client_limit_disconnections', traffic.closedByLimit],
    ['protocol_errors', traffic.protocolErrors],
  ];
}

export function replicationFields(server: Server): InfoFields {
  const followers = server.followers?.list() ?? [];
  return [
    ...(server.transfer?.fields() ?? [['role', 'master'] as const]),
    ...followerFields(followers),
    ['master_failover_state', 'no-failover'],
    ['master_replid', server.runId],
    ['master_replid2', '0'.repeat(40)],
    ['master_repl_offset', sentOffset(followers)],
    ['second_repl_offset', -1],
    ['repl_backlog_active', 0],
    ['repl_backlog_size', 0],
    ['repl_backlog_first_byte_offset', 0],
    ['repl_backlog_histlen', 0],
  ];
}

export function cpuFields(server: Server): InfoFields {
  const { userUs, systemUs } = server.machine.cpu();
  const main = server.machine.mainThreadCpu();
  return [
    ['used_cpu_sys', secondsOf(systemUs)],
    ['used_cpu_user', secondsOf(userUs)],
    ['used_cpu_sys_children', secondsOf(0)],
    ['used_cpu_user_children', secondsOf(0)],
    ...(main === undefined
      ? []
      : [
          ['used_cpu_sys_main_thread', secondsOf(main.systemUs)] as const,
          ['used_cpu_user_main_thread', secondsOf(main.userUs)] as const,
        ]),
  ];
}

export function commandStatFields(server: Server): InfoFields {
  return [...server.stats.commands.all()]
    .filter((stat) => stat.calls > 0 || stat.rejected > 0)
    .map((stat) => {
      const mean = stat.calls === 0 ? 0 : stat.totalUs / stat.calls;
      const times = `calls=${stat.calls},usec=${stat.totalUs},usec_per_call=${mean.toFixed(2)}`;
      return [`cmdstat_${stat.name}`, `${times},rejected_calls=${stat.rejected},failed_calls=${stat.failed}`];
    });
}

export function errorStatFields(server: Server): InfoFields {
  return [...server.stats.errors.entries()]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([code, count]) => [`errorstat_${code}`, `count=${count}`]);
}

export function latencyStatFields(server: Server): InfoFields {
  const percentiles = server.config.get('latency-tracking-info-percentiles');
  return [...server.stats.commands.all()]
    .filter((stat) => stat.hasTimes)
    .map((stat) => {
      const shown = percentiles.map((one) => `p${one}=${stat.percentileUs(one).toFixed(3)}`);
      return [`latency_percentiles_usec_${stat.name}`, shown.join(',')];
    });
}

/** `covers`: the slots to count, for a client at a shard port. By default, all rows of this node. */
export function keyspaceFields({ keyspace, settings, env }: Server, covers?: (slot: number) => boolean): InfoFields {
  const fields: [string, string][] = [];
  const slots = covers === undefined ? [] : Array.from({ length: SLOT_COUNT }, (_, slot) => slot).filter(covers);
  for (let database = 0; database < settings.databases; database++) {
    const physical = keyspace.physicalDatabase(database);
    const size = keyspace.size(physical);
    let keys = size;
    if (covers !== undefined && keys > 0) {
      keys = slots.reduce((sum, slot) => sum + keyspace.sizeOfSlot(database, slot), 0);
    }
    if (keys === 0) continue;
    const { expires, meanTtlMs } = keyspace.expiring(physical, env.clock.wallMs());
    const shown = Math.round((expires * keys) / size);
    fields.push([`db${database}`, `keys=${keys},expires=${shown},avg_ttl=${meanTtlMs}`]);
  }
  return fields;
}

export function kvorumFields(server: Server): InfoFields {
  return [
    ['kvorum_version', server.version],
    ['node_id', server.nodeId],
    ['runtime', server.machine.runtime],
    ['koffi_loaded', Number(server.machine.koffiError === undefined)],
    ['koffi_error', server.machine.koffiError ?? ''],
    ['stored_features', server.keyspace.features.names.join(',')],
    ['appendfsync', server.config.get('appendfsync')],
    ['writes_refused', server.keyspace.store.isFull ? 'disk-full' : (server.keyspace.store.refusal?.code ?? 'no')],
    ['write_delay_ms', server.keyspace.store.writeDelayMs],
    ['admission_waiting_clients', server.stats.traffic.admission?.waiting ?? 0],
    ['admission_commands_in_flight', server.stats.traffic.admission?.inFlight ?? 0],
    ['admission_window', server.stats.traffic.admission?.window ?? 0],
    ['admission_waits', server.stats.traffic.admissionWaits],
    ['admission_refused_commands', server.stats.traffic.commandsShed],
    ['disk_free_bytes', server.env.disk.freeBytes(server.config.get('dir'))],
    ['last_backup_time', Math.floor(server.backups.lastMs / 1000)],
    ['hottest_key_share', server.hotKeys.hottestShare.toFixed(3)],
  ];
}

/** Counters of commands on rows in the cluster; none outside of a cluster. */
export function coordinationFields(server: Server): InfoFields {
  const metrics = server.rows?.metrics() ?? {};
  return Object.entries(metrics).map(([name, value]) => [
    name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
    value,
  ]);
}

export function engineFields(server: Server): InfoFields {
  return Object.entries(server.keyspace.store.metrics());
}
