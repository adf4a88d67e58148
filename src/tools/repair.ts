/**
 * `kvorum repair DIR`: makes a damaged data directory usable again, keeps everything that can still be read, and
 * reports what is lost. Files that are removed are moved to `lost/` in the directory, none is deleted.
 *
 * - A damaged table is replaced by a new one with its valid blocks. For keys of the others, older values in deeper
 *   levels may reappear; these keys are named (damage/).
 * - The readable values of a damaged blob file move into the tables that refer to them. The others become tombstones.
 * - A damaged WAL is cut at the damage, and later WALs, whose records would leave a gap, are removed.
 * - A missing, empty or damaged manifest is restored from its copy (restore-manifest.ts).
 * - If the copy is lost too, all tables are merged into one level, the newest record of each key wins, and the
 *   consecutive WALs up to the newest are kept. This may include tables that the old manifest no longer named, so
 *   recently deleted keys may reappear. The named values of the manifest (the node's identity) are lost.
 *
 * If anything was lost, named values tell the next start to count the rows again (keyspace/rows/recount.ts), and in a
 * cluster to fetch what may be missing from the other replicas (node/boot.ts).
 *
 * Repairing twice changes nothing, and an interrupted repair is finished by the next one: each step is durable before
 * the next one begins.
 */

import { bytesText, utf8 } from '../util/bytes.ts';
import { runCompaction } from '../engine/compaction/compaction.ts';
import { CopiedManifest } from '../engine/manifest/copy.ts';
import { FEATURES_VALUE, LARGE_STORE, type ManifestStore } from '../engine/manifest/manifest.ts';
import { firstFreeNumber } from '../engine/ingest/pending-tables.ts';
import { readWals } from '../engine/log/recovery.ts';
import { tableName, type TableMeta } from '../engine/table/format.ts';
import { defaultTableFormat } from '../engine/table/writer.ts';
import { describeTable } from '../engine/table/describe.ts';
import { fromWire, toWire } from '../engine/compaction/table-wire.ts';
import { LEVELS, placeAt } from '../engine/manifest/version.ts';
import { messageOf, silentLog } from '../env/env.ts';
import { RECOUNT } from '../keyspace/rows/recount.ts';
import { CLOCK_CEILING } from '../keyspace/versions/hlc.ts';
import { BOOT, LOST_RECORDS } from '../repl/recovery/slot-recovery.ts';
import { ReadOnlyDisk } from './read-only-disk.ts';
import { copiedState, renewedValues } from './restore-manifest.ts';
import { counted, dataFiles, LOST_DIRECTORY, type DataFiles, type ToolParts, unusedLostPath } from './tool.ts';
import { repairWals, walsToKeep } from './wal-repair.ts';
import { reportLosses } from './damage/loss-report.ts';
import { StoreSalvage } from './damage/store-salvage.ts';

/** Size of the tables of a rebuilt level. */
const REBUILT_TABLE_BYTES = 8 << 20;

const LOSS_WARNING =
  'WARNING: records were lost. Unless other replicas have them, keys are missing, older values may be back, and deleted keys may reappear.';

export interface RepairOptions {
  /** Wall clock, written into new tables. */
  readonly nowMs: number;
}

/** Prints what it does and returns the number of remaining problems. */
export async function repair(parts: ToolParts, directory: string, options: RepairOptions): Promise<number> {
  return new Repair(parts, directory, options.nowMs).run();
}

class Repair {
  readonly #parts: ToolParts;
  readonly #directory: string;
  readonly #nowMs: number;
  #nextNumber = 1;
  #changes = 0;
  readonly #salvage: StoreSalvage;

  constructor(parts: ToolParts, directory: string, nowMs: number) {
    this.#parts = parts;
    this.#directory = directory;
    this.#nowMs = nowMs;
    this.#salvage = new StoreSalvage({ ...parts, directory, createdMs: nowMs, takeNumber: () => this.#nextNumber++ });
  }

