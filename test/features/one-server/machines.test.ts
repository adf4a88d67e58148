/** `emulate-standalone` on machines with shards, and beside a node of release 0.5. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { releasedMain } from '../../released/release.ts';
import { needs } from '../../support/programs.ts';
import { ClusterProcess, startCluster } from '../../support/cluster-process.ts';
import { startMachine } from '../../support/machine-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import type { Address } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';

const flags = ['--cluster-enabled', 'yes', '--emulate-standalone', 'yes'];

async function subscribeAt(node: Address): Promise<RawClient> {
  const client = await RawClient.connect(node);
  await client.pipeline([
    ['CLIENT', 'SETNAME', 'worker'],
    ['SUBSCRIBE', 'news'],
  ]);
  return client;
}

async function workersListedBy(client: RawClient): Promise<number | undefined> {
  return String(await client.callRaw('CLIENT', 'LIST')).match(/name=worker/g)?.length;
}

void test('every shard of every machine counts once', async (context) => {
  const machine = await startMachine(2, { flags });
  const cluster = new ClusterProcess([machine], { flags });
  context.after(() => cluster.destroy());
  const other = await cluster.add();
  await cluster.settle(3);
  // A machine deals its connections to its shards in turn.
  const places = [machine, machine, other];
  for (const place of places) await subscribeAt(place);
  const clients = await Promise.all(places.map((place) => RawClient.connect(place)));
  const monitor = await RawClient.connect(machine);
  await monitor.call('MONITOR');
  for (const [i, client] of clients.entries()) {
    assert.equal(await client.call('PUBLISH', 'news', 'x'), 3);
    assert.equal(await workersListedBy(client), 3);
    assert.equal(String(await client.callRaw('CONFIG', 'SET', 'slowlog-max-len', i)), '+OK\r\n');
    for (const each of clients)
      assert.deepEqual(await each.call('CONFIG', 'GET', 'slowlog-max-len'), ['slowlog-max-len', String(i)]);
  }
  await until('MONITOR shows each PUBLISH', () => String(monitor.receivedBytes()).match(/PUBLISH/g)?.length === 3);
  assert.equal(await clients[0]?.call('CLIENT', 'KILL', 'NAME', 'worker'), 3);
});

void test('a released node gets the messages, and is left out of the rest', needs('git history'), async (context) => {
  const main = releasedMain('c29f7863');
  const cluster = await startCluster({ nodes: 3, flags, each: (i) => (i === 0 ? { main } : {}) });
  context.after(() => cluster.destroy());
  const subscribers = await Promise.all(cluster.nodes.map(subscribeAt));
  for (const [node, count] of [1, 2, 2].entries()) {
    const client = await RawClient.connect(cluster.node(node));
    assert.equal(await client.call('PUBLISH', 'news', 'x'), count);
    for (const each of subscribers) assert.deepEqual(await each.reply(), ['message', 'news', 'x']);
    assert.equal(await workersListedBy(client), count);
    assert.equal(String(await client.callRaw('CONFIG', 'SET', 'notify-keyspace-events', 'Ex')), '+OK\r\n');
  }
});
