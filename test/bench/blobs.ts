/**
 * The engine with and without blob files, scaled down: memtables and levels are smaller by the same factor as the data, so
 * a short run goes through the compactions of a large store. The records are heads of strings with 1,000 bytes.
 */

import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { Engine } from '../../src/engine/engine.ts';
import { LmdbManifest } from '../../src/engine/manifest/lmdb.ts';
import { FEATURES_VALUE, LARGE_STORE } from '../../src/engine/manifest/manifest.ts';
import { engineOptions } from '../../src/engine/options.ts';
import { Found, lookup } from '../../src/engine/store.ts';
import { silentLog } from '../../src/env/env.ts';
import { createNodeEnv } from '../../src/env/node-env.ts';
import { Head, headLength, rowType, writeHead } from '../../src/keyspace/rows/head.ts';
import { headKey } from '../../src/keyspace/rows/row-key.ts';
import { commandLine } from '../support/command-line.ts';
import { drawn, generator } from './engine-contenders.ts';
import { fixed, machine, markdownTable } from './statistics.ts';

const HELP = `npm run bench -- blobs [options]
  --gb N           size of the store that is modelled (default 30)
  --scale N        the factor by which everything is smaller (default 64)
  --overwrite N    random overwrites after the fill, for each key (default 0.333)
  --threshold N    blob-min-value-size; may be repeated (default 512); a run with 0 takes ten times as long
`;

const KEY_BYTES = 16;
const VALUE_BYTES = 1_000;
const BATCH = 50;
const READS = 100_000;

function keyOf(index: number): Uint8Array {
  return headKey(0, Buffer.from(String(index).padStart(KEY_BYTES, '0')));
}

async function open(directory: string, scale: number, minValueBytes: number): Promise<Engine> {
  const env = createNodeEnv({ log: silentLog });
  const usual = engineOptions({ memtableBytes: Math.round((64 << 20) / scale), fsync: 'no' });
  const { picker, format, collector, reclaim } = usual;
  const engine = await Engine.open({
    ...env,
    directory,
    openManifest: (path) => LmdbManifest.open(env.disk, path),
    rules: { moduleUrl: new URL('../../src/keyspace/rows/row-thread.js', import.meta.url).href },
    options: {
      ...usual,
      blockCacheBytes: 8 << 20,
      maxOpenFiles: 16_384,
      picker: { ...picker, tableBytes: picker.tableBytes / scale },
      format: { ...format, blobs: minValueBytes === 0 ? undefined : { minValueBytes, compression: 'none' } },
      collector: { ...collector, smallBytes: collector.smallBytes / scale, roundBytes: collector.roundBytes / scale },
      reclaim: { ...reclaim, intervalMs: 1_000, busy: { ...reclaim.busy, minBytes: reclaim.busy.minBytes / scale } },
    },
  });
  await engine.setValue(FEATURES_VALUE, Buffer.from(LARGE_STORE));
  return engine;
}

/** Lets each compaction end before it writes on, so that the result does not depend on the speed of the machine. */
async function put(engine: Engine, indexes: Uint32Array): Promise<void> {
  const record = randomBytes(headLength(0, VALUE_BYTES));
  writeHead(record, 0, Object.assign(new Head(), { type: rowType.STRING }));
  const batch = engine.newBatch();
  for (let from = 0; from < indexes.length; from += BATCH) {
    batch.clear();
    for (const index of indexes.subarray(from, from + BATCH)) batch.put(keyOf(index), record);
    engine.write(batch);
    await setImmediate();
    while (sumOf(engine, 'compaction_running', 'memtables_frozen') > 0) await setTimeout(2);
  }
}

function sumOf(engine: Engine, ...names: string[]): number {
  const metrics = engine.metrics();
  return names.reduce((sum, name) => sum + (metrics[name] ?? 0), 0);
}

async function get(engine: Engine, keys: readonly Uint8Array[]): Promise<void> {
  const found = new Found();
  for (const [i, key] of keys.entries()) {
    while (engine.get(key, key.length, found) === lookup.MISS) await engine.fetch(key);
    if (i % BATCH === 0) await setImmediate();
  }
}

async function scan(engine: Engine, headersOnly: boolean): Promise<void> {
  const cursor = engine.cursor({ headersOnly, isBulk: true });
  for (let step = cursor.next(), i = 0; step !== lookup.ABSENT; step = cursor.next()) {
    if (step === lookup.MISS) await cursor.load();
    else if (++i % 500 === 0) await setImmediate();
  }
  cursor.close();
}

async function cpuMicroseconds(count: number, work: () => Promise<void>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / count;
}

async function measure(engine: Engine, keys: number, overwrites: number): Promise<number[]> {
  const random = generator(7);
  await put(
    engine,
    Uint32Array.from({ length: keys }, (_, i) => i),
  );
  await put(engine, drawn(overwrites, keys, random));
  const written = sumOf(engine, 'wal_written_bytes', 'flushed_bytes', 'compaction_written_bytes');
  const stored = sumOf(engine, 'tables_bytes');
  do await setTimeout(3_000);
  while (sumOf(engine, 'compaction_running') > 0);
  const wanted = Array.from(drawn(READS, keys, random), keyOf);
  return [
    written / (keys + overwrites) / (KEY_BYTES + VALUE_BYTES),
    stored / keys / (KEY_BYTES + VALUE_BYTES),
    await cpuMicroseconds(READS, () => get(engine, wanted)),
    await cpuMicroseconds(keys, () => scan(engine, false)),
    await cpuMicroseconds(keys, () => scan(engine, true)),
  ];
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      gb: { type: 'string', default: '30' },
      scale: { type: 'string', default: '64' },
      overwrite: { type: 'string', default: '0.333' },
      threshold: { type: 'string', multiple: true, default: ['512'] },
    },
  });
  const scale = Number(values.scale);
  const keys = Math.round((Number(values.gb) * 1e9) / scale / (KEY_BYTES + VALUE_BYTES));
  const rows: string[][] = [];
  for (const threshold of values.threshold) {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-blobs-'));
    const engine = await open(directory, scale, Number(threshold));
    try {
      const figures = await measure(engine, keys, Math.round(keys * Number(values.overwrite)));
      rows.push([threshold, ...figures.map((figure) => fixed(figure, 2))]);
    } finally {
      await engine.close();
      rmSync(directory, { recursive: true, force: true });
    }
  }
  const header = ['threshold', 'written / put', 'stored / live', 'get µs', 'scan µs', 'scan of headers µs'];
  console.log(`${await machine()}\n${markdownTable(header, rows)}`);
}
