/** Rarer ways to lose a data centre. They form several clusters, so `npm test` skips them. */

import assert from 'node:assert/strict';
import { Centres, incrementAll, machineOf, topologyAt, Transfers } from './centres.ts';
import { longScenario } from './scenario.ts';
import type { Stage } from './stage.ts';
import { expectLogErrors } from '../../support/log-errors.ts';

expectLogErrors(/declared this node's data centre lost/);

const DONE = /^\[\$dry-run :0/;

function confirm(stage: Stage, index: number, ...centres: string[]): Promise<string> {
  return stage.begin(index, 'KV.FORGETCENTRE', 'CONFIRM', ...centres).then(String);
}

async function destroy({ stage }: Centres, indices: readonly number[]): Promise<void> {
  for (const index of indices) machineOf(stage, index).end('power cut');
  await stage.loop.advance(1_000);
}

longScenario(
  'the only survivor of three centres ends the wide lease of a lost node, also after a restart',
  async (seed) => {
    const centres = await Centres.open({ seed, centres: ['a', 'b', 'c'], replicas: 3 });
    const { stage } = centres;
    await incrementAll(stage, 0, 1);
    const transfers = await Transfers.start(stage, 0, 60);
    assert.ok(stage.openJournals(2) > 0);
    await destroy(centres, [0, 1]);
    machineOf(stage, 2).end('killed');
    machineOf(stage, 2).start();
    await stage.loop.advance(7_000);
    assert.match(await stage.loop.settle(confirm(stage, 2, 'a')), /^-TRYAGAIN .* does not answer/);
    assert.match(await stage.loop.settle(confirm(stage, 2, 'a', 'b')), DONE);
    await incrementAll(stage, 2, 2);
    await transfers.check(2);
    assert.deepEqual(stage.violations, []);
  },
);

longScenario('with four copies, two commands at once agree, and no acknowledged write is lost', async (seed) => {
  const centres = await Centres.open({ seed, centres: ['a', 'a', 'b', 'b'], replicas: 4 });
  const { stage } = centres;
  stage.isolate(3, 'both');
  await incrementAll(stage, 0, 1);
  await destroy(centres, [0, 1]);
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  const replies = await stage.loop.settle(Promise.all([confirm(stage, 2, 'a'), confirm(stage, 3, 'a')]));
  for (const reply of replies) assert.match(reply, /^\[\$dry-run :0.*\$slots-at-risk :0/);
  await incrementAll(stage, 3, 2);
  await stage.settled([2, 3], 2);
  assert.deepEqual(topologyAt(stage, 2), topologyAt(stage, 3));
});

longScenario('with five copies, the lost members are drained, and a second command removes them', async (seed) => {
  const centres = await Centres.open({ seed, centres: ['a', 'a', 'b', 'b', 'c'], replicas: 5 });
  const { stage } = centres;
  await incrementAll(stage, 0, 1);
  await destroy(centres, [0, 1]);
  assert.match(await stage.loop.settle(confirm(stage, 2, 'a')), DONE);
  await incrementAll(stage, 3, 2);
  const isDrained = (): boolean => topologyAt(stage, 4).slots.every(({ replicas }) => replicas.current.length === 3);
  await stage.until(isDrained, 'the lost members are drained', 50);
  assert.match(await stage.loop.settle(confirm(stage, 4, 'a')), DONE);
  await stage.settled([2, 3, 4], 3);
  await incrementAll(stage, 4, 3);
});

longScenario(
  'a node that joined the lost side is kept out, and so are two sides that declare each other lost',
  async (seed) => {
    const centres = await Centres.open({ seed, centres: ['a', 'a', 'b', 'b', 'a'], replicas: 3, later: 1 });
    const { stage } = centres;
    await incrementAll(stage, 0, 1);
    centres.cut();
    await stage.loop.advance(1_000);
    assert.match(await stage.loop.settle(confirm(stage, 0, 'b')), DONE);
    assert.match(await stage.loop.settle(confirm(stage, 2, 'a')), DONE);
    // Its seed is machine 1.
    machineOf(stage, 4).start();
    await stage.settled([0, 1, 4], 3);
    await incrementAll(stage, 4, 2);
    await incrementAll(stage, 4, 3);
    stage.network.mendAll();
    await stage.loop.advance(15_000);
    await incrementAll(stage, 3, 2);
    await incrementAll(stage, 0, 4);
    assert.deepEqual([stage.members(0), stage.members(2)], [3, 2]);
    assert.deepEqual(stage.violations, []);
  },
);

longScenario('a centre is lost while slots are moving to a new node', async (seed) => {
  const centres = await Centres.open({ seed, centres: ['a', 'a', 'b', 'b', 'b'], replicas: 3, later: 1 });
  const { stage } = centres;
  await incrementAll(stage, 0, 1);
  machineOf(stage, 4).start();
  await stage.until(() => stage.movingSlots(2) > 0, 'slots move', 1);
  await destroy(centres, [0, 1]);
  assert.match(await stage.loop.settle(confirm(stage, 3, 'a')), DONE);
  await incrementAll(stage, 4, 2);
  await stage.settled([2, 3, 4], 3);
  await incrementAll(stage, 2, 3);
});

longScenario('the command finishes although the centre has come back after the first fence', async (seed) => {
  const centres = await Centres.open({ seed, centres: ['a', 'a', 'b', 'b'], replicas: 3 });
  const { stage } = centres;
  await incrementAll(stage, 0, 1);
  centres.cut();
  await stage.loop.advance(1_000);
  void confirm(stage, 2, 'a');
  await stage.until(() => stage.events.some((event) => event.includes('refuses the lost members')), 'one fences', 0.01);
  stage.isolate(3, 'both');
  await stage.loop.advance(6_000);
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  assert.match(await stage.loop.settle(confirm(stage, 3, 'a')), DONE);
  await incrementAll(stage, 2, 2);
});
