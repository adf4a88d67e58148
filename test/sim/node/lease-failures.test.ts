/** One node of three fails and returns, while the clients of the others keep a lease busy. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { leasesModule } from '../../../src/wiring/leases.ts';
import { kind } from '../../../src/repl/lease/lease-message.ts';
import { MAX_PAST } from '../../../src/repl/replica/journal-state.ts';
import { journalRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf, rowOf } from './inside.ts';
import { LeaseLoad, LISTS, MAX_WAIT_MS } from './lease-load.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const VICTIM = 0;

const machineAt = (stage: Stage, node: number): Machine => must(stage.machines[node], 'a machine');

function cut(stage: Stage, ways: 'in' | 'out' | 'both'): () => void {
  stage.isolate(VICTIM, ways);
  return () => stage.network.mendAll();
}

/** Each starts a failure of the victim, and returns what ends it. */
const FAILURES: Record<string, (stage: Stage, victim: Machine) => () => void> = {
  killed: (_, victim) => (victim.end('killed'), () => victim.start()),
  stopped: (_, victim) => (victim.stop(), () => victim.start()),
  paused: (_, victim) => (victim.pause(), () => victim.resume()),
  'cut off': (stage) => cut(stage, 'both'),
  deaf: (stage) => cut(stage, 'in'),
  mute: (stage) => cut(stage, 'out'),
  slow({ network }, { name }) {
    const lag = (us: number): void => [1, 2].forEach((node) => network.lag(name, machineName(node), us));
    lag(150_000);
    return () => lag(0);
  },
};

for (const [how, fail] of Object.entries(FAILURES)) {
  for (const [role, holder] of [
    ['a replica', 1],
    ['the leaseholder', VICTIM],
  ] as const) {
    scenario(`${role} is ${how}: one lease serves the others, and it catches up under that lease`, async (seed) => {
      const load = await LeaseLoad.open(seed);
      const { stage } = load;
      const sum = async (field: string): Promise<number> => (await load.info(1, field)) + (await load.info(2, field));
      await load.lease(holder);
      load.addClients(1, 2, 1, 2);
      await stage.loop.advance(300);
      const mend = fail(stage, machineAt(stage, VICTIM));
      await stage.loop.advance(1_500);
      await stage.ask(1, 'RPUSH', LISTS[1], 'missed');
      assert.deepEqual([await sum('journals_opened'), await sum('journals')], [1, 1], 'while it is away');
      mend();
      await load.caughtUp(VICTIM);
      assert.deepEqual([await sum('journals_opened'), await sum('journals')], [1, 1], 'after its return');
      await load.finish();
      assert.ok(load.longestMs <= MAX_WAIT_MS, `a client has waited for ${load.longestMs} ms`);
    });
  }
}

scenario(
  'an entry whose holder has crashed is applied everywhere, although no client asks for its keys',
  async (seed) => {
    const load = await LeaseLoad.open(seed);
    const { stage } = load;
    await load.lease(VICTIM);
    machineAt(stage, VICTIM).end('killed');
    const pending = (): number =>
      stage.machines.filter((each) => each.node && clusterOf(each).replica.journals.pendingAt(0) !== undefined).length;
    assert.equal(pending(), 2, 'the holder has died before its commit notice');
    machineAt(stage, VICTIM).start();
    await stage.loop.advance(5_000);
    assert.equal(pending(), 0);
    await load.finish();
  },
);

scenario('two replicas start more leases than a journal can list, and the third catches up', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(1);
  machineAt(stage, VICTIM).end('killed');
  for (let i = 0; i < MAX_PAST + 10; i++) {
    // The replica that asks for the end does not make the holder back off.
    clusterOf(machineAt(stage, 2)).replica.journals.end(0);
    await stage.loop.advance(100);
    await load.lease(1);
  }
  load.addClients(1, 2);
  machineAt(stage, VICTIM).start();
  await load.caughtUp(VICTIM);
  await load.finish();
});

scenario('a replica that is still building its Merkle trees after a crash prevents no lease', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { trees } = clusterOf(machineAt(load.stage, VICTIM));
  for (const method of ['isKnown', 'areKnown'] as const) mock.method(trees, method, () => false);
  await load.lease(1);
});

scenario('of two nodes that always want the lease at the same moment, one gets it', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  for (let i = 0; i < 40; i++) {
    await stage.loop.settle(
      Promise.all([1, 2].map((node) => stage.begin(node, 'MSET', `a${node}`, 'x', `b${node}`, 'x'))),
    );
    await stage.loop.advance(30);
  }
  assert.equal(stage.openJournals(0), 1);
});