  async run(): Promise<number> {
    const { disk, print } = this.#parts;
    const files = dataFiles(disk, this.#directory);
    if (files.manifests.length + files.tables.length + files.wals.length === 0) {
      print(`${this.#directory} holds no data yet`);
      return 0;
    }
    this.#nextNumber = (files.tables.at(-1) ?? 0) + 1;
    const opened =
      (await this.#openManifest(files)) ?? (await this.#restoreManifest(files)) ?? (await this.#rebuildManifest(files));
    // From here on the copy is updated with the manifest.
    const manifest = await CopiedManifest.open(disk, this.#directory, opened);
    try {
      this.#nextNumber = Math.max(this.#nextNumber, firstFreeNumber(manifest));
      await this.#repairTables(manifest);
      return await this.#finish(manifest);
    } finally {
      await manifest.close();
    }
  }

  /** Returns undefined if the manifest is lost. */
  async #openManifest({ manifests, tables, wals }: DataFiles): Promise<ManifestStore | undefined> {
    if (manifests.length === 0) return undefined;
    let manifest: ManifestStore;
    try {
      manifest = await this.#parts.openManifest(this.#directory);
    } catch (error) {
      this.#did(messageOf(error));
      return undefined;
    }
    if (manifest.state.oldestWal !== 0 || tables.length + wals.length === 0) return manifest;
    // Nothing was ever committed to it: its creation was interrupted.
    this.#did('the manifest is empty');
    await manifest.close();
    return undefined;
  }

  /** Restores the manifest from its copy. Returns undefined if that is lost too. */
  async #restoreManifest({ manifests, tables }: DataFiles): Promise<ManifestStore | undefined> {
    const { disk, openManifest } = this.#parts;
    const copied = copiedState(disk, this.#directory);
    if (copied === undefined) return undefined;
    const { version, nextFileNumber, oldestWal, flushedSequence } = copied.state;
    this.#did(`rebuilt the manifest from its backup copy: ${counted(version.tableCount, 'table')}`);
    this.#nextNumber = Math.max(this.#nextNumber, nextFileNumber);
    this.#takeOut(manifests);
    const manifest = await openManifest(this.#directory);
    await this.#setValues(manifest, copied.values);
    const added = version.placed();
    await manifest.commit({ added, removed: [], nextFileNumber: this.#nextNumber, oldestWal, flushedSequence });
    const named = new Set(added.map(({ table }) => table.number));
    this.#takeOut(tables.filter((number) => !named.has(number)).map(tableName));
    return manifest;
  }

  async #setValues(manifest: ManifestStore, values: ReadonlyMap<string, Uint8Array>): Promise<void> {
    for (const [name, value] of renewedValues(values, this.#nowMs)) await manifest.setValue(name, value);
  }

  /** Replaces the damaged tables of the manifest. */
  async #repairTables(manifest: ManifestStore): Promise<void> {
    const { disk, print } = this.#parts;
    const { version } = manifest.state;
    const edit = this.#salvage.replaceDamaged(version.placed());
    if (edit.removed.length === 0) return;
    this.#changes++;
    const { losses } = this.#salvage;
    if (losses.ranges.length > 0) {
      // After the commit, a repair that is repeated could no longer find out what was lost.
      reportLosses({ disk, directory: this.#directory, version: version.with(edit) }, losses, print);
      await this.#markLosses(manifest);
    }
    await manifest.commit({ ...edit, nextFileNumber: this.#nextNumber });
    this.#takeOut(edit.removed.map(tableName));
  }

  /** Records are gone, or older ones have reappeared: the row counts and the other replicas depend on it. */
  async #markLosses(manifest: ManifestStore): Promise<void> {
    await manifest.setValue(BOOT, Buffer.from(LOST_RECORDS, 'latin1'));
    await manifest.setValue(RECOUNT, Uint8Array.of(1));
    // The losses are in no WAL. A ceiling that the node has not stored itself ends its track in an archive.
    const ceiling = manifest.getValue(CLOCK_CEILING);
    if (ceiling !== undefined) await this.#setValues(manifest, new Map([[CLOCK_CEILING, ceiling]]));
  }

  /** Creates a manifest from the tables and WALs alone. */
  async #rebuildManifest({ manifests, tables }: DataFiles): Promise<ManifestStore> {
    const { disk, print, openManifest } = this.#parts;
    this.#did(`rebuilt the manifest from ${counted(tables.length, 'table')}`);
    const metas: TableMeta[] = [];
    const blobFiles: TableMeta[] = [];
    for (const number of new Set([...tables.filter((each) => this.#isBlobFile(each)), ...tables])) {
      try {
        const meta = describeTable(disk, this.#directory, number);
        this.#salvage.verify(meta);
        (meta.isBlobFile ? blobFiles : metas).push(meta);
      } catch (error) {
        this.#did(messageOf(error));
        const meta = this.#salvage.salvage(number);
        if (meta !== undefined) metas.push(meta);
      }
    }
    const merged = this.#merge(metas);
    const flushed = metas.reduce((newest, meta) => Math.max(newest, meta.maxSequence), 0);
    const wals = walsToKeep(disk, this.#directory, flushed);
    this.#takeOut(manifests);
    const manifest = await openManifest(this.#directory);
    await this.#setValues(manifest, new Map(blobFiles.length > 0 ? [[FEATURES_VALUE, utf8(LARGE_STORE)]] : []));
    await this.#markLosses(manifest);
    await manifest.commit({
      added: [...merged, ...blobFiles].map((table) => placeAt(LEVELS - 1, table)),
      removed: [],
      nextFileNumber: this.#nextNumber,
      ...wals,
    });
    print('lost: the node metadata in the manifest, so the node restarts with a new identity');
    print('warning: without the manifest it is unknown which tables were in use, so any key may have an older value');
    const names = [...new Set([...tables, ...metas.map(({ number }) => number)])]
      .filter((number) => !this.#salvage.soundFiles.has(number))
      .map(tableName);
    this.#takeOut(names.filter((name) => disk.exists(`${this.#directory}/${name}`)));
    return manifest;
  }

  #isBlobFile(number: number): boolean {
    try {
      return describeTable(this.#parts.disk, this.#directory, number).isBlobFile === true;
    } catch {
      return false;
    }
  }

  /** Merges all tables into new ones that do not overlap, with the newest record of each key. Requires: oldest first. */
  #merge(metas: readonly TableMeta[]): TableMeta[] {
    if (metas.length === 0) return [];
    const { disk, print, progress } = this.#parts;
    const bytes = metas.reduce((sum, meta) => sum + meta.bytes, 0);
    const freeBytes = disk.freeBytes(this.#directory);
    if (freeBytes < bytes) {
      throw new Error(
        `a new manifest needs ${bytesText(bytes)} of free space, but only ${bytesText(freeBytes)} are free`,
      );
    }
    const numbers = 2 * Math.ceil(bytes / REBUILT_TABLE_BYTES) + 3;
    const firstNumber = this.#nextNumber;
    this.#nextNumber += numbers;
    progress.begin('merging', bytes);
    // Records in old tables of the deepest level may have the same sequence; then the one in the newer file counts. A
    // salvaged table has a new number, but the age of its original.
    const newestFirst = metas.toReversed();
    const result = runCompaction(
      {
        kind: 'compact',
        directory: this.#directory,
        runs: newestFirst.map((meta) => [toWire(meta)]),
        bottommost: true,
        snapshots: [],
        grandparents: [],
        grandparentBytes: Number.POSITIVE_INFINITY,
        tableBytes: REBUILT_TABLE_BYTES,
        firstNumber,
        numbers,
        format: defaultTableFormat,
        createdMs: this.#nowMs,
        filterState: undefined,
        bytesPerSecond: 0,
        control: undefined,
      },
      disk,
      () => false,
      undefined,
      undefined,
    );
    progress.end();
    if (result.outcome !== 'done') throw new Error(`the tables cannot be merged: ${result.message}`);
    print(`kept: ${counted(result.recordsRead - result.recordsDropped, 'record')} of ${result.recordsRead}`);
    return result.added.map(fromWire);
  }

  /** Repairs the WALs if a start would refuse them, and checks again. */
  async #finish(manifest: ManifestStore): Promise<number> {
    const { disk, print } = this.#parts;
    const problem = await this.#walProblem(manifest);
    if (problem !== undefined) {
      this.#did(problem);
      print('warning: the writes after the damage in the WAL are undone, so their keys have older values again');
      await this.#markLosses(manifest);
      const { oldestWal, flushedSequence } = manifest.state;
      const out = repairWals({ disk, print, directory: this.#directory, oldestWal, flushedSequence });
      this.#takeOut(out);
      const left = await this.#walProblem(manifest);
      if (left !== undefined) {
        print(`problem: ${left}`);
        return 1;
      }
    }
    print(this.#changes === 0 ? 'nothing had to be repaired' : 'the directory is repaired');
    // The mark stays until the next start, so this also reports the losses of a repair that was interrupted.
    if ((manifest.getValue(RECOUNT) ?? '').length > 0) print(LOSS_WARNING);
    return 0;
  }

  /** Why a start would refuse the WALs. */
  async #walProblem(manifest: ManifestStore): Promise<string | undefined> {
    try {
      const { wals, free } = await readWals({
        disk: new ReadOnlyDisk(this.#parts.disk),
        log: silentLog,
        directory: this.#directory,
        oldestNumber: manifest.state.oldestWal,
        firstSequence: manifest.state.flushedSequence + 1,
        arenaBytes: 0,
      });
      for (const { file } of wals) file.close();
      for (const file of free) file.close();
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }

  /** Moves files to the directory `lost`. */
  #takeOut(names: readonly string[]): void {
    if (names.length === 0) return;
    const { disk, print } = this.#parts;
    const lost = `${this.#directory}/${LOST_DIRECTORY}`;
    disk.makeDirectory(lost);
    for (const name of names) {
      if (!disk.exists(`${this.#directory}/${name}`)) continue;
      disk.rename(`${this.#directory}/${name}`, unusedLostPath(disk, this.#directory, name));
    }
    disk.syncDirectory(lost);
    disk.syncDirectory(this.#directory);
    print(`moved to ${lost}: ${names.join(' ')}`);
  }

  #did(what: string): void {
    this.#changes++;
    this.#parts.print(`found: ${what}`);
  }
}
