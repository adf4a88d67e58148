/** Checks the model of chains exhaustively, and that each of its rules is needed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../support/long-tests.ts';
import { type ChainActor, type ChainMutant, type ChainSetup, searchChains } from './chain-model.ts';

/** `program` has a word for each operation: `x` reads that key, and `x=1` writes it. `path` names nodes by their keys. */
function actor(program: string, path = ''): ChainActor {
  const operations = program.split(' ').map((word) => {
    const [name = '', writes] = word.split('=');
    return { key: 'xyz'.indexOf(name), ...(writes === undefined ? {} : { writes }) };
  });
  return { operations, path: Array.from(path, (name) => 'xyz'.indexOf(name)) };
}

const writer = actor('x=1 y=1 z=1', 'xyz');

const NEEDED: readonly (readonly [string, ChainMutant, ChainSetup])[] = [
  ['all nodes but the last hold their keys', 'noClaim', { actors: [writer, actor('z y')], faults: 0 }],
  [
    'keys that are only read are held too',
    'noSharedClaim',
    { actors: [actor('y=1 x', 'xy'), actor('x=2 y')], faults: 0 },
  ],
  ['all nodes stop at the same cut', 'ignoresCut', { actors: [actor('z=1 y=1 x=1', 'xyz')], faults: 1 }],
  ['a chain never waits', 'waits', { actors: [writer, actor('x=2 y=2 z=2', 'zyx')], faults: 0 }],
  ['a late request is declined', 'noExpiry', { actors: [writer], faults: 1 }],
  ['nothing runs again before a write that may stand', 'repeatsOvertaken', { actors: [writer], faults: 1 }],
];

for (const [rule, mutant, setup] of NEEDED) {
  void test(`the model of chains fails without the rule that ${rule}`, () => {
    assert.equal(searchChains(setup).violation, undefined);
    assert.notEqual(searchChains({ ...setup, mutant }).violation, undefined);
  });
}

for (const program of ['x=1 y=1 z=1', 'z=1 y x=1', 'y=1 z x']) {
  void test(`a chain "${program}" keeps its order beside any rival`, long(), (context) => {
    let states = 0;
    for (const rival of ['z y x', 'x=2 y=2 z=2', 'y=2 x z=2', 'x=2 z y']) {
      for (const path of ['', 'xyz', 'xzy', 'yxz', 'yzx', 'zxy', 'zyx']) {
        const searched = searchChains({ actors: [actor(program, 'xyz'), actor(rival, path)], faults: 2 });
        assert.equal(searched.violation, undefined, `${rival} by ${path}`);
        states += searched.states;
      }
    }
    context.diagnostic(`${states} states`);
  });
}
