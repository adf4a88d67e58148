/** A late node costs the clients of the others a few round trips, and their writes take effect once. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { LAST_REPLICAS_MS } from '../../../src/repl/register/register-limits.ts';
import { must } from '../../../src/util/assert.ts';
import { counterOf } from '../../support/counters.ts';
import { clusterOf } from './inside-repair.ts';
import { rowOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { repliesTo } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const ROUND_TRIP_MS = 4;

/** Half of the time after which a silent node is unhealthy. */
const HEDGED_MS = 200;

function lagAll({ machines, network }: Stage, roundTripMs: number): void {
  for (const from of machines) for (const to of machines) network.lag(from.name, to.name, roundTripMs * 500);
}

/** Five nodes, with the coordinator of the key `k`, its other replicas, and a node that must forward its writes. */
async function cast(seed: number) {
  const stage = (
    await Stage.open({ nodes: 5, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 })
  ).withFastDisks();
  lagAll(stage, ROUND_TRIP_MS);
  await stage.loop.advance(5_000);
  const replicas = stage.replicasOf('k');
  const [first, second, third] = replicas as [number, number, number];
  const origin = stage.machines.findIndex((_, index) => !replicas.includes(index));
  const machine = (index: number): Machine => must(stage.machines[index], 'a machine');
  const cut = (from: number, to: number): void => stage.network.cut(machine(from).name, machine(to).name);
  const alarms = (): number[] =>
    stage.machines.map(({ node }) => counterOf(node?.server.cluster?.busMetrics(), 'late_alarms'));
  return { stage, first, second, third, origin, machine, cut, alarms };
}

async function promptly<T>(stage: Stage, work: () => Promise<T>): Promise<T> {
  const startUs = stage.loop.nowUs;
  const result = await work();
  const tookMs = (stage.loop.nowUs - startUs) / 1_000;
  assert.ok(tookMs < HEDGED_MS, `it took ${tookMs} ms of virtual time`);
  return result;
}

scenario('a write that waits at a paused coordinator is made elsewhere, and not again on its return', async (seed) => {
  const { stage, first, origin, machine } = await cast(seed);
  machine(first).pause();
  assert.equal(await promptly(stage, () => stage.ask(origin, 'INCR', 'k')), ':1');
  machine(first).resume();
  await stage.loop.advance(100);
  const { forwarder } = clusterOf(machine(first));
  assert.equal(await stage.askAll(first, [['MULTI'], ['INCR', 'k'], ['EXEC']]), '[:2]');
  assert.equal(forwarder.counts.forwarded, 1, 'the late node leaves the key to its stand-in');
  await stage.loop.advance(1_000);
  assert.equal(await stage.askAll(first, [['MULTI'], ['INCR', 'k'], ['EXEC']]), '[:3]');
  assert.equal(forwarder.counts.forwarded, 1, 'it coordinates again after its probation');
});

for (const [commands, left] of [
  ['SET k 7', '$7'],
  ['INCR other, INCRBY k 5', '$7'],
  ['FLUSHALL, INCRBY k 7', '$7'],
] as const) {
  for (const isMade of [true, false]) {
    scenario(`a write that was ${isMade ? '' : 'not '}made is found out behind "${commands}"`, async (seed) => {
      const { stage, first, second, origin, machine, cut } = await cast(seed);
      await stage.ask(origin, 'SET', 'k', isMade ? '1' : '2');
      if (isMade) cut(first, origin);
      else cut(origin, first);
      const reply = stage.begin(origin, 'INCR', 'k');
      await stage.loop.advance(3 * ROUND_TRIP_MS);
      // The origin must not get to the key before the other client.
      machine(origin).pause();
      await repliesTo(
        stage,
        second,
        commands.split(', ').map((each) => each.split(' ')),
      );
      machine(first).end('killed');
      machine(origin).resume();
      assert.equal(await stage.loop.settle(reply), isMade ? ':2' : ':8');
      assert.equal(await stage.ask(second, 'GET', 'k'), isMade ? left : '$8');
    });
  }
}

for (const bytes of [500_000, 5_000_000]) {
  scenario(`a pop of ${bytes} bytes whose answer is lost gets its element`, async (seed) => {
    const { stage, first, origin, cut } = await cast(seed);
    assert.equal(await stage.ask(first, 'RPUSH', 'k', 'v'.repeat(bytes), 'next'), ':2');
    await stage.loop.advance(2_000);
    cut(first, origin);
    assert.equal((await stage.ask(origin, 'LPOP', 'k'))?.length, 1 + bytes);
    assert.equal(await stage.ask(first, 'LLEN', 'k'), ':1');
  });
}

scenario('a long write does not wait out the longest window at a paused coordinator', async (seed) => {
  const { stage, first, origin, machine } = await cast(seed);
  machine(first).pause();
  assert.equal(await promptly(stage, () => stage.ask(origin, 'HINCRBY', 'k', 'f'.repeat(17_000), '1')), ':1');
});

