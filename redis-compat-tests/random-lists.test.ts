/** A fixed portion of the comparison in random-lists.ts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { needs } from '../test/support/programs.ts';
import { compareLists } from './random-lists.ts';

test('random commands on large lists', needs('redis-server 7.0'), async () => {
  assert.equal(await compareLists({ seed: 1, steps: 200, nodes: 1, size: 1_500 }), undefined);
});
