/** Two-phase commit, and commands that ask many nodes, do not wait for the failure detector. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { ReplicaRanking } from '../../../src/repl/coordinator/replica-ranking.ts';
import { LOCK_MS, MAX_LOCK_MS } from '../../../src/repl/transactions/lock-lifetime.ts';
import { must } from '../../../src/util/assert.ts';
import { together } from './company.ts';
import { clusterOf, memberOf, rowOf, transactionsOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { LeaseLoad } from './lease-load.ts';
import { MIN_PATIENCE_MS } from '../../../src/cluster/peer-timing.ts';
import { LEASE_LIMITS } from '../../../src/repl/lease/lease-limits.ts';
import type { RowLock } from '../../../src/keyspace/state/row-lock.ts';

/** Half of what the failure detector needs. */
const SOON_MS = 200;

async function calmStage(seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, seed, requestTimeoutMs: 5_000, flags: ['--cluster-leases', 'no'] });
  await stage.withFastDisks().loop.advance(2_000);
  return stage;
}

const machineOf = (stage: Stage, index: number): Machine => must(stage.machines[index], 'a machine');
const transactionsAt = (stage: Stage, index: number) => transactionsOf(must(machineOf(stage, index).node, 'it serves'));

async function timed(stage: Stage, index: number, ...words: string[]): Promise<{ reply: string; isSoon: boolean }> {
  const startUs = stage.loop.nowUs;
  const reply = (await stage.ask(index, ...words)) ?? '';
  return { reply, isSoon: stage.loop.nowUs - startUs < SOON_MS * 1000 };
}

/** Has the node lock the key `k` for a transaction that goes no further. */
async function leaveLock(stage: Stage, holder: number, lifetimeMs: number): Promise<RowLock> {
  const world = transactionsAt(stage, holder);
  const row = rowOf('k');
  const lock = { id: world.newId(), slot: slotOfRow(row), lane: 0, deadlineMs: Math.ceil(world.wallMs() + lifetimeMs) };
  await stage.loop.settle(world.change(row, { kind: 'lock', lock, marks: [], waits: false }, world.nowMs() + 1_000));
  return lock;
}

scenario('a transaction under a lease does not wait for the lock of a late node', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(1);
  await leaveLock(stage, 0, LOCK_MS);
  machineOf(stage, 0).pause();
  const startMs = stage.nowMs;
  assert.equal(await stage.ask(1, 'MSET', 'k', '1', 'b', '2'), '+OK');
  assert.ok(stage.nowMs - startMs < LEASE_LIMITS.lockWaitMs, `it took ${stage.nowMs - startMs} ms`);
});

scenario('an old lock of a transaction that has ended is resolved sooner than a new one', async (seed) => {
  const { stage } = await LeaseLoad.open(seed);
  const [coordinator, holder] = stage.replicasOf('k') as [number, number];
  const msAfter = async (ageMs: number): Promise<number> => {
    const world = transactionsAt(stage, holder);
    await stage.loop.settle(world.protocol.decidedBy(await leaveLock(stage, holder, LOCK_MS), world.nowMs() + 1_000));
    await stage.loop.advance(ageMs);
    const startMs = stage.nowMs;
    assert.match((await stage.ask(coordinator, 'INCR', 'k')) ?? '', /^:/);
    return stage.nowMs - startMs;
  };
  const [newMs, oldMs] = [await msAfter(10), await msAfter(400)];
  assert.ok(oldMs < newMs - 2 * MIN_PATIENCE_MS, `${oldMs} ms against ${newMs}`);
});

for (const [what, lifetimeMs, isSoon] of [
  ['loses the lock of a first attempt', LOCK_MS, true],
  ['keeps the lock of a transaction that has often been aborted', MAX_LOCK_MS, false],
] as const) {
  scenario(`a late node ${what}`, async (seed) => {
    const stage = await calmStage(seed);
    const [coordinator, holder] = stage.replicasOf('k') as [number, number];
    await leaveLock(stage, holder, lifetimeMs);
    machineOf(stage, holder).pause();
    assert.deepEqual(await timed(stage, coordinator, 'INCR', 'k'), { reply: ':1', isSoon });
  });
}

