/**
 * A manifest with a second copy in plain files beside the tables, for `kvorum repair`. Without it a lost manifest
 * could only be guessed from the tables, including those that compaction has just dropped.
 *
 * The copy is a log of edits (edit-log.ts) in a manifest of version 3, and is rewritten as a whole (whole-copy.ts) in
 * earlier ones. The first change or open in version 3 writes the log, and then removes the old files. If a crash leaves
 * both, the log counts.
 *
 * Every change is made durable in the copy first. So the copy equals the manifest or is one change ahead; both are
 * complete and valid stores, since files are made durable before a change names them, and removed only after the
 * change has succeeded in both. A change that the manifest then refuses (the disk is full) leaves a copy that may
 * name files which are gone again, so both formats can also tell the state before their last change.
 *
 * The exception are *frequent* values, which a repair can do without. They reach the copy with the next other value, or when the
 * store is closed, which saves an fsync.
 *
 * When a store is opened the copy is made equal to the manifest before anything is removed; except if the manifest is
 * empty, since it may have lost its contents.
 */

import { copyOf } from '../../util/bytes.ts';
import { DiskError, isDiskFull, type Disk } from '../../env/env.ts';
import { EngineError } from '../engine-error.ts';
import { isLargeStore, type ManifestState, type ManifestStore } from './manifest.ts';
import type { NamedValues } from './content.ts';
import type { CopyWriter, ReadCopy } from './copy-format.ts';
import { EDIT_LOG, EditLog, hasEditLog, isEditLogOf, readEditLog } from './edit-log.ts';
import type { VersionEdit } from './version.ts';
import { isWholeCopyOf, openWholeCopy, readWholeCopy, WHOLE_COPY_NAMES } from './whole-copy.ts';

export class CopiedManifest implements ManifestStore {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #main: ManifestStore;
  #copy: CopyWriter | undefined;
  readonly #frequent: readonly string[];
  /** The copy may lack the last change of a frequent value. */
  #isBehind = false;
  /** The change that is being made; the next one waits for it. */
  #running: Promise<void> = Promise.resolve();
  #failure: unknown;

  /** Takes over `main`, which is closed when this rejects. */
  static async open(
    disk: Disk,
    directory: string,
    main: ManifestStore,
    frequent: readonly string[] = [],
  ): Promise<ManifestStore> {
    const manifest = new CopiedManifest(disk, directory, main, frequent);
    try {
      if (main.state.oldestWal !== 0) await manifest.#writer();
      return manifest;
    } catch (error) {
      await manifest.close();
      throw error;
    }
  }

  private constructor(disk: Disk, directory: string, main: ManifestStore, frequent: readonly string[]) {
    this.#disk = disk;
    this.#directory = directory;
    this.#main = main;
    this.#frequent = frequent;
  }

  get state(): ManifestState {
    return this.#main.state;
  }

  get values(): NamedValues {
    return this.#main.values;
  }

  getValue(name: string): Uint8Array | undefined {
    return this.#main.getValue(name);
  }

  commit(edit: VersionEdit): Promise<void> {
    return this.#change(async () => (await this.#writer()).commit(edit, () => this.#main.commit(edit)));
  }

  setValue(name: string, value: Uint8Array): Promise<void> {
    const own = copyOf(value);
    const apply = (): Promise<void> => this.#main.setValue(name, own);
    return this.#change(async () => {
      const isFrequent = this.#frequent.includes(name);
      this.#isBehind ||= isFrequent;
      if (isFrequent) await apply();
      else await (await this.#writer()).setValues(new Map(this.values).set(name, own), apply);
    });
  }

  /** Only frequent values can be set this way. */
  setValueNow(name: string, value: Uint8Array): boolean {
    const isSet = this.#frequent.includes(name) && this.#failure === undefined && this.#main.setValueNow(name, value);
    this.#isBehind ||= isSet;
    return isSet;
  }

  async close(): Promise<void> {
    const closing = this.#running.then(() => this.#close());
    this.#running = closing.catch(() => {});
    await closing;
  }

  async #close(): Promise<void> {
    try {
      if (this.#isBehind && this.#failure === undefined)
        await (await this.#writer()).setValues(this.values, async () => {});
    } catch (error) {
      // The next start renews the copy.
      if (!(error instanceof DiskError)) throw error;
    } finally {
      this.#isBehind = false;
      this.#failure ??= new EngineError('closed', 'the manifest is closed');
      this.#copy?.close();
      this.#copy = undefined;
      await this.#main.close();
    }
  }

  /** Opens the copy in the format of the manifest's version, and removes one in the other format. */
  async #writer(): Promise<CopyWriter> {
    if (!(this.#copy instanceof EditLog) && isLargeStore(this.values)) {
      try {
        this.#copy = await EditLog.open(this.#disk, this.#directory, this.#main);
        this.#remove(WHOLE_COPY_NAMES);
      } catch (error) {
        // The old files are overwritten in place, so they serve until there is room for the log.
        if (!isDiskFull(error) || hasEditLog(this.#disk, this.#directory)) throw error;
      }
    }
    if (this.#copy === undefined) {
      this.#copy = await openWholeCopy(this.#disk, this.#directory, this.#main);
      this.#remove([EDIT_LOG]);
    }
    return this.#copy;
  }

  #remove(names: readonly string[]): void {
    const paths = names.map((name) => `${this.#directory}/${name}`).filter((path) => this.#disk.exists(path));
    for (const path of paths) this.#disk.unlink(path);
    if (paths.length > 0) this.#disk.syncDirectory(this.#directory);
  }

  #change(change: () => Promise<void>): Promise<void> {
    const run = this.#running.then(async () => {
      if (this.#failure !== undefined) throw this.#failure;
      try {
        await change();
      } catch (error) {
        // A disk error other than a full disk: the content of the copy is unknown now.
        if (error instanceof DiskError && error.code !== 'ENOSPC') this.#failure = error;
        throw error;
      }
    });
    this.#running = run.catch(() => {});
    return run;
  }
}

/** Whether the copy in a directory is complete and equal to this manifest. */
export function isCopyOf(disk: Disk, directory: string, manifest: ManifestStore): boolean {
  return (hasEditLog(disk, directory) ? isEditLogOf : isWholeCopyOf)(disk, directory, manifest);
}

export function readCopy(disk: Disk, directory: string): ReadCopy {
  return (hasEditLog(disk, directory) ? readEditLog : readWholeCopy)(disk, directory);
}

/** Whether a file name is one of the copy's. */
export function isCopyName(name: string): boolean {
  return name === EDIT_LOG || WHOLE_COPY_NAMES.includes(name);
}
