/**
 * The catalog in the target, as the archiver replaces it. Each write is conditional on the one before, so a request
 * that arrives late cannot take the archive back, and an archiver that was replaced cannot overwrite its successor.
 */

import type { Random } from '../../env/env.ts';
import { DamagedFile } from '../backup/place.ts';
import { type ArchiveFiles, SETTINGS, type TaggedCatalog } from './archive-files.ts';
import { type Catalog, newCatalog } from './catalog.ts';

/** Another archiver has written the catalog. */
export class CatalogChanged extends Error {
  /** Whether this one has committed nothing yet, and so may begin again from that catalog. */
  readonly mayReopen: boolean;

  constructor(target: string, mayReopen: boolean) {
    super(`another archiver has taken over the archive in ${target}`);
    this.mayReopen = mayReopen;
  }
}

export class StoredCatalog {
  private readonly files: ArchiveFiles;
  private last: TaggedCatalog;
  private hasWritten = false;

  static async open(files: ArchiveFiles, random: Random): Promise<StoredCatalog> {
    const found = await files.readTaggedCatalog();
    if (found !== undefined) return new StoredCatalog(files, found);
    if ((await files.place.names(SETTINGS)).size > 0)
      throw new Error(`the catalog of the archive in ${files.place.name} is missing: put it back, or use a new target`);
    // No node may learn a number that a crash could lose.
    const catalog = newCatalog(Buffer.from(random.bytes(6)).readUIntBE(0, 6));
    const tag = await files.writeCatalog(catalog, undefined);
    if (tag === undefined) throw new CatalogChanged(files.place.name, true);
    return new StoredCatalog(files, { catalog, tag });
  }

  private constructor(files: ArchiveFiles, last: TaggedCatalog) {
    this.files = files;
    this.last = last;
  }

  get catalog(): Catalog {
    return this.last.catalog;
  }

  /** Rejects with `CatalogChanged`, or with an error after which it may be called again. */
  async replace(catalog: Catalog, print: (line: string) => void): Promise<void> {
    let tag = await this.files.writeCatalog(catalog, this.last.tag);
    if (tag === undefined) {
      const found = await this.files.readTaggedCatalog().catch((error: unknown) => {
        if (error instanceof DamagedFile) return { catalog: undefined, tag: error.tag };
        throw error;
      });
      if (found?.catalog === undefined) print('the catalog of the archive is missing or damaged; writing it again');
      else if (!this.supersedes(catalog, found.catalog))
        throw new CatalogChanged(this.files.place.name, !this.hasWritten);
      tag = await this.files.writeCatalog(catalog, found?.tag);
    }
    if (tag === undefined) throw new Error('another request has changed the catalog in the meantime');
    this.last = { catalog, tag };
    this.hasWritten = true;
  }

  /** Rejects unless the target returns the last catalog that it has acknowledged, or a later one. */
  async readBack(): Promise<void> {
    const { id, nextSegment, newestCut } = this.catalog;
    const found = await this.files.readCatalog();
    if (found?.id !== id || found.nextSegment < nextSegment || found.newestCut < newestCut)
      throw new Error('the target does not return the catalog that was written last');
  }

  /** Whether `found` comes from a write whose reply was lost, or is an older copy that was put back. */
  private supersedes(own: Catalog, found: Catalog): boolean {
    if (found.writers.at(-1)?.name === own.writers.at(-1)?.name) return true;
    return this.hasWritten && found.id === own.id && found.newestCut < this.catalog.newestCut;
  }
}
