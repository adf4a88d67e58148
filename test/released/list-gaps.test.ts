/** The lists of every release take LREM and LINSERT, and stay readable by it until they get gaps. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RELEASES } from '../../src/schema/releases.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, type StartOptions, startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { releasedMain } from './release.ts';

/** A list, and what it must hold. */
class Edited {
  private readonly items = Array.from({ length: 1_500 }, (_, i) => `item${i}`);
  private readonly key: string;
  private edits = 0;

  constructor(key: string) {
    this.key = key;
  }

  async fill(client: RawClient): Promise<void> {
    await client.call('RPUSH', this.key, ...this.items.slice(500));
    await client.call('LPUSH', this.key, ...this.items.slice(0, 500).reverse());
  }

  /** Removes the element at an index, and inserts one after the next. */
  async edit(client: RawClient, index = 700): Promise<void> {
    const { key, items } = this;
    assert.equal(await client.call('LREM', key, 1, items.splice(index, 1)[0] as string), 1);
    const item = `new${this.edits++}`;
    items.splice(index + 1, 0, item);
    assert.equal(await client.call('LINSERT', key, 'AFTER', items[index] as string, item), items.length);
    assert.deepEqual(await client.call('LRANGE', key, 0, -1), items);
    assert.equal(await client.call('LINDEX', key, 1_000), items[1_000]);
  }
}

async function withNode(options: StartOptions, use: (client: RawClient) => Promise<void>): Promise<void> {
  const node = await startKvorum(options);
  try {
    await use(await RawClient.connect({ port: node.port }));
  } finally {
    await node.stop();
  }
}

async function hasGaps(client: RawClient): Promise<boolean> {
  return /stored_features:.*list-gaps/.test((await client.call('INFO')) as string);
}

for (const release of RELEASES) {
  if (release === 'next') continue;
  void test(`a list of ${release} is edited, with and without a way back`, needs('git history'), async () => {
    const [directory, main, list] = [scratch(), releasedMain(release), new Edited('list')];
    await withNode({ directory, main }, (client) => list.fill(client));
    await withNode({ directory }, async (client) => {
      await list.edit(client, 100);
      await client.call('CONFIG', 'SET', 'preserve-downgrade', 'yes');
      await list.edit(client);
    });
    await withNode({ directory, main }, (client) => list.edit(client));
    await withNode({ directory }, async (client) => {
      await list.edit(client);
      assert.ok(await hasGaps(client));
    });
    await assert.rejects(startKvorum({ directory, main }));
    await withNode({ directory }, (client) => list.edit(client, 1_200));
  });
}

void test('lists get no gaps until the member of faebcdce is upgraded', needs('git history'), async (t) => {
  const main = releasedMain('faebcdce');
  const cluster = await startCluster({ nodes: 3, each: (i) => (i === 1 ? { main } : {}) });
  t.after(() => cluster.destroy());
  const connect = (index: number): Promise<RawClient> => RawClient.connect({ port: cluster.node(index).port });
  const lists = ['a', 'b', 'c', 'd'].map((key) => new Edited(key));
  const editEverywhere = async (): Promise<void> => {
    for (const client of await Promise.all([0, 1, 2].map(connect))) for (const list of lists) await list.edit(client);
  };
  for (const list of lists) await list.fill(await connect(1));
  await editEverywhere();
  const client = await connect(0);
  assert.equal(await hasGaps(client), false);
  await cluster.restart(1, { main: KVORUM_MAIN });
  await eventually(async () => assert.equal(await (await connect(1)).call('LLEN', 'a'), 1_500));
  await editEverywhere();
  assert.ok(await hasGaps(client));
});
