/**
 * What `kvorum check`, `kvorum repair` and `kvorum dump` share. They are functions over a disk that print lines;
 * nothing here uses a terminal or ends a process.
 *
 * Requires: no server has the directory open; the caller holds its lock.
 */

import type { Disk } from '../env/env.ts';
import { tableNumber } from '../engine/table/format.ts';
import type { ManifestStore } from '../engine/manifest/manifest.ts';
import { isWalName } from '../engine/log/wal.ts';

/** Damaged files are moved to this directory within the data directory. */
export const LOST_DIRECTORY = 'lost';

/** Creates that directory, and returns a path in it that no earlier repair has used. */
export function unusedLostPath(disk: Disk, directory: string, name: string): string {
  const lost = `${directory}/${LOST_DIRECTORY}`;
  disk.makeDirectory(lost);
  let path = `${lost}/${name}`;
  for (let copy = 2; disk.exists(path); copy++) path = `${lost}/${name}.${copy}`;
  return path;
}

/** A bar on a terminal, or nothing. */
export interface Progress {
  begin(what: string, totalBytes: number): void;
  advance(bytes: number): void;
  end(): void;
}

export interface ToolParts {
  readonly disk: Disk;
  readonly openManifest: (directory: string) => ManifestStore | Promise<ManifestStore>;
  readonly print: (line: string) => void;
  readonly progress: Progress;
}

export interface DataFiles {
  /** Numbers of the tables, ascending. */
  readonly tables: readonly number[];
  readonly wals: readonly string[];
  readonly manifests: readonly string[];
  /** Unfinished tables, which the next start deletes. */
  readonly halfWritten: readonly string[];
}

/** The engine's files in a directory. Throws a `DiskError` if it does not exist. */
export function dataFiles(disk: Disk, directory: string): DataFiles {
  const names = disk.list(directory);
  return {
    tables: names
      .map(tableNumber)
      .filter((number) => number !== undefined)
      .sort((a, b) => a - b),
    wals: names.filter(isWalName),
    manifests: names.filter((name) => name.startsWith('manifest') && !name.endsWith('-lock')),
    halfWritten: names.filter((name) => name.endsWith('.sst.tmp')),
  };
}

/** `1 table`, `2 tables`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** Longer keys and values are printed in part. */
const SHOWN_BYTES = 64;

/** Bytes in readable form: printable ASCII as it is, the rest as `\x00`; long ones in part. */
export function printable(bytes: Uint8Array, limit = SHOWN_BYTES): string {
  let text = '';
  for (const byte of bytes.subarray(0, limit)) {
    if (byte === 0x22 || byte === 0x5c) text += `\\${String.fromCharCode(byte)}`;
    else if (byte >= 0x20 && byte < 0x7f) text += String.fromCharCode(byte);
    else text += `\\x${byte.toString(16).padStart(2, '0')}`;
  }
  return bytes.length > limit ? `"${text}"… (${bytes.length} bytes)` : `"${text}"`;
}
