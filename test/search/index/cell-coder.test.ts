/** The conversion of a column's cells. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CellCoder } from '../../../src/search/index/segments/query/cell-coder.ts';
import type { Scalar } from '../../../src/search/query/projection.ts';

function coded(cells: readonly string[], convert: (text: string) => Scalar): Scalar[] {
  const coder = new CellCoder(convert);
  const codes = cells.map((cell) => coder.codeOf(Buffer.from(`<${cell}>`), 1, 1 + cell.length));
  return codes.map((code) => coder.values[code]);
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

void test('chunks share their codes only while there are few', () => {
  const coder = new CellCoder(Number);
  const chunk = (from: number, count: number): number[] => {
    coder.beginChunk();
    const cells = Array.from({ length: count }, (_, i) => Buffer.from(`v${from + i}`));
    return cells.map((cell) => coder.codeOf(cell, 0, cell.length));
  };
  assert.deepEqual(
    [chunk(10, 2), chunk(11, 2)],
    [
      [1, 2],
      [2, 3],
    ],
  );
  chunk(0, 1_000);
  assert.deepEqual([chunk(11, 1), coder.values], [[1], [undefined, 11]]);
});
