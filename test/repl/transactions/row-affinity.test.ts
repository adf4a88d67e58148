import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DamagedError } from '../../../src/util/byte-cursor.ts';
import { rowType, type RowType } from '../../../src/keyspace/rows/head.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { type Placement, RowAffinity, AFFINITY } from '../../../src/repl/transactions/row-affinity.ts';

const A = '\0\x01\0a\0';
const B = '\0\x02\0b\0';
const C = '\0\x03\0c\0';

const REPLICAS = new Map([
  [slotOfRow(A), [4, 3, 2]],
  [slotOfRow(B), [5, 4, 3]],
  [slotOfRow(C), [1, 2, 5]],
]);

function at(self: number, ...down: number[]): Placement {
  return { self, replicasOf: (slot) => REPLICAS.get(slot) ?? [], isPrompt: (member) => !down.includes(member) };
}

function stateOf(type: RowType, bytes: number): Uint8Array {
  return encodeRowState({ type, expiresAtMs: 0, modified: ZERO_VERSION, value: new Uint8Array(bytes) });
}

void test('a node that meets a lock remembers the lower of both members, for a while', () => {
  const affinity = new RowAffinity();
  assert.equal(affinity.of([A], at(2), 0), undefined);
  affinity.met(A, 2, 3, 0);
  assert.equal(affinity.of([B], at(2), 0), undefined);
  assert.equal(affinity.of([B, A], at(2), 0), 2, 'the other one will come here');
  affinity.met(A, 2, 1, 10);
  assert.equal(affinity.of([A], at(2), 10), 1, 'although it is no replica');
  assert.equal(affinity.of([A], at(2, 1), 10), undefined, 'unless it is down');
  assert.equal(affinity.of([A], at(2), 60_000), undefined, 'forgotten');
});

void test('a transaction goes to a node that has the most bytes of its large collections', () => {
  const affinity = new RowAffinity();
  affinity.locked(A, stateOf(rowType.LIST, 10_000), 0);
  affinity.locked(B, stateOf(rowType.LIST, 20_000), 0);
  affinity.locked(C, stateOf(rowType.STRING, 90_000), 0);
  assert.equal(affinity.of([C], at(3), 0), undefined, 'a string is sent whole in any case');
  assert.equal(affinity.of([A, B, C], at(1), 0), 3);
  assert.equal(affinity.of([A, B, C], at(4), 0), undefined, 'this node has both');
  assert.equal(affinity.of([A, B, C], at(1, 3, 4), 0), 5);
  affinity.met(C, 4, 1, 0);
  assert.equal(affinity.of([A, B, C], at(4), 0), 3, 'contenders agree on one node that has both');
});

void test('a node that forwards its transactions learns from the notice of the node that runs them', () => {
  const [sender, runner] = [new RowAffinity(), new RowAffinity()];
  sender.met(A, 3, 2, 0);
  runner.met(A, 2, 1, 0);
  runner.locked(B, stateOf(rowType.LIST, 10_000), 0);
  const notice = AFFINITY.request.encode(runner.known([A, B, C], 0));
  sender.hear(AFFINITY.request.decode(notice), 0);
  assert.deepEqual([sender.of([A], at(3), 0), sender.of([B], at(1), 0), sender.of([C], at(3), 0)], [1, 3, undefined]);
  assert.throws(() => AFFINITY.request.decode(notice.subarray(0, -1)), DamagedError);
});
