import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RecentStates } from '../../../src/repl/transactions/recent-states.ts';
import { RowGuesses } from '../../../src/repl/transactions/row-guesses.ts';
import { ballot, rowOf, stringState } from '../replica-bench.ts';

void test('a wrong guess is noticed although the row reaches the cache during the run', () => {
  const row = rowOf('account');
  const stored = { version: ballot(1), value: stringState('255', ballot(1)) };
  const lookups = [undefined, stored];
  const guesses = new RowGuesses(
    { hasCopy: () => true, copyOf: () => lookups.shift(), wallMs: () => 0 },
    new RecentStates(),
    0,
  );
  assert.deepEqual([guesses.at(row), guesses.at(row)], [{ value: undefined }, { value: undefined }]);
  assert.equal(guesses.hold(new Map([[row, stored.value]])), false);
});
