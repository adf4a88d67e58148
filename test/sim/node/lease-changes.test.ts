/** Writes wait only briefly when their slot passes to another node, as a lease ends or a move begins. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { SlotEntry } from '../../../src/cluster/slot-stretches.ts';
import { isJournalRow } from '../../../src/keyspace/rows/row-name.ts';
import { must } from '../../../src/util/assert.ts';
import { together } from './company.ts';
import { clusterOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const SOON_MS = 200;
const TRANSFER = together(['INCR', 'a'], ['DECR', 'b']);

async function calmStage(seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, later: 1, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 });
  await stage.withFastDisks().loop.advance(5_000);
  return stage;
}

const partsOf = ({ machines }: Stage, index: number) => clusterOf(must(machines[index], 'a machine'));

scenario('a former leaseholder runs a write itself that the other replicas keep declining', async (seed) => {
  const stage = await calmStage(seed);
  const [first, holder, third] = stage.replicasOf('k') as [number, number, number];
  const { replica, coordinator } = partsOf(stage, holder);
  const { journals } = replica;
  while (!journals.isWide(0)) await stage.askAll(holder, TRANSFER);
  await stage.askAll(holder, TRANSFER);
  for (const other of [first, third]) mock.method(partsOf(stage, other).forwarder, 'takesForwarded', () => false);
  mock.method(coordinator, 'changeDirectly', () => false);
  journals.end(0);
  await stage.until(() => stage.openJournals(first) + stage.openJournals(holder) === 0, 'the lease ends');
  await stage.loop.advance(10);
  const sinceMs = stage.nowMs;
  assert.equal(await stage.ask(holder, 'INCR', 'k'), ':1');
  assert.ok(stage.nowMs - sinceMs < SOON_MS, `it took ${stage.nowMs - sinceMs} ms`);
});

scenario('a wide lease gives up its opening when its home slot begins to move', async (seed) => {
  const stage = await calmStage(seed);
  const { coordinator, keeper } = partsOf(stage, 0);
  const submit = coordinator.submit.bind(coordinator);
  let open: (() => void) | undefined;
  mock.method(coordinator, 'submit', (...[row, task, deadlineMs]: Parameters<typeof submit>) => {
    if (open === undefined && isJournalRow(row)) open = () => submit(row, task, coordinator.nowMs() + 2_000);
    else submit(row, task, deadlineMs);
  });
  for (let i = 0; i < 100; i++, await stage.loop.advance(20)) if (open === undefined) void stage.beginAll(0, TRANSFER);
  const reply = stage.beginAll(0, TRANSFER);
  // This keeps the move from ending.
  for (const index of [0, 1, 2]) mock.method(partsOf(stage, index).replica.journals, 'endWide', () => false);
  stage.machines[3]?.start();
  await stage.until(() => keeper.replicas(0).incoming.length > 0, 'the home slot moves', 1);
  await stage.loop.advance(100);
  const sinceMs = stage.nowMs;
  must(open, 'a journal is about to open')();
  assert.match(String(await stage.loop.settle(reply)), /^\[:/);
  assert.ok(stage.nowMs - sinceMs < SOON_MS, `it took ${stage.nowMs - sinceMs} ms`);
});

scenario(
  'a replica that does not coordinate a moving slot declines a node that has not heard of the move',
  async (seed) => {
    const stage = await calmStage(seed);
    const { keeper, forwarder } = partsOf(stage, 0);
    const isOthers = ({ replicas }: SlotEntry, slot: number): boolean =>
      replicas.incoming.length > 0 && forwarder.coordinatorOf(slot) !== keeper.self;
    const movingSlot = (): number => keeper.topology?.slots.findIndex(isOthers) ?? -1;
    stage.machines[3]?.start();
    await stage.until(() => movingSlot() >= 0, 'a slot moves', 1);
    const takes = (epoch: number): boolean => forwarder.takesForwarded(movingSlot(), epoch);
    assert.deepEqual([takes(keeper.epoch - 1), takes(keeper.epoch)], [false, true]);
  },
);
