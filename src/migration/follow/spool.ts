/**
 * Keeps what a source has sent in files until it is applied: a source drops a replica that reads too slowly.
 *
 * Invariant: the files hold the bytes from `read` to `written`, without a gap.
 */

import { join } from 'node:path';
import type { Disk, DiskFile } from '../../env/env.ts';

/** Length of a file; the space is given back in such pieces. */
const SEGMENT_BYTES = 64 * 2 ** 20;

interface Segment {
  readonly file: DiskFile;
  readonly start: number;
  bytes: number;
}

export class Spool {
  /** Bytes that came in, and bytes that were taken, since it was made. */
  written = 0;
  read = 0;
  private readonly disk: Disk;
  private readonly directory: string;
  private readonly name: string;
  private segments: Segment[] = [];
  private count = 0;

  constructor(disk: Disk, directory: string, name: string) {
    this.disk = disk;
    this.directory = directory;
    this.name = name;
  }

  /** The bytes are in the file when it returns. Throws `DiskError`. */
  append(bytes: Uint8Array): void {
    let segment = this.segments.at(-1);
    if (segment === undefined || segment.bytes >= SEGMENT_BYTES) {
      const path = join(this.directory, `${this.name}-${++this.count}.spool`);
      if (this.disk.exists(path)) this.disk.unlink(path);
      segment = { file: this.disk.open(path, 'create'), start: this.written, bytes: 0 };
      this.segments.push(segment);
    }
    segment.file.writeSync(bytes, segment.bytes);
    segment.bytes += bytes.length;
    this.written += bytes.length;
  }

  /** Fills `target` with what comes next, as far as it is there. */
  take(target: Uint8Array): number {
    const [segment] = this.segments;
    if (segment === undefined) return 0;
    const at = this.read - segment.start;
    const length = segment.file.readSync(target.subarray(0, Math.min(target.length, segment.bytes - at)), at);
    this.read += length;
    if (at + length === segment.bytes && segment.bytes >= SEGMENT_BYTES) {
      this.drop(segment);
      this.segments.shift();
    }
    return length;
  }

  close(): void {
    for (const segment of this.segments) this.drop(segment);
    this.segments = [];
    this.read = this.written;
  }

  private drop({ file }: Segment): void {
    file.close();
    this.disk.unlink(file.path);
  }
}
