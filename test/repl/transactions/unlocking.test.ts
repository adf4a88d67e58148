/** A transaction that gives up leaves no lock behind. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isLockedState } from '../../../src/keyspace/state/row-state.ts';
import { Transactions } from '../../../src/repl/transactions/transaction.ts';
import { OTHER, ROW, World } from './transaction-deps.ts';

void test('the removal of a lock is repeated if its outcome is uncertain', async () => {
  const world = new World();
  const change = world.change.bind(world);
  let lost = 0;
  world.change = (row, op) =>
    op.kind === 'apply' && row === OTHER && ++lost <= 2 ? Promise.resolve({ kind: 'uncertain' }) : change(row, op);
  const rows = new Map([ROW, OTHER].map((row) => [row, []]));
  const body = (): never => assert.fail('the commands give up');
  await assert.rejects(new Transactions(world).run({ rows, deadlineMs: 5_000, body }), /give up/);
  await world.sleep(100);
  assert.deepEqual([lost, [...world.rows.values()].filter(({ state }) => isLockedState(state))], [3, []]);
});
