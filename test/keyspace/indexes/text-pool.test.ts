/** The conversion of a column's cells. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TextPool } from '../../../src/keyspace/segments/query/text-pool.ts';

void test('equal cells are converted once, and different ones stay apart', () => {
  const converted: string[] = [];
  const pool = new TextPool((text) => converted.push(text));
  const long = 'x'.repeat(100);
  const values = ['Aa', 'Aa', 'BB', '', '\0', long, long].map((text) =>
    pool.valueAt(Buffer.from(`v${text}v`), 1, 1 + text.length),
  );
  assert.deepEqual(values, [1, 1, 2, 3, 4, 5, 5]);
  assert.deepEqual(converted, ['Aa', 'BB', '', '\0', long]);
});

void test('a column with more distinct cells than the pool keeps has the right values', () => {
  const pool = new TextPool(Number);
  for (let i = 0; i < 10_000; i++) {
    const cell = Buffer.from(String(i % 3_000));
    assert.equal(pool.valueAt(cell, 0, cell.length), i % 3_000);
  }
});
