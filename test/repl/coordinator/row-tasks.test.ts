/** Several tasks of one row become one change. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { latin1, utf8 } from '../../../src/util/bytes.ts';
import { type NoOpDone, type RowTask, runTasks, NoOpWrite } from '../../../src/repl/coordinator/row-tasks.ts';
import { ballot, stringState } from '../replica-bench.ts';

const whole = (state: Uint8Array): Uint8Array => state;

void test('who looks in a change of others is told the state that its version has', () => {
  const told: string[] = [];
  const reader: NoOpDone = (outcome) => {
    if (outcome.kind === 'done')
      told.push(`${outcome.version.stamp - ballot(0).stamp} ${latin1(outcome.state ?? utf8(''))}`);
  };
  const look = new NoOpWrite(reader, assert.fail);
  const change: RowTask = {
    elements: 'whole',
    nextState: (_state, version) => stringState('after', version),
    done: () => undefined,
  };
  const before = stringState('before', ballot(1));
  const { value, replies } = runTasks([look, change], before, ballot(7), whole);
  assert.equal(replies.length, 2);
  look.done({ kind: 'done', reply: undefined, version: ballot(7) });
  assert.deepEqual(told, [`7 ${latin1(value ?? utf8(''))}`]);
  assert.deepEqual(value, stringState('after', ballot(7)));
});