scenario(
  'a forwarded transaction whose answer is lost gets its reply, although its node runs further ones',
  async (seed) => {
    const stage = await calmStage(seed);
    const [runner, origin] = stage.replicasOf('{t}') as [number, number];
    const [from, to] = [machineOf(stage, runner), machineOf(stage, origin)];
    const transaction = together(['INCR', '{t}a'], ['INCR', '{t}b']);
    const { outcomes } = transactionsAt(stage, runner);
    assert.ok(outcomes !== undefined);
    const announce = outcomes.announce.bind(outcomes);
    // The origin stands still from its consent on, and so looks for the outcome only after the further transactions.
    outcomes.announce = (...all) => announce(...all).finally(() => to.pause());
    const reply = stage.beginAll(origin, transaction);
    await stage.until(() => to.life.frozen, 'the origin has agreed to the commit');
    for (let i = 2; i < 6; i++) assert.equal(await stage.askAll(runner, transaction), `[:${i} :${i}]`);
    stage.network.resetBetween(from.host, to.host);
    to.resume();
    assert.equal(await stage.loop.settle(reply), '[:1 :1]');
    assert.equal(transactionsAt(stage, origin).outcomes?.counts.outcomesApplied, 1);
  },
);

scenario('a node declines the transaction of a late node before it takes any lock', async (seed) => {
  const stage = await calmStage(seed);
  const [runner, origin] = stage.replicasOf('{t}') as [number, number];
  const world = transactionsAt(stage, runner);
  const slow = machineOf(stage, origin);
  for (const { name } of stage.machines) stage.network.lag(slow.name, name, 100_000);
  await stage.ask(runner, 'SET', '{t}a', '1');
  await stage.loop.advance(150);
  const steps = mock.method(world, 'change');
  assert.equal(await stage.askAll(origin, together(['INCR', '{t}a'], ['INCR', '{t}b'])), '[:2 :1]');
  assert.deepEqual([world.protocol.counts.transactions, steps.mock.callCount()], [1, 0]);
});

scenario('a node that is always late commits its transactions on a key that others keep writing', async (seed) => {
  const stage = await Stage.open({ nodes: 4, seed, requestTimeoutMs: 5_000, flags: ['--cluster-leases', 'no'] });
  const { machines, loop } = stage.withFastDisks();
  await loop.advance(2_000);
  for (const from of machines)
    for (const to of machines)
      if (from !== to) stage.network.lag(from.name, to.name, from === machines[0] ? 250_000 : 40_000);
  await loop.advance(2_000);
  const endMs = stage.nowMs + 15_000;
  const pay = async (index: number): Promise<void> => {
    while (stage.nowMs < endMs) {
      const reply = await stage.beginAll(index, together(['INCR', `paid:${index}`], ['INCR', 'paid']));
      assert.match(reply ?? '', /^\[:\d+ :\d+\]$/);
      await new Promise<void>((resolve) => loop.post(300_000, resolve));
    }
  };
  await loop.settle(Promise.all(machines.map((_, index) => pay(index))));
  assert.ok(transactionsAt(stage, 0).protocol.counts.transactionsAborted > 0, 'the others abort its first attempts');
});

scenario('listings, searches and scripts do without a late node', async (seed) => {
  const stage = await calmStage(seed);
  await stage.ask(0, 'KV.POLICY', 'SET', 'user:', 'ORDERED');
  await stage.ask(0, 'FT.CREATE', 'users', 'SCHEMA', 'city', 'TAG');
  await stage.ask(0, 'HSET', 'user:1', 'city', 'Oslo');
  const sha = must(await stage.ask(2, 'EVAL', 'return redis.sha1hex(ARGV[1])', '0', 'return 7'), 'a reply').slice(1);
  await stage.ask(2, 'EVAL', 'return 7', '0');
  for (const [command, expected] of [
    ['DBSIZE', /^:1$/],
    ['SCAN 0 COUNT 100000', /user:1/],
    ['KEYS user:*', /user:1/],
    ['FT.SEARCH users @city:{Oslo}', /user:1/],
    [`EVALSHA ${sha} 0`, /^:7$/],
    ['SCRIPT LOAD return', /^\$\w{40}$/],
  ] as const) {
    await stage.loop.advance(5_000);
    machineOf(stage, 1).pause();
    const { reply, isSoon } = await timed(stage, 0, ...command.split(' '));
    assert.match(reply, expected);
    assert.ok(isSoon, command);
    // A shorter pause would be a false alarm, which makes the others more patient.
    await stage.loop.advance(500);
    machineOf(stage, 1).resume();
  }
});

