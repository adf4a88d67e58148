/** Backups of a cluster in a bucket. A table passes through a file on this machine, where it is checked. */

import type { Disk } from '../../env/env.ts';
import type { BackupPlace, FilePart, Tagged } from './place.ts';

/** A folder of a store of objects that speaks S3. Each call tries again while the store is unreachable, for a while. */
export interface Bucket extends Pick<BackupPlace, 'readTagged' | 'writeIf'> {
  /** The objects whose names begin with `prefix`, by the rest of their names, with their sizes. */
  list(prefix: string): Promise<ReadonlyMap<string, number>>;
  read(name: string): Promise<Uint8Array>;
  /** The object is there as a whole, or not at all. */
  write(name: string, bytes: Uint8Array): Promise<void>;
  /** Like `write`, with the content of a file. */
  upload(name: string, path: string): Promise<void>;
  /** Writes the content, or a part of it, to a file. */
  download(name: string, path: string, part?: FilePart): Promise<void>;
  remove(name: string): Promise<void>;
}

export class BucketPlace implements BackupPlace {
  readonly name: string;
  private readonly disk: Disk;
  private readonly bucket: Bucket;
  private readonly directory: string;

  /** `directory`: one of its own for files on their way; made, and removed by `close`. */
  constructor(options: { name: string; disk: Disk; bucket: Bucket; directory: string }) {
    this.name = options.name;
    this.disk = options.disk;
    this.bucket = options.bucket;
    this.directory = options.directory;
    this.disk.makeDirectory(this.directory);
  }

  list(directory: string): Promise<ReadonlyMap<string, number>> {
    return this.bucket.list(`${directory}/`);
  }

  async names(directory: string): Promise<ReadonlySet<string>> {
    return new Set((await this.list(directory)).keys());
  }

  read(name: string): Promise<Uint8Array> {
    return this.bucket.read(name);
  }

  write(name: string, bytes: Uint8Array): Promise<void> {
    return this.bucket.write(name, bytes);
  }

  readTagged(name: string): Promise<Tagged | undefined> {
    return this.bucket.readTagged(name);
  }

  writeIf(name: string, bytes: Uint8Array, tag: string | undefined): Promise<string | undefined> {
    return this.bucket.writeIf(name, bytes, tag);
  }

  scratch(name: string): string {
    return `${this.directory}/${name.slice(name.indexOf('/') + 1)}`;
  }

  async put(name: string, scratch: string): Promise<void> {
    await this.bucket.upload(name, scratch);
    this.disk.unlink(scratch);
  }

  async fetch(name: string, scratch: string): Promise<string> {
    await this.bucket.download(name, scratch);
    return scratch;
  }

  fetchPart(name: string, scratch: string, part: FilePart): Promise<void> {
    return this.bucket.download(name, scratch, part);
  }

  remove(name: string): Promise<void> {
    return this.bucket.remove(name);
  }

  freeBytes(): undefined {
    return undefined;
  }

  close(): void {
    for (const name of this.disk.list(this.directory)) this.disk.unlink(`${this.directory}/${name}`);
    this.disk.removeDirectory(this.directory);
  }
}
