/** The manifest's copy as a log of edits, and the migration to it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { CopiedManifest, isCopyOf, readCopy } from '../../src/engine/manifest/copy.ts';
import { parseLog } from '../../src/engine/manifest/edit-log-format.ts';
import { FileManifest } from '../../src/engine/manifest/file.ts';
import {
  FEATURES_VALUE,
  LARGE_STORE,
  type ManifestState,
  type ManifestStore,
} from '../../src/engine/manifest/manifest.ts';
import { type Disk, DiskError } from '../../src/env/env.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { DIRECTORY } from '../sim/engine-open.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { fill, type Machine, machine, open, paths, tool, wrongKeys } from '../tools/tool-fixture.ts';
import { tableMeta } from './manifest-contract.ts';

const LOG = `${DIRECTORY}/edit-log`;

type Step = (manifest: ManifestStore) => Promise<void>;

const add =
  (number: number, ...removed: number[]): Step =>
  (manifest) =>
    manifest.commit({ added: [{ level: 1, table: tableMeta(number) }], removed, oldestWal: number });
const set =
  (name: string, bytes: number): Step =>
  (manifest) =>
    manifest.setValue(name, new Uint8Array(bytes).fill(7));
const switchOn: Step = (manifest) => manifest.setValue(FEATURES_VALUE, utf8(LARGE_STORE));

/** The manifest has a directory of its own, so that its syncs do not make the names of the copy durable. */
async function openOn(disk: Disk, ...steps: Step[]): Promise<ManifestStore> {
  const manifest = await CopiedManifest.open(disk, DIRECTORY, FileManifest.open(disk, `${DIRECTORY}/main`));
  for (const step of steps) await step(manifest);
  return manifest;
}

function mount(on: Machine): Disk {
  on.life = on.loop.life();
  return on.sim.mount(on.life);
}

function shape({ state, values }: { state: ManifestState | undefined; values: ManifestStore['values'] }): unknown {
  const sizes = new Map([...values].map(([name, value]) => [name, value.length]));
  return { wal: state?.oldestWal, tables: state?.version.placed().map(({ table }) => table.number), sizes };
}

function copied(disk: Disk): unknown {
  const { states, values } = readCopy(disk, DIRECTORY);
  return shape({ state: states[0], values });
}

function endOf(disk: MemoryDisk): number {
  return parseLog(Buffer.from(disk.bytes(LOG)))?.end ?? assert.fail('the log is invalid');
}

void test('a crash at any operation of the migration, an append or a rewrite leaves a true copy', async () => {
  // The large value makes the next change rewrite the log.
  const steps = [switchOn, add(2), set('a', 900), add(3, 1), set('b', 270_000), set('b', 1), add(4, 2)];
  const reference = await openOn(new MemoryDisk(), add(1));
  const shapes = [shape(reference)];
  for (const step of steps) shapes.push(await step(reference).then(() => shape(reference)));
  let done = 0;
  for (let run = 0; done < steps.length; run++) {
    const on = machine(run);
    const manifest = await on.loop.settle(openOn(mount(on), add(1)));
    on.sim.crashAtOperation = on.sim.operations + Math.floor(run / 4);
    for (done = 0; done < steps.length; done++) {
      await on.loop.settle((steps[done] as Step)(manifest));
      if (on.sim.crashed) break;
    }
    if (run % 4 === 0) on.sim.kill();
    else on.sim.powerCut();
    const disk = mount(on);
    const found = copied(disk);
    const again = await on.loop.settle(openOn(disk));
    const [inCopy = -1, inMain = -1] = [found, shape(again)].map((each) =>
      shapes.findIndex((known) => isDeepStrictEqual(known, each)),
    );
    assert.ok(done <= inMain && inMain <= inCopy && inCopy <= done + 1, `run ${run}: ${done}, ${inMain}, ${inCopy}`);
    await on.loop.settle(add(9)(again));
    assert.ok(isCopyOf(disk, DIRECTORY, again), `run ${run}`);
    assert.deepEqual([disk.exists(LOG), disk.exists(`${DIRECTORY}/table-list-0`)], [inMain > 0, inMain === 0]);
  }
});

void test('a change appends only itself, and the log stays bounded across restarts', async () => {
  const disk = new MemoryDisk();
  const tables = Array.from({ length: 200 }, (_, i) => add(i + 1));
  const manifest = await openOn(disk, ...tables, switchOn, set('large', 50_000));
  const before = endOf(disk);
  await add(300, 7)(manifest);
  await set('small', 5)(manifest);
  assert.ok(endOf(disk) - before < 200);
  await manifest.close();
  for (let i = 1; i < 40; i++) await (await openOn(disk, set('large', 50_000 + i))).close();
  assert.ok(disk.bytes(LOG).length < 500_000);
  assert.equal(readCopy(disk, DIRECTORY).states[0]?.version.tableCount, 200);
  assert.equal(disk.openFiles, 0);
});

void test('a damaged log is at most one change behind, or is not believed; the next open renews it', async () => {
  const disk = new MemoryDisk();
  const manifest = await openOn(disk, add(1), switchOn, add(2), set('a', 3), add(3, 1));
  await manifest.close();
  const whole = disk.bytes(LOG).slice();
  for (let at = endOf(disk) + 11; at >= 0; at--) {
    disk.put(LOG, whole.with(at, (whole[at] as number) ^ 1));
    const { states, values, isDamaged } = readCopy(disk, DIRECTORY);
    assert.ok(isDamaged && states.every(({ oldestWal }) => oldestWal >= 2 && values.has('a')), `byte ${at}`);
    await (await openOn(disk)).close();
    assert.ok(isCopyOf(disk, DIRECTORY, manifest), `byte ${at}`);
  }
});

void test('a full disk puts the migration off, refuses a change in both places, and lets the store open', async () => {
  const on = machine(1);
  const disk = mount(on);
  const manifest = await on.loop.settle(openOn(disk, add(1), switchOn));
  on.sim.capacityBytes = on.sim.usedBytes + 8_192;
  await on.loop.settle(add(2)(manifest));
  assert.ok(!disk.exists(LOG) && isCopyOf(disk, DIRECTORY, manifest));
  on.sim.capacityBytes = Number.POSITIVE_INFINITY;
  await on.loop.settle(add(3)(manifest));
  on.sim.capacityBytes = on.sim.usedBytes;
  for (const step of [add(4), set('a', 100_000)]) {
    await assert.rejects(on.loop.settle(step(manifest)), DiskError);
    assert.ok(disk.exists(LOG) && isCopyOf(disk, DIRECTORY, manifest));
  }
  await on.loop.settle(manifest.close());
  assert.deepEqual(shape(await on.loop.settle(openOn(disk))), copied(disk));
});

void test('repair restores a lost manifest from the log, with its version', async () => {
  const on = machine(2);
  const engine = await open(on);
  assert.equal(engine.formats.request(), false);
  await on.loop.settle(engine.setValue(FEATURES_VALUE, utf8(LARGE_STORE)));
  await on.loop.settle(engine.close());
  const expected = await fill(on);
  const disk = mount(on);
  for (const path of paths(on, /^\/manifest/)) disk.unlink(path);
  assert.match((await tool(on, 'repair', DIRECTORY)).text, /rebuilt the manifest from its backup copy/);
  assert.doesNotMatch((await tool(on, 'check', DIRECTORY)).text, /note|problem:/);
  assert.equal(await wrongKeys(on, expected), 0);
  assert.equal((await open(on)).formats.request(), true);
});
