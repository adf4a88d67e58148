/** The comparison of tables whose columns have different forms. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inOneGo } from '../../../src/commands/sliced.ts';
import type { Chunk } from '../../../src/keyspace/indexes/table.ts';
import { compareTables } from '../../../src/run/search/table-agreement.ts';
import { type Column, columnOf, valuesOf } from '../../../src/search/column.ts';

/** Compares columns of four values, each of which is a unit of its own. */
function compare(...columns: Column[]): { disputed: number[]; agreed: unknown[] } {
  const tables = columns.map((column): Chunk[] => [
    { addresses: Float64Array.of(1, 2, 3, 4), stamps: new Float64Array(4), keys: [], columns: [column] },
  ]);
  const { chunks, disputed } = inOneGo(compareTables(tables, { of: (_, place) => place, replicasOf: () => 2 }));
  return { disputed, agreed: chunks.flatMap((chunk) => chunk.columns.flatMap(valuesOf)) };
}

void test('numbers from a segment agree with the same ones from rows, and 0 is not an absent value', () => {
  assert.deepEqual(compare(Float64Array.of(1.5, NaN, 0, NaN), columnOf([1.5, undefined, undefined, null])), {
    disputed: [2, 3],
    agreed: [1.5, undefined],
  });
});

void test('texts are compared, and not their codes', () => {
  const coded = { codes: Uint16Array.of(1, 1, 0, 0), values: ['red', 'blue'] };
  assert.deepEqual(compare(coded, columnOf(['blue', 'red', 'red', 'red'])), {
    disputed: [1],
    agreed: ['blue', 'red', 'red'],
  });
});
