/** Every read at quorum sees what a transaction has decided, also before its rows are written. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { utf8 } from '../../src/util/bytes.ts';
import { rowNameOf } from '../../src/keyspace/rows/row-namer.ts';
import type { RowName } from '../../src/keyspace/rows/row-name.ts';
import { transactionRecordRow, type RowLock } from '../../src/keyspace/state/row-lock.ts';
import { applyRowOp, type RowOp } from '../../src/repl/transactions/row-op.ts';
import { stringState } from '../repl/replica-bench.ts';
import { show } from '../support/command-runner.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

const ROW = rowNameOf(0, utf8('k'), 0, 1);

async function apply(cluster: FakeCluster, row: RowName, op: RowOp): Promise<void> {
  const { coordinator } = cluster.node(1);
  const kind = await cluster.loop.settle(
    new Promise((resolve) =>
      coordinator.change(
        row,
        (state, ballot) => ({ state: applyRowOp(op, state, ballot, 0).state, reply: undefined }),
        coordinator.nowMs() + 1_000,
        (outcome) => resolve(outcome.kind),
      ),
    ),
  );
  assert.equal(kind, 'done');
}

/** Locks the row for a transaction that goes on for ever. */
async function lockRow(cluster: FakeCluster): Promise<RowLock> {
  const lock = { id: cluster.node(1).coordinator.newVersion(), slot: 1, lane: 1, deadlineMs: 2 ** 45 };
  await apply(cluster, ROW, { kind: 'lock', lock, marks: [], waits: false });
  return lock;
}

const READS: readonly (readonly [words: readonly string[], reply: unknown])[] = [
  [['GET', 'k'], 'new'],
  [
    ['MGET', 'k', 'other'],
    ['new', null],
  ],
  [
    ['KV.RANGE', '-', '+', 'WITHVALUES'],
    ['k', 'new'],
  ],
];

for (const [words, reply] of READS) {
  void test(`${words[0]} shows what is committed while the row is still locked`, async () => {
    const cluster = new FakeCluster({ nodes: 3, replicas: 3 });
    await cluster.run(1, 'SET', 'k', 'old');
    const lock = await lockRow(cluster);
    const writes = new Map([[ROW, stringState('new', lock.id)]]);
    await apply(cluster, transactionRecordRow(lock), { kind: 'decide', lock, decision: { kind: 'committed', writes } });
    assert.deepEqual(show(await cluster.run(2, ...words)), reply);
  });
}

void test('a collection in cells is read through an undecided lock, at its replicas and elsewhere', async () => {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
  const fields = Array.from({ length: 200 }, (_, i) => [`field${i}`, `value${i}`]).flat();
  await cluster.run(1, 'HSET', 'k', ...fields);
  await lockRow(cluster);
  for (const node of [1, 2, 3, 4]) {
    assert.equal(show(await cluster.run(node, 'HGET', 'k', 'field7')), 'value7', `at ${node}`);
    assert.equal(await cluster.run(node, 'EXISTS', 'k', 'other'), 1, `at ${node}`);
  }
});
