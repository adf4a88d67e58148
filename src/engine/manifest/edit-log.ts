/**
 * The copy of a manifest of version 3 (copy.ts): a log to which each change appends one record (edit-log-format.ts).
 * When most of it is obsolete, a new log is written in slices, synced, and renamed over it.
 *
 * Invariant: between changes, the log has an end mark at `end`, and its records lead to the manifest's tables.
 */

import { concatBytes, EMPTY } from '../../util/bytes.ts';
import { type Disk, isDiskFull, type DiskFile } from '../../env/env.ts';
import type { NamedValues } from './content.ts';
import type { CopyWriter, ReadCopy } from './copy-format.ts';
import {
  encodeChange,
  encodeRecord,
  leadTo,
  LOG_MAGIC,
  type ParsedLog,
  parseLog,
  RECORD_HEADER_BYTES,
  stateAfter,
  valuesAfter,
} from './edit-log-format.ts';
import { emptyManifestState, type ManifestState, type ManifestStore } from './manifest.ts';
import { BLOB_LEVEL, type VersionEdit } from './version.ts';

export const EDIT_LOG = 'edit-log';

/** The tables that a rewrite encodes in one tick. */
const SLICE_TABLES = 64;

/** A log is rewritten when it has grown by its own size and by this much. */
const MIN_GROWTH_BYTES = 256 << 10;

/** Zeros are kept behind the log, so that a node on a full disk can still start, and drop tables. */
const SPARE_BYTES = 16 << 10;

interface OpenLog {
  readonly file: DiskFile;
  /** The offset of the end mark. */
  end: number;
  rewriteAt: number;
  values: NamedValues;
}

export class EditLog implements CopyWriter {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #main: ManifestStore;
  #log: OpenLog;

  /** Makes the log equal to `main`. */
  static async open(disk: Disk, directory: string, main: ManifestStore): Promise<EditLog> {
    const log = (await resume(disk, directory, main)) ?? (await rewrite(disk, directory, main));
    const opened = new EditLog(disk, directory, main, log);
    try {
      await syncDirectory(disk, directory);
      await opened.setValues(main.values, async () => {});
      return opened;
    } catch (error) {
      opened.close();
      throw error;
    }
  }

  private constructor(disk: Disk, directory: string, main: ManifestStore, log: OpenLog) {
    this.#disk = disk;
    this.#directory = directory;
    this.#main = main;
    this.#log = log;
  }

  async commit(edit: VersionEdit, apply: () => Promise<void>): Promise<void> {
    await this.#rewriteIfDue();
    await this.#append(encodeChange(this.#main.state, edit), apply);
  }

  async setValues(values: NamedValues, apply: () => Promise<void>): Promise<void> {
    const all = new Map(values);
    await this.#rewriteIfDue();
    await this.#append(encodeChange(this.#main.state, {}, changedValues(this.#log.values, all)), apply);
    this.#log.values = all;
  }

  close(): void {
    this.#log.file.close();
  }

