import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Level } from '../../src/engine/manifest/level.ts';
import { totalBytes, Version } from '../../src/engine/manifest/version.ts';
import type { TableMeta } from '../../src/engine/table/format.ts';
import { deadTables, debtBytes, defaultPickerOptions, pickCompaction } from '../../src/engine/compaction/picker.ts';
import { VersionSet } from '../../src/engine/manifest/version-set.ts';
import { RangeTombstones } from '../../src/engine/table/range-tombstones.ts';
import { Prng } from '../sim/prng.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { tableMeta } from './manifest-contract.ts';
import { openCache, rangeDelete } from './table-fixture.ts';

const byNumber = (a: TableMeta, b: TableMeta): number => a.number - b.number;
const numbers = (tables: readonly TableMeta[]): number[] => tables.map(({ number }) => number);

void test('a level answers like a sorted array while it grows and shrinks, and old versions stay as they were', () => {
  const random = new Prng(1);
  const all = Array.from({ length: 3_000 }, (_, i) => tableMeta(i + 1));
  let level = Level.EMPTY;
  let model: TableMeta[] = [];
  for (let step = 0; step < 300; step++) {
    const present = new Set(model);
    const start = random.below(all.length);
    const touched = step % 10 === 0 ? all : all.slice(start, start + random.below(200));
    const percent = random.pick([0, 1, 10, 50, 100]);
    const added = touched.filter((table) => !present.has(table) && random.below(100) < percent);
    const removed = new Set(touched.filter((table) => present.has(table) && random.below(100) >= percent));
    const before = level;
    level = before.with(added.toReversed(), [...removed], byNumber);
    assert.deepEqual(numbers(before.slice()), numbers(model));
    model = [...model.filter((table) => !removed.has(table)), ...added].sort(byNumber);
    assert.deepEqual(Level.difference(before, level), { dropped: [...removed], brought: added });
    assert.equal(level.bytes, totalBytes(model));
    const { number, lower, upper } = random.pick(all);
    const at = model.filter((table) => table.number < number).length;
    assert.equal(level.get(at), model[at]);
    assert.equal(level.firstFrom(lower), at);
    assert.equal(level.tableAbove(lower, lower.length), model[at]);
    assert.equal(level.firstAbove(upper, 0, upper.length), model.filter((table) => table.number <= number).length);
    assert.equal(level.bytesBefore(at), totalBytes(model.slice(0, at)));
    assert.deepEqual(level.locate(level.bytesBefore(at) + 7), model[at] && { table: model[at], offset: 7 });
    assert.deepEqual(
      level.covering(at, at + 90),
      model.slice(at, at + 90).filter((table) => table.rangeTombstones.count > 0),
    );
  }
});

void test('an edit, a pick and a cursor look at few tables of a large store', () => {
  const seen = new Set<number>();
  const watched = (number: number): TableMeta =>
    new Proxy(tableMeta(number, { rangeTombstones: RangeTombstones.NONE }), {
      get(table, field: keyof TableMeta) {
        seen.add(number);
        return table[field];
      },
    });
  const before = Version.of(Array.from({ length: 10_000 }, (_, i) => ({ level: 5, table: watched(i + 1) })));
  const versions = new VersionSet(before, openCache(new MemoryDisk()).cache, () => {});
  seen.clear();
  const killer = tableMeta(20_000, { rangeTombstones: RangeTombstones.of([rangeDelete('a', 'z', 20_000)]) });
  const version = before.with({ added: [{ level: 0, table: killer }], removed: [5_000] });
  versions.install(version);
  versions.current.source({ sequence: 1, reverse: false, lower: undefined, upper: undefined }).close();
  const options = defaultPickerOptions;
  const input = { version, options, cursors: [], excluded: new Set<number>(), nowMs: 0, oldestSnapshot: undefined };
  assert.equal(pickCompaction(input)?.reason, 'tombstones');
  assert.ok(deadTables(input).length > 0);
  assert.deepEqual(deadTables({ ...input, oldestSnapshot: 1 }), []);
  assert.equal(debtBytes(version, options), 0);
  assert.ok(seen.size < 300, `${seen.size} tables`);
});
