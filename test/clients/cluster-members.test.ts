/** Members come and go on real processes, as CLUSTER and KV.MEMBERS show it and as cluster-aware clients live with it. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from 'ioredis';
import { SHARD_PORT_OFFSET } from '../../src/config/cluster-options.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';

let cluster: ClusterProcess;

before(async () => {
  cluster = await startCluster({ nodes: 3 });
});
after(() => cluster.stop());

async function callAt(node: number, ...words: readonly string[]): Promise<unknown> {
  const client = await RawClient.connect({ port: cluster.node(node).port });
  try {
    return await client.call(...words);
  } finally {
    await client.close();
  }
}

async function textAt(node: number, ...words: readonly string[]): Promise<string> {
  return textOf(await callAt(node, ...words));
}

/** The answer as text; of an error, its message. */
function textOf(answer: unknown): string {
  if (answer instanceof RespError) return answer.message;
  return answer instanceof RespSimple ? answer.text : String(answer);
}

/** Where clients of Redis Cluster are sent. */
function shardPort(node: number): number {
  return cluster.node(node).port + SHARD_PORT_OFFSET;
}

type Slots = readonly [from: number, to: number, ...nodes: (readonly [host: string, port: number])[]][];

async function checkAllTellTheSame(): Promise<void> {
  const seen = new Set<string>();
  for (let node = 0; node < 3; node++) {
    let next = 0;
    const ports = new Set<number>();
    for (const [from, to, ...nodes] of (await callAt(node, 'CLUSTER', 'SLOTS')) as Slots) {
      assert.equal(from, next);
      assert.equal(nodes.length, 1);
      for (const [host, port] of nodes) {
        assert.equal(host, '127.0.0.1');
        ports.add(port);
      }
      next = to + 1;
    }
    assert.equal(next, 16_384);
    assert.deepEqual(ports, new Set([0, 1, 2].map(shardPort)));
    const nodes = await textAt(node, 'CLUSTER', 'NODES');
    assert.equal(nodes.split('\n').filter((line) => line.includes(' connected ')).length, 3);
    seen.add(nodes.replaceAll('myself,', ''));
    assert.match(await textAt(node, 'CLUSTER', 'INFO'), /cluster_state:ok\r\n.*cluster_known_nodes:3\r\n/s);
    assert.equal(((await callAt(node, 'KV.MEMBERS')) as unknown[]).length, 3);
    assert.ok(((await callAt(node, 'CLUSTER', 'SHARDS')) as unknown[]).length >= 3);
  }
  assert.equal(seen.size, 1);
}

test('CLUSTER and KV.MEMBERS tell of all three, the same at each node', () => eventually(checkAllTellTheSame));

test('CLUSTER MEET of a member that is there, this node too, changes nothing and is no error', async () => {
  for (const node of [0, 1]) {
    await eventually(async () =>
      assert.equal(await textAt(0, 'CLUSTER', 'MEET', '127.0.0.1', String(cluster.node(node).port)), 'OK'),
    );
  }
});

test('a node that is not let in yet sends cluster-aware clients on to the next, and claims no slots', async () => {
  const busPort = await freePort();
  const flags = ['--cluster-port', String(busPort), '--join', '127.0.0.1:1'];
  const waiting = await startKvorum({ flags });
  const { port } = waiting;
  const client = await RawClient.connect({ port });
  try {
    for (const words of [['CLUSTER', 'SLOTS'], ['CLUSTER', 'SHARDS'], ['KV.MEMBERS'], ['GET', 'k']]) {
      assert.match(textOf(await client.call(...words)), /CLUSTERDOWN this node has not joined/, words.join(' '));
    }
    assert.match(textOf(await client.call('KV.CHANGES', 'START')), /TRYAGAIN this node does not have/);
    assert.match(String(await client.call('CLUSTER', 'NODES')), / connected\n$/);
    assert.match(String(await client.call('CLUSTER', 'INFO')), /cluster_state:fail\r\ncluster_slots_assigned:0\r\n/);
  } finally {
    await client.close();
    await waiting.stop();
  }
  const alone = await startKvorum({ flags: ['--cluster-port', String(busPort), '--cluster-enabled', 'yes'] });
  const other = await RawClient.connect({ port: alone.port });
  try {
    const line = String(await other.call('CLUSTER', 'NODES'));
    assert.match(line, new RegExp(`:${alone.port}@${busPort} myself,master .* connected 0-16383\n$`));
    // A cluster of one member promises no second copy.
    const asked = textOf(await other.call('KV.WITH', 'W', '2', 'SET', 'k', 'v'));
    assert.match(asked, /^-?ERR level 'w 2' asks for more replicas than the 1 that the key has/);
    assert.equal(textOf(await other.call('KV.WITH', 'quorum', 'SET', 'k', 'v')), 'OK');
  } finally {
    await other.close();
    await alone.stop();
  }
});

