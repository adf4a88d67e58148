/** Large values are written once, are read cheaply, give their space back, and survive damage to their neighbours. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseVictims } from '../../src/engine/blob/census.ts';
import { get, key, paths, tool } from '../tools/tool-fixture.ts';
import { BlobStore, IDLE_MS, KEYS, VALUE_BYTES } from './blob-fixture.ts';

function assertAtMost(actual: number, most: number): void {
  assert.ok(actual <= most, `${actual} is above ${most}`);
}

function readsOf(store: BlobStore): number {
  return store.metric('block_reads_now') + store.metric('block_reads_background');
}

function valuesOf({ model }: BlobStore): Buffer[] {
  return [...model].sort(([a], [b]) => a - b).map(([, value]) => value);
}

test('blob files are asked for, are written only once they are allowed, and then take over older values', async () => {
  const store = new BlobStore();
  await store.open();
  let requests = 0;
  store.engine.formats.onWanted.listen(() => requests++);
  await store.put(0);
  await store.settle(store.engine.flush());
  assert.equal(requests, 0);
  await store.putAll();
  assert.ok(requests > 0);
  assert.equal(store.metric('blob_files'), 0);
  await store.allowBlobFiles();
  await store.put(0);
  await store.put(KEYS - 1);
  await store.settle(store.engine.compact());
  assert.ok(store.metric('blob_files_bytes') > KEYS * VALUE_BYTES);
  assert.deepEqual(await store.differences(), {});
});

test('a fill of 150 memtables writes each value once, and its keys a few times', async () => {
  const store = await BlobStore.empty();
  await store.putAll(10 * KEYS);
  await store.rest();
  assertAtMost(store.metric('write_amplification'), 1.2);
  assert.equal(store.metric('compaction_debt_bytes'), 0);
  assert.deepEqual(await store.differences(), {});
});

test('a value costs one read, and a scan of headers reads none', async () => {
  const store = await BlobStore.filled();
  await store.rest();
  await store.reopen();
  assert.equal((await store.scan({ headersOnly: true })).bytes, KEYS * VALUE_BYTES);
  const before = readsOf(store);
  assertAtMost(before, KEYS / 20);
  for (const index of [7, 7, 800]) await get(store.on, store.engine, index);
  assert.equal(readsOf(store), before + 2);
});

for (const reverse of [false, true]) {
  test(`a cold scan ${reverse ? 'backwards' : 'forwards'} waits for many values at once`, async () => {
    const store = await BlobStore.filled();
    await store.reopen();
    const { values, waits } = await store.scan({ reverse });
    assert.deepEqual(reverse ? values.reverse() : values, valuesOf(store));
    assertAtMost(waits, KEYS / 15);
    if (!reverse) assertAtMost(readsOf(store), KEYS / 3);
  });
}

for (const chance of [1, 0.7]) {
  test(`a bulk scan verifies each value and caches few, with ${chance} of the reads in the page cache`, async () => {
    const store = await BlobStore.filled();
    await store.settle(store.engine.compact());
    store.isCached = () => store.on.random.chance(chance);
    store.damage(KEYS - 1);
    const { values } = await store.scan({ isBulk: true, upper: key(KEYS - 1) });
    assert.deepEqual(values, valuesOf(store).slice(0, -1));
    if (chance === 1) assertAtMost(store.metric('block_cache_misses'), KEYS / 2);
    await assert.rejects(store.scan({ isBulk: true }), /checksum mismatch/);
  });
}

test('values are compressed when they are flushed, and keep their length', async () => {
  const store = await BlobStore.filled('lz4');
  await store.reopen();
  assertAtMost(store.diskBytes, (KEYS * VALUE_BYTES) / 5);
  assert.equal((await store.scan({ headersOnly: true })).bytes, KEYS * VALUE_BYTES);
  assert.deepEqual((await store.scan({})).values, valuesOf(store));
});

async function removeBelow(store: BlobStore, end: number): Promise<void> {
  await store.write((batch) => batch.deleteRange(key(0), key(end)));
  for (let index = 0; index < end; index++) store.model.delete(index);
}

const deaths: Record<string, (store: BlobStore) => Promise<void>> = {
  deletions: (store) => store.remove((index) => index % 3 > 0),
  'a range delete': (store) => removeBelow(store, 0.6 * KEYS),
  'a range delete of everything': (store) => removeBelow(store, KEYS),
  'deletions and a restart': (store) => store.remove((index) => index % 3 > 0).then(() => store.reopen()),
  async overwrites(store) {
    for (let i = 0; i < 3 * KEYS; i++) await store.put(store.on.random.below(KEYS));
  },
};

for (const [name, kill] of Object.entries(deaths)) {
  test(`space comes back after ${name}, and then the disk is left alone`, async () => {
    const store = await BlobStore.filled();
    await kill(store);
    await store.rest();
    assertAtMost(store.diskBytes, 1.7 * store.model.size * VALUE_BYTES + 1_000);
    const flushes = store.metric('flushes');
    await store.rest(IDLE_MS);
    assertAtMost(store.diskBytes, 1.4 * store.model.size * VALUE_BYTES + 1_000);
    // Reclaiming may flush the last memtable, and the idle time then begins again.
    if (store.metric('flushes') !== flushes) await store.rest(IDLE_MS);
    const { operations } = store.on.sim;
    await store.rest(IDLE_MS);
    assert.equal(store.on.sim.operations, operations);
    assert.deepEqual(await store.differences(), {});
  });
}

test('a quarter of garbage is collected only when the store is idle', async () => {
  const store = await BlobStore.filled();
  await removeBelow(store, KEYS / 4);
  await store.rest();
  assert.equal(store.metric('blob_relocated_bytes'), 0);
  await store.rest(IDLE_MS);
  assertAtMost(store.diskBytes, 1.22 * store.model.size * VALUE_BYTES);
});

test('a few deleted large values are found among many small live ones', async () => {
  const store = await BlobStore.empty();
  for (let index = 0; index < KEYS; index++) await store.put(index, index % 200 === 0 ? 200_000 : 50);
  await store.settle(store.engine.compact());
  await store.remove((index) => index % 200 === 0);
  await store.rest();
  assert.equal(store.metric('blob_files'), 0);
});

test('a snapshot keeps its values through a collection', async () => {
  const store = await BlobStore.filled();
  await store.remove((index) => index % 2 === 0);
  const snapshot = store.engine.snapshot();
  const values = valuesOf(store);
  await store.putAll();
  await store.settle(store.engine.compact());
  assert.ok(store.metric('blob_relocated_bytes') > 0);
  assert.deepEqual((await store.scan({ snapshot })).values, values);
});

test('many small blob files are merged', async () => {
  const store = await BlobStore.empty();
  for (let index = 0; index < 100; index++) {
    await store.put(index);
    // Tables that overlap are merged, and the number of tolerated files depends on theirs.
    await store.put(KEYS - 1, 10);
    await store.settle(store.engine.flush());
  }
  await store.rest();
  assertAtMost(store.metric('blob_files'), 30);
  assert.deepEqual(await store.differences(), {});
});

test('a census counts every file of a store with more files than it lists in one tick', async () => {
  const store = await BlobStore.empty();
  for (let index = 0; index < 1_100; index++) {
    await store.put(index, 5_000);
    await store.settle(store.engine.flush());
  }
  await store.remove((index) => index % 10 === 0);
  await store.settle(store.engine.compact());
  assert.equal(store.metric('blob_files'), 990);
  assert.deepEqual((await store.scan({})).values, valuesOf(store));
});

test('the victims are the emptiest files that fit, unless rewriting the SSTables would cost too much', () => {
  const files = [60, 10, 90, 30].map((liveBytes, number) => ({ number, bytes: 100, liveBytes }));
  const limits = {
    garbagePart: 0.3,
    minGarbageBytes: 0,
    tableBytes: 20,
    smallBytes: 0,
    maxSmallFiles: 0,
    maxMovedBytes: 400,
  };
  assert.deepEqual(chooseVictims(files, limits), [1, 3, 0]);
  assert.deepEqual(chooseVictims(files, { ...limits, maxMovedBytes: 50 }), [1, 3]);
  assert.deepEqual(chooseVictims(files, { ...limits, tableBytes: 400 }), []);
});

for (const finder of ['a reader', 'the scrub']) {
  test(`a damaged value that ${finder} finds fails alone, and a salvage reports its key`, async () => {
    const store = await BlobStore.filled();
    const path = store.damage(77);
    if (finder === 'a reader')
      await assert.rejects(get(store.on, store.engine, 77), /checksum mismatch.*kvorum repair/);
    else await store.settle(store.engine.scrub());
    await store.rest();
    const [table, ...others] = store.engine.damagedTables;
    assert.deepEqual(others, []);
    assert.deepEqual(await store.differences(), { 77: 'error' });
    assert.equal((await store.scan({ upper: key(77) })).values.length, 77);
    const saved = (await store.settle(store.engine.salvage(table?.number ?? 0))) ?? assert.fail('nothing is salvaged');
    assert.deepEqual(
      saved.lost.map(({ after, upTo }) => [after, upTo]),
      [[Uint8Array.from(key(77)), Uint8Array.from(key(77))]],
    );
    await store.settle(store.engine.endSalvage(saved, true));
    await store.rest();
    assert.deepEqual(await store.differences(), { 77: 'absent' });
    assert.equal(store.metric('tables_damaged'), 0);
    assert.ok(!store.on.sim.paths.includes(path));
  });
}

test('a blob file whose damage is in garbage is replaced without a loss', async () => {
  const store = await BlobStore.filled();
  const old = store.model.get(77);
  await store.put(77);
  await store.settle(store.engine.compact());
  const path = store.damage(77, old);
  await store.settle(store.engine.scrub());
  await store.rest();
  assert.ok(!store.on.sim.paths.includes(path));
  assert.equal(store.metric('tables_damaged'), 0);
  assert.deepEqual(await store.differences(), {});
});

for (const losesManifest of [false, true]) {
  for (const losesFile of [false, true]) {
    const what = `a ${losesFile ? 'missing' : 'damaged'} blob file${losesManifest ? ' and no manifest' : ''}`;
    test(`repair keeps all readable values with ${what}`, async () => {
      const store = await BlobStore.filled();
      const { on } = store;
      await store.settle(store.engine.close());
      assert.equal((await tool(on, 'check', '/data')).code, 0);
      assert.match(
        (await tool(on, 'dump', '/data', '--records')).text,
        /"key-00077" = .*1000 bytes in \d+\.sst at \d+/,
      );
      const path = store.damage(77);
      const content = Buffer.from(on.sim.contentOf(path));
      const lost = [...store.model].filter(([index, value]) => index === 77 || (losesFile && content.includes(value)));
      const unlink = (file: string): void => on.sim.mount(on.loop.life()).unlink(file);
      if (losesFile) unlink(path);
      assert.equal((await tool(on, 'check', '/data')).code, 1);
      if (losesManifest) for (const each of paths(on, /./)) if (!/\.sst$|wal/.test(each)) unlink(each);
      const { text } = await tool(on, 'repair', '/data');
      assert.match(text, /lost: \d+\.sst, values of keys from/);
      assert.equal(text.includes('new identity'), losesManifest);
      assert.match((await tool(on, 'check', '/data')).text, /everything is in order/);
      await store.open();
      assert.ok(store.engine.formats.isOn);
      assert.deepEqual(await store.differences(), Object.fromEntries(lost.map(([index]) => [index, 'absent'])));
    });
  }
}
