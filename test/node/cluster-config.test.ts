import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CLUSTER_ID_RANDOM_BYTES, hasShardPorts, newClusterId } from '../../src/cluster/cluster-id.ts';
import { aboutOf } from '../../src/cluster/membership.ts';
import { portWords, portsOf } from '../../src/cluster/member-ports.ts';
import { Config } from '../../src/config/config.ts';
import { shardPortsOf, advertisedPorts } from '../../src/kernel/cluster-config.ts';
import { MemoryDisk } from '../support/memory-disk.ts';

const NEW = newClusterId(new Uint8Array(CLUSTER_ID_RANDOM_BYTES));
const OLD = '4307d17d8db0816a715fc610a6ccadd1';

/** What a node with these flags tells of its ports: plain, TLS, shard, shard with TLS. */
function told(flags: string, clusterId: string | undefined = NEW, mayGuess = true): readonly number[] {
  const config = Config.load(new MemoryDisk(), { args: flags.split(' ') });
  const { plain, tls, shard, shardTls } = advertisedPorts(config, shardPortsOf(config), clusterId, () => mayGuess);
  return [plain, tls, shard, shardTls];
}

void test('shard ports: 5000 above those of clients, unless configured', () => {
  assert.deepEqual(told('--port 6379'), [6379, 0, 11379, 0]);
  assert.deepEqual(told('--port 6379 --tls-port 6380'), [6379, 6380, 11379, 11380]);
  assert.deepEqual(told('--port 0 --tls-port 6379'), [0, 6379, 0, 11379]);
  assert.deepEqual(told('--port 6379 --cluster-shard-port 7777'), [6379, 0, 7777, 0]);
  assert.deepEqual(told('--port 6379 --cluster-shard-port 0'), [6379, 0, 0, 0]);
  assert.deepEqual(told('--port 62000 --cluster-port 1'), [62000, 0, 0, 0]);
});

void test('nobody is sent to a port that may be closed: mapped ports, clusters older than shard ports', () => {
  assert.deepEqual(told('--port 6379 --cluster-announce-port 7001'), [7001, 0, 0, 0]);
  const mapped = '--port 6379 --cluster-announce-port 7001 --cluster-announce-shard-port 7002';
  assert.deepEqual(told(mapped), [7001, 0, 7002, 0]);
  assert.deepEqual(told('--port 6379 --tls-port 6380 --cluster-announce-tls-port 1'), [6379, 1, 11379, 0]);
  assert.deepEqual(told('--port 6379', NEW, false), [6379, 0, 0, 0]);
  assert.deepEqual(told('--port 6379 --cluster-shard-port 11379', NEW, false), [6379, 0, 11379, 0]);
  assert.deepEqual(told('--port 6379', OLD), [6379, 0, 0, 0]);
  assert.deepEqual(told('--port 6379 --cluster-shard-port 11379', OLD), [6379, 0, 11379, 0]);
  assert.deepEqual(told('--port 6379 --cluster-announce-shard-port 99', OLD), [6379, 0, 99, 0]);
});

void test('an id tells whether the cluster is as old as shard ports', () => {
  assert.match(NEW, /^[0-9a-f]{32}$/);
  assert.deepEqual([hasShardPorts(NEW), hasShardPorts(OLD)], [true, false]);
});

void test('ports in what a member tells of itself; a member of an earlier release tells none', () => {
  const ports = { plain: 6379, tls: 0, shard: 11379, shardTls: 65535 };
  assert.deepEqual(aboutOf(`epoch=3 version=0.2.0 since=5 ${portWords(ports)}`), { epoch: 3, version: '0.2.0', ports });
  assert.deepEqual(aboutOf('epoch=3 version=0.1.0 since=5'), { epoch: 3, version: '0.1.0' });
  const words = (shard: string): Map<string, string> =>
    new Map([
      ['ports', '1/2'],
      ['shard', shard],
    ]);
  for (const wrong of ['', '1', '1/', '1/2/3', '1/65536', '-1/2', 'a/b']) {
    assert.equal(portsOf(words(wrong)), undefined, wrong);
  }
});
