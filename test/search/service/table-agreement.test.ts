/** The comparison of tables whose columns have different forms. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inOneGo } from '../../../src/commands/sliced.ts';
import type { Chunk } from '../../../src/search/index/table.ts';
import { compareKeys } from '../../../src/search/service/table-agreement.ts';
import { type Column, columnOf, valuesOf } from '../../../src/search/query/column.ts';

const KEYS = ['a', 'b', 'c', 'd'];

/** Compares columns with one value for each key. */
function compare(...columns: Column[]): { disputed: string[]; agreed: unknown[] } {
  const tables = columns.map((column): { chunks: Chunk[] } => ({
    chunks: [{ addresses: Float64Array.of(1, 2, 3, 4), stamps: new Float64Array(4), keys: KEYS, columns: [column] }],
  }));
  const { chunks, disputed } = inOneGo(compareKeys(tables, { bucketOf: () => 0, replicasOf: () => 2 }));
  return { disputed, agreed: chunks.flatMap((chunk) => chunk.columns.flatMap(valuesOf)) };
}

void test('numbers from a segment agree with the same ones from rows, and 0 is not an absent value', () => {
  assert.deepEqual(compare(Float64Array.of(1.5, NaN, 0, NaN), columnOf([1.5, undefined, undefined, null])), {
    disputed: ['c', 'd'],
    agreed: [1.5, undefined],
  });
});

void test('texts are compared, and not their codes', () => {
  const coded = { codes: Uint16Array.of(1, 1, 0, 0), values: ['red', 'blue'] };
  assert.deepEqual(compare(coded, columnOf(['blue', 'red', 'red', 'red'])), {
    disputed: ['b'],
    agreed: ['blue', 'red', 'red'],
  });
});
