/** Checks the model of a contested direct batch exhaustively, and that each of its rules is needed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type OfferMutant, searchOffers } from './offers-model.ts';

const NEEDED: readonly (readonly [string, OfferMutant, string])[] = [
  ['a replica reports a batch before it reveals it', 'noReport', 'torn'],
  ['nothing is read from a silent replica', 'keepsReading', 'torn'],
  ['reading resumes only after the last fence', 'resumesEarly', 'torn'],
  ['an offer that was denied is refused later', 'noWithdrawal', 'torn'],
  ['silence is no vote', 'commitsOnSilence', 'without a majority'],
];

void test('a contested direct batch takes effect as a whole or not at all', () => {
  assert.deepEqual(searchOffers(), ['applied', 'void']);
});

for (const [rule, mutant, violation] of NEEDED) {
  void test(`the model of offers fails without the rule that ${rule}`, () => {
    assert.ok(searchOffers(mutant).includes(violation));
  });
}
