/** The link to the source of REPLICAOF: its state, the progress of a copy, and the lag. */

import { type Metric, single } from './exposition.ts';
import type { InfoFieldMap } from './redis-metrics.ts';

/** Field of INFO → name of the gauge and its help. The names that begin with `redis_` are those of redis_exporter. */
const GAUGES: Readonly<Record<string, readonly [name: string, help: string]>> = {
  master_sync_in_progress: ['redis_master_sync_in_progress', '1: the source is being copied'],
  master_last_io_seconds_ago: ['redis_master_last_io_seconds_ago', 'time since the source last sent data'],
  slave_repl_offset: ['redis_slave_repl_offset', 'applied offsets, added up over all masters of the source'],
  master_link_stopped: ['kvorum_follow_stopped', '1: a command or key of the source could not be applied'],
  master_sync_total_bytes: ['kvorum_follow_sync_size_bytes', 'size of the initial copy; 0: not known yet'],
  master_sync_read_bytes: ['kvorum_follow_sync_received_bytes', 'part of the copy that has been received'],
  master_sync_loaded_bytes: ['kvorum_follow_sync_loaded_bytes', 'part of the copy that has been loaded'],
  master_sync_seconds_left: ['kvorum_follow_sync_left_seconds', 'estimated time to load the rest; -1: not known'],
  lag_bytes: ['kvorum_follow_lag_bytes', 'received from the source and not yet applied'],
  lag_seconds: ['kvorum_follow_lag_seconds', 'age of the oldest data that is received but not yet applied'],
  lag_keys: ['kvorum_follow_lag_keys', 'keys of moved slots that still have to be read from the source'],
  rounds: ['kvorum_follow_rounds', 'completed scans of a source that refuses PSYNC'],
  round_seconds: ['kvorum_follow_round_seconds', 'duration of the last scan of the source'],
};

/** Returns no metrics if the node follows no server. */
export function followMetrics(info: InfoFieldMap): Metric[] {
  if (info.get('role') !== 'slave') return [];
  const labels = { master_host: String(info.get('master_host')), master_port: String(info.get('master_port')) };
  const isUp = info.get('master_link_status') === 'up';
  const metrics: Metric[] = [
    { name: 'redis_master_link_up', type: 'gauge', samples: [{ value: Number(isUp), labels }] },
  ];
  for (const [field, [name, help]] of Object.entries(GAUGES)) {
    if (info.has(field)) metrics.push(single(name, 'gauge', Number(info.get(field)), help));
  }
  const error = info.get('master_link_error');
  if (error !== undefined) {
    const samples = [{ value: 1, labels: { error: String(error) } }];
    metrics.push({ name: 'kvorum_follow_error', type: 'gauge', help: 'why the link is down', samples });
  }
  return metrics;
}
