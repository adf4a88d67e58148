/** A node whose disk is far slower than those of its peers is late, and a stall that all disks share makes no node late. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { TOPOLOGY_KNOWN } from '../../../src/repl/topology/topology-keeper.ts';
import { must } from '../../../src/util/assert.ts';
import { infoCounter } from '../../support/counters.ts';
import { together } from './company.ts';
import { clusterOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const SOON_MS = 200;
const QUICK_SYNC_MS = 0.2;
const TRANSACTION = together(['INCR', '{t}a'], ['INCR', '{t}b']);

async function calmStage(seed: number, appendfsync = 'always', nodes = 3): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed, appendfsync, requestTimeoutMs: 5_000 });
  await stage.withFastDisks().loop.advance(6_000);
  return stage;
}

const machineOf = (stage: Stage, index: number): Machine => must(stage.machines[index], 'a machine');
const isReady = ({ node }: Machine): boolean => must(node, 'it serves').whyNotReady() === undefined;

/** Each fsync of the machine takes as long as `syncMs` says when it begins. */
function setSyncTime({ disk }: Machine, syncMs: () => number): void {
  mock.method(disk, 'delayUs', (kind: string) => (kind === 'sync' ? 1000 * Math.max(syncMs(), QUICK_SYNC_MS) : 10));
}

/** Returns the sum of an INFO field over these nodes. */
async function total(stage: Stage, field: string, nodes = [0, 1, 2]): Promise<number> {
  let sum = 0;
  for (const node of nodes) sum += infoCounter((await stage.ask(node, 'INFO', 'everything')) ?? '', field);
  return sum;
}

/** Returns the sum of a count of `PeerDelays` over these nodes. */
function delays(stage: Stage, count: 'lateNodes' | 'alarms', nodes = [0, 1, 2]): number {
  return nodes.reduce((sum, node) => sum + clusterOf(machineOf(stage, node)).bus.delays[count], 0);
}

async function waitFor(stage: Stage, node: number, commands: readonly (readonly string[])[]): Promise<number> {
  const sinceMs = stage.nowMs;
  assert.doesNotMatch((await stage.askAll(node, commands)) ?? '-', /^-/);
  return stage.nowMs - sinceMs;
}

/** Returns the index of a node that holds a lease on the keys of `TRANSACTION`, and of another node. */
async function lease(stage: Stage): Promise<[number, number]> {
  const [holder, other] = stage.replicasOf('{t}') as [number, number];
  for (let i = 0; i < 10; i++) await stage.askAll(holder, TRANSACTION);
  assert.equal(await total(stage, 'journals_opened', [holder]), 1);
  return [holder, other];
}