scenario('a read does not wait for a late replica, however slow its earlier answers were', async (seed) => {
  const stage = await calmStage(seed);
  await stage.ask(0, 'SET', 'k', '1');
  const { took } = ReplicaRanking.prototype;
  const slowAnswers = mock.method(ReplicaRanking.prototype, 'took', function (this: ReplicaRanking, member: number) {
    took.call(this, member, 1_000);
  });
  const waits: Promise<number>[] = [];
  for (const peer of [1, 2]) {
    for (let i = 0; i < 20; i++, await stage.loop.advance(100)) await stage.ask(0, 'GET', 'k');
    machineOf(stage, peer).pause();
    // A read may choose either replica, and the choice is made anew every 10 ms.
    for (let i = 0; i < 3; i++, await stage.loop.advance(11)) {
      const sinceMs = stage.nowMs;
      waits.push(stage.begin(0, 'GET', 'k').then((reply) => (reply === '$1' ? stage.nowMs - sinceMs : Infinity)));
    }
    await stage.loop.advance(500);
    machineOf(stage, peer).resume();
    await stage.loop.advance(6_000);
  }
  slowAnswers.mock.restore();
  const longestMs = Math.max(...(await stage.loop.settle(Promise.all(waits))));
  assert.ok(longestMs < SOON_MS, `a read waited ${longestMs} ms`);
});

scenario('a node that is only catching up keeps its lock', async (seed) => {
  const stage = await calmStage(seed);
  const lock = await leaveLock(stage, 0, LOCK_MS);
  const { bus, keeper } = must(clusterOf(must(machineOf(stage, 1).node, 'it serves')), 'it is a member');
  const holder = memberOf(must(machineOf(stage, 0).node, 'it serves'));
  bus.delays.setBehind([keeper.nameOf(holder)]);
  assert.deepEqual([keeper.isLate(holder), transactionsAt(stage, 1).isGone(lock)], [true, false]);
  machineOf(stage, 0).pause();
  keeper.probe(holder);
  await stage.loop.advance(SOON_MS);
  assert.deepEqual([keeper.isHealthy(holder), transactionsAt(stage, 1).isGone(lock)], [true, true]);
});

scenario(
  'a write that waits for a lock at a former coordinator is woken when the next one removes it',
  async (seed) => {
    const stage = await calmStage(seed);
    const [former, next] = stage.replicasOf('k') as [number, number];
    const lock = await leaveLock(stage, next, LOCK_MS);
    let isAnswered = false;
    void stage.begin(former, 'INCR', 'k').then(() => (isAnswered = true));
    await stage.loop.advance(5);
    const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
    const member = memberOf(must(nodes[next], 'a node'));
    for (const node of nodes) mock.method(must(clusterOf(node), 'a member').forwarder, 'coordinatorOf', () => member);
    const world = transactionsAt(stage, next);
    await stage.loop.settle(world.change(rowOf('k'), { kind: 'apply', lock, write: undefined }, world.nowMs() + 1_000));
    assert.equal(isAnswered, false);
    await stage.loop.advance(1.5 * MIN_PATIENCE_MS);
    assert.equal(isAnswered, true);
  },
);

scenario('a late node leaves the keys of its aborted transaction to the others for a while', async (seed) => {
  const stage = await calmStage(seed);
  const world = transactionsAt(stage, 0);
  const pausesOf = async (): Promise<number[]> => {
    const { change } = world;
    const steps = mock.method(world, 'change');
    // The transaction gives up an attempt whose lock may or may not stand.
    steps.mock.mockImplementationOnce((...all) => change.apply(world, all).then(() => ({ kind: 'uncertain' })));
    const sleeps = mock.method(world, 'sleep');
    assert.equal(await stage.ask(0, 'MSET', 'a', '1', 'b', '2'), '+OK');
    const pauses = sleeps.mock.calls.map(({ arguments: [ms] }) => ms);
    mock.restoreAll();
    return pauses.filter((ms) => ms > 2 * MIN_PATIENCE_MS && ms < 100);
  };
  assert.deepEqual(await pausesOf(), []);
  const { keeper } = must(clusterOf(must(machineOf(stage, 0).node, 'it serves')), 'it is a member');
  mock.method(keeper, 'isLate', (id: number) => id === keeper.self);
  assert.equal((await pausesOf()).length, 1);
});
