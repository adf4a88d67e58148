/** When so much is gone that everything is compacted, whether anything is written or not. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FreedSpace } from '../../../src/repl/purge/freed-space.ts';

void test('everything is compacted once half of the rows are gone, deleted or purged, and not again before the next half', async () => {
  let rows = { live: 0, deleted: 0 };
  let bytes = 1e9;
  let compactions = 0;
  const space = new FreedSpace({
    env: { timers: { after: () => ({ cancel() {} }), every: () => ({ cancel() {} }), atTurnEnd: () => undefined } },
    store: {
      compact: () => {
        compactions++;
        return Promise.resolve();
      },
    },
    tableBytes: () => bytes,
    rows: () => rows,
  });
  const after = async (live: number, deleted: number): Promise<number> => {
    rows = { live, deleted };
    await space.look();
    return compactions;
  };
  assert.equal(await after(1_000, 0), 0);
  assert.equal(await after(600, 400), 0);
  assert.equal(await after(400, 600), 1, 'most values are gone');
  assert.equal(await after(400, 600), 1);
  assert.equal(await after(400, 0), 2, 'and most of the deleted rows');
  assert.equal(await after(300, 0), 2);
  bytes = 1e6;
  assert.equal(await after(0, 0), 2, 'there is little to gain');
});
