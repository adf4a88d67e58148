/** When a proposer ends an attempt that only a late replica could still complete. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { journalRowOf, type RowName } from '../../../src/keyspace/rows/row-name.ts';
import { Attempt, awaitsOnlyLate, RowWork } from '../../../src/repl/register/register-attempt.ts';
import { ROW } from '../scripted-replicas.ts';

const BALLOT = { stamp: 5, actor: 1 };

/** Replica 1 has accepted the proposal, 2 is unable to, and 3 is late. */
function isEnded(row: RowName, isImpatient: boolean, nowMs = 0): boolean {
  const waiting = { change: 0, deadlineMs: 1_000 };
  const work = new RowWork<number, number, number>(row, waiting);
  const replicas = { current: [1, 2, 3], incoming: [] };
  const attempt = new Attempt<number, number>(1, BALLOT, replicas, undefined, { value: 1, replies: [1] });
  attempt.yes = attempt.tally.bitOf(1);
  attempt.unable = attempt.tally.bitOf(2);
  work.attempt = attempt;
  work.batch = [waiting];
  return awaitsOnlyLate(work, { lateOf: (tally) => tally.bitOf(3), isImpatient: () => isImpatient }, nowMs);
}

void test('a repeated journal entry that a prompt replica cannot accept does not wait for a late one', () => {
  assert.ok(isEnded(journalRowOf(0), true));
});

void test('a new entry and a write of a key do wait, because the late replica may be the only one to accept them', () => {
  assert.deepEqual([isEnded(journalRowOf(0), false), isEnded(ROW, true)], [false, false]);
});

void test('a write of a journal waits for a late replica only until its deadline', () => {
  assert.deepEqual([isEnded(journalRowOf(0), false, 999), isEnded(journalRowOf(0), false, 1_000)], [false, true]);
});

void test('a refused proposal does not wait for a replica that has been found unhealthy since it was sent', () => {
  const work = new RowWork<number, number, number>(ROW, { change: 0, deadlineMs: 1_000 });
  const attempt = new Attempt<number, number>(1, BALLOT, { current: [1, 2, 3], incoming: [] }, undefined);
  attempt.refused = attempt.tally.maskOf([1, 2]);
  work.attempt = attempt;
  assert.equal(awaitsOnlyLate(work, { lateOf: () => 0, downOf: () => 0 }, 0), false);
  assert.equal(awaitsOnlyLate(work, { lateOf: () => 0, downOf: (tally) => tally.bitOf(3) }, 0), true);
});

void test('a PREPARE for which the new replica of a move was not ready does not wait for a late one', () => {
  const isEndedBy = (unable: number): boolean => {
    const work = new RowWork<number, number, number>(ROW, { change: 0, deadlineMs: 1_000 });
    const attempt = new Attempt<number, number>(1, BALLOT, { current: [1, 2, 3], incoming: [1, 3, 4] }, undefined);
    attempt.yes = attempt.tally.maskOf([1, 2, 4].filter((member) => member !== unable));
    attempt.unable = attempt.tally.bitOf(unable);
    work.attempt = attempt;
    return awaitsOnlyLate(work, { lateOf: (tally) => tally.bitOf(3) }, 0);
  };
  assert.deepEqual([isEndedBy(4), isEndedBy(2)], [true, false]);
});
