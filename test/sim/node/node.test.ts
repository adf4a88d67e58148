/** The fixed portion of the simulation of whole nodes. More of it: `npm run suite -- sim --nodes 5 --seeds 1000`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { History } from './history.ts';
import { hunt } from './mutant-run.ts';
import { mutants, type MutantName } from './mutants.ts';
import type { Operation } from './operation.ts';
import { scenario } from './scenario.ts';
import { runScene, type SceneResult } from './scene.ts';
import { Stage } from './stage.ts';
import { calmSwarm } from './swarm.ts';
import { long } from '../../support/long-tests.ts';

const SEEDS = Number(process.env['KVORUM_SIM_SEEDS'] ?? 12);
const CLUSTER_SEEDS = Math.ceil(SEEDS / 4);

/** Without the notes: they are long, and the digest stands for them. */
function shapeOf({ notes, ...rest }: SceneResult): unknown {
  return { ...rest, notes: notes.length };
}

void test(`one node, seeds 1 to ${SEEDS}: what it answers is one key at a time, and outlives its deaths`, async () => {
  let answered = 0;
  let crashes = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = await runScene({ seed, nodes: 1 });
    assert.deepEqual(result.violations, [], `seed ${seed}: ${JSON.stringify(result.swarm)}`);
    answered += result.answered;
    crashes += result.crashes;
  }
  assert.ok(answered > SEEDS * 100 && crashes > SEEDS, 'something happened');
});

void test('a seed replays exactly', async () => {
  const [one, two] = [await runScene({ seed: 3, nodes: 1 }), await runScene({ seed: 3, nodes: 1 })];
  assert.deepEqual(shapeOf(one), shapeOf(two));
  assert.notEqual(one.digest, (await runScene({ seed: 4, nodes: 1 })).digest);
});

void test('without faults every operation is answered', async () => {
  const result = await runScene({ seed: 5, nodes: 1, swarm: calmSwarm(1) });
  assert.deepEqual(result.violations, []);
  assert.equal(result.answered, result.operations);
  assert.ok(result.operations > 100);
});

void test(`three nodes, seeds 1 to ${CLUSTER_SEEDS}: one key at a time, nothing lost or invented, replicas converge`, async () => {
  let answered = 0;
  for (let seed = 1; seed <= CLUSTER_SEEDS; seed++) {
    const result = await runScene({ seed, nodes: 3 });
    assert.deepEqual(result.violations, [], `seed ${seed}: ${JSON.stringify(result.swarm)}`);
    answered += result.answered;
  }
  assert.ok(answered > CLUSTER_SEEDS * 20, 'something happened');
});

void test('a cluster without faults answers everything, and a seed replays exactly', async () => {
  const calm = { ...calmSwarm(3), runMs: 500 };
  const [one, two] = [
    await runScene({ seed: 5, nodes: 3, swarm: calm }),
    await runScene({ seed: 5, nodes: 3, swarm: calm }),
  ];
  assert.deepEqual(one.violations, []);
  assert.equal(one.answered, one.operations);
  assert.equal(one.repaired, 0);
  assert.ok(one.operations > 50 && one.sessionOperations > 5);
  assert.deepEqual(shapeOf(one), shapeOf(two));
});

scenario('a write that a replica misses while it is cut off comes to it as a hint', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const replicas = stage.replicasOf('k');
  const [first, second, last] = replicas as [number, number, number];
  stage.isolate(last, 'both');
  await stage.loop.advance(1_000);
  assert.equal(await stage.ask(first, 'SET', 'k', 'v'), '+OK');
  assert.equal(await stage.held(first, 'k'), await stage.held(second, 'k'));
  assert.notEqual(await stage.held(first, 'k'), await stage.held(last, 'k'));
  stage.network.mendAll();
  await stage.loop.advance(4_000);
  assert.equal(await stage.held(first, 'k'), await stage.held(last, 'k'));
  assert.deepEqual(stage.violations, []);
});

scenario('one of three replicas answers no quorum, and says so', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  assert.equal(await stage.ask(0, 'SET', 'k', 'v'), '+OK');
  stage.isolate(0, 'both');
  await stage.loop.advance(1_000);
  assert.match((await stage.ask(0, 'GET', 'k')) ?? '', /^-NOQUORUM/);
  assert.match((await stage.ask(0, 'INCR', 'n')) ?? '', /^-(?:NOQUORUM|UNCERTAIN)/);
  assert.equal(await stage.ask(1, 'GET', 'k'), '$v');
});