  async #append(change: Uint8Array, apply: () => Promise<void>): Promise<void> {
    const { file, end } = this.#log;
    const next = end + RECORD_HEADER_BYTES + change.length;
    try {
      await file.write(concatBytes(encodeRecord(end, change), encodeRecord(next, EMPTY)), end);
      if (file.size() < next + SPARE_BYTES) await unlessFull(file.write(new Uint8Array(SPARE_BYTES), file.size()));
      await file.sync();
      await apply();
    } catch (error) {
      // The caller deletes the files of a refused edit. After another failure the manifest may have the change.
      if (isDiskFull(error)) await file.write(encodeRecord(end, EMPTY), end).then(() => file.sync());
      throw error;
    }
    this.#log.end = next;
  }

  async #rewriteIfDue(): Promise<void> {
    const old = this.#log;
    if (old.end < old.rewriteAt) return;
    old.rewriteAt = old.end + MIN_GROWTH_BYTES;
    const log = await unlessFull(rewrite(this.#disk, this.#directory, this.#main));
    if (log === undefined) return;
    this.#log = log;
    if (old.file.closeInBackground === undefined) old.file.close();
    else old.file.closeInBackground();
    await syncDirectory(this.#disk, this.#directory);
  }
}

/** Opens the existing log, if appending can make it equal to `main`. */
async function resume(disk: Disk, directory: string, main: ManifestStore): Promise<OpenLog | undefined> {
  const parsed = readLog(disk, directory);
  if (parsed === undefined || !leadTo(parsed.changes, main.state)) return undefined;
  const values = valuesAfter(parsed.changes);
  if ([...values.keys()].some((name) => !main.values.has(name))) return undefined;
  const file = await openFile(disk, `${directory}/${EDIT_LOG}`, 'write');
  return { file, end: parsed.end, rewriteAt: rewriteAt(parsed.listBytes), values };
}

/** Replaces the log by one that lists `main`. The caller syncs the directory. */
async function rewrite(disk: Disk, directory: string, main: ManifestStore): Promise<OpenLog> {
  const temporary = `${directory}/${EDIT_LOG}.tmp`;
  if (disk.exists(temporary)) disk.unlink(temporary);
  const file = await openFile(disk, temporary, 'create');
  try {
    const values = new Map(main.values);
    await file.write(LOG_MAGIC, 0);
    let end = LOG_MAGIC.length;
    for (const change of listOf(main.state, values)) {
      await file.write(encodeRecord(end, change), end);
      end += RECORD_HEADER_BYTES + change.length;
    }
    await file.write(concatBytes(encodeRecord(end, EMPTY), new Uint8Array(SPARE_BYTES)), end);
    await file.sync();
    disk.rename(temporary, `${directory}/${EDIT_LOG}`);
    return { file, end, rewriteAt: rewriteAt(end), values };
  } catch (error) {
    file.close();
    if (isDiskFull(error)) disk.unlink(temporary);
    throw error;
  }
}

function rewriteAt(listBytes: number): number {
  return 2 * listBytes + MIN_GROWTH_BYTES;
}

function* listOf(state: ManifestState, values: NamedValues): Generator<Uint8Array> {
  for (const entry of values) yield encodeChange(emptyManifestState, {}, new Map([entry]));
  for (let level = 0; level <= BLOB_LEVEL; level++) {
    const tables = state.version.level(level);
    for (let from = 0; from < tables.length; from += SLICE_TABLES) {
      const added = tables.slice(from, from + SLICE_TABLES).map((table) => ({ level, table }));
      yield encodeChange(emptyManifestState, { added });
    }
  }
  yield encodeChange(state, {});
}

function changedValues(before: NamedValues, after: NamedValues): NamedValues {
  return new Map(
    [...after].filter(([name, value]) => {
      const old = before.get(name);
      return old !== value && (old === undefined || Buffer.compare(old, value) !== 0);
    }),
  );
}

function readLog(disk: Disk, directory: string): ParsedLog | undefined {
  if (!hasEditLog(disk, directory)) return undefined;
  const file = disk.open(`${directory}/${EDIT_LOG}`, 'read');
  try {
    const bytes = Buffer.alloc(file.size());
    return parseLog(bytes.subarray(0, file.readSync(bytes, 0)));
  } finally {
    file.close();
  }
}

export function hasEditLog(disk: Disk, directory: string): boolean {
  return disk.exists(`${directory}/${EDIT_LOG}`);
}

export function readEditLog(disk: Disk, directory: string): ReadCopy {
  const { changes = [], hasEndMark = false } = readLog(disk, directory) ?? {};
  const histories = hasEndMark ? [changes, changes.slice(0, -1)] : [changes];
  return {
    states: histories.flatMap((each) => stateAfter(each) ?? []),
    values: valuesAfter(changes),
    isDamaged: !hasEndMark,
  };
}

export function isEditLogOf(disk: Disk, directory: string, { state, values }: ManifestStore): boolean {
  const parsed = readLog(disk, directory);
  if (parsed?.hasEndMark !== true || !leadTo(parsed.changes, state)) return false;
  const copied = valuesAfter(parsed.changes);
  return copied.size === values.size && changedValues(copied, values).size === 0;
}

async function openFile(disk: Disk, path: string, mode: 'create' | 'write'): Promise<DiskFile> {
  return disk.openWhenPossible?.(path, mode) ?? disk.open(path, mode);
}

async function syncDirectory(disk: Disk, directory: string): Promise<void> {
  if (disk.syncDirectoryInBackground === undefined) disk.syncDirectory(directory);
  else await disk.syncDirectoryInBackground(directory);
}

/** For work that can wait until the disk has room again. */
async function unlessFull<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    return undefined;
  }
}
