/** Release 53a3ffc2 can read time series until one has a time from 2^53 on. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { startCluster } from '../support/cluster-process.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, type StartOptions, startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { needs } from '../support/programs.ts';
import { releasedMain } from './release.ts';

const WIDE = '1700000000000000001';
const REFUSED = /wide-timestamps cannot be switched on yet/;

const connect = (port: number): Redis => new Redis({ host: '127.0.0.1', port, stringNumbers: true });

async function withNode<T>(options: StartOptions, use: (client: Redis) => Promise<T>): Promise<T> {
  const node = await startKvorum(options);
  const client = connect(node.port);
  try {
    return await use(client);
  } finally {
    client.disconnect();
    await node.stop();
  }
}

function fill(client: Redis, key: string, length: number): Promise<unknown> {
  return client.call('TS.MADD', Array.from({ length }, (_, i) => [key, 1.7e15 + i, Math.sin(i)]).flat());
}

void test('preserve-downgrade refuses wide timestamps, and clamps wide settings', needs('git history'), async () => {
  const [directory, main] = [scratch(), releasedMain('53a3ffc2')];
  const { empty, small, large } = await withNode({}, async (client) => {
    const dumpAfter = (write: Promise<unknown>): Promise<Buffer> => write.then(() => client.dumpBuffer('s'));
    return {
      empty: await dumpAfter(client.call('TS.CREATE', 's', 'RETENTION', WIDE)),
      small: await dumpAfter(client.call('TS.ADD', 's', WIDE, 1)),
      large: await dumpAfter(fill(client, 's', 5_000)),
    };
  });
  const read = (client: Redis): Promise<unknown> =>
    Promise.all(
      ['s', 'd', 'e'].flatMap((key) => [client.call('TS.INFO', key), client.call('TS.RANGE', key, '-', '+', 'LATEST')]),
    );
  const before = await withNode({ directory }, async (client) => {
    await client.call('TS.CREATE', 's');
    await client.call('TS.RANGE', 's', 0, WIDE);
    await client.config('SET', 'preserve-downgrade', 'yes');
    await client.call('TS.ALTER', 's', 'IGNORE', WIDE, 0);
    await client.call('TS.CREATE', 'd', 'RETENTION', WIDE);
    await client.call('TS.CREATERULE', 's', 'd', 'AGGREGATION', 'twa', 70, WIDE);
    await client.restore('e', 0, empty);
    await fill(client, 's', 500);
    await assert.rejects(client.call('TS.ADD', 'new', WIDE, 1), REFUSED);
    await assert.rejects(client.call('TS.INCRBY', 'new', 1, 'TIMESTAMP', WIDE), REFUSED);
    assert.match(String(await client.call('TS.MADD', 's', WIDE, 1)), REFUSED);
    for (const payload of [small, large]) await assert.rejects(client.restore('s', 0, payload, 'REPLACE'), REFUSED);
    assert.equal(String(await client.exists('new')), '0');
    return await read(client);
  });
  assert.deepEqual(await withNode({ directory, main }, read), before);
  await withNode({ directory }, async (client) => {
    await client.restore('new', 0, large);
    assert.equal(String(await client.call('TS.GET', 'new')), `${WIDE},1`);
  });
  await assert.rejects(startKvorum({ directory, main }), /wide-timestamps, which needs a later release/);
});

void test('wide timestamps wait until the member of 53a3ffc2 is upgraded', needs('git history'), async (t) => {
  const main = releasedMain('53a3ffc2');
  const cluster = await startCluster({ nodes: 2, each: (i) => (i === 1 ? { main } : {}) });
  const client = connect(cluster.node(0).port);
  t.after(() => {
    client.disconnect();
    return cluster.destroy();
  });
  for (const key of 'abcdefgh') {
    await client.call('TS.ADD', key, 1, 1);
    // The released member refuses in its own words if it coordinates the key.
    await assert.rejects(client.call('TS.ADD', key, WIDE, 2), /wide-timestamps cannot|must be at most/);
  }
  await cluster.restart(1, { main: KVORUM_MAIN });
  await eventually(() => client.call('TS.ADD', 'a', WIDE, 2, 'ON_DUPLICATE', 'last'));
  assert.equal(String(await client.call('TS.RANGE', 'a', '-', '+')), `1,1,${WIDE},2`);
});
