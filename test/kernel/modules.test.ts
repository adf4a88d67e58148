/** What the kernel promises a module, tried with the example of CONTRIBUTING.md on simulated nodes. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { partsOf } from '../sim/node/inside.ts';
import { scenario } from '../sim/node/scenario.ts';
import { Stage } from '../sim/node/stage.ts';
import { notice } from '../../src/cluster/rpc.ts';
import { wire } from '../../src/util/wire.ts';
import { type Module, defineModule } from '../../src/kernel/module.ts';
import { MODULES } from '../../src/node/modules.ts';
import type { SharedValue } from '../../src/dispatch/shared/shared-value.ts';
import { must } from '../../src/util/assert.ts';
import { hook } from '../../src/util/hooks.ts';
import { areReady } from '../sim/node/sim-cluster.ts';
import { Prng } from '../sim/prng.ts';
import { peakModule } from './example-module.ts';

const modules = (): Module[] => [...MODULES, peakModule];

function settingAt(stage: Stage, index: number): SharedValue<number> {
  return partsOf(must(stage.machines[index]?.node, 'the node runs'), peakModule).warnAbove;
}

function textOf(path: string): string {
  return readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
}

void test('CONTRIBUTING.md shows the example as it is tested', () => {
  assert.ok(textOf('CONTRIBUTING.md').includes(textOf('test/kernel/example-module.ts').replaceAll('../src/', '../')));
});

for (const nodes of [1, 3, 5]) {
  scenario(`a module has its method, job, setting and metric on ${nodes} nodes`, async (seed) => {
    const stage = (await Stage.open({ nodes, seed, modules })).withFastDisks();
    const known = (): unknown[] => stage.machines.map((_, i) => settingAt(stage, i).known);
    void stage.begin(0, 'BLPOP', 'nothing', '3');
    await stage.loop.advance(2_000);
    assert.deepEqual(known(), Array(nodes).fill(1_000));
    assert.equal(await stage.ask(0, 'KV.PEAKS'), `[:1${' :0'.repeat(nodes - 1)}]`);
    assert.match(String(await stage.ask(0, 'INFO', 'peak')), /peak_clients:[12]/);
    assert.match(String(await stage.ask(0, 'KV.PEAKWARNING', 'x')), /^-ERR value is not an integer/);
    assert.equal(await stage.askAll(0, [['MULTI'], ['SET', 'a', '1'], ['KV.PEAKWARNING', '6'], ['EXEC']]), '[+OK +OK]');
    assert.equal(await stage.ask(0, 'KV.PEAKWARNING', '7'), '+OK');
    assert.deepEqual(known(), Array(nodes).fill(7), 'every node has the change before the client is answered');

    assert.equal(await stage.ask(0, 'ACL', 'SETUSER', 'app', 'on', 'nopass', '+@all', '-@admin'), '+OK');
    assert.match(String(await stage.askAll(0, [['AUTH', 'app', 'x'], ['KV.PEAKS']])), /^-NOPERM/);

    assert.equal(await stage.ask(0, 'DBSIZE'), ':1');
    assert.equal(await stage.ask(0, 'FLUSHALL'), '+OK');
    for (const machine of stage.machines) machine.end('power cut');
    for (const machine of stage.machines) machine.start();
    await stage.until(() => areReady(stage.machines) && !known().includes(undefined), 'the nodes read it', 10);
    assert.deepEqual(known(), Array(nodes).fill(7));
    assert.deepEqual(stage.violations, []);
  });
}

scenario('a node that is cut off keeps its copy of a shared value, refuses to use it, and catches up', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, modules });
  await stage.loop.advance(2_000);
  const setting = settingAt(stage, 2);
  const seen: number[] = [];
  setting.onChange.listen((value) => seen.push(value));
  stage.isolate(2, 'both');
  await stage.loop.advance(5_000);
  assert.equal(await stage.ask(0, 'KV.PEAKWARNING', '7'), '+OK');
  assert.match(String(await stage.ask(2, 'KV.PEAKWARNING', '8')), /^-NOQUORUM/);
  await stage.loop.settle(assert.rejects(setting.read(), /NOQUORUM/));
  assert.equal(setting.known, 1_000);
  stage.network.mendAll();
  await stage.loop.advance(10_000);
  assert.deepEqual(seen, [7]);
});

scenario('concurrent changes of a shared value lose nothing, and one that throws changes nothing', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, modules, requestTimeoutMs: 5_000 })).withFastDisks();
  assert.equal(await stage.ask(0, 'KV.PEAKWARNING', '0'), '+OK');
  const seen: number[] = [];
  settingAt(stage, 1).onChange.listen((value) => seen.push(value));
  const changes = Array.from({ length: 12 }, (_, i) => settingAt(stage, i % 3).change((bits) => bits | (1 << i)));
  const refused = settingAt(stage, 0).change(() => assert.fail('refused'));
  await stage.loop.settle(Promise.all([...changes, assert.rejects(refused, /refused/)]));
  for (const i of stage.machines.keys()) assert.equal(await stage.loop.settle(settingAt(stage, i).read()), 4095);
  assert.equal(seen.at(-1), 4095);
  assert.deepEqual(
    seen,
    seen.toSorted((a, b) => a - b),
    'the copy only moves forward',
  );
});

scenario('a member that lacks the module gives no answer, and stores its setting all the same', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, modules: (i) => (i === 0 ? modules() : MODULES) })).withFastDisks();
  assert.match(String(await stage.ask(0, 'KV.PEAKS')), /^\[:\d\]$/);
  assert.equal(await stage.ask(0, 'KV.PEAKWARNING', '7'), '+OK');
  assert.equal(await stage.loop.settle(settingAt(stage, 0).read()), 7);
});

scenario('nodes start, join and stop in whatever order the modules are listed', async (seed) => {
  const random = new Prng(seed);
  const stage = await Stage.open({ nodes: 3, later: 1, seed, modules: () => random.shuffle(modules()) });
  assert.equal(await stage.ask(0, 'MSET', 'a', '1', 'b', '2'), '+OK');
  stage.machines[3]?.start();
  await stage.settled([0, 1, 2, 3], 4);
  for (const [i, machine] of stage.machines.entries()) {
    machine.stop();
    await stage.until(() => !machine.isUp, 'the node stops', 10);
    machine.start();
    await stage.settled([0, 1, 2, 3], 4);
    assert.equal(await stage.ask(i, 'MGET', 'a', 'b'), '[$1 $2]');
  }
  assert.deepEqual(stage.violations, []);
});

const stray = notice({ name: 'STRAY', number: 251, since: 'next', route: '', purpose: '', request: wire.nothing });
const MISTAKES: readonly (readonly [RegExp, Module])[] = [
  [/lists its method STRAY/, defineModule({ name: 'm', create: ({ peers }) => ({ no: peers.hear(stray, () => {}) }) })],
  [/serves its method STRAY/, defineModule({ name: 'm', methods: [stray], create: () => ({}) })],
  [/another number or tag/, defineModule({ name: 'm', methods: [stray, { ...stray }], create: () => ({}) })],
  [/provides the hook "h"/, defineModule({ name: 'm', create: ({ hooks }) => ({ h: hooks.use(hook('h', 'node')) }) })],
  [/peak is in the list/, defineModule({ name: 'm', needs: { peakModule }, create: () => ({}) })],
  [
    /shared value is named centre/,
    defineModule({ name: 'm', create: ({ shared }) => ({ v: shared.json('centre', 0) }) }),
  ],
];

for (const [error, module] of MISTAKES) {
  void test(`a node does not start with a mistake in a module: ${error.source}`, async () => {
    const stage = new Stage(1);
    const machine = stage.addMachine({ name: 'n', args: ['--dir', '/data'], modules: [...MODULES, module] });
    machine.start();
    await stage.reaches(() => stage.violations.length > 0, { withinMs: 2_000, stepMs: 10 });
    assert.match(stage.violations.join(), error);
    assert.equal(machine.node, undefined);
  });
}
