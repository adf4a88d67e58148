import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSample } from '../../src/engine/compaction/sample.ts';
import { toWire } from '../../src/engine/compaction/table-wire.ts';
import { VersionReader } from '../../src/engine/manifest/version-reader.ts';
import { Version } from '../../src/engine/manifest/version.ts';
import { Found, lookup } from '../../src/engine/store.ts';
import { tablePath } from '../../src/engine/table/format.ts';
import { MAX_DEVICE_READS } from '../../src/engine/table/open-files.ts';
import { FILTER_PAGE_BYTES } from '../../src/engine/table/summary.ts';
import type { DiskFile } from '../../src/env/env.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { directory, openCache, put, writeTable } from './table-fixture.ts';

const PRESENT = Number.MAX_SAFE_INTEGER;
const KEYS = 20_000;

function keyOf(i: number): string {
  return `key${String(i).padStart(5, '0')}`;
}

/** One table whose filter has twenty pages, and whose index has several. */
const written = new MemoryDisk();
const meta = writeTable({
  disk: written,
  number: 1,
  records: Array.from({ length: KEYS }, (_, i) => put(keyOf(i), i, String(i))),
  format: { blockBytes: 64, filterBitsPerKey: 32 },
});
const path = tablePath(directory, meta.number);

/** A disk with a page cache that the test fills, and a device that answers only when the test lets it. */
class SlowDisk extends MemoryDisk {
  isCached = true;
  readonly waiting: (() => void)[] = [];

  override open(name: string, mode: 'read' | 'create' | 'write'): DiskFile {
    const file = super.open(name, mode);
    const copy = file.readSync.bind(file);
    file.readSync = () => assert.fail('the event loop must not wait for the device');
    file.readCached = (target, position) => this.isCached && copy(target, position) === target.length;
    file.read = async (target, position) => {
      if (!this.isCached) await new Promise<void>((resolve) => this.waiting.push(resolve));
      return copy(target, position);
    };
    return file;
  }
}

function rig<D extends MemoryDisk>(disk: D, indexCacheBytes: number) {
  disk.put(path, written.bytes(path).slice());
  const opened = openCache(disk, { tails: indexCacheBytes });
  const reader = new VersionReader(Version.of([{ level: 1, table: meta }]), opened.cache);
  const get = (key: string): string => {
    const found = new Found();
    const answer = reader.get(utf8(key), key.length, PRESENT, found);
    if (answer !== lookup.FOUND) return answer === lookup.MISS ? 'miss' : 'absent';
    return Buffer.from(found.bytes.subarray(found.start, found.end)).toString();
  };
  const fetch = (key: string): Promise<void> => reader.fetch(utf8(key), PRESENT);
  /** Ends enough ticks for pinned blocks to be evicted, and lets promises settle after each. */
  const rest = async (): Promise<void> => {
    for (let i = 0; i < 4; i++) {
      opened.turns.end();
      await new Promise(setImmediate);
    }
  };
  return { ...opened, disk, get, fetch, rest };
}

test('a filter and an index that are larger than their cache are read page by page', async () => {
  const budgetBytes = 32 * 1024;
  const { cache, get, fetch, rest } = rig(new MemoryDisk(), budgetBytes);
  assert.ok(meta.tailBytes > 2 * budgetBytes);
  for (let i = 0; i < KEYS; i += 97) {
    await Promise.all([fetch(keyOf(i)), fetch(`${keyOf(i)}x`)]);
    assert.deepEqual([get(keyOf(i)), get(`${keyOf(i)}x`)], [String(i), 'absent']);
    await rest();
    assert.ok(cache.indexes.bytes <= budgetBytes);
  }
  assert.ok(cache.indexes.evictions > 100);
  assert.ok(cache.tailLoads <= 2, `the whole tail was read ${cache.tailLoads} times`);
});

test('a page of a filter that is damaged later is an error, and never hides a key', async () => {
  const { disk, damaged, get, fetch } = rig(new MemoryDisk(), 32 * 1024);
  await fetch(keyOf(0));
  const filterOffset = meta.bytes - meta.tailBytes;
  const file = disk.open(path, 'write');
  file.writeSync(new Uint8Array(10 * FILTER_PAGE_BYTES), filterOffset);
  await assert.rejects(async () => {
    for (let i = 0; i < 100; i++) {
      await fetch(keyOf(i));
      assert.equal(get(keyOf(i)), String(i));
    }
  }, /checksum mismatch in a page of the bloom filter/);
  assert.equal(damaged.length, 1);
});

test('many reads wait for the device at once, and reads from the page cache pass them', async () => {
  const { disk, get, fetch, rest } = rig(new SlowDisk(), 1 << 20);
  await Promise.all([fetch(keyOf(0)), rest()]);
  // This loads every page of the index.
  for (let i = 0; i < KEYS; i += 500) assert.equal(get(keyOf(i)), String(i));
  disk.isCached = false;
  const cold = Array.from({ length: 2 * MAX_DEVICE_READS }, (_, i) => 50 * i + 25);
  const values = Promise.all(cold.map((i) => fetch(keyOf(i)).then(() => get(keyOf(i)))));
  await rest();
  assert.equal(disk.waiting.length, MAX_DEVICE_READS);
  disk.isCached = true;
  assert.equal(get(keyOf(KEYS - 100)), String(KEYS - 100));
  for (const answer of disk.waiting) answer();
  assert.deepEqual(await values, cold.map(String));
});

test('a sample for the estimate of dead bytes does not read the filter', () => {
  const disk = new MemoryDisk();
  const filterStart = meta.bytes - meta.tailBytes;
  disk.put(
    path,
    written
      .bytes(path)
      .slice()
      .fill(0, filterStart, filterStart + FILTER_PAGE_BYTES),
  );
  const tables = [{ table: toWire(meta), offsets: [0] }];
  const { records } = runSample(
    { kind: 'sample', directory, tables, snapshots: [], filterState: undefined },
    disk,
    undefined,
  );
  assert.deepEqual(
    records.flat().map(({ key }) => Buffer.from(key).toString()),
    [keyOf(0)],
  );
});
