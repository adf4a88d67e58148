/**
 * Deleted rows are removed for good, and nothing comes back: from a replica that was away, an old copy, or a late hint.
 */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { type PurgeRequest, stepAnswer } from '../../../src/repl/purge/purge.ts';
import { visitRows } from '../../../src/repl/replica/slot-walk.ts';
import { must } from '../../../src/util/assert.ts';
import { lockedState } from '../../../src/keyspace/state/row-state.ts';
import { Prng } from '../prng.ts';
import { SimDisk } from '../disk.ts';
import { differingRows } from './equality.ts';
import { replicaCountsOf, rowOf } from './inside.ts';
import { built, clusterOf, compared, deletedRows, purge, repairOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = Array.from({ length: 40 }, (_, i) => `key${i}`);

async function setAll(stage: Stage, keys: readonly string[]): Promise<void> {
  for (const key of keys) assert.equal(await stage.ask(0, 'SET', key, 'v'), '+OK');
  await stage.loop.advance(1_000);
}

async function deleteAll(stage: Stage, index: number, keys: readonly string[]): Promise<void> {
  for (const key of keys) assert.equal(await stage.ask(index, 'DEL', key), ':1');
  await stage.loop.advance(1_000);
}

/** All replicas agree, and none of these keys is anywhere. */
async function expectGone(stage: Stage, keys: readonly string[]): Promise<void> {
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  for (const index of stage.machines.keys()) {
    for (const key of keys) assert.equal(await stage.ask(index, 'GET', key), 'nil', `${key} at ${index}`);
    for (const key of keys)
      assert.equal(await stage.ask(index, 'KV.WITH', 'one', 'GET', key), 'nil', `${key} at ${index}`);
  }
  assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
}

scenario('deleted rows are removed at all replicas, and rows written since stay', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await setAll(stage, KEYS);
  await deleteAll(stage, 1, KEYS);
  assert.ok(stage.machines.every((machine) => deletedRows(machine) >= KEYS.length));
  assert.equal(await stage.ask(1, 'SET', 'key0', 'again'), '+OK');
  await purge(stage);
  assert.deepEqual(stage.machines.map(deletedRows), [0, 0, 0]);
  assert.equal(await stage.ask(2, 'GET', 'key0'), '$again');
  await expectGone(stage, KEYS.slice(1));
  assert.deepEqual(stage.violations, []);
});

/** Deletes the keys, and purges them at the first three machines except for the one at `lagging`. */
async function purgeWithout(stage: Stage, lagging: number): Promise<void> {
  const machines = stage.machines.slice(0, 3);
  await setAll(stage, KEYS);
  await deleteAll(stage, 1, KEYS);
  const { steps } = repairOf(must(machines[lagging], 'a machine'));
  const take = steps.take.bind(steps);
  const refusal = mock.method(steps, 'take', (request: PurgeRequest, epoch: number) =>
    request.step === 'purge' ? Promise.resolve(stepAnswer.NOT_NOW) : take(request, epoch),
  );
  await purge(stage, machines);
  assert.deepEqual(
    machines.map((machine) => deletedRows(machine) > 0),
    machines.map((_, index) => index === lagging),
  );
  refusal.mock.restore();
}

scenario('a replica that has missed the last step of a purge removes its tombstones later', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await purgeWithout(stage, 2);
  await stage.loop.advance(35_000);
  assert.deepEqual(stage.machines.map(deletedRows), [0, 0, 0]);
  await expectGone(stage, KEYS);
  assert.deepEqual(stage.violations, []);
});

longScenario(
  'tombstones are removed although their slots move after the last step of a purge has missed a replica',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, later: 1, seed });
    await purgeWithout(stage, seed % 3);
    const joining = must(stage.machines[3], 'a machine');
    joining.start();
    await stage.settled([0, 1, 2, 3], 4);
    await built(stage);
    assert.ok(deletedRows(joining) > 0, 'the new replica has copied tombstones');
    const isPurged = (): boolean => stage.machines.every((machine) => deletedRows(machine) === 0);
    await stage.reaches(isPurged, { withinMs: 240_000, stepMs: 5_000 });
    assert.deepEqual(stage.machines.map(deletedRows), [0, 0, 0, 0]);
    await expectGone(stage, KEYS);
    assert.deepEqual(stage.violations, []);
  },
  3,
);

scenario('after a purge changes of other rows of the slots are refused by nobody', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const keys = KEYS.map((key) => `{one}${key}`);
  await setAll(stage, keys);
  await deleteAll(stage, 1, keys.slice(0, 10));
  await purge(stage);
  const refused = (): number[] =>
    stage.machines.map((machine) => replicaCountsOf(must(machine.node, 'it serves')).conflicts);
  const before = refused();
  await setAll(stage, keys);
  assert.deepEqual(refused(), before);
  assert.deepEqual(stage.violations, []);
});

scenario('a deleted row on which a transaction has left its lock is removed too', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await setAll(stage, ['key0']);
  await deleteAll(stage, 1, ['key0']);
  const lock = { id: { stamp: 1, actor: 77 }, slot: 5, lane: 0, deadlineMs: 0 };
  const { coordinator } = clusterOf(must(stage.machines[0], 'a machine'));
  const locked = new Promise<string>((resolve) => {
    const change = (state: Uint8Array | undefined) => ({ state: lockedState(state, lock), reply: undefined });
    coordinator.changeHead(rowOf('key0'), change, coordinator.nowMs() + 1_000, ({ kind }) => resolve(kind));
  });
  assert.equal(await stage.loop.settle(locked), 'done');
  // The first round ends the lock, which is a change of the row.
  for (let round = 0; round < 2; round++) await purge(stage);
  assert.deepEqual(stage.machines.map(deletedRows), [0, 0, 0]);
  assert.deepEqual(stage.violations, []);
});

