/** What a script that starts over gets again. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { LuaValue } from '../../src/lua/values.ts';
import { Deeds } from '../../src/dispatch/scripts/lua-deeds.ts';

/** Calls that share their first words with the one before, or do not. */
const SOME: readonly (readonly LuaValue[])[] = [
  ['set', 'k', 'a'],
  ['set', 'k', 'a'],
  ['set', 'k', 'b', 'nx'],
  ['set', 'k'],
  ['get', 'k'],
  [5, 'k'],
  [5, 'k'],
  ['get', 'k', 0],
  ['get', 'k', -0],
  ['get'],
];

/** The first calls are kept in another way than those after them. */
const CALLS = [...SOME, ...SOME, ...SOME, ...SOME, ...SOME];

function done(): Deeds {
  const deeds = new Deeds();
  for (const [i, words] of CALLS.entries()) deeds.add(words, i, i, 2);
  deeds.keep();
  return deeds;
}

test('the same calls get the same results, in their order', () => {
  const deeds = done();
  for (const [i, words] of CALLS.entries()) {
    assert.ok(deeds.isRepeating);
    assert.ok(deeds.isNext([...words]), `call ${i}`);
    assert.equal(deeds.repeat(), i);
  }
  assert.equal(deeds.isRepeating, false);
});

test('any other call is noticed', () => {
  for (const [i, words] of CALLS.entries()) {
    const others = [words.slice(1), [...words, 'x'], words.map((each, at) => (at === words.length - 1 ? 'y' : each))];
    for (const other of others) {
      const deeds = done();
      for (const before of CALLS.slice(0, i)) {
        assert.ok(deeds.isNext(before));
        deeds.repeat();
      }
      assert.equal(deeds.isNext(other), false, `${JSON.stringify(other)} instead of call ${i}`);
    }
  }
});
