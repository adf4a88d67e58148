/** A page of SCAN costs what its keys cost, however many others have been deleted. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { memberOf } from '../node/inside.ts';
import { machineName } from '../node/setting.ts';
import { Rig, type RigClient } from './rig.ts';

async function bury(client: RigClient, keys: readonly string[]): Promise<void> {
  await client.pipeline(keys.map((key) => ['SET', key, 1]));
  await client.pipeline(keys.map((key) => ['DEL', key]));
}

for (const shape of [
  { nodes: 1, replicas: 1 },
  { nodes: 3, replicas: 3 },
  { nodes: 2, replicas: 1 },
]) {
  void test(`SCAN passes tombstones once, and sends none, on ${JSON.stringify(shape)}`, async () => {
    const rig = await Rig.open(shape);
    await rig.run(async () => {
      const client = await rig.connect(0, 'text');
      const page = (): Promise<unknown> => client.call('SCAN', 0, 'COUNT', 100);
      await client.pipeline(times(200, (i) => ['SET', `live:${i}`, 1]));
      await rig.rest();
      const [keys, before] = [await page(), await rig.workOf(page)];
      await bury(
        client,
        times(2_000, (i) => `dead:${i}`),
      );
      await rig.rest();
      assert.deepEqual(await page(), keys);
      const after = await rig.workOf(page);
      for (const count of ['recordsRead', 'bytesSent'] as const) {
        assert.ok(after[count] <= 1.5 * before[count], `${count}: ${before[count]}, then ${after[count]}`);
      }
    });
  });
}

void test('on five nodes, a scan fetches each key about twice, in about one round trip for a page', async () => {
  const rig = await Rig.open({ nodes: 5, replicas: 3 });
  await rig.run(async () => {
    const client = await rig.connect(0, 'text');
    await client.pipeline(times(8_000, (i) => ['SET', `key:${i}`, 1]));
    await rig.rest();
    const keys = new Set<string>();
    let roundTrips = 0;
    const { bytesSent } = await rig.workOf(async () => {
      const start = rig.now;
      for (let cursor: string | undefined; cursor !== '0';) {
        const [next, page] = (await client.call('SCAN', cursor ?? 0, 'COUNT', 100)) as [string, string[]];
        for (const key of page) keys.add(key);
        cursor = next;
      }
      roundTrips = rig.now - start;
    });
    assert.equal(keys.size, 8_000);
    // A listed key takes 37 bytes.
    assert.ok(bytesSent < 2.5 * 37 * keys.size, `${bytesSent} bytes`);
    assert.ok(roundTrips < 90, `${roundTrips} round trips for 80 pages`);
  });
});

void test('a replica ends its list after very many tombstones, and the scan goes on behind them', async () => {
  const rig = await Rig.open({ nodes: 3, replicas: 3 });
  await rig.run(async () => {
    const client = await rig.connect(0, 'text');
    await client.call('MSET', '{t}a', 1, '{t}z', 1);
    await bury(
      client,
      times(5_000, (i) => `{t}m${i}`),
    );
    await rig.rest();
    const start = rig.now;
    assert.deepEqual(await client.call('KEYS', '{t}*'), ['{t}a', '{t}z']);
    assert.equal(Math.round(rig.now - start), 2);
  });
});

void test('SCAN omits a key that one replica of its quorum still has', async () => {
  const { stage } = await Rig.open({ nodes: 3, replicas: 3 });
  await stage.askAll(0, [
    ['SET', 'gone', '1'],
    ['SET', 'kept', '1'],
  ]);
  const [first = 0, second = 0, late = 0] = stage.replicasOf('gone');
  await stage.loop.advance(100);
  stage.network.lag(machineName(first), machineName(late), 200_000);
  const version = await stage.versionAt(late, 'gone');
  assert.equal(await stage.ask(first, 'DEL', 'gone'), ':1');
  // A node asks itself and the member with the next number.
  const idOf = (index: number): number => memberOf(must(stage.machines[index]?.node, 'it serves'));
  const asker = (idOf(second) + 1) % 3 === idOf(late) % 3 ? second : late;
  assert.equal(await stage.ask(asker, 'SCAN', '0'), '[$0 [$kept]]');
  assert.equal(await stage.versionAt(late, 'gone'), version);
});
