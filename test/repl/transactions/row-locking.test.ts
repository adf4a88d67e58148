import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RowName } from '../../../src/keyspace/rows/row-name.ts';
import { RowLocking } from '../../../src/repl/transactions/row-locking.ts';

const ROWS = ['a', 'b', 'c'];
const VERSION = { stamp: 3, actor: 1 };
const OWN = { id: { stamp: 2, actor: 1 }, slot: 0, lane: 0, deadlineMs: 500 };
const OTHER = { id: { stamp: 1, actor: 7 }, slot: 0, lane: 1, deadlineMs: 500 };

void test('the locks of a node that is found late during the wait for the first are removed together', async () => {
  const held = new Set<RowName>(ROWS);
  const steps: string[] = [];
  let isGone = false;
  const locking = new RowLocking(
    {
      change: (row, op) => {
        steps.push(`${op.kind} ${row}`);
        isGone ||= op.kind === 'lock' && op.waits;
        const reply = held.has(row)
          ? ({ kind: 'busy', lock: OTHER } as const)
          : ({ kind: 'locked', state: undefined } as const);
        return Promise.resolve({ kind: 'done', version: VERSION, reply });
      },
      read: () => Promise.resolve({ kind: 'no-quorum' }),
      hasCopy: () => false,
      copyOf: () => undefined,
      isGone: () => isGone,
      nowMs: () => 0,
      wallMs: () => 0,
      stampMs: () => 0,
      random: () => 0,
      sleep: () => Promise.resolve(),
    },
    (row) => {
      steps.push(`resolve ${row}`);
      held.delete(row);
      return Promise.resolve('gone');
    },
  );
  const locked = await locking.lockAll(ROWS, { lock: OWN, marks: new Map(), deadlineMs: 1_000, locked: () => {} });
  assert.equal(typeof locked, 'object');
  assert.deepEqual(steps.slice(ROWS.length, -ROWS.length), ['lock a', 'resolve a', 'resolve b', 'resolve c']);
});