scenario('no command at another node waits for one long fsync, and its node is not ready meanwhile', async (seed) => {
  const stage = await calmStage(seed);
  const [slow, other, third] = stage.replicasOf('k') as [number, number, number];
  const victim = machineOf(stage, slow);
  let untilMs = 0;
  setSyncTime(victim, () => untilMs - stage.nowMs);
  for (const commands of [
    [['SCAN', '0', 'COUNT', '100000']],
    [['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'k']],
    together(['INCR', 'k'], ['INCR', 'j']),
  ]) {
    untilMs = stage.nowMs + 2_000;
    void stage.begin(slow, 'INCR', 'k');
    await stage.loop.advance(5);
    for (const node of [other, third]) assert.ok((await waitFor(stage, node, commands)) < SOON_MS, commands.join(' '));
    await stage.loop.advance(1_500);
    assert.deepEqual([isReady(victim), delays(stage, 'lateNodes', [other, third])], [false, 2]);
    await stage.loop.advance(5_000);
    assert.deepEqual([isReady(victim), delays(stage, 'lateNodes')], [true, 0]);
  }
});

scenario('a leaseholder whose every fsync is slow loses its lease once, and stays late', async (seed) => {
  const stage = await calmStage(seed);
  const [holder, other] = await lease(stage);
  setSyncTime(machineOf(stage, holder), () => 40);
  for (const untilMs = stage.nowMs + 400; stage.nowMs < untilMs;) await waitFor(stage, other, TRANSACTION);
  const alarms = delays(stage, 'alarms', [holder]);
  for (let i = 0; i < 100; i++) {
    assert.ok((await waitFor(stage, other, TRANSACTION)) < 40);
    await stage.loop.advance(20);
  }
  assert.deepEqual([alarms, delays(stage, 'alarms'), delays(stage, 'lateNodes')], [1, 1, 3]);
});

scenario('stalls that all disks share make no node late, and end no lease', async (seed) => {
  const stage = await calmStage(seed);
  const [holder, other] = await lease(stage);
  let untilMs = 0;
  for (const [i, machine] of stage.machines.entries()) setSyncTime(machine, () => untilMs + 5 * i - stage.nowMs);
  for (const stallMs of [50, 200, 120, 200, 80, 200]) {
    untilMs = stage.nowMs + stallMs;
    // Both nodes send equally many transactions, so that the lease is not transferred.
    while (stage.nowMs < untilMs + 60) for (const node of [other, holder]) await waitFor(stage, node, TRANSACTION);
  }
  assert.deepEqual([delays(stage, 'alarms'), await total(stage, 'journals_opened')], [0, 1]);
});

scenario('a node whose clock waits for the disk is late, and leaves its keys to the others', async (seed) => {
  const stage = await calmStage(seed, 'everysec');
  const [slow, other] = stage.replicasOf('k') as [number, number];
  const { engine, identity } = must(machineOf(stage, slow).node, 'it serves').storage;
  const increment = [['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'k']];
  await waitFor(stage, other, increment);
  // Only the fsync of the clock's next ceiling is slow, so the WAL shows nothing.
  mock.method(engine, 'setValue', () => new Promise<void>(() => {}));
  for (let i = 0; !identity.hlc.isHeldBack; i++, await stage.loop.advance(100)) {
    assert.ok(i < 100, 'the clock is never held back');
    await waitFor(stage, other, [['SET', 'j', '1']]);
  }
  for (let i = 0; i < 10; i++, await stage.loop.advance(50)) {
    await waitFor(stage, other, [['SET', 'j', '1']]);
    assert.ok((await waitFor(stage, other, increment)) < SOON_MS);
  }
  assert.deepEqual([isReady(machineOf(stage, slow)), delays(stage, 'lateNodes')], [false, 3]);
});

scenario('a node that waits for the disk to store a new topology is late', async (seed) => {
  const stage = await calmStage(seed, 'everysec');
  const [, other, slow] = stage.replicasOf('k') as [number, number, number];
  const { engine } = must(machineOf(stage, slow).node, 'it serves').storage;
  const setValue = engine.setValue.bind(engine);
  mock.method(engine, 'setValue', (name: string, value: Uint8Array) =>
    name === TOPOLOGY_KNOWN ? new Promise<void>(() => {}) : setValue(name, value),
  );
  await waitFor(stage, other, [['SET', 'k', '1']]);
  void stage.begin(other, 'KV.REBALANCE', 'PAUSE');
  await stage.until(() => !clusterOf(machineOf(stage, slow)).keeper.isSettled, 'the topology arrives');
  await stage.loop.advance(SOON_MS);
  assert.equal(delays(stage, 'lateNodes', [slow]), 1);
});

scenario('under everysec a slow fsync makes its node late only once it blocks writes', async (seed) => {
  const stage = await calmStage(seed, 'everysec');
  const [holder, other] = await lease(stage);
  let syncMs = 200;
  setSyncTime(machineOf(stage, holder), () => syncMs);
  const run = async (forMs: number): Promise<void> => {
    for (const untilMs = stage.nowMs + forMs; stage.nowMs < untilMs; await stage.loop.advance(50))
      assert.ok((await waitFor(stage, other, TRANSACTION)) < SOON_MS);
  };
  await run(4_000);
  assert.equal(delays(stage, 'alarms'), 0);
  syncMs = 10_000;
  await run(5_000);
  assert.equal(delays(stage, 'lateNodes', [other]), 1);
  for (const commands of [[['SET', 'k', '1']], TRANSACTION, together(['INCR', 'k'], ['INCR', 'j'])])
    assert.ok((await waitFor(stage, holder, commands)) < SOON_MS, 'the other replicas take the writes of its clients');
});

scenario('a forwarded read does not wait for one long read of the disk', async (seed) => {
  const stage = await calmStage(seed, 'everysec', 5);
  const replicas = stage.replicasOf('k');
  const slow = replicas[0] as number;
  const origin = stage.machines.findIndex((_, index) => !replicas.includes(index));
  const { node, disk } = machineOf(stage, slow);
  const { engine } = must(node, 'it serves').storage;
  const fields = Array.from({ length: 2_000 }, (_, i) => [`field${i}`, 'v'.repeat(100)]);
  await waitFor(stage, slow, [['HSET', 'k', ...fields.flat()]]);
  await stage.loop.settle(engine.compact());
  // The memtable that was flushed last still answers lookups.
  await waitFor(stage, slow, [['SET', '{k}other', '1']]);
  await stage.loop.settle(engine.flush());
  await waitFor(stage, origin, [['HLEN', 'k']]);
  await waitFor(stage, slow, [['SET', '{k}other', '2']]);
  mock.method(disk, 'missesPageCache', () => true);
  mock.method(disk, 'delayUs', (kind: string) => (kind === 'read' ? 1_000_000 : 10));
  assert.ok((await waitFor(stage, origin, [['HGET', 'k', 'field500']])) < SOON_MS);
  assert.equal(delays(stage, 'alarms', [slow]), 1);
});

scenario('an upload does not wait for the slow fsync of one replica, which still gets the value', async (seed) => {
  const options = { nodes: 3, seed, appendfsync: 'everysec', copyThreshold: 4_096, requestTimeoutMs: 5_000 };
  const stage = (await Stage.open({ ...options, mostAtOnce: 100 })).withFastDisks();
  await stage.loop.advance(6_000);
  const [first, , slow] = stage.replicasOf('k') as [number, number, number];
  const write = (key: string) => [['RPUSH', key, ...Array.from({ length: 1_000 }, (_, i) => `element ${i}`)]];
  await waitFor(stage, first, write('{k}first'));
  const { uploads, copies } = clusterOf(machineOf(stage, slow));
  const parts = mock.method(uploads, 'answer');
  setSyncTime(machineOf(stage, slow), () => 800);
  assert.ok((await waitFor(stage, first, write('k'))) < 50);
  await stage.loop.advance(50);
  assert.ok(parts.mock.callCount() > 0, 'the value is uploaded');
  assert.deepEqual(
    [await stage.versionAt(slow, 'k'), copies.counts.rowsCopied],
    [await stage.versionAt(first, 'k'), 0],
  );
});