scenario('a leaseholder whose rounds are outbid finds their outcomes, and keeps its lease', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(1);
  load.addClients(1, 1, 1, 1, 1, 2);
  const { coordinator } = clusterOf(machineAt(stage, 0));
  for (let i = 0; i < 60; i++) {
    coordinator.changeHead(
      journalRowOf(0),
      (state) => ({ state, reply: 0 }),
      coordinator.nowMs() + 20,
      () => {},
    );
    await stage.loop.advance(50);
  }
  assert.ok(clusterOf(machineAt(stage, 1)).coordinator.counts.uncertain > 0, 'no round was in doubt');
  assert.deepEqual([await load.info(1, 'journals_opened'), await load.info(1, 'journals')], [1, 1]);
  await load.caughtUp(0, 2);
  await load.finish();
});

scenario('the clients of a leaseholder that is revoked by mistake get their true replies', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const nodes = stage.machines.map((machine) => ({
    ...clusterOf(machine),
    ...partsOf(must(machine.node, 'it serves'), leasesModule),
  }));
  const { journals } = must(nodes[0], 'a node').replica;
  load.addClients(0, 1, 2, 0, 1, 2, 0, 1, 2);
  for (let i = 0; i < 12; i++) {
    await stage.until(() => journals.pendingAt(0)?.was.length === 0, 'an entry is under way', 0.5);
    const version = journals.idFor(0);
    const revoker = must(
      nodes.find(({ coordinator }) => coordinator.actor !== version.actor),
      'another node',
    );
    revoker.leases.hear({ kind: kind.WANTED, slot: 0, version });
    await stage.until(() => !journals.has(0, version), 'the lease is revoked', 50);
  }
  assert.ok(
    nodes.some(({ coordinator }) => coordinator.counts.uncertain > 0),
    'no round was in doubt',
  );
  await load.caughtUp(0, 1, 2);
  await load.finish();
});

scenario('a fence gives a large collection a new version under a lease, although a replica is down', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(1);
  machineAt(stage, VICTIM).end('killed');
  await stage.loop.advance(100);
  const before = await stage.versionAt(1, LISTS[1]);
  const { coordinator } = clusterOf(machineAt(stage, 1));
  const fence = { elements: 'none', looks: true, isFence: true, nextState: <T>(state: T) => state } as const;
  await stage.loop.settle(
    new Promise((done) => coordinator.submit(rowOf(LISTS[1]), { ...fence, done }, coordinator.nowMs() + 1_000)),
  );
  assert.notEqual(await stage.versionAt(1, LISTS[1]), before);
  assert.equal(stage.openJournals(1), 1);
});

scenario('a member that is no replica finds the lease of a stand-in, and relays to it', async (seed) => {
  const stage = (await Stage.open({ nodes: 4, seed, requestTimeoutMs: 5_000 })).withFastDisks();
  const replicas = stage.replicasOf('{tag}');
  const [first, standIn] = replicas as [number, number];
  const outsider = must(
    [0, 1, 2, 3].find((node) => !replicas.includes(node)),
    'a member that is no replica',
  );
  const holds = (node: number): boolean =>
    clusterOf(machineAt(stage, node)).coordinator.leases?.keeps(slotOfRow(rowOf('{tag}'))) === true;
  const work = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) {
      await stage.askAll(i % 2 === 0 ? standIn : outsider, [
        ['MULTI'],
        ['INCR', '{tag}a'],
        ['INCR', '{tag}b'],
        ['EXEC'],
      ]);
      await stage.loop.advance(40);
    }
  };
  await stage.loop.advance(4_000);
  machineAt(stage, first).pause();
  await work();
  assert.deepEqual([first, standIn].map(holds), [false, true]);
  machineAt(stage, first).resume();
  await stage.loop.advance(1_000);
  const leased = (): number =>
    clusterOf(machineAt(stage, standIn)).coordinator.leases?.metrics['journalTransactions'] ?? 0;
  const before = leased();
  await work();
  assert.deepEqual([first, standIn].map(holds), [false, true]);
  assert.equal(leased() - before, 100);
  assert.equal(await stage.ask(outsider, 'GET', '{tag}a'), '$200');
});

scenario('a restarted leaseholder does not take writes while it holds for the next one', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(0);
  const former = must(stage.machines[0], 'a machine');
  former.end('killed');
  // The others close the journal, which stays open in the copy of its holder.
  assert.equal(await stage.ask(1, 'MSET', 'a', '5', 'b', '6'), '+OK');
  former.start();
  await stage.until(() => former.node !== undefined, 'it serves again');
  await stage.loop.advance(20);
  const { leases } = partsOf(must(former.node, 'it serves'), leasesModule);
  const slot = slotOfRow(rowOf('a'));
  const { replica, keeper } = clusterOf(former);
  assert.ok(replica.journals.learn(slot) && replica.journals.leaseholderOf(slot) !== undefined);
  for (let i = 0; i < 20; i++) void stage.begin(1, 'MSET', 'a', '1', 'b', '2');
  await stage.until(() => leases.keeps(slot), 'it holds', 0.25);
  assert.notEqual(leases.leaseholderOf(slot), keeper.self);
});
