/** Three nodes: data comes in by a file and by REPLICAOF, and clients that look for a Sentinel find a node. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { after, before, test } from 'node:test';

import { Redis } from 'ioredis';
import { createSentinel } from 'redis';

import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { needs, PYTHON } from '../support/programs.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { runProgram, startRedis } from '../support/redis-process.ts';
import { RespNullArray } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';

let cluster: ClusterProcess;
let redis: ServerProcess;
let sentinelPort: number;

before(async () => {
  sentinelPort = await freePort();
  cluster = await startCluster({ nodes: 2 });
  await cluster.add(['--sentinel-port', String(sentinelPort)]);
  await cluster.settle(3);
});
after(() => cluster.stop());

/** Every type, packed and not. */
const DATA: readonly (readonly Word[])[] = [
  ['SET', 'text', 'value'],
  ['SET', 'number', -12],
  ['SET', 'bytes', Buffer.from([0, 255, 13, 10])],
  ['SET', 'expiring', 'value', 'PXAT', 4_102_444_800_000],
  ['SETBIT', 'bits', 1000, 1],
  ['PFADD', 'hyperloglog', 'a', 'b', 'c'],
  ['RPUSH', 'list', 'a', 1, -70_000, ''],
  ['SADD', 'integers', 1, 2, 3],
  ['SADD', 'set', 'a', 'b', 3],
  ['HSET', 'hash', 'f', 'v', 'g', 2],
  ['ZADD', 'sorted', 1.5, 'a', '-inf', 'b', 3, 'c'],
  ['GEOADD', 'places', 13.361389, 38.115556, 'Palermo'],
  ['XADD', 'stream', '1-1', 'a', 'b'],
  ['XADD', 'stream', '2-1', 'a', 'c', 'd', 'e'],
  ['XADD', 'stream', '3-1', 'a', 'd'],
  ['XDEL', 'stream', '2-1'],
  ['XGROUP', 'CREATE', 'stream', 'g', 0],
  ['XREADGROUP', 'GROUP', 'g', 'alice', 'COUNT', 1, 'STREAMS', 'stream', '>'],
  [
    'EVAL',
    `for i = 1, 1000 do
       redis.call('rpush', 'long list', 'element ' .. i)
       redis.call('sadd', 'long set', 'member ' .. i)
       redis.call('hset', 'long hash', 'field ' .. i, i)
       redis.call('zadd', 'long sorted', i / 2, 'member ' .. i)
       redis.call('xadd', 'long stream', i .. '-0', 'n', i)
     end
     redis.call('set', 'long text', string.rep('abc', 50000))`,
    0,
  ],
  ['SELECT', 4],
  ['SET', 'elsewhere', 1],
];

async function same(server: ServerProcess): Promise<void> {
  const words = [KVORUM_MAIN, 'compare', `:${redis.port}`, `:${server.port}`];
  const { code, stdout, stderr } = await runProgram(process.execPath, words);
  assert.equal(code, 0, stdout + stderr);
  assert.match(stdout, /\n20 keys compared, 0 differ\n$/);
}

test('every type arrives by a file, and by REPLICAOF', needs('redis-server'), async (context) => {
  redis = await startRedis();
  context.after(() => redis.stop());
  const source = await RawClient.connect({ port: redis.port });
  for (const command of DATA) await source.call(...command);
  await source.call('SAVE');
  const target = `127.0.0.1:${cluster.node(1).port}`;
  const words = [KVORUM_MAIN, 'import', join(redis.directory, 'dump.rdb'), '--to', target];
  const { code, stdout, stderr } = await runProgram(process.execPath, words);
  assert.equal(code, 0, stdout + stderr);
  await same(cluster.node(2));

  const client = await RawClient.connect({ port: cluster.node(0).port });
  await client.call('FLUSHALL');
  await client.call('REPLICAOF', '127.0.0.1', redis.port);
  for (let state = ''; !state.includes('master_link_status:up');) {
    await new Promise((resolve) => setTimeout(resolve, 100));
    state = String(await client.call('INFO', 'replication'));
  }
  await same(cluster.node(1));
  await client.call('REPLICAOF', 'NO', 'ONE');
  await Promise.all([source.close(), client.close()]);
});

test('clients that ask a Sentinel are all sent to one node', async () => {
  const at = { host: '127.0.0.1', port: sentinelPort };
  const ports = new Set<string>();
  for (let i = 0; i < 6; i++) {
    const client = new Redis({ sentinels: [at], name: 'mymaster' });
    ports.add(/^tcp_port:(\d+)/m.exec(await client.info('server'))?.[1] ?? '');
    client.disconnect();
  }
  assert.equal(ports.size, 1, [...ports].join(' '));
  const sentinel = createSentinel({ name: 'mymaster', sentinelRootNodes: [at] });
  sentinel.on('error', () => undefined);
  await sentinel.connect();
  await sentinel.set('by', 'sentinel');
  assert.equal(await sentinel.get('by'), 'sentinel');
  await sentinel.close();
});

test('redis-py finds a node through the Sentinel port', needs('redis-py'), () => {
  const script = `
from redis.sentinel import Sentinel
master = Sentinel([('127.0.0.1', ${sentinelPort})], socket_timeout=20).master_for('mymaster', socket_timeout=20)
master.set('by', 'redis-py')
print(master.get('by').decode())`;
  const python = spawnSync(PYTHON, ['-c', script], { encoding: 'utf8' });
  assert.equal(python.stdout, 'redis-py\n', python.stderr);
});

test('a node alone answers as a Sentinel too, and says which names it does not know', async () => {
  const server = await startKvorum({});
  const client = await RawClient.connect({ port: server.port });
  assert.deepEqual(await client.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster'), [
    '127.0.0.1',
    String(server.port),
  ]);
  const other = await client.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'other');
  assert.ok(other instanceof RespNullArray);
  await client.close();
  await server.stop();
});
