/** Who hears of changes of rows: replicas are asked, for a time, and tell what the row has become. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { DamagedError } from '../../../src/util/byte-cursor.ts';
import type { RowTask } from '../../../src/repl/coordinator/coordinator.ts';
import { rowType, type RowType } from '../../../src/keyspace/rows/head.ts';
import { RowInterest, WANT_ROWS, ROW_CHANGED } from '../../../src/repl/feeds/row-interest.ts';
import { rowNameOf } from '../../../src/keyspace/rows/row-namer.ts';
import { newRowState } from '../../../src/keyspace/state/row-state.ts';
import type { ChangeOutcome } from '../../../src/repl/register/register-deps.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { scriptedPeers } from '../../support/scripted-peers.ts';

const ROW = rowNameOf(0, Buffer.from('queue\0\xff', 'latin1'), 0, 7);

const DONE: ChangeOutcome<undefined> = { kind: 'done', reply: undefined, version: ZERO_VERSION };

/** Three nodes, each with its table; notices arrive at once. */
class Nodes {
  nowMs = 0;
  readonly notices: string[] = [];
  readonly heard: string[] = [];
  readonly tables = [1, 2, 3].map((self) => this.table(self));

  private table(self: number): RowInterest {
    return new RowInterest({
      self,
      replicas: () => ({ current: [1, 2, 3], incoming: [] }),
      nowMs: () => this.nowMs,
      peers: scriptedPeers(
        () => assert.fail('only notices are sent'),
        (to, method, payload) => {
          this.notices.push(`n${self} > n${to} ${method === WANT_ROWS.number ? 'want' : 'changed'}`);
          if (method === WANT_ROWS.number)
            this.tables[Number(to) - 1]?.onWant(String(self), WANT_ROWS.request.decode(payload));
          else this.noteHeard(Number(to), ROW_CHANGED.request.decode(payload));
        },
      ),
      heard: (row, type) => this.noteHeard(self, { row, type }),
    });
  }

  private noteHeard(node: number, { row, type }: { readonly row: string; readonly type: number }): void {
    this.heard.push(`n${node} ${row === ROW ? 'queue' : 'another'} ${type}`);
  }

  /** Node `at` coordinates a change that leaves this state. */
  change(at: number, state: Uint8Array | undefined, outcome = DONE): void {
    const task: RowTask = { elements: 'whole', nextState: () => state, done: () => undefined };
    const watched = (this.tables[at - 1] as RowInterest).watched(ROW, task);
    watched.nextState(undefined, ZERO_VERSION, (whole) => whole);
    watched.done(outcome);
  }
}

function stateOf(type: RowType): Uint8Array {
  return newRowState({ type, expiresAtMs: 0, modified: ZERO_VERSION }, 0);
}

void test('whoever wants to hear of a row hears what it has become, from whichever replica coordinates', () => {
  const nodes = new Nodes();
  nodes.change(1, stateOf(rowType.LIST));
  (nodes.tables[0] as RowInterest).want([ROW], 1000);
  assert.deepEqual(nodes.notices, ['n1 > n2 want', 'n1 > n3 want']);
  nodes.change(2, stateOf(rowType.LIST));
  nodes.change(1, stateOf(rowType.STREAM));
  assert.deepEqual(nodes.heard, [`n1 queue ${rowType.LIST}`, `n1 queue ${rowType.STREAM}`]);
});

void test('a change of such a row may be passed on as any other: its coordinator may lack a large collection', () => {
  const [table] = new Nodes().tables as [RowInterest];
  table.want([ROW], 1000);
  let passed = 0;
  const task = { elements: 'whole' as const, nextState: () => undefined, done: () => undefined };
  const watched = table.watched(ROW, { ...task, elements: 'none', passOn: () => passed++ });
  watched.passOn?.();
  assert.deepEqual([watched.elements, passed], ['none', 1]);
  assert.equal(table.watched(ROW, task).passOn, undefined);
});

void test('nothing is told of a change that changes nothing or certainly has not happened, nor when the time is over', () => {
  const nodes = new Nodes();
  (nodes.tables[0] as RowInterest).want([ROW], 1000);
  nodes.change(3, undefined);
  nodes.change(3, stateOf(rowType.LIST), { kind: 'no-quorum' });
  assert.deepEqual(nodes.heard, []);
  nodes.change(3, stateOf(rowType.LIST), { kind: 'uncertain' });
  assert.deepEqual(nodes.heard, [`n1 queue ${rowType.LIST}`]);
  nodes.nowMs = 1000;
  nodes.change(3, stateOf(rowType.LIST));
  assert.equal(nodes.heard.length, 1);
});

void test('bytes that are no notice are refused', () => {
  assert.throws(() => WANT_ROWS.request.decode(Uint8Array.of(1, 2)), DamagedError);
  assert.throws(() => WANT_ROWS.request.decode(Uint8Array.of(0, 0, 0, 1, 0, 0, 0, 9, 1)), DamagedError);
  assert.throws(() => ROW_CHANGED.request.decode(Uint8Array.of(77, 1)), DamagedError);
  assert.throws(() => ROW_CHANGED.request.decode(new Uint8Array(0)), DamagedError);
});
