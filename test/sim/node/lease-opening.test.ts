/** What a busy cluster puts in the way of a wide lease. The first attempt at it must succeed all the same. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { thresholds } from '../../../src/repl/lease/lease-demand.ts';
import { LAST_REPLICAS_MS } from '../../../src/repl/register/register-limits.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf, rowOf, transactionsOf } from './inside.ts';
import { LeaseLoad } from './lease-load.ts';
import { scenario } from './scenario.ts';
import { journalRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { leasesModule } from '../../../src/wiring/leases.ts';

const partsAt = ({ stage }: LeaseLoad, node: number) => clusterOf(must(stage.machines[node], 'a machine'));

/** Runs transactions at these nodes in step, and returns how many leases each has opened. */
async function leasesAfter(load: LeaseLoad, transactions: number, nodes: readonly number[]): Promise<number[]> {
  const { stage } = load;
  for (let i = 0; i < transactions; i++) {
    const replies = nodes.map((node) => stage.begin(node, 'MSET', `a${node}`, 'x', `b${node}`, 'x'));
    for (const reply of await stage.loop.settle(Promise.all(replies))) assert.equal(reply, '+OK');
  }
  await stage.loop.advance(80);
  const opened = [];
  for (const node of nodes) opened.push(await load.info(node, 'journals_opened'));
  return opened;
}

/** Stores 41 in the keys n0 to n2, each at all nodes but the one with its number. */
async function makeRowsDiffer(load: LeaseLoad): Promise<void> {
  const { stage } = load;
  const nodes = [0, 1, 2];
  await stage.ask(0, 'SET', 'model', '41');
  const { value } = must(partsAt(load, 0).replica.held(rowOf('model')), 'the row');
  for (const lacking of nodes) {
    const ballot = partsAt(load, 0).coordinator.newVersion();
    const request = { kind: 'accept', row: rowOf(`n${lacking}`), ballot, next: ballot, value } as const;
    for (const node of nodes.filter((each) => each !== lacking))
      await stage.loop.settle(new Promise((done) => partsAt(load, node).replica.ask(request, Infinity, done)));
  }
}

scenario('a lease opens although no two replicas have the same rows, and reads the newest of each', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const nodes = [0, 1, 2];
  await makeRowsDiffer(load);
  assert.deepEqual(await leasesAfter(load, thresholds.wide, [1]), [1]);
  for (const node of nodes) assert.equal(await stage.ask(1, 'INCR', `n${node}`), ':42');
  assert.equal(stage.openJournals(1), 1);
  await load.finish();
});

scenario('the repair of differing rows does not wait for a late replica', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await leasesAfter(load, thresholds.wide - 1, [1]);
  await makeRowsDiffer(load);
  const { keeper } = partsAt(load, 1);
  const paused = partsAt(load, 2).keeper.self;
  must(stage.machines[2], 'a machine').pause();
  keeper.probe(paused);
  await stage.until(() => keeper.isLate(paused), 'the paused node is late', 1);
  const startUs = stage.loop.nowUs;
  await load.lease(1);
  const tookMs = (stage.loop.nowUs - startUs) / 1000;
  assert.ok(tookMs < LAST_REPLICAS_MS, `the lease took ${tookMs} ms`);
  for (const node of [0, 1, 2]) assert.equal(await stage.ask(1, 'INCR', `n${node}`), ':42');
});

scenario('a replica that thinks itself late lets a node that finds it prompt have a lease', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { keeper } = partsAt(load, 0);
  mock.method(keeper, 'isLate', (member: number) => member === keeper.self);
  assert.deepEqual(await leasesAfter(load, thresholds.wide, [1]), [1]);
});

scenario('of three candidates at one moment, one gets the lease at once', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const opened = await leasesAfter(load, thresholds.wide, [0, 1, 2]);
  assert.deepEqual(opened.filter(Boolean), [1]);
});

scenario('the transactions of a failed leaseholder need not be counted again', async (seed) => {
  const load = await LeaseLoad.open(seed);
  await load.lease(0);
  must(load.stage.machines[0], 'a machine').pause();
  assert.deepEqual(await leasesAfter(load, 3, [1]), [1]);
});

