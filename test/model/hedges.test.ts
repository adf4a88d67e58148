/** Checks the model of hedged writes exhaustively, and that each of its rules is needed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../support/long-tests.ts';
import { type HedgeMutant, type HedgeSetup, searchHedges } from './hedge-model.ts';

const NEEDED: readonly (readonly [string, HedgeMutant, HedgeSetup, RegExp])[] = [
  ['an expired write does not run', 'noExpiry', { ballots: [3, 1, 2], expiry: 1 }, /twice/],
  ['the fence is above the expiry', 'earlyFence', { ballots: [3, 1, 2], expiry: 3 }, /twice/],
  ['the fence is chosen', 'unchosenFence', { ballots: [1, 3, 2], expiry: 1 }, /twice|lost/],
  ['every write leaves an edge', 'noRivalEdge', { ballots: [1, 2, 3], expiry: 1 }, /unknown/],
  ['only a receipt on the path counts', 'trustsReceipt', { ballots: [1, 2, 3], expiry: 1 }, /lost/],
];

for (const [rule, mutant, setup, violation] of NEEDED) {
  void test(`the model of hedges fails without the rule that ${rule}`, () => {
    assert.match(searchHedges({ ...setup, mutant }).violation ?? 'none', violation);
  });
}

void test('a hedged write takes effect once, and its outcome is found without any one node', long(), (context) => {
  let states = 0;
  for (const order of ['123', '132', '213', '231', '312', '321']) {
    const ballots = Array.from(order, Number) as [number, number, number];
    for (let expiry = 0; expiry < ballots[2]; expiry++) {
      const searched = searchHedges({ ballots, expiry });
      assert.equal(searched.violation, undefined, `ballots ${order}, expiry ${expiry}`);
      states += searched.states;
    }
  }
  context.diagnostic(`${states} states`);
});
