import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RowTable } from '../../../src/repl/register/row-table.ts';
import { Prng } from '../../sim/prng.ts';
import { rowOf } from '../replica-bench.ts';

interface Entry {
  readonly row: string;
  chain: number;
  behind: Entry | undefined;
}

void test('the table of rows under way agrees with a map, also where chains are long', () => {
  const random = new Prng(1);
  const table = new RowTable<Entry>();
  const model = new Map<string, Entry>();
  for (let step = 0; step < 200_000; step++) {
    const row = rowOf(`key:${random.below(30_000)}`);
    const known = model.get(row);
    assert.equal(table.get(row), known);
    const entry = { row, chain: known?.chain ?? 0, behind: undefined };
    if (known === undefined) {
      table.insert(entry);
      model.set(row, entry);
    } else if (random.below(2) === 0) {
      table.delete(known);
      model.delete(row);
    } else table.delete(entry);
  }
  const left = table.values();
  assert.equal(left.length, model.size);
  assert.ok(left.every((entry) => model.get(entry.row) === entry));
});
