/**
 * How long flushes and compactions hold the event loop of a large store. The engine, its WAL and its manifest are real.
 * The SSTables exist only in the manifest, and the threads answer each job with descriptions of plausible results.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { defaultPickerOptions, tableBytesOf } from '../../src/engine/compaction/picker.ts';
import { fromWire, type WireTable } from '../../src/engine/compaction/table-wire.ts';
import type { EngineJob } from '../../src/engine/engine-thread.ts';
import { Engine } from '../../src/engine/engine.ts';
import { LmdbManifest } from '../../src/engine/manifest/lmdb.ts';
import { FEATURES_VALUE, LARGE_STORE } from '../../src/engine/manifest/manifest.ts';
import { placeAt, type Placed } from '../../src/engine/manifest/version.ts';
import { openManifestOf } from '../../src/engine/open.ts';
import type { EngineOpen } from '../../src/engine/options.ts';
import { silentLog, type Thread, type Threads } from '../../src/env/env.ts';
import { createNodeEnv } from '../../src/env/node-env.ts';
import { collectGarbage } from '../../src/env/v8-flags.ts';
import { maxOf, pushAll } from '../../src/util/arrays.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { fixed, machine, markdownTable, whole } from './statistics.ts';
import { measureTicks } from './tick-times.ts';

const HELP = `npm run bench -- manifest [options]
  --gigabytes LIST       sizes of the store (default 10,1000)
  --seconds N            of flushes and compactions at each size (default 10)
  --blob-files           with most bytes in blob files, as for values of 1 kB
  --preserve-downgrade   with the copy of the manifest that earlier releases read
`;

const HEADER = ['GB', 'files', 'open ms', 'flushes', 'compactions', 'ticks over 1 ms', 'over 2 ms', 'longest ms'];
const KEY_SPACE = 2 ** 48;
const KEY_BYTES = 24;
const FLUSH_BYTES = 64 << 20;
const BLOB_BYTES_PER_TABLE_BYTE = 15;
const WARM_UP_MS = 2_000;

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    gigabytes: { type: 'string', default: '10,1000' },
    seconds: { type: 'string', default: '10' },
    'blob-files': { type: 'boolean', default: false },
    'preserve-downgrade': { type: 'boolean', default: false },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['seconds']);
  const sizes = values.gigabytes.split(',').map(Number);
  if (!sizes.every((size) => size > 0)) refuse('--gigabytes takes positive numbers');
  const env = createNodeEnv({ log: { ...silentLog, error: console.error } });
  const blobFactor = values['blob-files'] ? BLOB_BYTES_PER_TABLE_BYTE : 0;
  const rows: string[][] = [];
  for (const gigabytes of sizes) {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-manifest-'));
    const open: EngineOpen = {
      ...env,
      directory,
      threads: threadsOf(blobFactor),
      openManifest: (path) => LmdbManifest.open(env.disk, path),
      options: { memtableBytes: 1 << 16, picker: defaultPickerOptions },
    };
    try {
      const tables = await writeManifest(
        open,
        (gigabytes * 1e9) / (1 + blobFactor),
        blobFactor,
        values['preserve-downgrade'],
      );
      rows.push([whole(gigabytes), whole(tables), ...(await measure(open, Number(values.seconds)))]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  }
  console.log(`${await machine()}\n\n${markdownTable(HEADER, rows)}`);
  console.log('\nA tick includes garbage collection and system calls, but not waiting for a processor.');
}

/** Fills each level up to its target, and returns the number of tables. */
async function writeManifest(
  open: EngineOpen,
  bytes: number,
  blobFactor: number,
  isOldFormat: boolean,
): Promise<number> {
  const { level1Bytes, levelFactor } = defaultPickerOptions;
  const added: Placed[] = [];
  for (let level = 1, left = bytes, target = level1Bytes; left > 0; level++, left -= target, target *= levelFactor) {
    const tables = runOf(
      added.length + 1,
      [0, KEY_SPACE - 1],
      Math.min(left, target),
      tableBytesOf(level, defaultPickerOptions),
    );
    pushAll(
      added,
      withBlobFiles(tables, blobFactor).map((table) => placeAt(level, fromWire(table))),
    );
  }
  const manifest = await openManifestOf(open)(open.directory);
  if (!isOldFormat) await manifest.setValue(FEATURES_VALUE, utf8(LARGE_STORE));
  await manifest.commit({ added, removed: [], nextFileNumber: added.length + 1, oldestWal: 1 });
  await manifest.close();
  return added.length;
}