scenario(
  'a replica that is away keeps its deleted rows from being removed, and is named; it brings nothing back',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop, machines } = stage;
    const away = machines[2] as Machine;
    await setAll(stage, KEYS);
    away.end('killed');
    await loop.advance(1_000);
    await deleteAll(stage, 1, KEYS);
    await purge(stage, machines.slice(0, 2));
    assert.ok(machines.slice(0, 2).every((machine) => deletedRows(machine) >= KEYS.length));
    assert.ok(machines.slice(0, 2).some((machine) => repairOf(machine).purge.waitsFor.length === 1));
    away.start();
    await stage.settled([0, 1, 2], 3);
    await loop.advance(8_000);
    await purge(stage);
    assert.deepEqual(machines.map(deletedRows), [0, 0, 0]);
    await expectGone(stage, KEYS);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('an older copy of a directory brings back no row whose deletion is gone', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = machines[1] as Machine;
  await setAll(stage, KEYS);
  await loop.settle(machine.node?.close(0) ?? Promise.reject(new Error('it serves')));
  machine.end('killed');
  const image = machine.disk.image();
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
  await loop.advance(5_000);
  await deleteAll(stage, 0, KEYS);
  await purge(stage);
  assert.deepEqual(machines.map(deletedRows), [0, 0, 0]);
  machine.end('killed');
  machine.disk = new SimDisk({ loop, random: new Prng(1), image });
  machine.start();
  await loop.advance(15_000);
  assert.equal(stage.recoveringSlots(1), 0);
  await expectGone(stage, KEYS);
  assert.deepEqual(machines.map(deletedRows), [0, 0, 0]);
  assert.equal(stage.violations.length, 1, 'it has ended by itself, once');
});

/** Takes the oldest job, and adds one, as a queue does. */
const NEXT_JOB = `local n = redis.call('INCR', KEYS[1])
redis.call('SET', KEYS[2] .. (n + 300), 'job')
return redis.call('DEL', KEYS[2] .. n)`;

for (const [where, prefix] of [
  ['one slot', '{queue}'],
  ['all slots', 'queue:'],
] as const) {
  scenario(`the jobs that a queue in ${where} has deleted are removed while it never rests`, async (seed) => {
    // A leaseholder whose disk stalls hands its lease over, which would hide whether the purge has closed the journal.
    const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
    const { loop, machines } = stage;
    // The delay limits the number of jobs that are simulated during the purge.
    for (const from of machines)
      for (const to of machines) if (from !== to) stage.network.lag(from.name, to.name, 3_000);
    const queue = { isOpen: true };
    let jobs = 0;
    const work = async (index: number): Promise<void> => {
      for (; queue.isOpen; jobs++) {
        assert.match((await stage.begin(index, 'EVAL', NEXT_JOB, '2', `${prefix}id`, prefix)) ?? '', /^:[01]$/);
      }
    };
    const first = work(0);
    await stage.until(() => jobs > 100, 'there is a journal', 10);
    const workers = Promise.all([first, work(1), work(2)]);
    await stage.until(() => jobs > 800, 'jobs are deleted', 100);
    const journals = (): unknown[] =>
      machines.flatMap((machine) => clusterOf(machine).replica.journals.opened.map(({ id }) => id));
    const before = journals();
    const deleted = Math.min(...machines.map(deletedRows));
    assert.ok(deleted > 400 && before.length > 0);
    await purge(stage);
    for (const machine of machines) assert.ok(repairOf(machine).report().rowsPurged >= deleted);
    assert.deepEqual(journals(), before, 'the same journal is open, though its rows had to be read from tables');
    queue.isOpen = false;
    await loop.settle(workers);
    await compared(stage);
    await loop.advance(1_000);
    assert.equal(await stage.ask(0, 'DBSIZE'), ':301');
    await expectGone(stage, [`${prefix}301`, `${prefix}${jobs}`]);
    assert.deepEqual(stage.violations, []);
  });
}

scenario('a slot with nothing but many tombstones is emptied, and the other slots keep their rows', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const keys = Array.from({ length: 100 }, (_, i) => `{gone}${i}`);
  const slot = slotOfRow(rowOf('{gone}'));
  const candidates = Array.from({ length: 3_000 }, (_, i) => `kept${i}`);
  const neighbours = candidates.filter((key) => Math.abs(slotOfRow(rowOf(key)) - slot) === 1).concat('kept');
  await setAll(stage, [...keys, ...neighbours]);
  await deleteAll(stage, 0, keys);
  await purge(stage);
  for (const { node } of stage.machines) {
    const { storage, server } = must(node, 'it serves');
    const walk = { store: storage.engine, state: storage.state, timers: server.env.timers };
    await stage.loop.settle(visitRows(walk, slot, () => assert.fail('a tombstone is left')));
  }
  assert.equal(await stage.ask(1, 'EXISTS', ...neighbours), `:${neighbours.length}`);
});

scenario('no tombstone is removed while a replica cannot make its rows durable', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  await setAll(stage, KEYS);
  await deleteAll(stage, 0, KEYS);
  const before = stage.machines.map(deletedRows);
  const { flushes } = repairOf(must(stage.machines[2], 'a machine'));
  mock.method(flushes, 'flush', () => Promise.reject(new Error('the disk has failed')));
  await purge(stage);
  assert.deepEqual(stage.machines.map(deletedRows), before);
});
