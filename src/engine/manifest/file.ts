/**
 * The manifest in plain files, for disks that LMDB cannot run on (the simulated one).
 *
 * ```
 * file     manifest-<generation, 16 digits>
 * content  "KVORMAN" and the format version u8 | length of the rest u32 | CRC32C of all but this word u32 |
 *          tables | values                                                            (see manifest/content.ts)
 * ```
 *
 * Every change writes the whole state to `<name>.tmp`, syncs it, renames it to the next generation and syncs the
 * directory. So a file with its final name was durable as a whole: if the newest one is not valid it is damaged, never
 * torn, and the open fails. A valid file is one whose length, checksum, version and table sum hold. The generation before is
 * kept for `kvorum repair`; older ones and `.tmp` files are removed at open.
 */

import { crc32c } from '@node-rs/crc32';
import { assert } from '../../util/assert.ts';
import { copyOf, utf8 } from '../../util/bytes.ts';
import { DiskError, isDiskFull, type Disk, type DiskFile } from '../../env/env.ts';
import {
  applyEdit,
  emptyManifestState,
  manifestDamage,
  FEATURES_VALUE,
  isKnownFormat,
  manifestFormat,
  MAX_NAMED_VALUE_BYTES,
  type ManifestState,
  type ManifestStore,
} from './manifest.ts';
import { readState, readValues, writeState, writeValues, type NamedValues } from './content.ts';
import { VarintReader, VarintWriter } from '../varint.ts';
import type { VersionEdit } from './version.ts';

const MAGIC = utf8('KVORMAN');
const HEADER_BYTES = 16;

/** Generations kept: the newest and the one before it. */
const KEPT_GENERATIONS = 2;

interface Content {
  readonly state: ManifestState;
  readonly values: NamedValues;
}

export class FileManifest implements ManifestStore {
  readonly #disk: Disk;
  readonly #directory: string;
  #generation: number;
  #content: Content;
  /** The change that is being written; the next one waits for it. */
  #running: Promise<void> = Promise.resolve();
  #pending = 0;
  #failure: unknown;

  static open(disk: Disk, directory: string): FileManifest {
    disk.makeDirectory(directory);
    const generations: number[] = [];
    for (const name of disk.list(directory)) {
      if (name.startsWith('manifest-') && name.endsWith('.tmp')) disk.unlink(`${directory}/${name}`);
      const generation = generationOf(name);
      if (generation !== undefined) generations.push(generation);
    }
    generations.sort((a, b) => a - b);
    const newest = generations.at(-1);
    if (newest === undefined)
      return new FileManifest(disk, directory, 0, { state: emptyManifestState, values: new Map() });
    const content = readContent(disk, pathOf(directory, newest));
    // Its name may be one that a dying process gave it and no sync has made durable yet.
    disk.syncDirectory(directory);
    for (const old of generations.slice(0, -KEPT_GENERATIONS)) disk.unlink(pathOf(directory, old));
    return new FileManifest(disk, directory, newest, content);
  }

  private constructor(disk: Disk, directory: string, generation: number, content: Content) {
    this.#disk = disk;
    this.#directory = directory;
    this.#generation = generation;
    this.#content = content;
  }

  get state(): ManifestState {
    return this.#content.state;
  }

  get values(): NamedValues {
    return this.#content.values;
  }

  commit(edit: VersionEdit): Promise<void> {
    return this.#change(({ state, values }) => ({ state: applyEdit(state, edit), values }));
  }

  getValue(name: string): Uint8Array | undefined {
    return this.#content.values.get(name);
  }

  setValue(name: string, value: Uint8Array): Promise<void> {
    assert(value.length <= MAX_NAMED_VALUE_BYTES, 'a named value must not exceed its size limit');
    const own = copyOf(value);
    return this.#change(({ state, values }) => ({ state, values: new Map(values).set(name, own) }));
  }

