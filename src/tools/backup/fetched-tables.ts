/**
 * The SSTables of a backup, as stores that fetch each file when it is first read. A restore goes through the slots in
 * order, so it needs local space only for the tables around its position, and for a part of each blob file.
 */

import type { Disk, LookupFile, Timers } from '../../env/env.ts';
import { TableStore } from '../../engine/table-store.ts';
import { slotOfHead } from '../../keyspace/rows/row-key.ts';
import { must } from '../../util/assert.ts';
import { type ListedNode, type ListedTable, placedOf } from './backup-list.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { TableFiles } from './table-files.ts';
import { FetchedBlobFile } from './fetched-blob-file.ts';

export class FetchedTables {
  private readonly env: { readonly disk: Disk; readonly timers: Timers };
  private readonly place: BackupPlace;
  private readonly directory: string;
  private readonly paths = new Map<ListedTable, Promise<string>>();
  private readonly blobFiles = new Map<ListedTable, FetchedBlobFile>();

  /** `directory` exists, and takes the files that have to be copied. */
  constructor(env: { readonly disk: Disk; readonly timers: Timers }, place: BackupPlace, directory: string) {
    this.env = env;
    this.place = place;
    this.directory = directory;
  }

  /** The caller closes the store. */
  storeOf({ tables }: ListedNode, cacheBytes: number): TableStore {
    const { disk, timers } = this.env;
    const files = new TableFiles(disk);
    const byFile = new Map(tables.map((table) => [table.file, table]));
    const placed = tables.map((listed) => {
      const each = placedOf(listed);
      files.add(each.table.number, listed.file);
      return each;
    });
    const openForLookups = async (path: string): Promise<LookupFile> => {
      const listed = must(byFile.get(files.pathOf(path)), 'a store opens only its tables');
      return this.blobFiles.get(listed) ?? this.openInParts(listed) ?? disk.open(await this.fetch(listed), 'read');
    };
    const fetching = Object.assign(files, { openForLookups });
    return new TableStore({ disk: fetching, directory: files.directory, timers, placed, cacheBytes });
  }

  /** Deletes the copies of the tables that end before this slot. Requires: no store is open. */
  async dropBefore(slot: number): Promise<void> {
    for (const [listed, fetched] of this.paths) {
      const { isBlobFile, upper } = placedOf(listed).table;
      if (isBlobFile || slotOfHead(upper) >= slot) continue;
      this.paths.delete(listed);
      if ((await fetched) === this.copyOf(listed)) this.env.disk.unlink(this.copyOf(listed));
    }
  }

  /** Returns undefined unless this is a blob file that has to be copied. */
  private openInParts(listed: ListedTable): FetchedBlobFile | undefined {
    const fetchPart = this.place.fetchPart?.bind(this.place);
    if (fetchPart === undefined || !placedOf(listed).table.isBlobFile) return undefined;
    const path = this.copyOf(listed);
    const fetch = (start: number, end: number): Promise<void> =>
      fetchPart(`${TABLES}/${listed.file}`, path, { start, end });
    const file = new FetchedBlobFile({ disk: this.env.disk, bytes: listed.bytes, path, fetch });
    this.blobFiles.set(listed, file);
    return file;
  }

  private fetch(listed: ListedTable): Promise<string> {
    if (listed.isLocal === true) return Promise.resolve(listed.file);
    let path = this.paths.get(listed);
    if (path === undefined)
      this.paths.set(listed, (path = this.place.fetch(`${TABLES}/${listed.file}`, this.copyOf(listed))));
    return path;
  }

  private copyOf({ file }: ListedTable): string {
    return `${this.directory}/${file}`;
  }
}
