/** Applications that read from the replicas of a Sentinel, and clients that check whether a port is a Sentinel's. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis-5';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient, type Word } from '../support/raw-client.ts';

let cluster: ClusterProcess;
let sentinelPort: number;

before(async () => {
  sentinelPort = await freePort();
  cluster = await startCluster({ nodes: 2 });
  await cluster.add(['--sentinel-port', String(sentinelPort)]);
  await cluster.settle(3);
});
after(() => cluster.stop());

async function ask(port: number, ...words: readonly Word[]): Promise<unknown> {
  const client = await RawClient.connect({ port });
  try {
    return await client.call(...words);
  } finally {
    await client.close();
  }
}

test('the master and its replicas are all nodes, each once', async () => {
  const client = await RawClient.connect({ port: sentinelPort });
  const [, master] = (await client.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) as string[];
  const replicas = (await client.call('SENTINEL', 'REPLICAS', 'mymaster')) as string[][];
  await client.close();
  const field = (name: string): unknown[] => replicas.map((words) => words[words.indexOf(name) + 1]);
  assert.deepEqual(field('flags'), ['slave', 'slave']);
  assert.deepEqual(new Set([master, ...field('port')]), new Set(cluster.nodes.map(({ port }) => String(port))));
});

test('ioredis with role "slave" connects and reads', { timeout: 60_000 }, async (context) => {
  await ask(cluster.node(0).port, 'SET', 'k', 'v');
  const sentinels = [{ host: '127.0.0.1', port: cluster.node(0).port }];
  const options = { sentinels, name: 'mymaster', role: 'slave' as const, connectionName: 'reader' };
  const [six, five] = [new Redis(options), new Redis5(options)];
  context.after(() => [six, five].forEach((client) => client.disconnect()));
  assert.deepEqual([await six.get('k'), await five.get('k')], ['v', 'v']);
  assert.match(await six.info(), /^role:master\r$/m, 'only the check in the handshake lacks the role');
});

test('INFO, HELLO and ROLE say "sentinel" at sentinel-port, and only there', async () => {
  const info = String(await ask(sentinelPort, 'INFO'));
  assert.match(info, /^redis_mode:sentinel\r$/m);
  assert.match(info, /^master0:name=mymaster,status=ok,address=127\.0\.0\.1:\d+,slaves=2,sentinels=3\r$/m);
  assert.deepEqual(await ask(sentinelPort, 'ROLE'), ['sentinel', ['mymaster']]);
  assert.match(String(await ask(sentinelPort, 'HELLO')), /mode,sentinel,modules/);
  const { port } = cluster.node(2);
  assert.doesNotMatch(String(await ask(port, 'INFO')), /sentinel/i);
  assert.deepEqual(await ask(port, 'ROLE'), ['master', 0, []]);
});