scenario('a fence of the journal that begins during the opening is made by the new leaseholder', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const { keeper } = partsAt(load, 0);
  const coordinator = [0, 1, 2].findIndex((each) => partsAt(load, each).keeper.self === keeper.replicas(0).current[0]);
  const candidate = (coordinator + 1) % 3;
  const node = must(stage.machines[coordinator]?.node, 'it serves');
  await leasesAfter(load, thresholds.wide - 1, [candidate]);
  void stage.begin(candidate, 'MSET', 'a', '1', 'b', '2');
  await stage.until(() => partsOf(node, leasesModule).leases.keeps(0), 'the coordinator holds its writes back');
  const world = transactionsOf(node);
  const fence = await stage.loop.settle(world.writeNothing(journalRowOf(0), world.nowMs() + 1_000));
  assert.equal(fence?.version.actor, partsAt(load, candidate).coordinator.actor);
});

scenario('a lease opens as soon as the writes in progress at a replica have ended', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { coordinator } = partsAt(load, 0);
  const write = (): void => {
    if (load.stage.openJournals(0) === 0) coordinator.repairByNoOpWrite(rowOf('busy'), write);
  };
  await load.stage.ask(0, 'SET', 'busy', '1');
  write();
  assert.deepEqual(await leasesAfter(load, thresholds.wide, [1]), [1]);
});

scenario('a transaction that is aborted again and again moves to a lease that has opened meanwhile', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const world = transactionsOf(must(stage.machines[0]?.node, 'it serves'));
  const change = world.change.bind(world);
  const losingLocks: typeof change = (row, op, deadlineMs) =>
    op.kind === 'lock' ? Promise.resolve({ kind: 'uncertain' }) : change(row, op, deadlineMs);
  mock.method(world, 'change', losingLocks);
  const reply = stage.beginAll(0, [['MULTI'], ['INCR', 'x'], ['INCR', 'y'], ['EXEC']]);
  await load.lease(1);
  assert.equal(await stage.loop.settle(reply), '[:1 :1]');
});

scenario('the writes of a busy key do not outbid a fence of the closed journal of its slot', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const [first] = stage.replicasOf('busy') as [number];
  const { coordinator } = partsAt(load, first);
  const write = (): void => coordinator.repairByNoOpWrite(rowOf('busy'), write);
  await stage.ask(first, 'SET', 'busy', '1');
  write();
  const world = transactionsOf(must(stage.machines[first]?.node, 'it serves'));
  for (let i = 0; i < 20; i++) {
    await stage.loop.advance(20.3);
    const startMs = stage.nowMs;
    await stage.loop.settle(world.writeNothing(journalRowOf(slotOfRow(rowOf('busy'))), world.nowMs() + 1_000));
    assert.ok(stage.nowMs - startMs < 12, `the fence took ${stage.nowMs - startMs} ms`);
  }
});

scenario('an opening that the prompt replica cannot accept does not wait for a late one', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await leasesAfter(load, thresholds.wide - 1, [1]);
  const { keeper } = partsAt(load, 1);
  const paused = partsAt(load, 2).keeper.self;
  must(stage.machines[2], 'a machine').pause();
  keeper.probe(paused);
  await stage.until(() => keeper.isLate(paused), 'the paused node is late', 1);
  const { journals } = partsAt(load, 0).replica;
  const prepare = journals.prepare.bind(journals);
  const prepared = mock.method(journals, 'prepare', (...args: Parameters<typeof prepare>) =>
    args[1]?.isOpen === true ? 'lacking' : prepare(...args),
  );
  const startMs = stage.nowMs;
  for (let i = 0; i < 3; i++) assert.equal(await stage.ask(1, 'MSET', 'a1', 'x', 'b1', 'x'), '+OK');
  assert.ok(prepared.mock.callCount() > 0, 'an opening is refused');
  assert.ok(stage.nowMs - startMs < 200, `it took ${stage.nowMs - startMs} ms`);
});
