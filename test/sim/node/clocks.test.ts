/** Wrong clocks, and what a step of the time means for each feature (docs/design/time.md). */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Peers } from '../../../src/cluster/peers.ts';
import { CLOCK_CEILING, STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { must } from '../../../src/util/assert.ts';
import { utf8 } from '../../../src/util/bytes.ts';
import { infoCounter } from '../../support/counters.ts';
import { World } from '../link/world.ts';
import { clusterOf, idOf } from './inside.ts';
import { engineOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** A round, and a little more. */
const FOLLOWING_MS = 1_500;

function machineOf(stage: Stage, index: number): Machine {
  return must(stage.machines[index], 'a machine');
}

async function field(stage: Stage, index: number, name: string): Promise<number> {
  return Number(new RegExp(`${name}:(-?\\d+)`).exec(String(await stage.ask(index, 'INFO', 'time')))?.[1]);
}

async function restart(stage: Stage, indices: readonly number[]): Promise<void> {
  const machines = indices.map((index) => machineOf(stage, index));
  for (const machine of machines) machine.end('killed');
  for (const machine of machines) machine.start();
  await stage.until(() => machines.every(({ node }) => node !== undefined), 'they serve', 1);
}

async function stepAll(stage: Stage, ms: number): Promise<void> {
  for (const { clock } of stage.machines) {
    clock.jump(ms);
    await stage.loop.advance(700);
  }
  await stage.loop.advance(FOLLOWING_MS);
}

/** Leaves the node as an earlier release does whose clock has been fast. */
async function leaveInTheFuture(stage: Stage, index: number, aheadMs: number): Promise<void> {
  const machine = machineOf(stage, index);
  const ceiling = (stage.loop.clock.wallMs() + aheadMs) * STAMPS_PER_MS;
  // The engine refuses while it commits another value.
  await stage.until(() => engineOf(machine).setValueNow(CLOCK_CEILING, utf8(String(ceiling))), 'it is stored');
  machine.end('killed');
}

async function assertAllStore(stage: Stage, key: string): Promise<void> {
  for (const index of stage.machines.keys())
    assert.equal(await stage.ask(index, 'KV.WITH', 'all', 'SET', key, `at ${index}`), '+OK');
}

for (const offsetMs of [10 * MINUTE_MS, -10 * MINUTE_MS]) {
  for (const isAtStart of [false, true]) {
    const when = isAtStart ? 'from its start' : 'later';
    scenario(`a clock that is wrong by ${offsetMs} ms ${when} changes no answer, and leaves no trace`, async (seed) => {
      const stage = await Stage.open({ nodes: 3, seed });
      const keys = Array.from({ length: 20 }, (_, i) => `session:${i}`);
      for (const key of keys) await stage.ask(0, 'KV.WITH', 'all', 'SET', key, 'v', 'EX', '300');
      machineOf(stage, 2).clock.jump(offsetMs);
      if (isAtStart) await restart(stage, [2]);
      for (const key of keys) assert.equal(await stage.ask(2, 'KV.WITH', 'one', 'GET', key), '$v');
      await stage.loop.advance(4_000);
      assert.equal(await stage.ask(2, 'EXISTS', ...keys), ':20');
      assert.equal(await stage.ask(2, 'SET', 'brief', 'v', 'EX', '3'), '+OK');
      assert.equal(await stage.ask(0, 'TTL', 'brief'), ':3');
      await assertAllStore(stage, 'during');
      assert.ok(Math.abs((await field(stage, 2, 'clock_offset_ms')) - offsetMs) < 100);
      assert.ok(stage.events.some((line) => line.startsWith("10.0.0.3 warn: this node's clock is wrong")));
      machineOf(stage, 2).clock.jump(-offsetMs);
      await restart(stage, [2]);
      await stage.loop.advance(4_000);
      await assertAllStore(stage, 'after');
      assert.equal(await stage.ask(1, 'EXISTS', ...keys, 'brief'), ':20');
      assert.equal(await field(stage, 0, 'stamp_lead_ms'), 0);
    });
  }
}

scenario('a node with a fast clock that starts first leaves no trace either', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.ask(0, 'SET', 'session', 'v', 'EX', '300');
  for (const machine of stage.machines) machine.end('killed');
  machineOf(stage, 2).clock.jump(HOUR_MS);
  await restart(stage, [2]);
  await stage.loop.advance(10_000);
  await restart(stage, [1]);
  for (const index of [1, 2])
    assert.match(String(await stage.ask(index, 'GET', 'session')), /^-CLUSTERDOWN the clocks/);
  assert.match(String(await stage.ask(1, 'INFO', 'time')), /clock_state:disputed/);
  await restart(stage, [0]);
  await stage.loop.advance(4_000);
  assert.equal(await stage.ask(2, 'GET', 'session'), '$v');
  await assertAllStore(stage, 'key');
  assert.equal(await field(stage, 2, 'stamp_lead_ms'), 0);
});

scenario('a starting node waits for the time of members that are connected, but slow', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.ask(0, 'SET', 'session', 'v', 'EX', '300');
  const untilMs = stage.nowMs + 2_000;
  const call = Peers.prototype.call;
  const slow = mock.method(Peers.prototype, 'call', function (this: Peers, ...given: Parameters<typeof call>) {
    if (given[1].name === 'TIME' && stage.nowMs < untilMs) stage.loop.post(500_000, () => given[4](undefined));
    else call.apply(this, given);
  });
  machineOf(stage, 2).clock.jump(HOUR_MS);
  await restart(stage, [2]).finally(() => slow.mock.restore());
  assert.equal(await stage.ask(2, 'GET', 'session'), '$v');
});

