import assert from 'node:assert/strict';
import { test } from 'node:test';
import { applyChanges } from '../../../src/cluster/topology.ts';
import { transfersLeft } from '../../../src/repl/topology/rebalance-plan.ts';
import { threeMembers } from '../replica-bench.ts';

void test('what is left of a plan has each moving and each waiting slot once', () => {
  const moves = [5, 6, 7, 20].map((slot) => ({ slot, to: [1, 2] }));
  const topology = applyChanges(threeMembers(), [
    { kind: 'start-moves', moves: moves.slice(0, 3) },
    { kind: 'finish-moves', slots: [5] },
  ]);
  assert.deepEqual(
    transfersLeft(topology, moves),
    [6, 7, 20].map((slot) => ({ slot, from: [1], to: [1, 2], gaining: [2] })),
  );
});
