/** The detection of a rollback must not wait for a timer when a member becomes reachable again. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Head } from '../../../src/keyspace/rows/head.ts';
import { RollCall } from '../../../src/repl/recovery/roll-call.ts';
import { decodeProgress, WriteProgress } from '../../../src/repl/recovery/write-progress.ts';
import { silent } from '../../support/silent-log.ts';
import { BenchView, memberOf, realTimers, threeMembers } from '../replica-bench.ts';

const timers = { ...realTimers, after: () => ({ cancel() {} }) };

void test('it is asked at once whether it knows of later writes', () => {
  const asked: number[] = [];
  const rollCall = new RollCall({
    env: { timers, log: silent },
    view: new BenchView(threeMembers()),
    recall: { unconfirmedSlots: 0, isUnconfirmed: () => false, heard() {} },
    isNeighbour: () => true,
    ask(member, answered) {
      asked.push(member);
      answered(member === 3 ? 'missed' : 'none');
    },
  });
  rollCall.start();
  assert.deepEqual(asked.splice(0), [2, 3]);
  rollCall.reached(memberOf(3).identity);
  assert.deepEqual(asked, [3]);
});

void test('it is told how far this node has written, also in a large cluster', () => {
  const view = new BenchView(threeMembers());
  for (let i = 4; i <= 50; i++) view.change({ kind: 'add-member', member: memberOf(i) });
  const told: number[][] = [];
  const progress = new WriteProgress({
    timers,
    view,
    store: { lastSequence: 7, durableSequence: 7, onDurable: () => () => undefined },
    incarnation: 1,
    actor: 1,
    tell: (member, report) => void told.push([member, decodeProgress(report).sequence]),
  });
  progress.membersChanged();
  progress.wrote(Uint8Array.of(0, 0), 0, 2, undefined, new Head());
  progress.setListening(9, true);
  assert.deepEqual(told, [[9, 7]]);
});
