/** Checks the model of a lease's rounds exhaustively, and that each of its rules is needed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type RoundMutant, searchRounds } from './rounds-model.ts';

const NEEDED: readonly (readonly [string, RoundMutant])[] = [
  ['replies wait until their round is chosen', 'repliesBeforeChosen'],
  ['a learner gets its replies only when its vote is the last one missing', 'tellsBeforeOwnVote'],
  ['a learner accepts the round before it passes replies on', 'learnerSkipsVote'],
  ['the leaseholder keeps an unchosen round out of its rows', 'appliesAtOnce'],
  ['a replica drops a round that was not chosen', 'keepsUnchosen'],
  ['a read waits for a pending round', 'readsPastPending'],
  ['a revoker proposes the last round again', 'closesWithoutRepeating'],
];

for (const [rule, mutant] of NEEDED) {
  void test(`the model of rounds fails without the rule that ${rule}`, () => {
    assert.match(searchRounds(mutant).violation ?? 'none', /misses|twice/);
  });
}

void test('relayed commands take effect once, and reads stay linearizable, whenever the lease is revoked', (context) => {
  const { states, violation } = searchRounds();
  assert.equal(violation, undefined);
  context.diagnostic(`${states} states`);
});
