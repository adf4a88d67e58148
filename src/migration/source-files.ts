/**
 * Finds the files of Redis or Valkey that a path refers to: an RDB file, an append-only file, or the directory of one
 * or of both.
 */

import { basename, dirname, join } from 'node:path';
import { latin1 } from '../util/bytes.ts';
import { DiskError, type Disk, messageOf } from '../env/env.ts';
import { type AofManifest, parseManifest } from '../rdb/aof-reader.ts';
import { RdbFileReader } from '../rdb/file-reader.ts';
import { FileWindow } from '../rdb/file-window.ts';
import { formatOfMagic, MAGIC_BYTES } from '../rdb/format.ts';

export interface SourceFile {
  readonly path: string;
  readonly bytes: number;
  /** How it begins. An append-only file may begin as an RDB file, and continue with commands. */
  readonly kind: 'rdb' | 'commands';
}

export interface Source {
  /** As the user would name it. */
  readonly path: string;
  /** In the order in which they apply. */
  readonly files: readonly SourceFile[];
  /** It is an append-only file, or its directory: commands may follow what begins as an RDB file. */
  readonly isAppendOnly: boolean;
  /** The source is one file of several that this manifest lists, so it has only a part of the data. */
  readonly partOf?: string | undefined;
}

/** The names of Redis's files, as configured. */
export interface SourceNames {
  readonly dbfilename: string;
  readonly appenddirname: string;
  readonly appendfilename: string;
}

const REDIS_NAMES: SourceNames = {
  dbfilename: 'dump.rdb',
  appenddirname: 'appendonlydir',
  appendfilename: 'appendonly.aof',
};

const MANIFEST = '.manifest';

/** An RDB file describes itself within its first bytes. */
const HEADER_BYTES = 4096;

/** Throws an error for the operator if there is nothing to import, or if it is not clear what. */
export function findSource(disk: Disk, path: string, { appendfilename }: Partial<SourceNames> = {}): Source {
  const names = listOf(disk, path);
  if (names === undefined) {
    return path.endsWith(MANIFEST) ? appendOnly(disk, path, path) : singleFile(disk, path);
  }
  const configured = names.filter((name) => appendfilename !== undefined && name === appendfilename + MANIFEST);
  const manifests = configured.length > 0 ? configured : manifestsAmong(names);
  if (manifests.length > 1) throw new Error(`${path} has several manifests: specify one of ${manifests.join(', ')}`);
  const [manifest] = manifests;
  if (manifest !== undefined) return appendOnly(disk, path, join(path, manifest));
  const found = sourcesIn(disk, path, REDIS_NAMES);
  const [only, other] = found;
  if (only === undefined) {
    throw new Error(`${path} has neither ${REDIS_NAMES.dbfilename} nor ${REDIS_NAMES.appenddirname}: specify the file`);
  }
  if (other !== undefined) throw new Error(`${path} has ${found.join(' and ')}: specify one of them`);
  return findSource(disk, join(path, only));
}

/** The names of what a server of Redis would load in this directory: append-only files first. */
export function sourcesIn(disk: Disk, directory: string, wanted: SourceNames): string[] {
  const { appenddirname, appendfilename, dbfilename } = wanted;
  const hasManifest = manifestsAmong(listOf(disk, join(directory, appenddirname)) ?? []).length > 0;
  const files = [appendfilename, dbfilename].filter((name) => {
    const path = join(directory, name);
    return disk.exists(path) && listOf(disk, path) === undefined && sizeOf(disk, path) > 0;
  });
  return [...(hasManifest ? [appenddirname] : []), ...files];
}

/** Redis writes a new manifest as `temp-NAME` first. It ignores such a file if a crash has left it behind. */
function manifestsAmong(names: readonly string[]): string[] {
  const isLeftOver = (name: string): boolean => name.startsWith('temp-') && names.includes(name.slice('temp-'.length));
  return names.filter((name) => name.endsWith(MANIFEST) && !isLeftOver(name));
}

