/**
 * The patterns of `bench aged` on real servers: once a key has been read, further steps do not pass the tombstones of
 * its past changes, wherever these are stored. KVORUM_TEST_NODES=3 runs the same in a cluster.
 */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { type Commands, PATTERNS } from '../../bench/aged-patterns.ts';
import { median } from '../../bench/statistics.ts';
import { type ClusterProcess, startNodes } from '../../support/cluster-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import { RespError } from '../../support/resp-decoder.ts';

const NODES = Number(process.env['KVORUM_TEST_NODES'] ?? 1);
const CHANGES = 600;
const STEPS = 5;

/** A step may pass the few tombstones that are too far apart to be worth a sparse range. */
const MOST_PASSED = 30;

let started: ClusterProcess;
let clients: RawClient[] = [];

before(async () => {
  started = await startNodes({ nodes: NODES });
  clients = await Promise.all(started.nodes.map(({ port }) => RawClient.connect({ port })));
});

after(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await started.stop();
});

async function send(commands: Commands, client = clients[0] as RawClient): Promise<void> {
  for (const reply of await client.pipeline(commands)) if (reply instanceof RespError) assert.fail(reply.message);
}

async function flush(): Promise<void> {
  for (const client of clients) await send([['KV.BACKUP', 'FLUSH']], client);
}

async function tombstonesPassed(): Promise<number> {
  let sum = 0;
  for (const client of clients) {
    const info = (await client.call('INFO', 'engine')) as string;
    sum += Number(/^tombstones_passed:(\d+)/m.exec(info)?.[1] ?? assert.fail('INFO has no tombstones_passed'));
  }
  return sum;
}

for (const pattern of PATTERNS) {
  test(`${pattern.name}: a step does not pass the tombstones of earlier ones`, async () => {
    const key = pattern.name.replaceAll(/\W+/g, '-');
    let changes = 0;
    const age = async (): Promise<void> => {
      for (const end = changes + CHANGES; changes < end; changes += 100)
        await send(pattern.age(key, changes, changes + 100));
    };
    // The median, because in a cluster each replica and each background scan passes the tombstones once too.
    const passedByStep = async (): Promise<number> => {
      const counts: number[] = [];
      let earlier = await tombstonesPassed();
      for (let i = 0; i < STEPS; i++) {
        await send(pattern.step(key, changes++));
        const now = await tombstonesPassed();
        counts.push(now - earlier);
        earlier = now;
      }
      return median(counts);
    };
    await send(pattern.fill(key));
    for (const where of ['in the memtable', 'in an SSTable']) {
      await age();
      if (where === 'in an SSTable') await flush();
      await passedByStep();
      if (where === 'in an SSTable') await flush();
      const passed = await passedByStep();
      assert.ok(passed <= MOST_PASSED, `a step passed ${passed} tombstones after changes ${where}`);
    }
  });
}
