/** The state of XADD IDMP and XNACK over time, in payloads of DUMP, and in commands that another server has run. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { streamCommands } from '../../src/commands/streams/stream.ts';
import { RdbFileWriter } from '../../src/rdb/file-writer.ts';
import { formatFor } from '../../src/rdb/format.ts';
import { dumpValue, payloadFormat, restoreValue } from '../../src/rdb/payload.ts';
import { must } from '../../src/util/assert.ts';
import { CommandRunner } from '../support/command-runner.ts';

/** The number of elements that the stream stores, of all tags. */
function storedElements(runner: CommandRunner): number {
  const view = runner.keyspace.newView();
  view.begin(0, runner.nowMs);
  return view.elements(view.row(Buffer.from('s'))).merged().length;
}

async function infoOf(runner: CommandRunner, key: string, field: string): Promise<unknown> {
  return new RegExp(`"${field}"\\D*(\\d+)`).exec(JSON.stringify(await runner.run('XINFO', 'STREAM', key, 'FULL')))?.[1];
}

test('a message is a duplicate until its time is over, and is then added again', async () => {
  const runner = new CommandRunner(streamCommands);
  const first = await runner.line('XADD s IDMP p i * a b');
  runner.nowMs += 50_000;
  await runner.line('XADD s IDMP p j * a b');
  runner.nowMs += 49_999;
  assert.equal(await runner.line('XADD s IDMP p i * a b'), first);
  runner.nowMs += 1;
  assert.equal(await infoOf(runner, 's', 'iids-tracked'), '1');
  const second = await runner.line('XADD s IDMP p i * a b');
  assert.notEqual(second, first);
  assert.equal(await runner.line('XADD s IDMP p i * a b'), second);
  assert.equal(await runner.line('XLEN s'), 3);
});

test('the stored state stays bounded, with one producer and with a new one for each message', async () => {
  for (const producerOf of [() => 'p', (i: number) => `p${(i * 7919) % 10_007}`]) {
    const runner = new CommandRunner(streamCommands);
    for (let i = 0; i < 800; i++) {
      runner.nowMs += 1000;
      await runner.line(`XADD s MAXLEN 1 IDMP ${producerOf(i)} i${i} * a b`);
    }
    assert.equal(await infoOf(runner, 's', 'iids-tracked'), '100');
    // Three elements for each of 100 messages, and for those that have expired since the last two sweeps.
    assert.ok(storedElements(runner) <= 3 * (100 + 2 * 64), `${storedElements(runner)} elements`);
  }
});

test('XCFGSET with other limits forgets all messages, however many there are', async () => {
  for (const count of [3, 700]) {
    const runner = new CommandRunner(streamCommands);
    for (let i = 0; i < count; i++) await runner.line(`XADD s MAXLEN 1 IDMP p${i % 9} i${i} * a b`);
    await runner.line('XCFGSET s IDMP-MAXSIZE 5');
    assert.equal(storedElements(runner), 2, 'the entry and the limits');
    const id = await runner.line('XADD s IDMP p0 i0 * a b');
    assert.equal(await runner.line('XADD s IDMP p0 i0 * a b'), id);
    assert.equal(await runner.line('XLEN s'), 2);
  }
});

test('DUMP and RESTORE keep producers and released entries, and older formats keep the entries pending', async () => {
  const runner = new CommandRunner(streamCommands);
  const dump = async (): Promise<Uint8Array> => (await runner.reply('DUMP', 's')) as Uint8Array;
  for (const id of ['1-1', '2-1']) await runner.line(`XADD s ${id} a b`);
  await runner.line('XGROUP CREATE s g 0');
  await runner.line('XREADGROUP GROUP g c STREAMS s >');
  assert.equal(payloadFormat(await dump())?.version, 10);
  const id = await runner.line('XADD s IDMPAUTO p * a b');
  assert.equal(payloadFormat(await dump())?.version, 13);
  await runner.line('XNACK s g FATAL IDS 2 2-1 1-1');
  const payload = await dump();
  assert.equal(payloadFormat(payload)?.version, 14);

  await runner.run('RESTORE', 't', 0, payload);
  assert.deepEqual(await runner.line('XINFO STREAM t FULL'), await runner.line('XINFO STREAM s FULL'));
  assert.equal(await runner.line('XADD t IDMPAUTO p * a b'), id);
  const claimed = await runner.reply(...'XREADGROUP GROUP g c COUNT 1 CLAIM 5000 STREAMS t >'.split(' '));
  assert.match(
    JSON.stringify(claimed, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value)),
    /"2-1".*"9223372036854775807"/,
  );

  const value = must(restoreValue(payload), 'a value');
  for (const [format, isWhole] of [
    [undefined, true],
    [formatFor('redis', '8.0'), false],
  ] as const) {
    assert.equal(new RdbFileWriter(format, new Map()).row(0, Buffer.from('s'), 0, value), isWhole);
  }
  await runner.run('RESTORE', 'old', 0, dumpValue(value, formatFor('redis', '7.0')));
  assert.deepEqual(await runner.line('XPENDING old g'), [2, '1-1', '2-1', [['', '2']]]);
});

test('a replayed XADD adds the entry if it has an id, and never if it has none', async () => {
  const runner = new CommandRunner(streamCommands);
  runner.client.isSource = true;
  const [first, second] = [`${runner.nowMs}-0`, `${runner.nowMs}-1`];
  assert.equal(await runner.line(`XADD s IDMP p i ${first} a b`), first);
  assert.equal(await runner.line('XADD s IDMP p i * a b'), first);
  assert.equal(await runner.line('XADD s IDMP p forgotten * a b'), null);
  assert.equal(await runner.line(`XADD s IDMP p i ${second} a b`), second);
  runner.client.isSource = false;
  assert.equal(await runner.line('XADD s IDMP p i * a b'), second);
  assert.equal(await runner.line('XLEN s'), 2);
});