/** Names in a directory. Returns undefined if it is a file. Throws if there is nothing. */
function listOf(disk: Disk, path: string): string[] | undefined {
  if (!disk.exists(path)) return undefined;
  try {
    return disk.list(path);
  } catch (error) {
    if (error instanceof DiskError && error.code === 'ENOENT') return undefined;
    throw error;
  }
}

function singleFile(disk: Disk, path: string): Source {
  const file = sourceFile(disk, path);
  const isAppendOnly = file.kind === 'commands' || path.endsWith('.aof') || isPreamble(disk, path);
  return { path, files: [file], isAppendOnly, partOf: manifestWithMore(disk, path) };
}

/** Whether an RDB file says that it is the beginning of an append-only file. */
function isPreamble(disk: Disk, path: string): boolean {
  const window = new FileWindow(HEADER_BYTES);
  const start = readStart(disk, path, HEADER_BYTES);
  window.room().set(start);
  window.filled(start.length);
  const reader = new RdbFileReader(window);
  try {
    for (let item = reader.next(); item?.kind === 'about'; item = reader.next()) {
      if (item.name === 'aof-preamble' || item.name === 'aof-base') return latin1(item.value) === '1';
    }
  } catch {
    // The import will meet the damage too, and report it with the name of the file.
  }
  return false;
}

/** The manifest beside this file that lists it together with other files that are not empty. */
function manifestWithMore(disk: Disk, path: string): string | undefined {
  const name = basename(path);
  const manifest = join(dirname(path), name.replace(/\.\d+\.(?:base|incr)\.(?:rdb|aof)$/, '') + MANIFEST);
  if (!disk.exists(manifest)) return undefined;
  try {
    const { files } = appendOnly(disk, manifest, manifest);
    return files.length > 1 && files.some((file) => basename(file.path) === name) ? manifest : undefined;
  } catch {
    // Single files are what can still be imported from a damaged directory.
    return undefined;
  }
}

function appendOnly(disk: Disk, path: string, manifestPath: string): Source {
  let manifest: AofManifest;
  try {
    manifest = parseManifest(readText(disk, manifestPath));
  } catch (error) {
    throw new Error(`${manifestPath}: ${messageOf(error)}`, { cause: error });
  }
  const directory = manifestPath.slice(0, manifestPath.lastIndexOf('/') + 1);
  const named = [...(manifest.base === undefined ? [] : [manifest.base]), ...manifest.changes];
  const files = named.flatMap((name) => {
    const file = directory + name;
    if (!disk.exists(file)) throw new Error(`${manifestPath} lists ${name}, which does not exist`);
    // A server that has not written yet has empty ones.
    return sizeOf(disk, file) === 0 ? [] : [sourceFile(disk, file)];
  });
  return { path, files, isAppendOnly: true };
}

function sourceFile(disk: Disk, path: string): SourceFile {
  if (!disk.exists(path)) throw new Error(`${path} does not exist`);
  const bytes = sizeOf(disk, path);
  if (bytes === 0) throw new Error(`${path} is empty`);
  const text = latin1(readStart(disk, path, MAGIC_BYTES));
  if (formatOfMagic(text) !== undefined) return { path, bytes, kind: 'rdb' };
  if (text.startsWith('*') || text.startsWith('#')) return { path, bytes, kind: 'commands' };
  const hint = text.startsWith('\x1f\x8b') ? ', but compressed: unpack it with gunzip first' : '';
  const begins = JSON.stringify(text);
  throw new Error(`${path} is neither an RDB file nor an append-only file (it begins with ${begins})${hint}`);
}

function sizeOf(disk: Disk, path: string): number {
  const file = disk.open(path, 'read');
  try {
    return file.size();
  } finally {
    file.close();
  }
}

function readStart(disk: Disk, path: string, length: number): Uint8Array {
  const file = disk.open(path, 'read');
  try {
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, file.readSync(bytes, 0));
  } finally {
    file.close();
  }
}

function readText(disk: Disk, path: string): string {
  const file = disk.open(path, 'read');
  try {
    const bytes = new Uint8Array(file.size());
    file.readSync(bytes, 0);
    return latin1(bytes);
  } finally {
    file.close();
  }
}
