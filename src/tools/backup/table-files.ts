/** Tables of several nodes as files with other names than a store gives them. */

import { crc32c } from '@node-rs/crc32';
import type { Disk, DiskFile } from '../../env/env.ts';
import { encodeTable } from '../../engine/manifest/manifest.ts';
import type { Placed } from '../../engine/manifest/version.ts';
import { type TableMeta, tablePath } from '../../engine/table/format.ts';
import { verifyTable } from '../../engine/table/scan.ts';

/** Digits of a node's identity in the names of its tables. */
const NODE_DIGITS = 12;

/**
 * The name of a table in a place for backups. Two tables of a node may have the same number, if its data directory was
 * once an older copy; what the manifest says of them differs at least in the time at which they were made.
 */
export function tableFileName(node: string, table: TableMeta): string {
  // A table that compaction moves to another level stays the same file.
  const checksum = crc32c(encodeTable({ level: 0, table })) >>> 0;
  return `${node.slice(0, NODE_DIGITS)}-${table.number}-${checksum.toString(16).padStart(8, '0')}.sst`;
}

/** A disk on which the tables of a store appear to be in `directory`, wherever they are. */
export class TableFiles implements Disk {
  readonly directory = '/tables';
  private readonly disk: Disk;
  private readonly paths = new Map<string, string>();

  constructor(disk: Disk) {
    this.disk = disk;
  }

  add(table: number, path: string): void {
    this.paths.set(tablePath(this.directory, table), path);
  }

  /** Returns where the file is that appears to be at this path. */
  pathOf(path: string): string {
    return this.paths.get(path) ?? path;
  }

  open(path: string): DiskFile {
    return this.disk.open(this.pathOf(path), 'read');
  }

  exists(path: string): boolean {
    return this.paths.has(path);
  }

  list(): string[] {
    return [...this.paths.keys()].map((path) => path.slice(this.directory.length + 1)).sort();
  }

  makeDirectory(): void {}
  removeDirectory(): void {}
  rename(): void {}
  link(): void {}
  unlink(): void {}
  syncDirectory(): void {}

  freeBytes(): number {
    return 0;
  }
}

/** Checks every checksum, and that it is the table that the manifest has named. Throws `corruption` or a `DiskError`. */
export function verifyTableFile(disk: Disk, path: string, { table }: Placed): void {
  const files = new TableFiles(disk);
  files.add(table.number, path);
  verifyTable(files, files.directory, table);
}
