/**
 * Removes the files that pruning has taken out of the catalog. The next pruning removes whatever one sweep leaves.
 *
 * ```
 * the pruned catalog is stored ─► the readers that were there have ended ─► segments ─► bases, SSTables and settings
 * ```
 *
 * Later readers know only the pruned catalog, so a chain of overlapping restores cannot hold up the removal.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { messageOf, sleep } from '../../env/env.ts';
import { TABLES } from '../backup/place.ts';
import { ARCHIVE_SUBJECT, type Readers } from '../backup/readers.ts';
import { type ArchiveFiles, BASES, LOG, SETTINGS } from './archive-files.ts';
import type { ArchiverParts } from './archiver-parts.ts';
import { type Catalog, firstSegmentOf } from './catalog.ts';

const READERS_POLL_MS = 1_000;

export class Sweeper {
  /** A new base reuses SSTables, so it must wait until this has resolved. */
  tablesRemoved: Promise<void> = Promise.resolve();
  /** Set from a pruning until its segments are gone. The catalog must not be pruned again meanwhile. */
  sweeping: Promise<void> | undefined = undefined;
  /** Whether `finish` is due. */
  isUnfinished = false;
  private readonly parts: ArchiverParts;
  private readonly files: ArchiveFiles;
  private readonly readers: Readers;
  private readonly life = new Lifetime();

  constructor(parts: ArchiverParts, files: ArchiveFiles, readers: Readers) {
    this.parts = parts;
    this.files = files;
    this.readers = readers;
  }

  /** A day has many segments, so this runs beside the rounds. */
  begin(stored: Catalog): void {
    const first = firstSegmentOf(stored);
    this.sweeping = this.reporting(async () => {
      await this.outlastReaders();
      await this.removeFrom(LOG, (name) => Number.parseInt(name, 10) < first);
      await this.tablesRemoved;
      this.isUnfinished = true;
    }).finally(() => (this.sweeping = undefined));
  }

  /**
   * Removes all bases and settings but these. Requires: no base is being copied. A node may return to earlier settings,
   * so none may be stored until this has resolved.
   */
  finish(lists: readonly string[], settings: ReadonlySet<string>): Promise<void> {
    this.isUnfinished = false;
    this.tablesRemoved = this.reporting(async () => {
      await this.removeFrom(BASES, (name) => !lists.includes(name));
      const used = new Set<string>();
      for (const list of lists) for (const { file } of await this.files.readTables(list)) used.add(file);
      await this.removeFrom(TABLES, (name) => !used.has(name));
    });
    return this.reporting(() => this.removeFrom(SETTINGS, (name) => !settings.has(name)));
  }

  async close(): Promise<void> {
    this.life.end();
    await Promise.all([this.sweeping, this.tablesRemoved]);
  }

  private async outlastReaders(): Promise<void> {
    const present = async (): Promise<string[]> =>
      (await this.readers.pins()).filter(({ subject }) => subject === ARCHIVE_SUBJECT).map(({ reader }) => reader);
    const awaited = await present();
    if (awaited.length === 0) return;
    this.parts.print('old files stay until a running restore or verification has ended');
    do await sleep(this.parts.env.timers, READERS_POLL_MS);
    while (!this.life.isOver && (await present()).some((reader) => awaited.includes(reader)));
  }

  private async removeFrom(directory: string, isUnused: (name: string) => boolean): Promise<void> {
    const { place } = this.files;
    for (const name of this.life.isOver ? [] : await place.names(directory))
      if (isUnused(name) && !this.life.isOver) await place.remove(`${directory}/${name}`);
  }

  private reporting(remove: () => Promise<void>): Promise<void> {
    return remove().catch((error: unknown) => this.parts.print(`failed to remove old files: ${messageOf(error)}`));
  }
}
