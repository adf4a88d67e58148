/** Directed cases of ingestion. The engine's simulation mixes it with crashes and writes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PreparedRun } from '../../src/engine/ingest/ingestion.ts';
import { SortedRun } from '../../src/engine/ingest/sorted-run.ts';
import { LAST_LEVEL } from '../../src/engine/manifest/version.ts';
import { must } from '../../src/util/assert.ts';
import { key } from '../tools/tool-fixture.ts';
import { BlobStore, IDLE_MS, KEYS } from './blob-fixture.ts';

/** Half of the keys make a run above the default `minIngestBytes`. */
const RUN_KEYS = KEYS / 2;
const valueOf = (index: number): Buffer => Buffer.alloc(2_200, `[${index}]`);

function prepare(store: BlobStore, first = 0): Promise<PreparedRun | undefined> {
  const run = new SortedRun(2 << 20);
  for (let index = first; index < first + RUN_KEYS; index++) run.add(key(index), valueOf(index));
  return store.settle(store.engine.ingestion.prepare(run));
}

function commit(store: BlobStore, prepared: PreparedRun | undefined, first = 0): void {
  const batch = store.engine.newBatch();
  must(prepared, 'a prepared run').commit(batch, () => store.engine.write(batch));
  prepared?.close();
  for (let index = first; index < first + RUN_KEYS; index++)
    if (!store.model.has(index)) store.model.set(index, valueOf(index));
}

void test('runs are written once, and read back in few reads', async () => {
  const store = await BlobStore.empty();
  for (const first of [RUN_KEYS, 0]) commit(store, await prepare(store, first), first);
  await store.rest();
  assert.ok(store.metric('wal_written_bytes') < 1_000);
  assert.deepEqual(
    ['flushes', 'compactions', 'ingested_tables', 'blob_files'].map((name) => store.metric(name)),
    [0, 0, 2, 2],
  );
  assert.equal(await prepare(store, 10), undefined, 'the range is taken');
  await store.reopen();
  store.isCached = () => true;
  assert.deepEqual(
    (await store.scan({ isBulk: true })).values,
    Array.from({ length: KEYS }, (_, index) => valueOf(index)),
  );
  assert.ok(store.metric('block_reads_now') < 60);
});

void test('puts and deletes before and after the preparation are conflicts, and values stay on top', async () => {
  const store = await BlobStore.empty();
  await store.put(1);
  await store.write((batch) => batch.delete(key(2)));
  await store.settle(store.engine.flush());
  await store.write((batch) => batch.delete(key(3)));
  const prepared = await prepare(store);
  await store.write((batch) => batch.deleteRange(key(4), key(6)));
  await store.put(6);
  await store.put(RUN_KEYS);
  assert.deepEqual(prepared?.conflicts, new Set([1, 2, 3, 4, 5, 6]));
  for (const index of [2, 3, 4, 5]) await store.put(index);
  assert.deepEqual(await store.differences(), {});
  commit(store, prepared);
  await store.rest();
  await store.settle(store.engine.compact());
  assert.deepEqual(await store.differences(), {});
});

void test('a snapshot and a backup that began before the commit lack the run', async () => {
  const store = await BlobStore.empty();
  await store.put(1);
  const prepared = await prepare(store);
  const snapshot = store.engine.snapshot();
  const retaining = store.engine.retainTables();
  commit(store, prepared);
  assert.ok((await store.settle(retaining)).placed.every(({ level }) => level !== LAST_LEVEL));
  await store.settle(store.engine.compact());
  assert.equal((await store.scan({ snapshot })).values.length, 1);
  assert.equal((await store.scan({})).values.length, RUN_KEYS);
});

void test('a run that meets a full disk, is abandoned, or is never committed leaves no file', async () => {
  const store = await BlobStore.empty();
  const { sim } = store.on;
  sim.capacityBytes = sim.usedBytes + 500_000;
  await assert.rejects(prepare(store), { code: 'ENOSPC' });
  assert.equal(store.engine.refusal?.code, 'disk-full');
  sim.capacityBytes = Infinity;
  await store.rest();
  must(await prepare(store), 'a prepared run').close();
  await store.rest();
  assert.equal(store.diskBytes, 0);
  assert.ok(await prepare(store));
  await store.reopen();
  assert.deepEqual(await store.differences(), {});
  await store.rest();
  assert.equal(store.diskBytes, 0);
});

void test('an emptied store takes a run, and reclaims its space when the keys are overwritten', async () => {
  const store = await BlobStore.empty();
  await store.write((batch) => batch.deleteRange(key(0), key(KEYS)));
  commit(store, await prepare(store));
  assert.deepEqual(await store.differences(), {});
  for (let index = 0; index < RUN_KEYS; index++) await store.put(index, 10);
  await store.rest(IDLE_MS);
  assert.ok(store.diskBytes < 100_000, `${store.diskBytes} bytes are left`);
  assert.deepEqual(await store.differences(), {});
});
