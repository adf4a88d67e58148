/**
 * Reads from the files of tables. It limits the number of open files, by closing the least recently used one, and the
 * number of reads that the device has been asked for.
 */

import type { Disk, LookupFile } from '../../env/env.ts';
import { tablePath } from './format.ts';
import type { Table } from './reader.ts';

/** Enough to keep an SSD busy. With many more, its queue would fill up, and starting a read would block the event loop. */
export const MAX_DEVICE_READS = 128;

/** Even without the device a read takes time, so the event loop neither copies nor prefetches more than this at once. */
export const MAX_BYTES_NOW = 64 * 1024;

export class OpenFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #limit: number;
  /** In the order of their last use, once half of the allowed files are open. */
  readonly #files = new Map<Table, LookupFile>();
  #reading = 0;
  /** The numbers of the reads that the device has been asked for, oldest first. */
  readonly #atDevice = new Set<number>();
  #lastRead = 0;
  /** Reads that wait until another one has ended, oldest first. */
  readonly #waiting = new Set<() => void>();

  constructor(disk: Disk, directory: string, limit: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#limit = limit;
  }

  get count(): number {
    return this.#files.size;
  }

  get oldestRead(): number | undefined {
    return this.#atDevice.size === 0 ? undefined : this.#atDevice.values().next().value;
  }

  offersReadCached(table: Table): boolean {
    return this.#files.get(table)?.readCached !== undefined;
  }

  /** As `DiskFile.readCached`. It does not open the file, since the inode may have to be read from the device. */
  readCached(table: Table, target: Uint8Array, position: number, startsRead: boolean): boolean {
    return this.#openNow(table)?.readCached?.(target, position, startsRead) === true;
  }

  /** Does nothing unless the file is open. */
  prefetch(table: Table, position: number, length: number): void {
    this.#files.get(table)?.prefetch?.(position, length);
  }

  async read(table: Table, target: Uint8Array, position: number): Promise<number> {
    if (this.#reading < MAX_DEVICE_READS) this.#reading++;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    const number = ++this.#lastRead;
    this.#atDevice.add(number);
    try {
      const file = this.#openNow(table);
      if (file === undefined) return await this.#openAndRead(table, target, position);
      // The device then works on all of these reads at once, although only four threads of libuv wait for them.
      if (target.length <= MAX_BYTES_NOW) file.prefetch?.(position, target.length);
      return await file.read(target, position);
    } finally {
      this.#atDevice.delete(number);
      // The next read takes over the place of this one.
      const [next] = this.#waiting;
      if (next === undefined) this.#reading--;
      else if (this.#waiting.delete(next)) next();
    }
  }

  async #openAndRead(table: Table, target: Uint8Array, position: number): Promise<number> {
    const file = await (this.#disk.openForLookups?.(this.#path(table)) as Promise<LookupFile>);
    const reading = file.read(target, position);
    // Another read may have opened the file meanwhile. A file is closed only when its reads have ended.
    if (table.isForgotten || this.#files.has(table)) file.close();
    else this.#add(table, file);
    return await reading;
  }

  close(table: Table): void {
    this.#files.get(table)?.close();
    this.#files.delete(table);
  }

  /** Returns the file if it is open, or if the disk has no asynchronous way to open it. */
  #openNow(table: Table): LookupFile | undefined {
    let file = this.#files.get(table);
    // Their order matters only once there are many.
    if (file !== undefined && this.#files.size <= this.#limit >> 1) return file;
    if (file === undefined && this.#disk.openForLookups !== undefined) return undefined;
    file ??= this.#disk.open(this.#path(table), 'read');
    this.#files.delete(table);
    this.#add(table, file);
    return file;
  }

  #add(table: Table, file: LookupFile): void {
    this.#files.set(table, file);
    if (this.#files.size > this.#limit) this.close(this.#files.keys().next().value as Table);
  }

  #path({ meta }: Table): string {
    return tablePath(this.#directory, meta.number);
  }
}