scenario('a write below quorum that is refused does not come later as a hint', async (seed) => {
  const stage = await Stage.open({ nodes: 4, seed });
  const stranger = stage.machines.findIndex((_, index) => !stage.replicasOf('k').includes(index));
  stage.isolate(stranger, 'both');
  await stage.loop.advance(1_000);
  assert.match((await stage.ask(stranger, 'KV.WITH', 'one', 'SET', 'k', 'v')) ?? '', /^-NOQUORUM/);
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  assert.equal(await stage.ask(stranger, 'GET', 'k'), 'nil');
});

scenario('a member that starts slowly does not end a key whose deadline was lifted while it was away', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const machine = must(stage.machines[2], 'a machine');
  assert.equal(await stage.ask(0, 'SET', 'k', 'old', 'PX', '1000'), '+OK');
  await stage.loop.advance(100);
  machine.end('killed');
  await stage.loop.advance(100);
  assert.equal(await stage.ask(0, 'SET', 'k', 'new'), '+OK');
  await stage.loop.advance(5_000);
  // So that it is part of every majority.
  must(stage.machines[1], 'a machine').end('killed');
  machine.diskFaultsAtStart.slowness = 100;
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves', 10);
  machine.heal();
  await stage.loop.advance(15_000);
  for (const index of [2, 0]) assert.equal(await stage.ask(index, 'GET', 'k'), '$new');
});

scenario('a session does not read behind what it wrote, though a majority has not got it', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const session = ['KV.LEVEL', 'session'];
  stage.isolate(0, 'both');
  await stage.loop.advance(1_000);
  const token = await stage.askAll(0, [session, ['SET', 'k', 'v'], ['KV.TOKEN']]);
  const resume = [session, ['KV.TOKEN', (token ?? '').slice(1)]];
  assert.match((await stage.askAll(1, [...resume, ['GET', 'k']])) ?? '', /^-NOQUORUM/);
  assert.equal(await stage.askAll(1, [session, ['GET', 'k']]), 'nil', 'another session may');
  stage.network.mendAll();
  await stage.loop.advance(3_000);
  assert.equal(await stage.askAll(1, [...resume, ['GET', 'k']]), '$v');
});

/** The seed that is written down changes its meaning with the code. A search ends at the first seed that notices. */
const SEEDS_AFTER_FIRST = 150;
const MUTANTS_IN_TEST: readonly MutantName[] = ['answersClientsBeforeDurable', 'readsOwnCopy'];
for (const name of Object.keys(mutants) as MutantName[]) {
  void test(`the wrong product ${name} is caught`, long(MUTANTS_IN_TEST.includes(name)), async (t) => {
    const { seed } = mutants[name];
    const { caught, output } = await hunt(name, { seed, seeds: SEEDS_AFTER_FIRST });
    assert.ok(caught, output);
    t.diagnostic(output.trimEnd());
  });
}

void test('the judge tells right from wrong', () => {
  const judge = (...given: [Operation, number, number, string?][]): string | undefined => {
    const history = new History();
    for (const [operation, callUs, returnUs, reply] of given) {
      const begun = history.begin({ key: 'k', client: 'c', operation, callUs });
      if (reply !== undefined) begun.end('done', returnUs, reply);
    }
    return history.judge('k', 1).violation;
  };
  const get: Operation = { kind: 'get' };
  const set = (value: string): Operation => ({ kind: 'set', value });
  assert.equal(judge([set('a'), 0, 10, '+OK'], [get, 20, 30, '$a']), undefined);
  assert.match(judge([set('a'), 0, 10, '+OK'], [get, 20, 30, 'nil']) ?? '', /not linearizable/, 'a lost write');
  assert.match(judge([get, 20, 30, '$b']) ?? '', /not linearizable/, 'an invented value');
  assert.equal(
    judge([set('a'), 0, 10], [get, 20, 30, 'nil'], [get, 40, 50, '$a']),
    undefined,
    'an unknown write, late',
  );
  assert.match(
    judge([set('a'), 0, 10], [get, 20, 30, '$a'], [get, 40, 50, 'nil']) ?? '',
    /not linearizable/,
    'an unknown write, seen and then not',
  );
  const incr: Operation = { kind: 'incr' };
  assert.match(judge([incr, 0, 1, ':1'], [incr, 2, 3, ':1']) ?? '', /not linearizable/, 'a lost increment');
  const px: Operation = { kind: 'setpx', value: 'a', px: 10 };
  assert.equal(judge([px, 0, 10, '+OK'], [get, 20_000, 20_010, 'nil']), undefined);
  assert.match(judge([px, 0, 10, '+OK'], [get, 2_000, 2_010, 'nil']) ?? '', /not linearizable/, 'gone too early');
  assert.match(judge([px, 0, 10, '+OK'], [get, 20_000, 20_010, '$a']) ?? '', /after its time/);
});
