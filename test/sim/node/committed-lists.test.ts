/** Lists and counts include a transaction that is committed, while its writes are still behind locks or in a journal's entry. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { deletedRowState, encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { transactionRecordRow } from '../../../src/keyspace/state/row-lock.ts';
import type { RowOp } from '../../../src/repl/transactions/row-op.ts';
import { blockOf } from '../../../src/schema/slot-blocks.ts';
import { clusterOf, repairOf } from './inside-repair.ts';
import { rowOf, transactionsOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { counterOf } from '../../support/counters.ts';

const NODES = [0, 1, 2] as const;
const READY_MS = 400;

const slotOf = (key: string): string => String(slotOfRow(rowOf(key)));

/** Does what a transaction does up to its commit: it deletes `old`, and creates `new` and `{new}2`. Nothing applies it. */
async function lockAndDecide(stage: Stage, isCommitted: boolean): Promise<void> {
  assert.equal(await stage.ask(0, 'SET', 'old', 'v'), '+OK');
  const world = transactionsOf(must(stage.machines[0]?.node, 'it serves'));
  const lock = { id: world.newId(), slot: 7, lane: 900, deadlineMs: Math.ceil(world.wallMs() + 60_000) };
  const change = async (row: string, op: RowOp): Promise<void> => {
    assert.equal((await stage.loop.settle(world.change(row, op, world.nowMs() + 1_000))).kind, 'done');
  };
  const value = encodeRowState({
    type: rowType.STRING,
    expiresAtMs: 0,
    modified: ZERO_VERSION,
    value: Buffer.from('v'),
  });
  const writes = new Map([
    [rowOf('old'), deletedRowState(ZERO_VERSION)],
    [rowOf('new'), value],
    [rowOf('{new}2'), value],
  ]);
  for (const row of writes.keys()) await change(row, { kind: 'lock', lock, marks: [], waits: false });
  if (isCommitted)
    await change(transactionRecordRow(lock), { kind: 'decide', lock, decision: { kind: 'committed', writes } });
}

/** Returns a key in another slot of the block that has the key `old`. */
function besideOld(): string {
  const slot = slotOfRow(rowOf('old'));
  for (let i = 0; ; i++) {
    const other = slotOfRow(rowOf(`k${i}`));
    if (other !== slot && blockOf(other) === blockOf(slot)) return `k${i}`;
  }
}

const questions: readonly (readonly [readonly string[], RegExp])[] = [
  [['DBSIZE'], /^:2$/],
  [['KEYS', '*'], /^(?!.*old).*\$new.*\{new\}2/],
  [['SCAN', '0', 'COUNT', '100000'], /^(?!.*old).*\$new.*\{new\}2/],
  [['RANDOMKEY'], /new/],
  [['KV.RANGE', '-', '+'], /^(?!.*old).*\$new.*\{new\}2/],
  [['CLUSTER', 'COUNTKEYSINSLOT', slotOf('new')], /^:2$/],
  [['CLUSTER', 'GETKEYSINSLOT', slotOf('new'), '10'], /\$new.*\{new\}2/],
  [['EVAL', "return redis.call('DBSIZE')", '0'], /^:2$/],
  [['EVAL', "return #redis.call('KEYS', '*')", '0'], /^:2$/],
];

scenario('every list and count shows a committed transaction that still holds its locks', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(READY_MS);
  for (const [i, [words, expected]] of questions.entries()) {
    await lockAndDecide(stage, true);
    assert.match((await stage.ask(i % NODES.length, ...words)) ?? '', expected, words.join(' '));
    assert.equal(await stage.ask(0, 'DEL', 'old', 'new', '{new}2'), ':2');
  }
  assert.deepEqual(stage.violations, []);
});

