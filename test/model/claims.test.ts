/** Checks the model of claims exhaustively, and that each of its rules is needed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../support/long-tests.ts';
import type { Actor, ModelMutant, Operation, Setup } from './claims-model.ts';
import { search } from './claims-search.ts';

/** `program` has a word for each operation: `x` reads that key, and `x=1` writes it. */
function actor(style: Actor['style'], program: string, home?: number): Actor {
  const operations = program.split(' ').map((word): Operation => {
    const [name, writes] = word.split('=');
    return { key: name === 'x' ? 0 : 1, ...(writes === undefined ? {} : { writes }) };
  });
  return { style, operations, ...(home === undefined ? {} : { home }) };
}

function assertCorrect(setup: Setup): number {
  const { states, successes, violation } = search(setup);
  assert.equal(violation, undefined, JSON.stringify(setup));
  assert.ok(successes > 0, `no run succeeds: ${JSON.stringify(setup)}`);
  return states;
}

const writer = actor('hold', 'x=1 y=1');
const reader = actor('alone', 'y x');
const crossing = actor('alone', 'y=2 x');

const NEEDED: readonly (readonly [string, ModelMutant, Setup])[] = [
  ['readers wait for a claim', 'noClaim', { actors: [writer, reader] }],
  ['keys that are only read are claimed too', 'noSharedClaim', { actors: [actor('hold', 'x=1 y'), crossing] }],
  ['reads are checked again', 'noCheck', { actors: [writer, actor('look', 'y x')] }],
  ['a lost claim confirms nothing', 'noCheck', { actors: [writer, reader], losses: 1 }],
  ['a claim that is granted late confirms nothing', 'lateWitness', { actors: [writer, reader], losses: 1 }],
  ['a lost claim becomes a promise', 'lostPromise', { actors: [actor('alone', 'x=2'), writer], losses: 1 }],
  ['a batch waits only for older ones', 'waitsForAny', { actors: [writer, actor('hold', 'y=2 x=2')], isPatient: true }],
];

for (const [rule, mutant, setup] of NEEDED) {
  void test(`the model fails without the rule that ${rule}`, long(setup.losses === undefined), () => {
    assertCorrect(setup);
    assert.notEqual(search({ ...setup, mutant }).violation, undefined);
  });
}

const RIVALS = [
  reader,
  crossing,
  actor('eventual', 'x=2'),
  actor('look', 'y x'),
  actor('look', 'y x', 1),
  ...['y=2 x=2', 'y=2 x'].flatMap((program) => [actor('hold', program), actor('direct', program, 1)]),
];

for (const program of ['x=1 y=1', 'x=1 y', 'y x=1']) {
  for (const batch of [actor('hold', program), actor('direct', program, 0)]) {
    void test(`a ${batch.style} batch "${program}" keeps its order beside any rival`, long(), (context) => {
      let states = 0;
      for (const rival of RIVALS) {
        states += assertCorrect({ actors: [batch, rival], losses: 1 });
        states += assertCorrect({ actors: [rival, batch], losses: 1 });
        states += assertCorrect({ actors: [batch, rival], refusing: 2 });
      }
      context.diagnostic(`${states} states`);
    });
  }
}
