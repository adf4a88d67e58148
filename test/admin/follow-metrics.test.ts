/** The metrics of a node that follows another server. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { expositionOf } from '../../src/admin/metrics/exposition.ts';
import { followMetrics } from '../../src/admin/metrics/follow-metrics.ts';

function samplesOf(info: Readonly<Record<string, string | number>>): string[] {
  const text = expositionOf(followMetrics(new Map(Object.entries(info))));
  return text.split('\n').filter((line) => /^[a-z]/.test(line));
}

test('progress, lag and the error of a stopped link are metrics', () => {
  assert.deepEqual(samplesOf({ role: 'master' }), []);
  const source = { role: 'slave', master_host: 's', master_port: 2 };
  assert.deepEqual(samplesOf({ ...source, master_link_status: 'up', lag_bytes: 70, lag_seconds: 3 }), [
    'redis_master_link_up{master_host="s",master_port="2"} 1',
    'kvorum_follow_lag_bytes 70',
    'kvorum_follow_lag_seconds 3',
  ]);
  const stopped = { master_link_stopped: 1, master_link_error: 'key "k" failed', master_sync_read_bytes: 9 };
  assert.deepEqual(samplesOf({ ...source, master_link_status: 'down', ...stopped }), [
    'redis_master_link_up{master_host="s",master_port="2"} 0',
    'kvorum_follow_stopped 1',
    'kvorum_follow_sync_received_bytes 9',
    String.raw`kvorum_follow_error{error="key \"k\" failed"} 1`,
  ]);
});
