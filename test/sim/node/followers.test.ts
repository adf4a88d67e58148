/**
 * A follower beside dying transactions, a full disk, eviction and steps of the time. The combined runs have one too
 * (changes-company.ts).
 */

import assert from 'node:assert/strict';
import { changePolicies } from '../../../src/admin/level-commands.ts';
import { withoutFollowers } from '../../../src/schema/policy.ts';
import { must } from '../../../src/util/assert.ts';
import { infoCounter } from '../../support/counters.ts';
import { Prng } from '../prng.ts';
import { together } from './company.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { SimFollower } from './sim-follower.ts';
import { Stage } from './stage.ts';

const DAY_MS = 86_400_000;

/** Waits until the first node says that its follower has all writes so far. */
async function untilConfirmed(stage: Stage): Promise<void> {
  const startMs = stage.nowMs;
  for (let lagMs = -1, askedMs = 0; lagMs < 0 || lagMs >= askedMs - startMs; await stage.loop.advance(2)) {
    assert.ok(stage.nowMs < startMs + 20_000, `the lag stays at ${lagMs} ms`);
    askedMs = stage.nowMs;
    lagMs = Number(/lag_ms=(-?\d+)/.exec(String(await stage.ask(0, 'INFO', 'replication')))?.[1] ?? -1);
  }
}

async function follow(stage: Stage, seed: number): Promise<SimFollower> {
  const { loop, network } = stage;
  const world = {
    loop,
    network,
    targets: [machineName(0)],
    isOpen: () => false,
    note: (event: string) => stage.note(event),
    violation: (what: string) => stage.violation(what),
  };
  const follower = new SimFollower(world, new Prng(seed), 'growing');
  follower.start();
  await untilConfirmed(stage);
  return follower;
}

async function finish(stage: Stage, follower: SimFollower, copies = 1): Promise<void> {
  assert.equal(infoCounter(await stage.ask(0, 'INFO', 'stats'), 'sync_full'), copies);
  assert.deepEqual([...(await stage.loop.settle(follower.finish([0]))), ...stage.violations], []);
}

/** The delay keeps the messages that write the rows under way until the reply, which waits 100 ms for them under locks. */
const PATHS = { locks: { count: 1, delayMs: 150 }, 'a lease': { count: 60, delayMs: 10 } };

for (const [path, { count, delayMs }] of Object.entries(PATHS)) {
  scenario(`the lag covers a transaction under ${path} whose node dies with its reply`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'no', requestTimeoutMs: 5_000 });
    const follower = await follow(stage, seed);
    for (let i = 1; i <= count; i++) {
      if (i === count) for (const to of [0, 2]) stage.network.lag(machineName(1), machineName(to), 1_000 * delayMs);
      assert.equal(await stage.askAll(1, together(['INCR', 'a'], ['INCR', 'b'])), `[:${i} :${i}]`);
    }
    assert.equal(stage.openJournals(0) > 0, count > 1);
    stage.isolate(1, 'both');
    must(stage.machines[1], 'a machine').end('power cut');
    await untilConfirmed(stage);
    assert.deepEqual([await follower.get('a'), await follower.get('b')], [String(count), String(count)]);
    await finish(stage, follower);
  });
}

scenario("a follower goes on while its node's disk is full", async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const follower = await follow(stage, seed);
  const { disk } = must(stage.machines[0], 'a machine');
  await stage.loop.advance(3_000);
  disk.capacityBytes = 0;
  await stage.loop.advance(3_000);
  for (let i = 1; i <= 20; i++) assert.equal(await stage.ask(1, 'INCR', 'count'), `:${i}`);
  assert.notEqual(stage.machines[0]?.node?.server.keyspace.store.refusal, undefined);
  await untilConfirmed(stage);
  assert.equal(await follower.get('count'), '20');
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  await finish(stage, follower);
});

scenario('a follower loses the keys that are evicted', async (seed) => {
  const flags = ['--eviction', 'yes', '--maxmemory', '100000', '--maxmemory-policy', 'allkeys-random'];
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'no', flags });
  const follower = await follow(stage, seed);
  for (let i = 0; i < 200; i++) await stage.ask(i % 3, 'SET', `key${i}`, 'v'.repeat(1_000));
  await stage.loop.advance(3_000);
  assert.ok(Number((await stage.ask(0, 'DBSIZE'))?.slice(1)) < 150);
  await finish(stage, follower);
});

scenario('a follower goes on when all clocks step forward by more than repl-backlog-ttl', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const follower = await follow(stage, seed);
  for (let steps = 1; steps <= 3; steps++) {
    for (const { clock } of stage.machines) clock.jump(DAY_MS);
    await stage.loop.advance(20_300);
    assert.equal(await stage.ask(1, 'INCR', 'count'), `:${steps}`);
    await untilConfirmed(stage);
    assert.equal(await follower.get('count'), String(steps));
  }
  await finish(stage, follower);
});

scenario('a follower gets a new copy if the nodes stop keeping its changes', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const follower = await follow(stage, seed);
  const { server } = must(stage.machines[1]?.node, 'a node');
  await stage.loop.settle(changePolicies(server, withoutFollowers));
  assert.equal(await stage.ask(1, 'SET', 'key', 'later'), '+OK');
  await untilConfirmed(stage);
  assert.equal(await follower.get('key'), 'later');
  await finish(stage, follower, 2);
});
