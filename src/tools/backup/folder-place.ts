/** Backups of a cluster in a folder. */

import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { type Disk, DiskError } from '../../env/env.ts';
import { type BackupPlace, READERS, type Tagged } from './place.ts';

export class FolderPlace implements BackupPlace {
  readonly name: string;
  private readonly disk: Disk;
  private readonly incoming: string;

  /** Requires: no other process writes the same files, or uses the same directory `incoming`. */
  constructor(disk: Disk, folder: string, incoming = 'incoming') {
    this.incoming = incoming;
    this.disk = disk;
    this.name = folder;
  }

  /** Prepares the folder for writing. `directories` mark it as a place; others are made with their first file. */
  create(directories: readonly string[]): void {
    const { disk, name } = this;
    for (const directory of [...directories, READERS, this.incoming]) disk.makeDirectory(`${name}/${directory}`);
    this.clear();
    disk.syncDirectory(name);
    disk.syncDirectory(dirname(name));
  }

  has(name: string): boolean {
    return this.disk.exists(`${this.name}/${name}`);
  }

  async list(directory: string): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>();
    for (const name of await this.names(directory)) {
      try {
        sizes.set(name, this.sizeOf(`${directory}/${name}`));
      } catch (error) {
        // Another process may be pruning.
        ifMissing(error);
      }
    }
    return sizes;
  }

  names(directory: string): Promise<ReadonlySet<string>> {
    const path = `${this.name}/${directory}`;
    return Promise.resolve(new Set(this.disk.exists(path) ? this.disk.list(path) : []));
  }

  async read(name: string): Promise<Uint8Array> {
    const file = this.disk.open(`${this.name}/${name}`, 'read');
    try {
      const bytes = new Uint8Array(file.size());
      await file.read(bytes, 0);
      return bytes;
    } finally {
      file.close();
    }
  }

  async write(name: string, bytes: Uint8Array): Promise<void> {
    await this.put(name, await this.writeScratch(name, bytes));
  }

  readTagged(name: string): Promise<Tagged | undefined> {
    return this.read(name).then((bytes) => ({ bytes, tag: tagOf(bytes) }), ifMissing);
  }

  /** Only the creation of a file is atomic. The folder's locks keep two processes from replacing the same file. */
  async writeIf(name: string, bytes: Uint8Array, tag: string | undefined): Promise<string | undefined> {
    const scratch = await this.writeScratch(name, bytes);
    if (tag === undefined && this.tryToLink(name, scratch)) return tagOf(bytes);
    if ((await this.readTagged(name))?.tag !== tag) return undefined;
    await this.put(name, scratch);
    return tagOf(bytes);
  }

  scratch(name: string): string {
    return `${this.name}/${this.incoming}/${name.slice(name.indexOf('/') + 1)}`;
  }

  put(name: string, scratch: string): Promise<void> {
    const path = this.prepare(name);
    this.disk.rename(scratch, path);
    this.disk.syncDirectory(dirname(path));
    return Promise.resolve();
  }

  fetch(name: string): Promise<string> {
    return Promise.resolve(`${this.name}/${name}`);
  }

  remove(name: string): Promise<void> {
    return Promise.resolve()
      .then(() => this.disk.unlink(`${this.name}/${name}`))
      .catch(ifMissing);
  }

  freeBytes(): number {
    return this.disk.freeBytes(this.name);
  }

  close(): void {
    this.clear();
  }

  private sizeOf(name: string): number {
    const file = this.disk.open(`${this.name}/${name}`, 'read');
    try {
      return file.size();
    } finally {
      file.close();
    }
  }

  private async writeScratch(name: string, bytes: Uint8Array): Promise<string> {
    const scratch = this.scratch(name);
    // An earlier attempt may have failed.
    if (this.disk.exists(scratch)) this.disk.unlink(scratch);
    const file = this.disk.open(scratch, 'create');
    try {
      await file.write(bytes, 0);
      await file.sync();
    } finally {
      file.close();
    }
    return scratch;
  }

  /** Makes the directory of a file, and returns the file's path. */
  private prepare(name: string): string {
    const path = `${this.name}/${name}`;
    if (!this.disk.exists(dirname(path))) {
      this.disk.makeDirectory(dirname(path));
      this.disk.syncDirectory(this.name);
    }
    return path;
  }

  /** Returns false if the file exists, or the file system has no hard links. */
  private tryToLink(name: string, scratch: string): boolean {
    const path = this.prepare(name);
    try {
      this.disk.link(scratch, path);
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
    this.disk.syncDirectory(dirname(path));
    this.disk.unlink(scratch);
    return true;
  }

  private clear(): void {
    const path = `${this.name}/${this.incoming}`;
    if (!this.disk.exists(path)) return;
    for (const name of this.disk.list(path)) this.disk.unlink(`${path}/${name}`);
  }
}

function tagOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}

function ifMissing(error: unknown): undefined {
  if (error instanceof DiskError && error.code === 'ENOENT') return undefined;
  throw error;
}