scenario('a node that has noticed nothing forwards no write to a coordinator that counts itself late', async (seed) => {
  const { stage, first, second, origin, machine } = await cast(seed);
  const { keeper, forwarder } = clusterOf(machine(origin));
  const member = clusterOf(machine(first)).keeper.self;
  machine(first).pause();
  clusterOf(machine(second)).keeper.probe(member);
  await stage.loop.advance(50);
  machine(first).resume();
  await stage.loop.advance(5 * ROUND_TRIP_MS);
  assert.deepEqual([clusterOf(machine(first)).keeper.isLate(member), keeper.isLate(member)], [true, false]);
  assert.equal(await stage.ask(origin, 'INCR', 'k'), ':1');
  assert.equal(forwarder.counts.forwardedAgain, 0);
  await stage.loop.advance(1_000);
  assert.equal(keeper.standsBack(member), false);
});

scenario('a silent node is late before it is unhealthy, also for a node that has asked it nothing', async (seed) => {
  const { stage, first, machine } = await cast(seed);
  const member = clusterOf(machine(first)).keeper.self;
  const others = stage.machines.filter((each) => each !== machine(first)).map((each) => clusterOf(each).keeper);
  machine(first).pause();
  await stage.until(() => others.every((view) => view.isLate(member)), 'all find it late', 1);
  assert.ok(others.every((view) => view.isHealthy(member)));
});

scenario('a count does not wait for a late replica that it has needed, once another is prompt again', async (seed) => {
  const { stage, first, second, origin, machine } = await cast(seed);
  const { keeper } = clusterOf(machine(origin));
  const [paused, slandered] = [first, second].map((index) => clusterOf(machine(index)).keeper.self);
  const untilMs = stage.nowMs + 5 * ROUND_TRIP_MS;
  mock.method(keeper, 'isLate', (id: number) => id === paused || (id === slandered && stage.nowMs < untilMs));
  const isHealthy = keeper.isHealthy.bind(keeper);
  // This makes the first plan choose the paused one of the two.
  mock.method(keeper, 'isHealthy', (id: number) => isHealthy(id) && (id !== slandered || stage.nowMs >= untilMs));
  machine(first).pause();
  assert.equal(await promptly(stage, () => stage.ask(origin, 'DBSIZE')), ':0');
});

scenario('a write that has waited for one patience has its coordinator probed at the next check', async (seed) => {
  const { stage, first, origin, machine } = await cast(seed);
  const { coordinator, keeper } = clusterOf(machine(first));
  mock.method(coordinator, 'changeDirectly', () => false);
  mock.method(coordinator, 'submit', () => undefined);
  const { keeper: view, bus } = clusterOf(machine(origin));
  const probe = mock.method(bus.delays, 'probe');
  void stage.begin(origin, 'INCR', 'k');
  await stage.forwards(origin);
  await stage.loop.advance(view.patienceMs(keeper.self) + 3 * ROUND_TRIP_MS);
  assert.ok(probe.mock.calls.some((call) => call.arguments[0] === view.nameOf(keeper.self)));
});

scenario('a list asks a replica again that has refused it, instead of waiting for a late one', async (seed) => {
  const { stage, first, second, third, machine } = await cast(seed);
  const asked = (index: number) => mock.method(clusterOf(machine(index)).replica.journals, 'stillness');
  const [atSecond, atThird] = [asked(second), asked(third)];
  assert.equal(await stage.ask(first, 'KEYS', '{k}*'), '[]');
  const [refusing, paused] = atSecond.mock.callCount() > 0 ? [atSecond, third] : [atThird, second];
  machine(paused).pause();
  for (const when of ['before it is found late', 'after that']) {
    refusing.mock.mockImplementationOnce(() => Promise.resolve(false));
    assert.equal(await promptly(stage, () => stage.ask(first, 'KEYS', '{k}*')), '[]', when);
  }
});

scenario('a coordinator is found late if it pauses after the first PING for a write', async (seed) => {
  const { stage, first, origin, machine } = await cast(seed);
  const { coordinator, keeper } = clusterOf(machine(first));
  mock.method(coordinator, 'changeDirectly', () => false);
  const submit = mock.method(coordinator, 'submit', () => undefined);
  const reply = stage.begin(origin, 'INCR', 'k');
  await stage.loop.advance(10 * ROUND_TRIP_MS);
  assert.ok(submit.mock.callCount() > 0, 'the write waits at the coordinator');
  machine(first).pause();
  await stage.loop.advance(20 * ROUND_TRIP_MS);
  assert.ok(clusterOf(machine(origin)).keeper.isLate(keeper.self));
  assert.equal(await stage.loop.settle(reply), ':1');
});

scenario('no-op writes give a silent replica its time once, and not each anew', async (seed) => {
  const { stage, first, third, machine } = await cast(seed);
  const { coordinator } = clusterOf(machine(first));
  const noOpWriteMs = async (key: string): Promise<number> => {
    const startMs = stage.nowMs;
    await stage.loop.settle(new Promise<void>((done) => coordinator.repairByNoOpWrite(rowOf(key), done)));
    return stage.nowMs - startMs;
  };
  machine(third).pause();
  assert.ok((await noOpWriteMs('k')) >= LAST_REPLICAS_MS);
  await stage.loop.advance(10 * ROUND_TRIP_MS);
  const tookMs = await noOpWriteMs('{k}other');
  assert.ok(tookMs < LAST_REPLICAS_MS / 2, `it took ${tookMs} ms`);
});

