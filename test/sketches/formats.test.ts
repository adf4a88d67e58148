/** Sketches have the bytes that they have in Redis, and damaged ones are refused. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketches } from '../../src/commands/sketches/family.ts';
import { payloadOf } from '../../src/rdb/payload.ts';
import { differenceOf } from '../../src/migration/key-difference.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { numbered, REDIS_DUMPS } from './redis-dumps.ts';

async function runnerAfter(...lines: readonly string[]): Promise<CommandRunner> {
  const runner = new CommandRunner(sketches.commands);
  for (const line of lines) await runner.line(line);
  return runner;
}

async function dumped(runner: CommandRunner, key = 'k'): Promise<Buffer> {
  return Buffer.from((await runner.reply('DUMP', key)) as Uint8Array);
}

function difference(a: Buffer, b: Buffer): string {
  const key = Buffer.from('k');
  return differenceOf({ key, payload: a, expiresAtMs: 0 }, { key, payload: b, expiresAtMs: 0 }, 0, false);
}

async function chunksOf(runner: CommandRunner, family: string): Promise<[number, Uint8Array][]> {
  const chunks: [number, Uint8Array][] = [];
  for (;;) {
    const chunk = (await runner.reply(`${family}.SCANDUMP`, 'k', chunks.at(-1)?.[0] ?? 0)) as [number, Uint8Array];
    if (chunk[0] === 0) return chunks;
    chunks.push(chunk);
  }
}

for (const { type, commands, uses, hex } of REDIS_DUMPS) {
  const payload = Buffer.from(hex, 'hex');

  void test(`${type}: the same commands give Redis's value, which also restores`, async () => {
    const [built, restored] = [await runnerAfter(...commands), await runnerAfter()];
    assert.equal(await restored.run('RESTORE', 'k', 0, payload), 'OK');
    assert.equal(await restored.line('TYPE k'), type);
    for (const runner of [built, restored]) assert.equal(difference(payload, await dumped(runner)), '');
    for (const line of uses) assert.deepEqual(await restored.line(line), await built.line(line));
    assert.notEqual(difference(payload, await dumped(restored)), '');
  });

  void test(`${type}: a changed payload is refused, or gives a key that works`, async () => {
    const runner = await runnerAfter();
    const body = payload.subarray(1, -10);
    for (const [at, byte] of body.entries()) {
      for (const value of [0, byte ^ 1, byte ^ 0x40, 0xff]) {
        const reply = await runner.run('RESTORE', 'k', 0, payloadOf(7, body.with(at, value), 10), 'REPLACE');
        if (reply === '-ERR Bad data format') continue;
        for (const line of uses) await runner.line(line);
        assert.equal(await runner.run('RESTORE', 'k', 0, await dumped(runner), 'REPLACE'), 'OK', `${value} at ${at}`);
      }
    }
  });
}

void test("SCANDUMP gives the chunks of the examples in Redis's manual", async () => {
  const texts = async (family: string, size: string): Promise<string[]> => {
    const chunks = await chunksOf(await runnerAfter(`${family}.RESERVE k ${size}`, `${family}.ADD k item1`), family);
    return chunks.map(([iterator, bytes]) => `${iterator} ${Buffer.from(bytes).toString('hex')}`);
  };
  assert.deepEqual(await texts('BF', '0.1 10'), [
    '1 0100000000000000010000000500000002000000080000000000000040000000000000000100000000000000' +
      '9a9999999999a93f4af7d49edef01840050000000a0000000000000000',
    '9 0108008000042000',
  ]);
  assert.deepEqual(await texts('CF', '8'), [
    '1 0100000000000000040000000000000000000000000000000100000000000000020014000100',
    '9 0000000007000000',
  ]);
});

for (const [family, size, count] of [
  ['BF', '0.01 70 EXPANSION 3', 1_000],
  ['BF', '0.01 5 EXPANSION 32768', 300],
  ['BF', '0.01 2000000', 2],
  ['BF', '1e-100 1200', 1_200],
  ['CF', '50 BUCKETSIZE 3 EXPANSION 2', 1_000],
  ['CF', '1000000', 5],
] as const) {
  void test(`${family}.RESERVE ${size} survives LOADCHUNK and RESTORE`, async () => {
    const items = numbered('item', count).join(' ');
    const runner = await runnerAfter(`${family}.RESERVE k ${size}`, `${family}.INSERT k ITEMS ${items}`);
    runner.store.chill();
    for (const chunk of await chunksOf(runner, family))
      assert.equal(await runner.run(`${family}.LOADCHUNK`, 'loaded', ...chunk), 'OK');
    const payload = await dumped(runner);
    await runner.run('RESTORE', 'restored', 0, payload);
    for (const key of ['loaded', 'restored']) {
      assert.equal(await runner.inSlices('DUMP', key), payload.toString('latin1'));
      assert.deepEqual(await runner.line(`${family}.MEXISTS ${key} ${items}`), Array(count).fill(true));
    }
  });
}
