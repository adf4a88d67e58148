/** A vector set against a map, while its tree grows and shrinks, with a cold cache, and under concurrent writes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ATTRIBUTES, BRANCH, PARENT } from '../../src/commands/vector-sets/layout.ts';
import { vectorSetCommands } from '../../src/commands/vector-sets/vector-set.ts';
import { VectorSet } from '../../src/commands/vector-sets/vector-set-row.ts';
import { dumpValue, payloadOf, restoreValue } from '../../src/rdb/payload.ts';
import type { VectorSetValue } from '../../src/commands/vector-sets/rdb-form.ts';
import { areSameVectorSets } from '../../src/migration/vector-difference.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { Prng } from '../sim/prng.ts';
import { argsOf, CommandRunner, show } from '../support/command-runner.ts';
import { vectorSource } from './vectors.ts';

function setOf(runner: CommandRunner): VectorSet {
  const view = runner.view();
  return new VectorSet(view.elements(view.row(utf8('v'))));
}

async function filled(count: number, next = vectorSource(8)): Promise<CommandRunner> {
  const runner = new CommandRunner(vectorSetCommands);
  await runner.together(...Array.from({ length: count }, (_, i) => ['VADD', 'v', 'FP32', next(), i]));
  return runner;
}

async function dumped(runner: CommandRunner, key: string): Promise<VectorSetValue> {
  return restoreValue((await runner.reply('DUMP', key)) as Uint8Array) as VectorSetValue;
}

// Partitions of very long vectors are small, so a few of those make a high tree.
for (const [quantization, dimensions, height] of [
  ['NOQUANT', 5, 1],
  ['BIN', 70, 1],
  ['Q8', 15_000, 2],
] as const) {
  void test(`random changes of ${dimensions} dimensions with ${quantization}`, async () => {
    const runner = new CommandRunner(vectorSetCommands);
    const [random, next] = [new Prng(1), vectorSource(dimensions, 3)];
    const model = new Map<string, string | null>();
    for (let step = 1; step <= 300; step++) {
      if (random.chance(0.1)) runner.store.chill();
      const name = `e${random.below(150)}`;
      const attributes = String(step).repeat(random.pick([0, 1, 600]));
      if (random.chance(0.7)) {
        const options = attributes === '' ? [] : ['SETATTR', attributes];
        assert.equal(await runner.run('VADD', 'v', 'FP32', next(), name, quantization, ...options), !model.has(name));
        model.set(name, attributes || (model.get(name) ?? null));
      } else if (random.chance(0.6)) {
        assert.equal(await runner.run('VSETATTR', 'v', name, attributes), model.has(name));
        if (model.has(name)) model.set(name, attributes || null);
      } else assert.equal(await runner.run('VREM', 'v', name), model.delete(name));
      if (step % 50 !== 0) continue;
      runner.store.chill();
      const matches = await runner.run('VSIM', 'v', 'FP32', next(), 'COUNT', 999, 'WITHATTRIBS');
      assert.deepEqual(new Map(matches as [string, string | null][]), model);
      assert.deepEqual(await runner.line('VRANGE v - +'), [...model.keys()].sort());
      assert.equal(setOf(runner).layout.withAttributes, [...model.values()].filter(Boolean).length);
      if (step === 200 && height === 1)
        assert.equal(await runner.run('RESTORE', 'v', 0, dumpValue(await dumped(runner, 'v')), 'REPLACE'), 'OK');
    }
    assert.equal(setOf(runner).layout.height, height);
    await runner.run('VADD', 'v', 'FP32', next(), 'last', quantization);
    for (const name of model.keys()) assert.equal(await runner.run('VREM', 'v', name), true);
    const left = setOf(runner)
      .elements.merged()
      .map(({ tag }) => tag);
    assert.deepEqual([left.length, left.filter((tag) => [ATTRIBUTES, BRANCH, PARENT].includes(tag))], [4, []]);
    assert.equal(runner.store.openCursors, 0);
  });
}

void test('equal, zero and infinite vectors are divided like any others', async () => {
  for (const value of [1, 0, Infinity, Number.NaN]) {
    const runner = await filled(200, () => new Uint8Array(Float32Array.of(value, value).buffer));
    assert.ok(setOf(runner).layout.lastId < 10);
    assert.equal(await runner.run('RESTORE', 'w', 0, dumpValue(await dumped(runner, 'v'))), 'OK');
    for (const key of 'vw') assert.deepEqual(await runner.line(`VSIM ${key} ELE 7 COUNT 3`), ['0', '1', '10']);
  }
});

void test('a search in slices sees one moment', async () => {
  const runner = await filled(200);
  const words = ['VSIM', 'v', 'ELE', 0, 'COUNT', 200, 'WITHSCORES'];
  const expected = await runner.run(...words);
  runner.store.chill();
  await runner.line('VCARD v');
  const slices = vectorSetCommands
    .find(({ name }) => name === 'vsim')
    ?.runSliced?.(runner.view(), argsOf(words), runner.client.context);
  assert.ok(slices !== undefined);
  let step = slices.next();
  assert.equal(step.done, false);
  for (let i = 0; i < 150; i++) await runner.run('VREM', 'v', i);
  for (; step.done !== true; step = slices.next()) await step.value;
  assert.deepEqual(show(step.value), expected);
});

void test('FILTER-EF bounds the elements that a filter is tried on', async () => {
  const runner = await filled(50);
  const farthest = ((await runner.line('VSIM v ELE 0 COUNT 50')) as string[])[49] as string;
  await runner.run('VSETATTR', 'v', farthest, String.raw`{"a":"\u00e9"}`);
  assert.deepEqual(await runner.line('VSIM v ELE 0 FILTER .a=="é"'), [farthest]);
  assert.deepEqual(await runner.line('VSIM v ELE 0 FILTER .a FILTER-EF 1'), []);
  assert.deepEqual(await runner.line('VSIM v ELE 0 FILTER .a FILTER-EF 1 TRUTH'), [farthest]);
});

void test('VLINKS returns the M nearest neighbours', async () => {
  const runner = await filled(100);
  assert.deepEqual(await runner.line('VLINKS v 0'), [
    ((await runner.line('VSIM v ELE 0 COUNT 17')) as string[]).slice(1),
  ]);
});

void test('a restored set keeps its own projection', async () => {
  const runner = new CommandRunner(vectorSetCommands);
  await runner.line('VADD v REDUCE 1 VALUES 2 1 2 a');
  const value = await dumped(runner, 'v');
  const projection = new Uint8Array(Float32Array.of(10, -1).buffer);
  const changed = { ...value, header: { ...value.header, projection } };
  await runner.run('RESTORE', 'w', 0, dumpValue(changed));
  assert.ok(areSameVectorSets(await dumped(runner, 'w'), changed));
  assert.ok(!areSameVectorSets(value, changed));
  await runner.line('VADD w REDUCE 1 VALUES 2 1 2 b');
  assert.deepEqual(await runner.line('VEMB w b'), [8]);
  await runner.line('VADD v REDUCE 1 VALUES 2 -1 -2 a');
  assert.ok(!areSameVectorSets(value, await dumped(runner, 'v')));
});

void test('a cut payload, or one with a name twice, is refused', async () => {
  const runner = await filled(2);
  const value = await dumped(runner, 'v');
  const body = dumpValue(value).subarray(1, -10);
  const payloads = Array.from(body, (_, length) => payloadOf(7, body.subarray(0, length), 10));
  payloads.push(dumpValue({ ...value, elements: [...value.elements, ...value.elements] }));
  for (const payload of payloads) assert.equal(await runner.run('RESTORE', 'w', 0, payload), '-ERR Bad data format');
});

void test('the range of a vector that is not int8 is ignored', async () => {
  const runner = new CommandRunner(vectorSetCommands);
  await runner.line('VADD v VALUES 2 1 2 a NOQUANT');
  const value = await dumped(runner, 'v');
  const elements = value.elements.map((element) => ({ ...element, range: -5 }));
  assert.ok(areSameVectorSets(restoreValue(dumpValue({ ...value, elements })) as VectorSetValue, value));
});
