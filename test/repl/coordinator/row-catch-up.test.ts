import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RowCatchUp } from '../../../src/repl/coordinator/row-catch-up.ts';
import { ballot, realTimers, rowOf, stringState } from '../replica-bench.ts';

void test('a hint that a replica cannot apply is replaced by the chosen version', () => {
  const row = rowOf('key');
  const [version, state] = [ballot(2), stringState('chosen', ballot(2))];
  const seen: unknown[] = [];
  const catchUp = new RowCatchUp({
    timers: realTimers,
    nowMs: () => 0,
    patienceMs: () => 1,
    isAtWork: () => false,
    isCopied: () => false,
    read: (_row, _elements, done) => done({ kind: 'done', version, state }),
    deliver(to, request, answered) {
      seen.push(to, request.ballot, request.value);
      answered({ kind: 'accepted' });
    },
  });
  const hint = { kind: 'accept', row, ballot: ballot(1), value: undefined, next: ballot(1) } as const;
  catchUp.deliver(3, hint, ({ kind }) => seen.push(kind));
  assert.deepEqual(seen, [3, version, state, 'accepted']);
  assert.equal(catchUp.isBusy, false);
});
