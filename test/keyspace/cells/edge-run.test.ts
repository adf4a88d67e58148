/** The elements next to an end against a sorted array, through random changes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { EMPTY } from '../../../src/util/bytes.ts';
import { EdgeRun } from '../../../src/keyspace/cells/edge-run.ts';
import type { ElementSteps } from '../../../src/keyspace/cells/element-steps.ts';
import { Miss } from '../../../src/keyspace/rows/miss.ts';

function keyOf(number: number): Uint8Array {
  return Uint8Array.of(number >> 8, number & 0xff);
}

function stepsOver(numbers: readonly number[], missAt = Infinity): ElementSteps {
  let at = -1;
  return {
    get key() {
      return keyOf(numbers[at] as number);
    },
    value: EMPTY,
    next: () => {
      if (at + 1 === missAt) throw new Miss(() => Promise.resolve());
      return ++at < numbers.length;
    },
    close: () => undefined,
  };
}

function known(run: EdgeRun, most: number): number[] {
  const numbers: number[] = [];
  run.each((key) => numbers.push(((key[0] as number) << 8) | (key[1] as number)) < most);
  return numbers.slice(0, most);
}

const change = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('pop' as const), number: fc.constant(0) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('add' as const), number: fc.nat(2_000) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('remove' as const), number: fc.nat(2_000) }) },
);

void test('what is known of an end is what stands there, whatever comes and goes', () => {
  fc.assert(
    fc.property(
      fc.boolean(),
      fc.uniqueArray(fc.nat(2_000), { maxLength: 400, size: 'max' }),
      fc.array(change, { maxLength: 600, size: 'max' }),
      (reverse, first, changes) => {
        const run = new EdgeRun(reverse);
        const there = new Set(first);
        const inOrder = (): number[] => [...there].sort((a, b) => (reverse ? b - a : a - b));
        let fills = 0;
        for (const { kind, number } of changes) {
          if (!run.knows(3)) {
            run.fill(stepsOver(inOrder()));
            fills++;
          }
          assert.deepEqual(known(run, 3), inOrder().slice(0, 3));
          const its = kind === 'pop' ? inOrder()[0] : number;
          if (its === undefined) continue;
          if (kind === 'add') there.add(its);
          else there.delete(its);
          run.changed(keyOf(its), kind === 'add');
        }
        assert.ok(fills <= 2 + changes.length / 8, `${fills} walks for ${changes.length} changes`);
        if (there.size === 0 && run.knows(1)) assert.equal(run.bytes, 0);
      },
    ),
    { numRuns: 200 },
  );
});

void test('a walk that misses a block changes nothing', () => {
  const run = new EdgeRun(false);
  run.fill(stepsOver([1, 2, 3]));
  assert.throws(() => run.fill(stepsOver([5, 6, 7], 2)), Miss);
  assert.deepEqual(known(run, 3), [1, 2, 3]);
});