scenario('two nodes keep their time when the third is down and one of their clocks steps', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.ask(0, 'SET', 'session', 'v', 'EX', '300');
  machineOf(stage, 2).end('killed');
  machineOf(stage, 1).clock.jump(HOUR_MS);
  await restart(stage, [1]);
  await stage.loop.advance(5_000);
  for (const index of [0, 1]) assert.equal(await stage.ask(index, 'APPEND', 'session', ''), ':1');
});

scenario('a founder with a slow clock brings no time into the cluster that it joins', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, later: 1 });
  await stage.ask(0, 'SET', 'session', 'v', 'EX', '300');
  // Without this machine, the clocks cannot outvote the founder's.
  machineOf(stage, 2).end('killed');
  const founder = machineOf(stage, 3);
  founder.args = founder.args.toSpliced(founder.args.indexOf('--join'), 2);
  founder.clock.jump(-HOUR_MS);
  founder.start();
  await stage.until(() => founder.node !== undefined && stage.members(3) === 1, 'it has founded a cluster');
  assert.equal(await stage.ask(3, 'CLUSTER', 'MEET', machineOf(stage, 0).name, '6379'), '+OK');
  await stage.until(() => stage.members(3) === 4, 'it has joined');
  await stage.loop.advance(3 * FOLLOWING_MS);
  for (const index of [0, 1]) assert.ok(Math.abs(await field(stage, index, 'clock_offset_ms')) < 100);
  assert.ok(Math.abs((await field(stage, 3, 'clock_offset_ms')) + HOUR_MS) < 100);
});

longScenario('ten machines follow a majority of all, and not that of their neighbours', async (seed) => {
  const stage = await Stage.open({ nodes: 10, seed });
  const isAt = (offsetMs: number): boolean =>
    stage.machines.every(
      ({ node }) =>
        Math.abs(must(node, 'it serves').storage.clock.wallMs() - stage.loop.clock.wallMs() - offsetMs) < 200,
    );
  const { neighbours } = must(clusterOf(must(machineOf(stage, 0).node, 'it serves')), 'a member').bus;
  const isNeighbour = ({ node }: Machine): number => Number(neighbours.has(must(idOf(node), 'a member')));
  const machines = stage.machines.toSorted((a, b) => isNeighbour(b) - isNeighbour(a));
  for (const { clock } of machines.slice(0, 4)) clock.jump(HOUR_MS);
  assert.ok(!(await stage.reaches(() => !isAt(0), { withinMs: 5_000, stepMs: 50 })));
  for (const { clock } of machines.slice(4)) clock.jump(HOUR_MS);
  assert.ok(await stage.reaches(() => isAt(HOUR_MS), { withinMs: 15_000, stepMs: 50 }));
});

for (const nodes of [1, 3]) {
  scenario(`${nodes} nodes go on when all clocks go back, and keys expire by the new time`, async (seed) => {
    const stage = await Stage.open({ nodes, seed });
    await stage.ask(0, 'SET', 'before', 'v', 'EX', '60');
    await stepAll(stage, -10 * MINUTE_MS);
    for (const index of stage.machines.keys())
      assert.equal(await stage.ask(index, 'SET', 'brief', 'v', 'EX', '3'), '+OK');
    assert.match(String(await stage.ask(0, 'TTL', 'before')), /^:6[45]\d$/);
    assert.equal(await stage.ask(0, 'OBJECT', 'IDLETIME', 'brief'), ':0');
    await stage.loop.advance(3_100);
    assert.equal(await stage.ask(0, 'EXISTS', 'before', 'brief'), ':1');
    await restart(stage, [...stage.machines.keys()]);
    await stage.loop.advance(FOLLOWING_MS);
    assert.equal(await stage.ask(0, 'APPEND', 'before', 'w'), ':2');
    assert.ok((await field(stage, 0, 'stamp_lead_ms')) > 9 * MINUTE_MS);
  });
}

scenario('the lead goes away', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stepAll(stage, -2_000);
  assert.ok((await field(stage, 1, 'stamp_lead_ms')) > 1_000);
  await stage.loop.advance(21_000);
  for (const index of [0, 1, 2]) assert.equal(await field(stage, index, 'stamp_lead_ms'), 0);
});