scenario('a coordinator that was overtaken still publishes the message of its write', async (seed) => {
  const { stage, first, second, third, origin, cut } = await cast(seed);
  const heard = sendPipeline(stage, origin, [['SUBSCRIBE', 'news']]);
  const script = ['EVAL', "redis.call('PUBLISH', 'news', 'counted') return redis.call('INCR', KEYS[1])", '1', 'k'];
  await stage.loop.advance(100);
  assert.equal(await stage.ask(origin, ...script), ':1');
  for (const from of [second, third]) cut(from, first);
  const reply = stage.begin(origin, ...script);
  await stage.loop.advance(4 * ROUND_TRIP_MS);
  assert.equal(await stage.ask(second, 'INCR', 'k'), ':3');
  await stage.loop.advance(1_200);
  stage.network.mendAll();
  assert.equal(await stage.loop.settle(reply), ':2');
  await stage.loop.advance(1_000);
  assert.equal(heard.join().match(/counted/g)?.length, 2);
});

scenario('the claims of a paused node are taken over, and its pipeline then runs in order', async (seed) => {
  const { stage, second, origin, machine } = await cast(seed);
  const replies = sendPipeline(stage, origin, [
    ['INCR', 'k'],
    ['INCR', 'flag'],
  ]);
  await stage.until(() => !clusterOf(machine(second)).replica.claims.isEmpty, 'the key is claimed');
  machine(origin).pause();
  await stage.loop.advance(ROUND_TRIP_MS);
  assert.equal(await promptly(stage, () => stage.ask(second, 'INCR', 'k')), ':1');
  machine(origin).resume();
  await stage.until(() => replies.length === 2, 'the pipeline is answered', 1);
  assert.deepEqual(replies, [':2', ':1']);
});

scenario('a batch whose COMMIT is delayed is aborted at all replicas, and runs again', async (seed) => {
  const { stage, second, third, machine } = await cast(seed);
  const keys = ['k', 'a', 'b', 'c', 'd', 'e'];
  const replies = sendPipeline(
    stage,
    third,
    keys.map((key) => ['INCR', key]),
  );
  await stage.until(() => !clusterOf(machine(second)).replica.claims.isEmpty, 'the key is claimed');
  for (const { name } of stage.machines) stage.network.lag(machine(third).name, name, 300_000);
  await stage.loop.advance(ROUND_TRIP_MS);
  assert.equal(await promptly(stage, () => stage.ask(second, 'INCR', 'k')), ':1');
  lagAll(stage, ROUND_TRIP_MS);
  await stage.until(() => replies.length === keys.length, 'the pipeline is answered', 1);
  assert.deepEqual(replies, [':2', ':1', ':1', ':1', ':1', ':1']);
});

scenario('a pipeline with a distant replica keeps its order when a near one dies before the COMMIT', async (seed) => {
  const { stage, first, third, origin, machine } = await cast(seed);
  for (const { name } of stage.machines) stage.network.lag(name, machine(third).name, 60_000);
  await stage.loop.advance(30_000);
  const replies = sendPipeline(stage, origin, [
    ['INCR', 'k'],
    ['INCR', '{k}flag'],
  ]);
  await stage.until(() => !clusterOf(machine(first)).replica.claims.isEmpty, 'the keys are claimed');
  await stage.loop.advance(ROUND_TRIP_MS / 2);
  machine(first).end('killed');
  await stage.until(() => replies.length === 2, 'the pipeline is answered', 1);
  assert.deepEqual(replies, [':1', ':1']);
});

scenario('nobody is late when the whole network slows down, and a paused node blames no other', async (seed) => {
  const { stage, origin, machine, alarms } = await cast(seed);
  lagAll(stage, 150);
  for (let i = 1; i <= 5; i++) assert.equal(await stage.ask(origin, 'INCR', 'k'), `:${i}`);
  assert.deepEqual(alarms(), [0, 0, 0, 0, 0]);
  lagAll(stage, ROUND_TRIP_MS);
  await stage.loop.advance(5_000);
  const reply = stage.begin(origin, 'INCR', 'k');
  await stage.forwards(origin);
  await stage.loop.advance(1);
  machine(origin).pause();
  await stage.loop.advance(300);
  machine(origin).resume();
  assert.equal(await stage.loop.settle(reply), ':6');
  assert.equal(alarms()[origin], 0);
});

scenario('short pauses that keep recurring are waited out', async (seed) => {
  const { stage, first, origin, machine, alarms } = await cast(seed);
  for (let i = 1; i <= 12; i++) {
    machine(first).pause();
    const reply = stage.begin(origin, 'INCR', 'k');
    await stage.loop.advance(65);
    machine(first).resume();
    assert.equal(await stage.loop.settle(reply), `:${i}`);
    await stage.loop.advance(700);
  }
  assert.ok([1, 2, 3].includes(alarms()[origin] as number), `alarms: ${alarms().join()}`);
});
