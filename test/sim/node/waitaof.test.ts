/** WAITAOF counts only copies that survive a power failure. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { together } from './company.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const writes = (count: number, value: string): string[][] =>
  Array.from({ length: count }, (_, i) => ['SET', `k${i}`, value]);

async function cutPower(stage: Stage): Promise<void> {
  for (const machine of stage.machines) machine.end('power cut');
  await stage.loop.advance(100);
  for (const machine of stage.machines) machine.start();
  await stage.until(() => stage.machines.every(({ node }) => node !== undefined), 'all nodes start', 10);
  await stage.loop.advance(5000);
}

for (const nodes of [1, 3]) {
  void test(`with appendfsync no, a power failure loses writes unless WAITAOF has answered: ${nodes} nodes`, async () => {
    const lost = { waited: 0, unwaited: 0 };
    // The simulated disk keeps a random part of what was not synced, so a seed may lose nothing.
    for (let seed = 1; seed <= 10 && (seed <= (nodes === 1 ? 3 : 1) || lost.unwaited === 0); seed++) {
      for (const how of ['waited', 'unwaited'] as const) {
        const stage = await Stage.open({ nodes, seed, appendfsync: 'no' });
        await stage.loop.advance(3000);
        const commands = [...writes(40, 'v'), ...together(['SET', 'a', 'v'], ['SET', 'b', 'v'])];
        const waiting = how === 'waited' ? [['WAITAOF', '1', String(nodes >> 1), '0']] : [];
        const reply = await stage.askAll(0, [...commands, ...waiting]);
        if (how === 'waited') assert.equal(reply, `[:1 :${nodes >> 1}]`);
        await cutPower(stage);
        if ((await stage.ask(0, 'EXISTS', 'k0', 'k39', 'a', 'b')) !== ':4') lost[how]++;
      }
    }
    assert.equal(lost.waited, 0);
    assert.ok(lost.unwaited > 0, 'the simulated disk loses writes that were not synced');
  });
}

scenario('WAITAOF counts the replicas that have the write, and waits for the others', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'no' });
  const after = (commands: string[][], ...words: string[]): Promise<unknown> =>
    stage.askAll(0, [...commands, ['WAITAOF', ...words]]);
  assert.equal(await after([], '1', '2', '0'), '[:1 :2]');
  assert.equal(await after(writes(3, 'first'), '1', '2', '0'), '[:1 :2]');
  assert.equal(await after(writes(3, 'first'), '1', '5', '0'), '[:1 :2]', 'no more replicas can come');
  assert.equal(await after(writes(40, 'first'), '1', '2', '0'), '[:1 :1]', 'only a majority is certain');
  assert.equal(await stage.askAll(0, together(['SET', 'k0', 'v'], ['WAITAOF', '1', '2', '0'])), '[+OK [:0 :0]]');
  assert.equal(await stage.ask(0, 'EVAL', "return redis.call('WAITAOF', 1, 2, 0)", '0'), '[:0 :0]');

  stage.isolate(2, 'both');
  await stage.loop.advance(2000);
  assert.equal(await after(writes(3, 'second'), '1', '1', '0'), '[:1 :1]');
  const startUs = stage.loop.nowUs;
  assert.equal(await after(writes(3, 'third'), '1', '2', '500'), '[:1 :1]');
  assert.ok(stage.loop.nowUs - startUs >= 500_000);
  assert.equal(
    await after(writes(40, 'fourth'), '1', '1', '500'),
    '[:1 :0]',
    'the third node may have been of the majority',
  );
  assert.deepEqual(stage.violations, []);
});
