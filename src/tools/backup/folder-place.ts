/** Backups of a cluster in a folder. */

import { dirname } from 'node:path';
import type { Disk } from '../../env/env.ts';
import type { BackupPlace } from './place.ts';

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
    for (const directory of [...directories, this.incoming]) disk.makeDirectory(`${name}/${directory}`);
    this.clear();
    disk.syncDirectory(name);
    disk.syncDirectory(dirname(name));
  }

  list(directory: string): Promise<ReadonlyMap<string, number>> {
    const { disk } = this;
    const path = `${this.name}/${directory}`;
    const sizes = new Map<string, number>();
    for (const name of disk.exists(path) ? disk.list(path) : []) {
      const file = disk.open(`${path}/${name}`, 'read');
      try {
        sizes.set(name, file.size());
      } finally {
        file.close();
      }
    }
    return Promise.resolve(sizes);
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
    await this.put(name, scratch);
  }

  scratch(name: string): string {
    return `${this.name}/${this.incoming}/${name.slice(name.indexOf('/') + 1)}`;
  }

  put(name: string, scratch: string): Promise<void> {
    const path = `${this.name}/${name}`;
    if (!this.disk.exists(dirname(path))) {
      this.disk.makeDirectory(dirname(path));
      this.disk.syncDirectory(this.name);
    }
    this.disk.rename(scratch, path);
    this.disk.syncDirectory(dirname(path));
    return Promise.resolve();
  }

  fetch(name: string): Promise<string> {
    return Promise.resolve(`${this.name}/${name}`);
  }

  remove(name: string): Promise<void> {
    this.disk.unlink(`${this.name}/${name}`);
    return Promise.resolve();
  }

  freeBytes(): number {
    return this.disk.freeBytes(this.name);
  }

  close(): void {
    this.clear();
  }

  private clear(): void {
    const path = `${this.name}/${this.incoming}`;
    if (!this.disk.exists(path)) return;
    for (const name of this.disk.list(path)) this.disk.unlink(`${path}/${name}`);
  }
}
