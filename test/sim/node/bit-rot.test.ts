/** Tables in which bits have rotted heal from the other replicas, while clients are served. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { NO_QUORUM } from '../../../src/commands/errors-cluster.ts';
import { SLICED_FROM } from '../../../src/commands/collections/collection-row.ts';
import { lookup } from '../../../src/engine/store.ts';
import { rowDeadlines } from '../../../src/keyspace/rows/deadline-index.ts';
import { localKey } from '../../../src/keyspace/rows/row-key.ts';
import { differingRows } from './equality.ts';
import { engineOf, repairOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = Array.from({ length: 300 }, (_, i) => `key${i}`);
const VALUE = 'v'.repeat(200);

/** Writes everything into tables, forgets what was read of them, and damages the one that has this text. */
async function damage(stage: Stage, machine: Machine, text: string): Promise<string> {
  await stage.loop.settle(engineOf(machine).compact());
  await restart(stage, machine);
  return corrupt(machine, text);
}

async function restart(stage: Stage, machine: Machine): Promise<void> {
  await stage.loop.settle(must(machine.node, 'it serves').close(0));
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
}

/** Returns the path of the table. */
function corrupt(machine: Machine, text: string): string {
  for (const path of machine.disk.paths.filter((each) => each.endsWith('.sst'))) {
    const at = Buffer.from(machine.disk.contentOf(path)).indexOf(text, 0, 'latin1');
    if (at < 0) continue;
    machine.disk.corrupt(path, at, 0x10);
    return path;
  }
  throw new Error(`no table has ${text}`);
}

/** Entries of its index by deadline. Requires: all are in memory. */
function deadlinesAt(machine: Machine): number {
  const { prefix: lower } = rowDeadlines;
  const cursor = engineOf(machine).cursor({ lower, upper: localKey('') });
  let entries = 0;
  while (cursor.next() === lookup.FOUND) entries++;
  cursor.close();
  return entries;
}

/** Until the machine has noticed the damage and got everything back. */
async function healed(stage: Stage, machine: Machine, tables: number): Promise<void> {
  await stage.until(() => repairOf(machine).metrics()['tablesHealed'] === tables, 'the table is healed', 100);
  assert.deepEqual(engineOf(machine).damagedTables, []);
  await stage.until(() => repairOf(machine).rowsToCopy === 0, 'nobody lacks a row', 100);
}

async function expectAll(stage: Stage, index: number): Promise<void> {
  for (const [i, key] of KEYS.entries()) assert.equal(await stage.ask(index, 'GET', key), `$${VALUE}${i}`);
  assert.equal(await stage.ask(index, 'HGET', 'large', 'field77'), `$${VALUE}`);
  assert.equal(await stage.ask(index, 'HLEN', 'large'), ':200');
}

async function fill(stage: Stage, length = 200): Promise<void> {
  for (const [i, key] of KEYS.entries()) {
    assert.equal(await stage.ask(i % 3, 'SET', key, `${VALUE}${i}`, 'EX', '10000'), '+OK');
  }
  const fields = Array.from({ length }, (_, i) => [`field${i}`, VALUE]).flat();
  assert.equal(await stage.ask(0, 'HSET', 'large', ...fields), `:${length}`);
  await stage.loop.advance(2_000);
}

for (const [part, text] of [
  ['rows', `${VALUE}77`],
  ['elements of a collection', 'field33'],
  ['the index by deadline', '\x40\x00\x00\x00'],
] as const) {
  scenario(`a damaged table heals from the other replicas: ${part}`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop, machines } = stage;
    const machine = must(machines[1], 'a machine');
    await fill(stage);
    const path = await damage(stage, machine, text);
    await stage.settled([0, 1, 2], 3);
    // Reading notices it, and no client does.
    await expectAll(stage, 1);
    void engineOf(machine).scrub();
    await healed(stage, machine, 1);
    assert.ok(!machine.disk.paths.includes(path), `${path} is deleted`);
    await expectAll(stage, 1);
    assert.equal(deadlinesAt(machine), KEYS.length);
    await loop.advance(3_000);
    const nodes = machines.map(({ node }) => must(node, 'it serves'));
    assert.deepEqual(await loop.settle(differingRows(nodes)), []);
    for (const index of machines.keys()) assert.equal(await stage.ask(index, 'DBSIZE'), ':301');
    // The healed replica is one of the two that are left.
    machines[2]?.end('killed');
    await loop.advance(1_000);
    await expectAll(stage, 1);
    assert.deepEqual(stage.violations, []);
  });
}

scenario('what a table has lost is got back after a crash in the middle, too', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = must(machines[1], 'a machine');
  await fill(stage);
  const path = await damage(stage, machine, `${VALUE}88`);
  await stage.settled([0, 1, 2], 3);
  await expectAll(stage, 1);
  void engineOf(machine).scrub();
  await stage.until(() => !machine.disk.paths.includes(path), 'the table is replaced');
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
  await stage.until(
    () => stage.recoveringSlots(1) === 0 && repairOf(machine).rowsToCopy === 0,
    'it has everything',
    100,
  );
  await loop.advance(3_000);
  await expectAll(stage, 1);
  assert.deepEqual(await loop.settle(differingRows(machines.map(({ node }) => must(node, 'it serves')))), []);
  assert.equal(await stage.ask(1, 'DBSIZE'), ':301');
  assert.deepEqual(stage.violations, []);
});

