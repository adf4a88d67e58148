/** The files of tables that are open for reading. Beyond a limit, the least recently used one is closed. */

import type { Disk, DiskFile } from '../../env/env.ts';
import { tablePath } from './format.ts';
import type { Table } from './reader.ts';

export class OpenFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #limit: number;
  /** In the order of their last use, once half of the allowed files are open. */
  readonly #files = new Map<Table, DiskFile>();

  constructor(disk: Disk, directory: string, limit: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#limit = limit;
  }

  get count(): number {
    return this.#files.size;
  }

  /** Fills `target` if that needs no device. Opening a file may need one, since its inode must be read. */
  readCached(table: Table, target: Uint8Array, position: number): boolean {
    return this.#openNow(table)?.readCached?.(target, position) === true;
  }

  async read(table: Table, target: Uint8Array, position: number): Promise<number> {
    const open = this.#openNow(table);
    if (open !== undefined) return await open.read(target, position);
    const file = await (this.#disk.openForLookups?.(this.#path(table)) as Promise<DiskFile>);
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
  #openNow(table: Table): DiskFile | undefined {
    let file = this.#files.get(table);
    // Their order matters only once there are many.
    if (file !== undefined && this.#files.size <= this.#limit >> 1) return file;
    if (file === undefined && this.#disk.openForLookups !== undefined) return undefined;
    file ??= this.#disk.open(this.#path(table), 'read');
    this.#files.delete(table);
    this.#add(table, file);
    return file;
  }

  #add(table: Table, file: DiskFile): void {
    this.#files.set(table, file);
    if (this.#files.size > this.#limit) this.close(this.#files.keys().next().value as Table);
  }

  #path({ meta }: Table): string {
    return tablePath(this.#directory, meta.number);
  }
}
