/** Caches of clients in a cluster: CLIENT TRACKING. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runCaches } from './caches.ts';
import { long } from '../../support/long-tests.ts';

void test('what clients remember is what is there, and nobody is told to forget more than has changed', async () => {
  const { wrong, reads, remembered, emptied } = await runCaches(1, { nodes: 3 });
  assert.deepEqual(wrong, []);
  assert.ok(reads > 50 && remembered > 10, `${reads} reads, ${remembered} remembered`);
  assert.equal(emptied, 0);
});

void test('a flush empties what clients remember', async () => {
  const { wrong, emptied } = await runCaches(5, { nodes: 3, flushes: true });
  assert.deepEqual(wrong, []);
  assert.ok(emptied > 0);
});

for (const [seed, nodes] of [
  [2, 3],
  [3, 3],
  [108, 5],
] as const) {
  void test(
    `what clients remember is what is there when ${nodes} nodes have been in trouble, seed ${seed}`,
    long(seed === 2),
    async () => {
      const { wrong, reads } = await runCaches(seed, { nodes, troubled: true });
      assert.deepEqual(wrong, []);
      assert.ok(reads > 50, `${reads} reads`);
    },
  );
}
