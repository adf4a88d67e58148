/** What a salvage keeps of a damaged table, and what it reports as lost. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { kind } from '../../src/engine/log/record.ts';
import { PARTITION_BLOCKS, tablePath } from '../../src/engine/table/format.ts';
import { RangeTombstones } from '../../src/engine/table/range-tombstones.ts';
import { type Salvaged, salvageTable } from '../../src/engine/table/salvage.ts';
import { defaultTableFormat, TableWriter } from '../../src/engine/table/writer.ts';
import { key, machine } from '../tools/tool-fixture.ts';

const rangeTombstones = RangeTombstones.of([{ start: key(1), end: key(5), sequence: 1 }]);

/** Salvages a table with one record in each block, after damage at the offset that `find` returns. */
function salvaged(find: (content: Buffer) => number): Salvaged {
  const { sim, life } = machine(1);
  const table = { disk: sim.mount(life), directory: '/data', number: 1, createdMs: 0 };
  table.disk.makeDirectory(table.directory);
  const writer = new TableWriter({ ...table, format: { ...defaultTableFormat, blockBytes: 256 } });
  for (let i = 0; i < 2 * PARTITION_BLOCKS; i++)
    writer.add(key(i), 0, key(i).length, kind.PUT, 2, Buffer.from(`<${i}>`.padEnd(300)), 0, 300);
  writer.setRangeTombstones(rangeTombstones);
  writer.finish();
  const path = tablePath(table.directory, table.number);
  sim.corrupt(path, find(Buffer.from(sim.contentOf(path))), 1);
  return salvageTable({ ...table, newNumber: 2, rangeTombstones });
}

void test('the lost range has the lost key, also at the start of an index partition', () => {
  for (const index of [0, 1, PARTITION_BLOCKS - 1, PARTITION_BLOCKS]) {
    const { lost } = salvaged((content) => content.indexOf(`<${index}>`));
    assert.equal(lost.length, 1);
    const { after = Buffer.of(), upTo = Buffer.of() } = lost[0] ?? {};
    assert.ok(Buffer.compare(after, key(index)) < 0 && Buffer.compare(key(index), upTo) <= 0, `block ${index}`);
  }
});

void test('the range tombstones of an unreadable table stay in force', () => {
  const { meta } = salvaged((content) => content.length - 1);
  assert.equal(meta?.records, 0);
  assert.equal(meta.rangeTombstones.coveringSequence(key(2), 0, key(2).length, Infinity), 1);
});
