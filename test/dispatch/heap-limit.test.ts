/** The heap that requests may fill does not depend on the size of V8's young generation. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { heapLimitOf } from '../../src/node/heap-limit.ts';
import { usableHeapBytes } from '../../src/util/budget.ts';

const MIB = 2 ** 20;

void test('the usable heap is the old generation that was asked for', () => {
  const usable = (limit: number, ...options: string[]): number =>
    usableHeapBytes(heapLimitOf(limit * MIB, options)) / MIB;
  assert.equal(usable(144, '--max-old-space-size=96'), 96);
  assert.equal(usable(288, '--max-old-space-size=96'), 96);
  assert.equal(usable(448, '--no-warnings --max-old-space-size=96', '--max_old_space_size=256'), 256);
  assert.equal(usable(4_144, '--max-old-space-size=0'), 4_096);
  assert.equal(usable(4_144), 4_096);
});