test('when a node goes, the clients of Redis Cluster go on with the others', async () => {
  let isOver = false;
  const client = new Cluster(
    [0, 1].map((node) => ({ host: '127.0.0.1', port: cluster.node(node).port })),
    { slotsRefreshInterval: 500, clusterRetryStrategy: () => (isOver ? null : 100) },
  );
  client.on('error', () => undefined);
  try {
    await eventually(async () => assert.equal(await client.set('before', '1'), 'OK'));
    await cluster.node(2).kill();
    for (let i = 0; i < 30; i++) {
      await eventually(async () => assert.equal(await client.set(`after:${i}`, '1'), 'OK'));
    }
    await eventually(async () => assert.equal(await client.get('before'), '1'));
    await eventually(async () => {
      const slots = (await callAt(0, 'CLUSTER', 'SLOTS')) as Slots;
      const gone = shardPort(2);
      assert.ok(slots.every(([, , ...nodes]) => nodes.every(([, port]) => port !== gone)));
      assert.match(await textAt(0, 'CLUSTER', 'INFO'), /cluster_state:ok\r\n/);
    });
  } finally {
    isOver = true;
    await endOf(client);
  }
});

/** A connection that is just being made again outlives `disconnect` now and then, and would keep this process. */
async function endOf(client: Cluster): Promise<void> {
  await eventually(async () => {
    if (!['disconnecting', 'close', 'end'].includes(client.status)) client.disconnect();
    await new Promise((resolve) => setTimeout(resolve, 50));
    assert.ok(['close', 'end'].includes(client.status), client.status);
  });
}

test('CLUSTER FORGET takes the node that is gone out, CLUSTER MEET brings another one in', async () => {
  const lines = (await textAt(0, 'CLUSTER', 'NODES')).split('\n');
  const gone = lines.find((line) => line.includes(`:${shardPort(2)}@`))?.split(' ')[0] ?? '';
  assert.match(gone, /^[0-9a-f]{40}$/);
  assert.match(await textAt(1, 'CLUSTER', 'FORGET', await textAt(1, 'CLUSTER', 'MYID')), /^ERR .*forget myself/);
  await eventually(async () => assert.match(await textAt(0, 'CLUSTER', 'FORGET', gone), /^OK$|^ERR Unknown node/));
  await eventually(async () => assert.match(await textAt(1, 'CLUSTER', 'INFO'), /cluster_known_nodes:2\r\n/));
  assert.match(await textAt(1, 'CLUSTER', 'FORGET', gone), /^ERR Unknown node/);

  const full = await startKvorum({ flags: ['--cluster-enabled', 'yes'] });
  const empty = await startKvorum({ flags: ['--cluster-enabled', 'yes'] });
  cluster.nodes.push(full, empty);
  await eventually(async () => assert.equal(await textAt(0, 'SET', 'before', '1'), 'OK'));
  await callAt(3, 'SET', 'its', 'own');
  assert.match(await textAt(0, 'CLUSTER', 'MEET', '127.0.0.1', String(full.port)), /^ERR .*keys of its own/);
  assert.equal(await textAt(3, 'GET', 'its'), 'own');
  await eventually(async () => assert.equal(await textAt(0, 'CLUSTER', 'MEET', '127.0.0.1', String(empty.port)), 'OK'));
  for (const node of [0, 1, 4]) {
    await eventually(async () => {
      const info = await textAt(node, 'CLUSTER', 'INFO');
      assert.match(info, /cluster_state:ok\r\n.*cluster_size:3\r\n.*cluster_slots_moving:0\r\n/s);
      assert.match(info, /cluster_slots_short_of_replicas:0\r\n/);
    });
  }
  await eventually(async () => assert.equal(await textAt(4, 'GET', 'before'), '1'));

  // Who is forgotten while it is stopped passes on what it is asked, and does not count as met.
  const left = cluster.node(4);
  const id = await textAt(4, 'CLUSTER', 'MYID');
  await left.kill();
  left.disown();
  await eventually(async () => assert.match(await textAt(0, 'CLUSTER', 'FORGET', id), /^OK$|^ERR Unknown node/));
  const flags = ['--cluster-enabled', 'yes'];
  const back = await startKvorum({ port: left.port, directory: left.directory, ownsDirectory: true, flags });
  cluster.nodes.push(back);
  await eventually(async () => assert.equal(await textAt(5, 'GET', 'before'), '1'));
  await eventually(async () => assert.equal(((await callAt(5, 'KV.MEMBERS')) as unknown[]).length, 2));
  assert.match(await textAt(5, 'CLUSTER', 'MEET', '127.0.0.1', String(cluster.node(0).port)), /^ERR .*cannot join/);
});
