/** The conversion of a column's cells. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CellCoder } from '../../../src/keyspace/segments/query/cell-coder.ts';
import { valuesOf } from '../../../src/search/column.ts';
import type { Scalar } from '../../../src/search/projection.ts';

function coded(cells: readonly string[], convert: (text: string) => Scalar): Scalar[] {
  const coder = new CellCoder(cells.length, convert);
  for (const [place, cell] of cells.entries()) coder.set(place, Buffer.from(`<${cell}>`), 1, 1 + cell.length);
  return valuesOf(coder.column);
}

void test('equal cells are converted once, different ones stay apart, and an empty one has no value', () => {
  const converted: string[] = [];
  const long = 'x'.repeat(100);
  const values = coded(['vAa', 'vAa', 'vBB', '', 'v', 'v\0', `v${long}`, `v${long}`], (text) => converted.push(text));
  assert.deepEqual(values, [1, 1, 2, undefined, 3, 4, 5, 5]);
  assert.deepEqual(converted, ['Aa', 'BB', '', '\0', long]);
});

void test('a column with thousands of distinct cells has the right values', () => {
  const numbers = Array.from({ length: 10_000 }, (_, i) => i % 3_000);
  assert.deepEqual(
    coded(
      numbers.map((number) => `v${number}`),
      Number,
    ),
    numbers,
  );
});
