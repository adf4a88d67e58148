/**
 * A blob file in a bucket, of which only one part is on this machine at a time. A blob file has values of all slots, so
 * a restore needs every one of them from its start to its end. But it reads each of them forwards.
 */

import type { Disk, LookupFile } from '../../env/env.ts';

const PART_BYTES = 2 << 20;

/** A part begins this far before the read that needs it, since the reads of one block may arrive in any order. */
const BEHIND_BYTES = 128 * 1024;

export interface FetchedBlobOptions {
  readonly disk: Disk;
  readonly bytes: number;
  /** Where the part is kept. */
  readonly path: string;
  /** Replaces the file at `path` with the bytes in [start, end). */
  readonly fetch: (start: number, end: number) => Promise<void>;
}

export class FetchedBlobFile implements LookupFile {
  private readonly options: FetchedBlobOptions;
  private start = 0;
  private end = 0;
  private lastRead: Promise<unknown> = Promise.resolve();

  constructor(options: FetchedBlobOptions) {
    this.options = options;
  }

  /** Reads take turns, since each may replace the part. */
  read(target: Uint8Array, position: number): Promise<number> {
    const reading = this.lastRead.then(() => this.readAlone(target, position));
    this.lastRead = reading.catch(() => undefined);
    return reading;
  }

  /** The part stays for the next reader, and no descriptor is open between reads. */
  close(): void {}

  private async readAlone(target: Uint8Array, position: number): Promise<number> {
    const { disk, bytes, path, fetch } = this.options;
    if (position < this.start || position + target.length > this.end) {
      const end = Math.min(bytes, position + Math.max(PART_BYTES, target.length));
      this.start = this.end = Math.max(0, position - BEHIND_BYTES);
      await fetch(this.start, end);
      this.end = end;
    }
    const file = disk.open(path, 'read');
    try {
      return file.readSync(target, position - this.start);
    } finally {
      file.close();
    }
  }
}
