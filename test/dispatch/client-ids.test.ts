import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClientIds } from '../../src/dispatch/client-ids.ts';

const NOW_MS = Date.UTC(2026, 0);

test('nodes that were removed from their cluster still give out different ids', () => {
  const ids = [1, 2].flatMap((member) => {
    const node = new ClientIds();
    return [node.ofCluster(member, NOW_MS), node.ofCluster(0, NOW_MS + 10)];
  });
  assert.equal(new Set(ids).size, 4);
});
