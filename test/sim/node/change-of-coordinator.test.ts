/** The writes of a busy key pass from one proposer to another without errors. */

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { HandlerRunner } from '../../../src/repl/coordinator/handler-runner.ts';
import { must } from '../../../src/util/assert.ts';
import { chosenPatterns } from '../../bench/patterns/all-patterns.ts';
import { type Player, PLAYERS, times } from '../../bench/patterns/pattern.ts';
import { Rig } from '../cost/rig.ts';
import { clusterOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

void test('when a wide lease ends, its holder does not compete with the coordinator of a busy stream', async (t) => {
  const rig = await Rig.open({ nodes: 3, replicas: 3 });
  const { stage } = rig;
  const { fill, step } = must(new Map(chosenPatterns(undefined)).get('stream-group'), 'the pattern exists');
  const holder = stage.replicasOf('events')[1] as number;
  const runs = t.mock.method(HandlerRunner.prototype, 'run').mock;
  await rig.run(async () => {
    const players = await Promise.all(
      times(PLAYERS, async (me): Promise<Player> => ({ redis: await rig.connect(me % 3, 'text'), me, any: () => 0 })),
    );
    const first = players[holder] as Player;
    while (stage.openJournals(holder) === 0) await first.redis.call('MSET', 'a', 1, 'b', 2);
    await fill?.(first);
    // The contention for the stream would keep the lease open.
    await first.redis.call('CONFIG', 'SET', 'cluster-leases', 'no');
    await Promise.all(
      players.map(async (player) => {
        while (stage.openJournals(holder) > 0) await step(player);
        for (let i = 0; i < 10; i++) await step(player);
      }),
    );
  });
  const ofStream = runs.calls.filter(({ arguments: [row] }) => row.includes('events'));
  assert.equal(new Set(ofStream.map((call) => call.this)).size, 1, 'one node proposes the writes');
});

scenario('a coordinator that was overtaken finds out the outcome of its own XACK', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, isDirect: false, requestTimeoutMs: 10_000 })).withFastDisks();
  const [coordinator, other] = stage.replicasOf('events') as [number, number];
  await stage.ask(coordinator, 'XADD', 'events', '1-1', 'field', 'value');
  await stage.ask(coordinator, 'XGROUP', 'CREATE', 'events', 'g', '0');
  await stage.ask(coordinator, 'XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'events', '>');
  await stage.loop.advance(20);
  const before = await stage.versionAt(other, 'events');
  stage.isolate(coordinator, 'in');
  const acknowledged = stage.begin(coordinator, 'XACK', 'events', 'g', '1-1');
  await stage.loop.advance(1_500);
  assert.notEqual(await stage.versionAt(other, 'events'), before);
  await stage.ask(other, 'XADD', 'events', '2-1', 'field', 'value');
  stage.network.mendAll();
  assert.equal(await stage.loop.settle(acknowledged), ':1');
});

scenario('a forwarded write that was overtaken before it ran returns to its coordinator', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, isDirect: false })).withFastDisks();
  const [first, , origin] = stage.replicasOf('count') as [number, number, number];
  assert.equal(await stage.ask(origin, 'INCR', 'count'), ':1');
  const { coordinator } = clusterOf(must(stage.machines[first], 'a machine'));
  const submits = mock.method(coordinator, 'submit').mock;
  submits.mockImplementationOnce((_row, task) => task.done({ kind: 'uncertain' }));
  assert.equal(await stage.ask(origin, 'INCR', 'count'), ':2');
  assert.equal(submits.callCount(), 2);
});

scenario('a reconnection does not delay the first write that a node coordinates', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, isDirect: false })).withFastDisks();
  await stage.loop.advance(1_000);
  const [first, , other] = stage.replicasOf('count') as [number, number, number];
  const hostOf = (index: number) => must(stage.machines[index], 'a machine').host;
  const { bus, coordinator } = clusterOf(must(stage.machines[first], 'a machine'));
  let hasReturned = false;
  bus.onHealth((_name, isHealthy) => (hasReturned = isHealthy));
  stage.network.resetBetween(hostOf(first), hostOf(other));
  await stage.until(() => hasReturned, 'the peer returns');
  assert.equal(coordinator.counts.changes, 0);
  assert.equal(coordinator.mayBegin(coordinator.nowMs()), true);
});
