/** The only replica of a key runs commands on its store. `npm run suite -- sim --one-copy` does the same under faults. */

import assert from 'node:assert/strict';
import { KEYS, machineOf, TRANSFER } from './centres.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

async function stageFor(seed: number, key: string): Promise<{ stage: Stage; replica: number; other: number }> {
  const stage = await Stage.open({ seed, nodes: 2, replicas: 1, requestTimeoutMs: 5_000 });
  const [replica = 0] = stage.replicasOf(key);
  return { stage, replica, other: 1 - replica };
}

scenario(
  'the only replica makes no proposal, and its writes take turns with those of the usual route',
  async (seed) => {
    const { stage, replica, other } = await stageFor(seed, 'k');
    const proposals = async (): Promise<string | undefined> =>
      /\nchanges:(\d+)/.exec((await stage.ask(replica, 'INFO', 'coordination')) ?? '')?.[1];
    assert.equal(await stage.ask(other, 'SET', 'k', '0'), '+OK');
    await stage.ask(replica, 'GET', 'k');
    const before = await proposals();
    assert.equal(await stage.ask(replica, 'INCR', 'k'), ':1');
    assert.ok(before !== undefined && before === (await proposals()));
    for (let count = 2; count < 8; count++)
      assert.equal(await stage.ask(count % 2 === 0 ? other : replica, 'INCR', 'k'), `:${count}`);
    assert.equal(await stage.ask(other, 'FLUSHALL'), '+OK');
    assert.equal(await stage.ask(replica, 'INCR', 'k'), ':1');
    assert.equal(await stage.ask(other, 'GET', 'k'), '$1');

    const popped = stage.begin(other, 'BLPOP', '{k}list', '0');
    await stage.loop.advance(100);
    assert.equal(await stage.ask(replica, 'RPUSH', '{k}list', 'x'), ':1');
    await stage.loop.advance(500);
    assert.equal(await stage.ask(replica, 'LLEN', '{k}list'), ':0');
    assert.equal(await popped, '[${k}list $x]');
  },
);

scenario('no increment at the only replica is lost beside transactions across nodes', async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const far = Array.from({ length: 64 }, (_, i) => `far${i}`).find((key) => stage.replicasOf(key)[0] === other) ?? '';
  for (const index of [replica, other]) await stage.ask(index, 'CONFIG', 'SET', 'cluster-journals', 'no');
  // A slow link keeps the key locked for long enough that the increments meet the lock.
  stage.network.lag(machineName(other), machineName(replica), 10_000);
  const replies: Promise<string | undefined>[] = [];
  for (let round = 0; round < 40; round++) {
    replies.push(stage.begin(other, 'EVAL', TRANSFER, '2', far, 'k'), stage.begin(replica, 'INCR', 'k'));
    await stage.loop.advance(7);
  }
  await stage.loop.advance(5_000);
  assert.equal(new Set((await Promise.all(replies)).filter((reply) => reply?.startsWith(':'))).size, 80);
  assert.equal(await stage.ask(replica, 'GET', 'k'), '$80');
});

scenario('a power failure right after a move of single copies loses no old key', async (seed) => {
  const stage = await Stage.open({ seed, nodes: 2, later: 1, replicas: 1, appendfsync: 'everysec' });
  await stage.askAll(
    0,
    KEYS.map((key) => ['SET', key, key]),
  );
  await stage.loop.advance(3_000);
  machineOf(stage, 2).start();
  const hasMoved = (): boolean => KEYS.some((key) => stage.replicasOf(key)[0] === 2) && stage.movingSlots(0) === 0;
  await stage.until(hasMoved, 'keys have moved');
  for (const machine of stage.machines) machine.end('power cut');
  for (const machine of stage.machines) machine.start();
  await stage.settled([0, 1, 2], 3);
  await stage.loop.advance(3_000);
  for (const key of KEYS) assert.equal(await stage.ask(0, 'GET', key), `$${key}`);
});
