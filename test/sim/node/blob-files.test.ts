/** Whole nodes whose values are in blob files: what commands read, backups, and repair from the other replicas. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { Backups, FIRST_INDEX } from './backups.ts';
import { differingRows } from './equality.ts';
import { engineOf, repairOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { MemoryBucket } from './memory-bucket.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const INDEXES = Array.from({ length: 200 }, (_, i) => i);

function valueOf(index: number, bytes = 1_000): string {
  return ''.padEnd(bytes, `<${index}>`);
}

function metric(machine: Machine, name: string): number {
  return must(engineOf(machine).metrics()[name], 'the metric exists');
}

async function fill(stage: Stage, prefix: string, bytes?: number): Promise<void> {
  await stage.ask(0, 'MSET', ...INDEXES.flatMap((i) => [`{${prefix}}${i}`, valueOf(i, bytes)]));
  await stage.loop.advance(1_000);
  // The first flush switches the feature on, and the compaction moves its values.
  for (const machine of stage.machines) await stage.loop.settle(engineOf(machine).flush());
  await stage.loop.advance(1_000);
  for (const machine of stage.machines) await stage.loop.settle(engineOf(machine).compact());
}

async function filled(seed: number, nodes: number, flags: string[] = [], bytes?: number): Promise<[Stage, Machine]> {
  const stage = await Stage.open({ nodes, seed, flags });
  await fill(stage, 'k', bytes);
  return [stage, must(stage.machines[0], 'a machine')];
}

for (const flags of [
  ['--preserve-downgrade', 'yes'],
  ['--blob-min-value-size', '0'],
]) {
  scenario(`no blob file is written with ${flags.join(' ')}`, async (seed) => {
    const [, machine] = await filled(seed, 1, flags);
    assert.equal(metric(machine, 'blob_files'), 0);
    assert.equal(engineOf(machine).formats.isOn, false);
  });
}

scenario('commands that need no value do not read it, and the others get all of it', async (seed) => {
  const [stage, machine] = await filled(seed, 1);
  const before = metric(machine, 'block_cache_misses');
  await stage.ask(0, 'KEYS', '*');
  for (const i of INDEXES.slice(10)) {
    assert.equal(await stage.ask(0, 'EXISTS', `{k}${i}`), ':1');
    await (i % 2 === 0 ? stage.ask(0, 'DEL', `{k}${i}`) : stage.ask(0, 'SET', `{k}${i}`, 'new'));
  }
  assert.ok(metric(machine, 'block_cache_misses') - before < 10);
  await stage.askAll(0, [
    ['MULTI'],
    ['SET', '{k}1', 'new', 'NX'],
    ['EXPIRE', '{k}1', '100'],
    ['EXISTS', '{k}2'],
    ['APPEND', '{k}2', '!'],
    ['EXEC'],
  ]);
  assert.equal(await stage.ask(0, 'GET', '{k}1'), `$${valueOf(1)}`);
  assert.equal(await stage.ask(0, 'GET', '{k}2'), `$${valueOf(2)}!`);
  assert.equal(await stage.ask(0, 'SET', '{k}3', 'new', 'GET'), `$${valueOf(3)}`);
  const script = `redis.call('TYPE', KEYS[1]) return redis.call('GET', KEYS[1])`;
  assert.equal(await stage.ask(0, 'EVAL', script, '1', '{k}4'), `$${valueOf(4)}`);
});

scenario('ordering a prefix and listing its keys by type reads no value', async (seed) => {
  const [stage, machine] = await filled(seed, 1);
  const before = metric(machine, 'block_cache_misses');
  await stage.ask(0, 'KV.POLICY', 'SET', '{k}', 'ORDERED');
  await stage.loop.advance(1_000);
  assert.match((await stage.ask(0, 'KV.RANGEINFO')) ?? '', /percent :100/);
  const listed = await stage.ask(0, 'SCAN', '0', 'MATCH', '{k}*', 'COUNT', '1000', 'TYPE', 'string');
  assert.equal(listed?.match(/\{k\}/g)?.length, INDEXES.length);
  assert.ok(metric(machine, 'block_cache_misses') - before < 10);
  const pairs = await stage.ask(0, 'KV.RANGE', '[{k}0', '[{k}1', 'WITHVALUES');
  assert.equal(pairs, `[\${k}0 $${valueOf(0)} \${k}1 $${valueOf(1)}]`);
});

scenario('the size that eviction counts includes the values in blob files', async (seed) => {
  const [stage] = await filled(seed, 1);
  assert.equal(
    await stage.ask(0, 'CONFIG', 'SET', 'eviction', 'yes', 'maxmemory-policy', 'allkeys-random', 'maxmemory', '100000'),
    '+OK',
  );
  await stage.loop.advance(10_000);
  const left = Number((await stage.ask(0, 'DBSIZE'))?.slice(1));
  assert.ok(left > 50 && left <= 100, `${left} keys are left`);
});

for (const [kind, encryptionKey] of [['plain'], ['encrypted', new Uint8Array(32)]] as const)
  scenario(
    `${kind} backups send each value once despite compactions, and a restore fetches blob files in parts`,
    async (seed) => {
      const valueBytes = 20_000;
      const [stage, machine] = await filled(seed, 1, ['--memtable-size', '8mb'], valueBytes);
      const bucket = new MemoryBucket();
      const backups = new Backups(stage, bucket, encryptionKey);
      await stage.loop.settle(backups.copy(machine.name));
      await fill(stage, 'later', valueBytes);
      bucket.downloads.length = 0;
      const restored = await stage.loop.settle(backups.copy(machine.name));
      const dataBytes = 2 * INDEXES.length * valueBytes;
      assert.ok(bucket.uploadedBytes < 1.05 * dataBytes, `${bucket.uploadedBytes} bytes were sent`);
      assert.ok(bucket.downloads.every((bytes) => bytes < 0.3 * dataBytes));
      assert.ok(bucket.downloads.reduce((sum, bytes) => sum + bytes) < 1.2 * dataBytes);
      restored.start();
      await stage.until(() => restored.node !== undefined, 'the restored node serves', 1);
      assert.equal(await stage.ask(FIRST_INDEX + 1, 'DBSIZE'), ':400');
      for (const key of ['{k}77', '{later}77'])
        assert.equal(await stage.ask(FIRST_INDEX + 1, 'GET', key), `$${valueOf(77, valueBytes)}`);
    },
  );

scenario('a damaged value comes back from the other replicas', async (seed) => {
  const [stage, machine] = await filled(seed, 3);
  const { disk } = machine;
  await stage.loop.advance(1_000);
  assert.equal(metric(machine, 'blob_files'), 1);
  const offsetIn = (path: string): number => Buffer.from(disk.contentOf(path)).indexOf(valueOf(77));
  const path = must(
    disk.paths.find((each) => each.endsWith('.sst') && offsetIn(each) >= 0),
    'a file has the value',
  );
  disk.corrupt(path, offsetIn(path), 1);
  await stage.loop.settle(engineOf(machine).scrub());
  assert.equal(await stage.ask(0, 'GET', '{k}77'), `$${valueOf(77)}`);
  await stage.until(() => repairOf(machine).metrics()['tablesHealed'] === 1, 'the table is healed', 100);
  await stage.loop.advance(3_000);
  assert.ok(!disk.paths.includes(path));
  assert.equal(metric(machine, 'tables_damaged'), 0);
  assert.deepEqual(
    await stage.loop.settle(differingRows(stage.machines.map(({ node }) => must(node, 'it serves')))),
    [],
  );
  assert.deepEqual(stage.violations, []);
});