  setValueNow(name: string, value: Uint8Array): boolean {
    if (this.#pending > 0 || this.#failure !== undefined) return false;
    const content = { ...this.#content, values: new Map(this.values).set(name, copyOf(value)) };
    try {
      const file = this.#openTemporary();
      try {
        file.writeSync(encodeContent(content), 0);
        file.syncSync();
      } finally {
        file.close();
      }
      this.#publish(content);
      return true;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code !== 'ENOSPC') this.#failure = error;
      return false;
    }
  }

  async close(): Promise<void> {
    await this.#running.catch(() => {});
  }

  #change(change: (content: Content) => Content): Promise<void> {
    this.#pending++;
    const run = this.#running.then(async () => {
      try {
        await this.#write(change(this.#content));
      } finally {
        this.#pending--;
      }
    });
    this.#running = run.catch(() => {});
    return run;
  }

  async #write(content: Content): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    try {
      const file = this.#openTemporary();
      try {
        await file.write(encodeContent(content), 0);
        await file.sync();
      } finally {
        file.close();
      }
    } catch (error) {
      // A file that found no room and has no name yet has changed nothing.
      if (!isDiskFull(error)) this.#failure = error;
      throw error;
    }
    this.#publish(content);
  }

  #openTemporary(): DiskFile {
    const path = `${pathOf(this.#directory, this.#generation + 1)}.tmp`;
    // One that found no room before.
    if (this.#disk.exists(path)) this.#disk.unlink(path);
    return this.#disk.open(path, 'create');
  }

  /** Makes the temporary file, which has this content, the next generation. */
  #publish(content: Content): void {
    const generation = this.#generation + 1;
    const path = pathOf(this.#directory, generation);
    try {
      this.#disk.rename(`${path}.tmp`, path);
      this.#disk.syncDirectory(this.#directory);
    } catch (error) {
      // What is on the disk now is unknown; a later change must not be built on it.
      this.#failure = error;
      throw error;
    }
    this.#generation = generation;
    this.#content = content;
    const old = pathOf(this.#directory, generation - KEPT_GENERATIONS);
    if (this.#disk.exists(old)) this.#disk.unlink(old);
  }
}

function pathOf(directory: string, generation: number): string {
  return `${directory}/manifest-${String(generation).padStart(16, '0')}`;
}

function generationOf(name: string): number | undefined {
  const match = /^manifest-(\d{16})$/.exec(name);
  return match?.[1] === undefined ? undefined : Number(match[1]);
}

function encodeContent({ state, values }: Content): Uint8Array {
  const writer = new VarintWriter();
  writeState(writer, state);
  writeValues(writer, values);
  const body = writer.finish();
  const bytes = new Uint8Array(HEADER_BYTES + body.length);
  const view = new DataView(bytes.buffer);
  bytes.set(MAGIC);
  bytes[7] = manifestFormat(values.get(FEATURES_VALUE));
  bytes.set(body, HEADER_BYTES);
  view.setUint32(8, body.length, true);
  view.setUint32(12, contentChecksum(bytes), true);
  return bytes;
}

function contentChecksum(bytes: Uint8Array): number {
  return crc32c(bytes.subarray(HEADER_BYTES), crc32c(bytes.subarray(0, 12)));
}

function readContent(disk: Disk, path: string): Content {
  const file = disk.open(path, 'read');
  let bytes: Uint8Array;
  try {
    bytes = new Uint8Array(file.size());
    bytes = bytes.subarray(0, file.readSync(bytes, 0));
  } finally {
    file.close();
  }
  if (bytes.length < HEADER_BYTES) throw manifestDamage(path, 'it is shorter than its header');
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let i = 0; i < MAGIC.length; i++) if (bytes[i] !== MAGIC[i]) throw manifestDamage(path, 'wrong magic number');
  if (!isKnownFormat(bytes[7])) throw manifestDamage(path, `unknown format version ${bytes[7]}`);
  if (view.getUint32(8, true) !== bytes.length - HEADER_BYTES) throw manifestDamage(path, 'its length is wrong');
  if (view.getUint32(12, true) !== contentChecksum(bytes)) throw manifestDamage(path, 'checksum mismatch');
  const reader = new VarintReader(bytes, HEADER_BYTES);
  const state = readState(reader, path);
  return { state, values: readValues(reader) };
}