for (const indices of [[2], [0, 1, 2]]) {
  scenario(`${indices.length} nodes that were left with timestamps of the future become whole`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    for (const index of indices) await leaveInTheFuture(stage, index, (index + 1) * HOUR_MS);
    await restart(stage, indices);
    await stage.loop.advance(2 * FOLLOWING_MS);
    await assertAllStore(stage, 'key');
  });
}

scenario(
  'preserve-downgrade keeps one node from giving the cluster a lead, and errors name its clock',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    await stage.ask(0, 'CONFIG', 'SET', 'preserve-downgrade', 'yes');
    await leaveInTheFuture(stage, 2, HOUR_MS);
    await restart(stage, [2]);
    await stage.loop.advance(3_000);
    for (const index of [0, 1, 2]) assert.equal(await stage.ask(index, 'INCR', 'counter'), `:${index + 1}`);
    assert.match(String(await stage.ask(0, 'KV.WITH', 'all', 'SET', 'key', 'v')), /10\.0\.0\.3:6379 has a wrong clock/);
    assert.equal(await field(stage, 0, 'stamp_lead_ms'), 0);
    assert.ok((await field(stage, 2, 'stamp_ahead_ms')) > 59 * MINUTE_MS);
    await stage.ask(0, 'CONFIG', 'SET', 'preserve-downgrade', 'no');
    await stage.loop.advance(2 * FOLLOWING_MS);
    await assertAllStore(stage, 'key');
  },
);

for (const stepMs of [-HOUR_MS, HOUR_MS]) {
  scenario(`after a step of ${stepMs} ms the last write wins`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    await stage.ask(0, 'KV.WITH', 'one', 'SET', 'key', 'before');
    await stepAll(stage, stepMs);
    stage.isolate(1, 'both');
    await stage.loop.advance(1_000);
    await stage.ask(2, 'KV.WITH', 'one', 'SET', 'key', 'earlier');
    await stage.loop.advance(600);
    assert.equal(await stage.ask(1, 'KV.WITH', 'one', 'SET', 'key', 'last'), '+OK');
    stage.network.mendAll();
    await stage.loop.advance(10_000);
    for (const index of [0, 1, 2]) assert.equal(await stage.ask(index, 'KV.WITH', 'one', 'GET', 'key'), '$last');
  });

  scenario(`after a step of ${stepMs} ms KV.DELPREFIX takes earlier keys only, which are then purged`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    await stage.ask(0, 'SET', 'job:before', 'v');
    await stepAll(stage, stepMs);
    await stage.ask(1, 'SET', 'job:between', 'v');
    assert.equal(await stage.ask(2, 'KV.DELPREFIX', 'START', 'job:'), '+OK');
    await stage.ask(0, 'SET', 'job:after', 'v');
    await stage.loop.advance(5_000);
    assert.equal(await stage.ask(1, 'KEYS', 'job:*'), '[$job:after]');
    const tombstones = async (): Promise<number> => infoCounter(await stage.ask(0, 'INFO', 'everything'), 'tombstones');
    assert.ok((await tombstones()) >= 2);
    assert.ok(await stage.reaches(async () => (await tombstones()) === 0, { withinMs: 200_000, stepMs: 5_000 }));
  });

  scenario(
    `linked centres converge after one has stepped by ${stepMs} ms, and a later write replaces`,
    async (seed) => {
      const world = new World(seed);
      const [east, west] = [await world.open('east', { isCluster: true }), await world.open('west')];
      await world.link(east, west);
      const [stepped, other] = [must(east.machines[0], 'a machine'), must(west.machines[0], 'a machine')];
      const ask = (machine: Machine, ...words: string[]): Promise<unknown> =>
        world.loop.settle(world.send(machine, [words]));
      const arrives = (machine: Machine, value: string): Promise<boolean> =>
        world.reaches(async () => (await ask(machine, 'GET', 'crdt:key')) === value, { withinMs: 30_000, stepMs: 100 });
      for (const { clock } of east.machines) clock.jump(stepMs);
      await world.loop.advance(FOLLOWING_MS);
      for (const [from, to, value] of [
        [stepped, other, 'first'],
        [other, stepped, 'second'],
        [stepped, other, 'third'],
      ] as const) {
        assert.equal(await ask(from, 'SET', 'crdt:key', value), 'OK');
        assert.ok(await arrives(to, value), value);
      }
      assert.deepEqual(world.violations, []);
    },
  );
}

scenario('a consumer of changes has a minute to read on when the time steps beyond their retention', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', '', 'CHANGES'), '+OK');
  await stage.loop.advance(3 * MINUTE_MS);
  const cursor = String(await stage.ask(0, 'KV.CHANGES', 'START')).slice(1);
  assert.equal(await stage.ask(0, 'SET', 'unread', 'v'), '+OK');
  await stepAll(stage, 100 * HOUR_MS);
  await stage.loop.advance(50_000);
  assert.match(String(await stage.ask(1, 'KV.CHANGES', 'READ', cursor)), /\$key \$unread/);
  await stage.loop.advance(80_000);
  assert.match(String(await stage.ask(1, 'KV.CHANGES', 'READ', cursor)), /^-NOCURSOR some changes/);
});
