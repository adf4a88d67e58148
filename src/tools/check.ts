/**
 * `kvorum check DIR`: reads everything in a data directory and reports what is wrong with it. Changes nothing.
 *
 * It checks the manifest (checksums, sums, the invariants of its levels); that every table it names exists, and each
 * table's checksums, order of records, index, filter, bounds and counts; that for each key the records in a level are
 * newer than those below; that a start could read the WALs; and it reports files that belong to nothing.
 */

import { bytesText } from '../util/bytes.ts';
import { readWals } from '../engine/log/recovery.ts';
import { isCopyOf } from '../engine/manifest/copy.ts';
import type { ManifestStore } from '../engine/manifest/manifest.ts';
import { tableName } from '../engine/table/format.ts';
import { verifyTable } from '../engine/table/scan.ts';
import { type Log, messageOf } from '../env/env.ts';
import { checkLevelOrder } from './level-order.ts';
import { ReadOnlyDisk } from './read-only-disk.ts';
import { counted, dataFiles, type ToolParts } from './tool.ts';
import { referencedFiles } from '../engine/blob/reference.ts';
import { readProperties } from '../engine/table/describe.ts';

/** Prints what it finds and returns the number of problems. */
export async function check(parts: ToolParts, directory: string): Promise<number> {
  return new Check(parts, directory).run();
}

class Check {
  readonly #parts: ToolParts;
  readonly #directory: string;
  #problems = 0;

  constructor(parts: ToolParts, directory: string) {
    this.#parts = parts;
    this.#directory = directory;
  }

  async run(): Promise<number> {
    const { disk, print, openManifest } = this.#parts;
    const files = dataFiles(disk, this.#directory);
    if (files.manifests.length === 0) {
      if (files.tables.length + files.wals.length === 0) this.#problem(`${this.#directory} holds no data`);
      else this.#problem('the manifest is missing; `kvorum repair` rebuilds it from the tables');
      return this.#problems;
    }
    let manifest: ManifestStore;
    try {
      manifest = await openManifest(this.#directory);
    } catch (error) {
      this.#problem(messageOf(error));
      return this.#problems;
    }
    try {
      if (manifest.state.oldestWal === 0 && files.tables.length + files.wals.length > 0) {
        this.#problem('the manifest is empty; `kvorum repair` rebuilds it');
        return this.#problems;
      }
      this.#checkTables(manifest);
      this.#checkCopy(manifest);
      this.#checkOrphans(manifest, files.tables, files.halfWritten);
      await this.#checkWals(manifest);
    } finally {
      await manifest.close();
    }
    print(this.#problems === 0 ? 'everything is in order' : `${counted(this.#problems, 'problem')} found`);
    return this.#problems;
  }

  #checkTables(manifest: ManifestStore): void {
    const { disk, print, progress } = this.#parts;
    const { version, nextFileNumber, flushedSequence } = manifest.state;
    const placed = version.placed();
    const bytes = placed.reduce((sum, { table }) => sum + table.bytes, 0);
    print(`manifest: ${counted(placed.length, 'table')}, ${bytesText(bytes)}`);
    progress.begin('tables', bytes);
    let sound = true;
    for (const { table } of placed) {
      try {
        verifyTable(disk, this.#directory, table);
        for (const file of referencedFiles(readProperties(disk, this.#directory, table.number))) {
          if (version.blobFile(file) === undefined)
            this.#problem(
              `table ${tableName(table.number)} refers to ${tableName(file)}, which is not in the manifest`,
            );
        }
      } catch (error) {
        sound = false;
        this.#problem(messageOf(error));
      }
      if (table.number >= nextFileNumber) this.#problem(`the manifest would reuse file number ${table.number}`);
      if (table.maxSequence > flushedSequence) {
        this.#problem(`table ${tableName(table.number)} has records that the manifest does not count as flushed`);
      }
      progress.advance(table.bytes);
    }
    progress.end();
    if (!sound) {
      print('the order between levels is not checked while tables are damaged');
      return;
    }
    progress.begin('checking level order', bytes);
    const problem = checkLevelOrder({
      disk,
      directory: this.#directory,
      version,
      advance: (count) => progress.advance(count),
    });
    progress.end();
    if (problem !== undefined) this.#problem(problem);
  }

  /** The copy serves only for repair, and is rewritten at every start. */
  #checkCopy(manifest: ManifestStore): void {
    const { disk, print } = this.#parts;
    if (!isCopyOf(disk, this.#directory, manifest)) {
      print('note: the backup copy of the manifest is missing, damaged or outdated; the next start rewrites it');
    }
  }

  #checkOrphans(manifest: ManifestStore, tables: readonly number[], halfWritten: readonly string[]): void {
    const named = new Set(manifest.state.version.placed().map(({ table }) => table.number));
    const orphans = tables.filter((number) => !named.has(number)).length;
    if (orphans > 0)
      this.#parts.print(`note: ${counted(orphans, 'table')} not in the manifest; the next start removes them`);
    if (halfWritten.length > 0) {
      this.#parts.print(`note: ${counted(halfWritten.length, 'half-written table')}; the next start removes them`);
    }
  }

  /** Reads the WALs like a start, on a disk that discards writes. */
  async #checkWals(manifest: ManifestStore): Promise<void> {
    const { disk, print } = this.#parts;
    const note: Log['warn'] = (message, fields) => print(`note: ${message} ${JSON.stringify(fields ?? {})}`);
    const log: Log = { debug: () => {}, info: () => {}, warn: note, error: note };
    const { oldestWal, flushedSequence } = manifest.state;
    try {
      const { wals, free } = await readWals({
        disk: new ReadOnlyDisk(disk),
        log,
        directory: this.#directory,
        oldestNumber: oldestWal,
        firstSequence: flushedSequence + 1,
        arenaBytes: 0,
      });
      const records = wals.reduce((sum, { arena }) => sum + arena.recordCount, 0);
      print(`WAL: ${counted(wals.length, 'file')} in use with ${counted(records, 'record')}, ${free.length} free`);
      for (const { file } of wals) file.close();
      for (const file of free) file.close();
    } catch (error) {
      this.#problem(messageOf(error));
    }
  }

  #problem(what: string): void {
    this.#problems++;
    this.#parts.print(`problem: ${what}`);
  }
}