scenario('a damaged table stays where it is while a replica of its rows is away', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = must(machines[1], 'a machine');
  await fill(stage);
  const path = await damage(stage, machine, `${VALUE}88`);
  await stage.settled([0, 1, 2], 3);
  machines[2]?.end('killed');
  await loop.advance(1_000);
  void engineOf(machine).scrub();
  await stage.until(() => engineOf(machine).damagedTables.length === 1, 'the damage is noticed', 100);
  await loop.advance(10_000);
  assert.ok(machine.disk.paths.includes(path), 'it stays');
  machines[2]?.start();
  await healed(stage, machine, 1);
  await expectAll(stage, 1);
  assert.deepEqual(stage.violations, []);
});

scenario('a node starts although a table is damaged that it needs for that', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = must(machines[1], 'a machine');
  await fill(stage);
  const path = await damage(stage, machine, 'expiring');
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
  assert.ok(!machine.disk.paths.includes(path), `${path} is replaced`);
  await stage.until(
    () => stage.recoveringSlots(1) === 0 && repairOf(machine).rowsToCopy === 0,
    'it has everything',
    100,
  );
  await loop.advance(3_000);
  await expectAll(stage, 1);
  assert.deepEqual(await loop.settle(differingRows(machines.map(({ node }) => must(node, 'it serves')))), []);
  assert.equal(await stage.ask(1, 'DBSIZE'), ':301');
  assert.deepEqual(stage.violations, []);
});

/** A hash at the node that coordinates it: its head is in memory, and a field in a damaged table. */
async function withDamagedField(
  seed: number,
  fields?: number,
): Promise<{ readonly stage: Stage; readonly at: number }> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [at] = stage.replicasOf('large') as [number];
  const machine = must(stage.machines[at], 'a machine');
  await fill(stage, fields);
  await stage.loop.settle(engineOf(machine).compact());
  assert.equal(await stage.ask(at, 'HSET', 'large', 'field0', 'new'), ':0');
  await restart(stage, machine);
  await stage.settled([0, 1, 2], 3);
  await stage.loop.advance(5_000);
  assert.equal(await stage.ask(at, 'HSET', 'large', 'field0', 'newer'), ':0');
  corrupt(machine, 'field133');
  return { stage, at };
}

const READ = ['HGET', 'large', 'field133'];
const SCRIPT = `redis.call('INCR', KEYS[2]) return redis.pcall('HGET', KEYS[1], 'field133')`;

/** Commands, their reply, and what tells whether they have changed something. */
const CHANGES = [
  [
    'EXEC on its row',
    [['MULTI'], ['HSET', 'large', 'n', '1'], READ, ['EXEC']],
    `[:1 $${VALUE}]`,
    ['HGET', 'large', 'n'],
  ],
  ['EXEC on several rows', [['MULTI'], ['INCR', 'n'], READ, ['EXEC']], `[:1 $${VALUE}]`, ['GET', 'n']],
  ['a script', [['EVAL', SCRIPT, '2', 'large', 'n']], `$${VALUE}`, ['GET', 'n']],
] as const;

for (const [name, commands, whole, look] of CHANGES) {
  for (const [fate, timeoutMs, reply, left] of [
    ['waits until it has healed', 5_000, whole, '$1'],
    ['changes nothing if its time is up before', 200, `-${NO_QUORUM}`, 'nil'],
  ] as const) {
    scenario(`${name} that meets a damaged table ${fate}`, async (seed) => {
      const { stage, at } = await withDamagedField(seed);
      assert.equal(await stage.ask(at, 'CONFIG', 'SET', 'request-timeout', String(timeoutMs)), '+OK');
      assert.equal(await stage.askAll(at, commands), reply);
      await healed(stage, must(stage.machines[at], 'a machine'), 1);
      assert.equal(await stage.ask(at, ...look), left);
      assert.deepEqual(stage.violations, []);
    });
  }
}

for (const [name, words, part, fields] of [
  ['HGET', READ, `$${VALUE}`, 200],
  ['HGETALL', ['HGETALL', 'large'], `$field133 $${VALUE}`, 200],
  ['a read in slices', ['HGETALL', 'large'], `$field133 $${VALUE}`, SLICED_FROM + 100],
  ['EVAL_RO', ['EVAL_RO', "return redis.pcall('HGET', KEYS[1], 'field133')", '1', 'large'], `$${VALUE}`, 200],
] as const) {
  scenario(`${name} that meets a damaged table gets the elements from other replicas`, async (seed) => {
    const { stage, at } = await withDamagedField(seed, fields);
    const machine = must(stage.machines[at], 'a machine');
    const reply = (await stage.ask(at, ...words)) ?? 'no answer';
    assert.ok(reply.includes(part), reply.slice(0, 100));
    assert.equal(engineOf(machine).damagedTables.length, 1, 'it has not healed yet');
  });
}