async function measure(open: EngineOpen, seconds: number): Promise<string[]> {
  const startMs = performance.now();
  const engine = await Engine.open(open);
  const openMs = performance.now() - startMs;
  const count = (name: string): number => engine.metrics()[name] as number;
  const stop = new AbortController();
  const flushing = (async () => {
    while (!stop.signal.aborted) {
      await sleep(5);
      if (count('compaction_running') === 1) continue;
      const batch = engine.newBatch();
      batch.put(keyAt(0), keyAt(0));
      engine.write(batch);
      await engine.flush();
    }
  })();
  collectGarbage();
  await sleep(WARM_UP_MS);
  const [flushes, compactions] = [count('flushes'), count('compactions')];
  const { held } = await measureTicks(
    1000 * seconds,
    () => {},
    () => {},
  );
  const jobs = [count('flushes') - flushes, count('compactions') - compactions];
  stop.abort();
  await flushing;
  await engine.close();
  const over = [1, 2].map((ms) => (held.perMilleOver(ms) * held.ticks) / 1000);
  return [...[openMs, ...jobs, ...over].map(whole), fixed(held.longestMs, 2)];
}

/** Jobs and results are cloned, as they are between real threads. */
const threadsOf = (blobFactor: number): Threads => ({
  start: <Job, Result>(): Thread<Job, Result> => ({
    async run(job: Job) {
      const sent = structuredClone(job) as EngineJob;
      const result = await sleep(1).then(() => resultOf(sent, blobFactor));
      await sleep(1);
      return structuredClone(result) as Result;
    },
    async close() {},
  }),
});

function resultOf(job: EngineJob, blobFactor: number): object {
  if (job.kind === 'flush')
    return {
      outcome: 'done',
      added: withBlobFiles(
        runOf(job.firstNumber, [0, KEY_SPACE - 1], FLUSH_BYTES / (1 + blobFactor), FLUSH_BYTES),
        blobFactor,
      ),
    };
  if (job.kind !== 'compact') return { left: [], records: [], unused: [], victims: [], referrers: [], endangered: [] };
  const inputs = job.runs.flat();
  const bytes = inputs.reduce((sum, table) => sum + table.bytes, 0);
  const from = inputs.reduce((least, { lower }) => Math.min(least, positionOf(lower)), KEY_SPACE);
  const to = maxOf(inputs.map(({ upper }) => positionOf(upper)));
  return {
    outcome: 'done',
    added: referring(runOf(job.firstNumber, [from, to], bytes, job.tableBytes), blobFactor),
    relocatedBytes: 0,
    damagedFiles: [],
    incompleteTables: [],
    bytesRead: bytes,
    bytesWritten: bytes,
  };
}

function referring(tables: WireTable[], blobFactor: number): WireTable[] {
  return blobFactor === 0 ? tables : tables.map((table) => ({ ...table, blobBytes: blobFactor * table.bytes }));
}

function withBlobFiles(tables: WireTable[], blobFactor: number): WireTable[] {
  const bytes = tables.reduce((sum, table) => sum + blobFactor * table.bytes, 0);
  const files = runOf(maxOf(tables.map(({ number }) => number)) + 1, [0, 0], bytes, FLUSH_BYTES);
  return [...referring(tables, blobFactor), ...files.map((file) => ({ ...file, isBlobFile: true as const }))];
}

/** Tables of equal size that divide a range of keys among them. */
function runOf(first: number, [from, to]: readonly [number, number], bytes: number, tableBytes: number): WireTable[] {
  const count = Math.ceil(bytes / tableBytes);
  const bound = (i: number): Uint8Array => keyAt(from + Math.floor((to - from) * (i / count)));
  return Array.from({ length: count }, (_, i) => ({
    number: first + i,
    bytes: Math.floor(bytes / count),
    tailBytes: 1 << 16,
    lower: bound(i),
    upper: bound(i + 1),
    records: Math.ceil(bytes / count / 1000),
    tombstones: 0,
    minSequence: 0,
    maxSequence: 0,
    fragments: [],
    createdMs: Date.now(),
  }));
}

function keyAt(position: number): Uint8Array {
  const key = Buffer.alloc(KEY_BYTES);
  key.writeUIntBE(position, 0, 6);
  return new Uint8Array(key);
}

function positionOf(key: Uint8Array): number {
  return Buffer.from(key).readUIntBE(0, 6);
}
