/**
 * A bounded sequence of records in two files. Each line of `NAME.jsonl` is one record as JSON. When that file is full,
 * it replaces `NAME.old.jsonl`. A line that is not a valid record, such as a torn one, is skipped.
 *
 * A record is written before `append` returns, so it survives the end of the process. It is not synced, because that
 * would compete with the WAL.
 */

import { join } from 'node:path';
import { DiskError, type DiskFile, type Env, tickEnd } from '../../env/env.ts';
import { textOf, utf8 } from '../../util/bytes.ts';

const LINE_FEED = 10;

/** A reader lets clients run after this many lines, which take about half a millisecond. */
const LINES_PER_TICK = 400;

export interface RingOptions<T> {
  readonly env: Pick<Env, 'disk' | 'timers'>;
  readonly directory: string;
  readonly name: string;
  /** The size at which a file is full. While the disk refuses writes, about as much waits in memory. */
  readonly fileBytes: number;
  isRecord(value: unknown): value is T;
}

export class RecordRing<T> {
  private readonly options: RingOptions<T>;
  private readonly path: string;
  private readonly oldPath: string;
  private unwritten = '';
  private isRefused = false;

  constructor(options: RingOptions<T>) {
    this.options = options;
    this.path = join(options.directory, `${options.name}.jsonl`);
    this.oldPath = join(options.directory, `${options.name}.old.jsonl`);
  }

  /** The bytes that wait in memory because the disk refuses them. */
  get unwrittenBytes(): number {
    return this.isRefused ? Buffer.byteLength(this.unwritten) : 0;
  }

  append(record: T): void {
    this.hold(record);
    this.flush();
  }

  /** Adds a record that waits in memory until the next one is written. */
  hold(record: T): void {
    this.unwritten += `${JSON.stringify(record)}\n`;
    const excess = this.unwritten.length - this.options.fileBytes;
    if (excess > 0) this.unwritten = this.unwritten.slice(this.unwritten.indexOf('\n', excess - 1) + 1);
  }

  /** Writes the records that wait in memory, if the disk takes them. */
  flush(): void {
    if (this.unwritten === '') return;
    const { env, directory, fileBytes } = this.options;
    const { disk } = env;
    try {
      const isNew = !disk.exists(this.path);
      if (isNew) disk.makeDirectory(directory);
      const size = appendAndClose(disk.open(this.path, isNew ? 'create' : 'write'), this.unwritten);
      this.unwritten = '';
      this.isRefused = false;
      if (size >= fileBytes) disk.rename(this.path, this.oldPath);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.isRefused = true;
    }
  }

  /** Returns the records as of this call, oldest first. Rejects with a `DiskError`. */
  async read(): Promise<T[]> {
    const records: T[] = [];
    for (const [i, line] of (await this.text()).split('\n').entries()) {
      const value = parsed(line);
      if (this.options.isRecord(value)) records.push(value);
      if ((i + 1) % LINES_PER_TICK === 0) await tickEnd(this.options.env.timers);
    }
    return records;
  }

  private async text(): Promise<string> {
    const { unwritten, options } = this;
    const { disk } = options.env;
    const files: DiskFile[] = [];
    try {
      // Both files are opened and measured in one tick, so that a rotation cannot hide or repeat a record.
      for (const path of [this.oldPath, this.path]) if (disk.exists(path)) files.push(disk.open(path, 'read'));
      const texts: string[] = [];
      for (const { file, size } of files.map((each) => ({ file: each, size: each.size() }))) {
        const bytes = new Uint8Array(Math.min(size, 2 * options.fileBytes));
        texts.push(textOf(bytes.subarray(0, await file.read(bytes, size - bytes.length))));
      }
      return [...texts, unwritten].join('\n');
    } finally {
      for (const file of files) file.close();
    }
  }
}

/** Returns the new size of the file. */
function appendAndClose(file: DiskFile, lines: string): number {
  let size: number | undefined;
  try {
    size = file.size();
    const last = Uint8Array.of(LINE_FEED);
    if (size > 0) file.readSync(last, size - 1);
    const bytes = utf8(last[0] === LINE_FEED ? lines : `\n${lines}`);
    file.writeSync(bytes, size);
    return size + bytes.length;
  } catch (error) {
    // The next attempt would repeat the lines that did fit.
    if (size !== undefined && error instanceof DiskError) file.truncate(size);
    throw error;
  } finally {
    file.close();
  }
}

function parsed(line: string): unknown {
  try {
    return line === '' ? undefined : JSON.parse(line);
  } catch {
    return undefined;
  }
}
