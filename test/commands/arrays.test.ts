/** Large arrays against a model, and their payloads. redis-compat-tests/redis8.ts compares the replies with Redis. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { arrays } from '../../src/commands/arrays/family.ts';
import { payloadOf } from '../../src/rdb/payload.ts';
import { SeededRandom } from '../crash/seeded-random.ts';
import { CommandRunner } from '../support/command-runner.ts';

const SIZE = 5_200;

void test('a large array equals a model, also after DUMP and RESTORE', async () => {
  const runner = new CommandRunner(arrays.commands);
  const random = new SeededRandom(1);
  const model: (string | null)[] = Array.from({ length: SIZE }, () => null);
  for (const [round, width] of [1_500, 3, 1_100].entries()) {
    const at = random.below(SIZE / 3);
    const values = Array.from({ length: SIZE - at }, (_, i) => `${round}:${i}`);
    for (const [i, value] of values.entries()) model[at + i] = value;
    const [first, tail] = [at + random.below(500), SIZE - width];
    model.fill(null, first, first + width + 1).fill(null, tail);
    await runner.run('ARSET', 'a', at, ...values);
    model[first] = 'again';
    await runner.together(['ARDELRANGE', 'a', SIZE, tail, first, first + width], ['ARSET', 'a', first, 'again']);
    await runner.run('RESTORE', 'b', 0, (await runner.reply('DUMP', 'a')) as Uint8Array, 'REPLACE');
    for (const key of ['a', 'b']) {
      assert.equal(await runner.run('ARLEN', key), model.findLastIndex(Boolean) + 1);
      assert.equal(await runner.run('ARCOUNT', key), model.filter(Boolean).length);
      assert.deepEqual(await runner.inSlices('ARGETRANGE', key, SIZE - 1, 0), model.toReversed());
    }
  }
  runner.store.chill();
  assert.equal(await runner.run('ARDELRANGE', 'a', 2_000, 2_020), model.slice(2_000, 2_021).filter(Boolean).length);
  assert.deepEqual(
    await runner.run('ARGETRANGE', 'a', 1_990, 2_030),
    model.fill(null, 2_000, 2_021).slice(1_990, 2_031),
  );
  assert.ok(runner.store.misses > 0);
  assert.equal(runner.store.openCursors, 0);
});

void test('a large ring keeps its newest elements when it shrinks', async () => {
  const runner = new CommandRunner(arrays.commands);
  const values = Array.from({ length: SIZE }, (_, i) => String(i));
  await runner.run('ARRING', 'r', 5_000, ...values);
  await runner.run('ARRING', 'r', 3_000, 'last');
  assert.deepEqual(await runner.run('ARLASTITEMS', 'r', SIZE), [...values.slice(-2_999), 'last']);
  const info = String(await runner.run('ARINFO', 'r'));
  assert.match(info, /^count,3000,len,3000,next-insert-index,1,.*slice-size,4096$/);
});

void test('a payload of Redis 8.8 gives back the texts that Redis stored as numbers', async () => {
  const runner = new CommandRunner(arrays.commands);
  const texts =
    'x 12 -3 1.5 1.0 -0.0 0.1 1e3 0.0009765625 123456.125 1152921504606846976.0 a-longer-text 2756805664517.2813 70703731360154.62'.split(
      ' ',
    );
  const payload =
    'HA4BDQADAXgBAQwAAAAAAAAAAgH9/////////wMCAAAAAAAA+D8EAgAAAAAAAPA/BQIAAAAAAAAAgAYDAzAuMQcDAzFlMwgADDAuMDAwOTc2NTYyNQkCAAAAAAIk/kAKAgAAAAAAALBDCwANYS1sb25nZXItdGV4dAwCQCr4YPMOhEINAqhmsLJ/E9BCDgDy/Y2VKevf1A==';
  await runner.run('RESTORE', 'a', 0, Buffer.from(payload, 'base64'));
  assert.deepEqual(await runner.run('ARLASTITEMS', 'a', 99), texts);
  assert.equal(await runner.run('ARNEXT', 'a'), texts.length);
});

void test('an empty or disordered payload is refused', async () => {
  const runner = new CommandRunner(arrays.commands);
  for (const body of [
    [0, 0],
    [2, 0, 5, 0, 0, 5, 0, 0],
    [1, 0, 5, 9, 0],
  ]) {
    const reply = await runner.run('RESTORE', 'a', 0, payloadOf(28, Uint8Array.from(body), 14));
    assert.match(JSON.stringify(reply), /Bad data format/);
  }
  assert.equal(await runner.run('EXISTS', 'a'), 0);
});
