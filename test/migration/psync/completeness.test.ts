import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Completeness } from '../../../src/migration/psync/completeness.ts';

void test('a moment is complete once the transactions that began before it have written their rows', () => {
  const completeness = new Completeness();
  const after = (atMs: number, newest: number, unwrittenSince: number): number | undefined => {
    completeness.reachEnds({ atMs, newest, unwrittenSince });
    return completeness.atMs;
  };
  assert.equal(after(1, 100, 90), undefined);
  assert.equal(after(2, 200, 100), undefined);
  assert.equal(after(3, 300, 250), 1);
  assert.equal(after(4, 400, 390), 3, 'a stream of transactions does not hold it back');
  assert.equal(after(5, 500, Infinity), 5);
  assert.equal(after(6, 600, 590), 5);
});
