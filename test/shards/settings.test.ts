import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Config } from '../../src/config/config.ts';
import { countShards } from '../../src/config/shard-options.ts';
import { cpuLimit } from '../../src/env/cores.ts';
import { NodeDisk } from '../../src/env/disk.ts';
import { checkShards } from '../../src/cli/shards/shard-config.ts';

const configOf = (line: string): Config => Config.load(new NodeDisk(), { args: line.split(' ') });

test('the CPU limit is the lowest of the cgroup and its ancestors', () => {
  const limitOf = (files: Readonly<Record<string, string>>): number => cpuLimit((path) => files[path] ?? '');
  const v2 = { '/proc/self/cgroup': '0::/a/b\n', '/sys/fs/cgroup/a/b/cpu.max': 'max 100000\n' };
  assert.equal(limitOf(v2), Infinity);
  assert.equal(limitOf({ ...v2, '/sys/fs/cgroup/a/cpu.max': '250000 100000\n' }), 2.5);
  const v1 = { '/proc/self/cgroup': '3:cpu,cpuacct:/docker/1\n', '/sys/fs/cgroup/cpu/cpu.cfs_period_us': '100000\n' };
  assert.equal(limitOf({ ...v1, '/sys/fs/cgroup/cpu/cpu.cfs_quota_us': '-1\n' }), Infinity);
  assert.equal(limitOf({ ...v1, '/sys/fs/cgroup/cpu/cpu.cfs_quota_us': '400000\n' }), 4);
});

test('auto counts whole cores, as far as the memory suffices', () => {
  const auto = configOf('--shards auto').get('shards');
  assert.equal(countShards(auto, { cores: 2.5, memoryBytes: 2 ** 34 }), 2);
  assert.equal(countShards(auto, { cores: 0.5, memoryBytes: 2 ** 34 }), 1);
  assert.equal(countShards(auto, { cores: 32, memoryBytes: 2 ** 30 }), 4);
});

test('shards are refused without enough ports or memory', () => {
  checkShards(configOf('--port 6379 --tls-port 6380'), 64);
  assert.throws(() => checkShards(configOf('--memory-budget 400mb'), 4), /each shard gets an equal part/);
  assert.throws(() => checkShards(configOf('--cluster-shard-port 0'), 2), /each shard needs a port of its own/);
  assert.throws(() => checkShards(configOf('--metrics-port 11380'), 2), /11379 to 11380, which overlap metrics-port/);
});
