import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inOneGo, type Sliced } from '../../src/commands/sliced.ts';
import { Miss } from '../../src/keyspace/rows/miss.ts';

void test('slices in one go: a read that fails ends no process if nobody waits for it', async () => {
  let isClosed = false;
  function* reading(): Sliced<number> {
    try {
      yield undefined;
      yield Promise.reject(new Error('the disk failed'));
      return 1;
    } finally {
      isClosed = true;
    }
  }
  assert.throws(() => inOneGo(reading()), Miss);
  // An unhandled rejection would fail the test here.
  await new Promise((resolve) => setImmediate(resolve));
  try {
    inOneGo(reading());
  } catch (thrown) {
    assert.ok(thrown instanceof Miss);
    await assert.rejects(thrown.load(), /the disk failed/);
  }
  assert.ok(isClosed, 'what the run has opened is closed once its data is loaded');
});
