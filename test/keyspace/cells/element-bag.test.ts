/** A bag against a set of names, through random changes, some of them while it is gathered. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { EMPTY, latin1, utf8 } from '../../../src/util/bytes.ts';
import { ElementBag } from '../../../src/keyspace/cells/element-bag.ts';
import type { ElementSteps } from '../../../src/keyspace/cells/element-steps.ts';
import { Miss } from '../../../src/keyspace/rows/miss.ts';

/** Every so many of its steps is on disk at first. */
const MISS_EACH = 700;

function stepsOver(names: readonly string[]): ElementSteps {
  let at = -1;
  let loaded = 0;
  return {
    get key() {
      return utf8(names[at] as string);
    },
    value: EMPTY,
    next: () => {
      if (at + 1 === loaded + MISS_EACH) throw new Miss(() => Promise.resolve(void (loaded = at + 1)));
      return ++at < names.length;
    },
    close: () => undefined,
  };
}

const name = fc.nat(5_000).map((n) => `${'x'.repeat(n % 40)}${n}`);
const change = fc.record({ name, isThere: fc.boolean() });

void test('a bag has what was there when it was gathered, and what came and went since', async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.uniqueArray(name, { maxLength: 4_000, size: 'max' }),
      fc.array(change, { maxLength: 100, size: 'max' }),
      fc.array(change, { maxLength: 3_000, size: 'max' }),
      fc.integer({ min: 0, max: 4 }),
      async (first, early, late, hurry) => {
        const there = new Set(first);
        const bag = new ElementBag();
        const apply = (changes: readonly { name: string; isThere: boolean }[]): void => {
          for (const each of changes) {
            if (each.isThere) there.add(each.name);
            else there.delete(each.name);
            bag.changed(utf8(each.name), each.isThere);
          }
        };
        const rests: (() => void)[] = [];
        const rest = (): Promise<void> => new Promise((resolve) => rests.push(resolve));
        const isDone = new Promise<boolean>((resolve) => bag.gather(stepsOver(first), rest, resolve));
        assert.equal(bag.isReady, false);
        apply(early);
        const state = { isOver: false };
        void isDone.then(() => (state.isOver = true));
        for (let turn = 0; !state.isOver; turn++) {
          if (turn % 4 !== hurry) rests.shift()?.();
          else bag.hasten(100);
          await Promise.resolve();
        }
        assert.equal(await isDone, true);
        const drawn = bag.count > 0 ? bag.at(0) : EMPTY;
        const text = latin1(drawn);
        apply(late);
        assert.equal(latin1(drawn), text, 'what was drawn stays as it is');
        const found = Array.from({ length: bag.count }, (_, i) => latin1(bag.at(i)));
        assert.deepEqual(found.sort(), [...there].sort());
      },
    ),
    { numRuns: 60 },
  );
});

void test('a walk that fails ends the bag', async () => {
  const bag = new ElementBag();
  const steps = stepsOver(['a']);
  steps.next = () => {
    throw new Error('a damaged table');
  };
  assert.equal(await new Promise((resolve) => bag.gather(steps, () => Promise.resolve(), resolve)), false);
});