scenario('DBSIZE does not resolve a lock once for the sums and again for the counts', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(READY_MS);
  await lockAndDecide(stage, false);
  const { counts } = transactionsOf(must(stage.machines[1]?.node, 'it serves')).protocol;
  // A replica that lacks a key makes the count go beyond its first step.
  const { replica, coordinator } = clusterOf(must(stage.machines[1], 'a machine'));
  const ballot = coordinator.newVersion();
  const value = encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: ballot, value: Buffer.from('v') });
  const request = { kind: 'accept', row: rowOf(besideOld()), ballot, next: ballot, value } as const;
  await stage.loop.settle(new Promise((done) => replica.ask(request, Infinity, done)));
  assert.equal(await stage.ask(1, 'DBSIZE'), ':2');
  assert.equal(counts.locksMet, 1);
});

for (const isCommitted of [true, false]) {
  scenario(`an ordered range shows a transaction only if it is committed (${isCommitted})`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    await stage.loop.advance(1_000);
    assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', '', 'ORDERED'), '+OK');
    await stage.loop.advance(READY_MS);
    await lockAndDecide(stage, isCommitted);
    assert.equal(await stage.ask(1, 'KV.RANGE', '-', '+'), isCommitted ? '[$new ${new}2]' : '[$old]');
  });
}

scenario('a count neither shows nor waits for a transaction that is undecided', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(READY_MS);
  await lockAndDecide(stage, false);
  for (const index of NODES) assert.equal(await stage.ask(index, 'DBSIZE'), ':1');
});

for (const ending of ['killed', 'stopped'] as const) {
  scenario(`replicas that were ${ending} still know their locks`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    await stage.loop.advance(READY_MS);
    await lockAndDecide(stage, true);
    for (const machine of stage.machines) {
      if (ending === 'killed') machine.end('killed');
      else machine.stop();
    }
    await stage.until(() => stage.machines.every(({ isUp }) => !isUp), 'all have ended', 10);
    for (const machine of stage.machines) machine.start();
    await stage.settled(NODES, NODES.length);
    await stage.loop.advance(6_000);
    assert.equal(await stage.ask(1, 'DBSIZE'), ':2');
  });
}

scenario('DBSIZE at any node counts the last entry of a journal', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(READY_MS);
  const journaled = (): number =>
    counterOf(clusterOf(must(stage.machines[0], 'a machine')).coordinator.leases?.metrics, 'journalTransactions');
  let keys = 0;
  const write = (): Promise<unknown> => stage.ask(0, 'MSET', `k${keys++}`, 'v', `k${keys++}`, 'v');
  for (let i = 0; i < 500 && journaled() === 0; i++) await write();
  const before = journaled();
  for (let i = 0; i < 10; i++) {
    await write();
    assert.equal(await stage.ask(1 + (i % 2), 'DBSIZE'), `:${keys}`);
  }
  assert.ok(journaled() >= before + 10, 'the transactions ran in a journal');
});

scenario('two replicas that have each missed another key do not pass for equal', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(READY_MS);
  const slot = slotOfRow(rowOf('{s}'));
  const value = encodeRowState({
    type: rowType.STRING,
    expiresAtMs: 0,
    modified: ZERO_VERSION,
    value: Buffer.from('v'),
  });
  // Each key is at a majority: at its own node, and at the third one, which then fails.
  for (const index of [0, 1]) {
    const { replica, keeper, coordinator } = clusterOf(must(stage.machines[index], 'a machine'));
    await stage.loop.settle(repairOf(must(stage.machines[index], 'a machine')).know(slot));
    const ballot = coordinator.newVersion();
    const request = { kind: 'accept', row: rowOf(`{s}${index}`), ballot, value, next: ballot } as const;
    const answered = new Promise((resolve) => replica.ask(request, keeper.epoch, resolve));
    assert.deepEqual(await stage.loop.settle(answered), { kind: 'accepted' });
  }
  stage.machines[2]?.end('killed');
  assert.equal(await stage.ask(0, 'DBSIZE'), ':2');
});
