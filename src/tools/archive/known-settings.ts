/** The files of settings that a process has seen. It keeps their bytes, and so can store a lost one again. */

import { createHash } from 'node:crypto';
import { type ArchiveFiles, ifDamaged, SETTINGS } from './archive-files.ts';
import { type Catalog, settingsNamesOf } from './catalog.ts';
import { type Placement, placementOf, windowsOf } from './coverage.ts';

export class KnownSettings {
  readonly placements = new Map<string, Placement>();
  private readonly files: ArchiveFiles;
  private readonly contents = new Map<string, Uint8Array>();
  /** Those that the next commit must store. */
  private readonly unstored = new Set<string>();

  constructor(files: ArchiveFiles) {
    this.files = files;
  }

  /** Returns the name of their file. */
  add(bytes: Uint8Array): string {
    const name = createHash('sha256').update(bytes).digest('hex').slice(0, 20);
    if (!this.contents.has(name)) {
      // The copy lets go of the page of the WAL.
      this.remember(name, new Uint8Array(bytes));
      this.unstored.add(name);
    }
    return name;
  }

  /** Returns the files to store, by name. */
  takeUnstored(): Map<string, Uint8Array> {
    const unstored = [...this.contents].filter(([name]) => this.unstored.delete(name));
    return new Map(unstored.map(([name, bytes]) => [`${SETTINGS}/${name}`, bytes]));
  }

  /** Reads those of the catalog that are unknown here. Returns the known ones that the target has lost. */
  async compare(catalog: Catalog): Promise<string[]> {
    const stored = [...this.contents.keys()].filter((name) => !this.unstored.has(name));
    const present = await this.files.place.names(SETTINGS);
    for (const name of settingsNamesOf(catalog)) {
      if (this.contents.has(name) || !present.has(name)) continue;
      const bytes = await this.files.read(`${SETTINGS}/${name}`).catch(ifDamaged);
      if (bytes !== undefined) this.remember(name, bytes);
    }
    const lost = stored.filter((name) => !present.has(name));
    for (const name of lost) this.unstored.add(name);
    return lost;
  }

  keepOnly(used: ReadonlySet<string>): void {
    for (const name of this.contents.keys())
      if (!used.has(name)) for (const each of [this.contents, this.placements, this.unstored]) each.delete(name);
  }

  /** Brings what the catalog says about restorable cuts up to date. */
  setWindows(catalog: Catalog): void {
    catalog.lostSettings = [...settingsNamesOf(catalog)].filter((name) => !this.contents.has(name));
    catalog.windows = windowsOf(catalog, this.placements);
    catalog.newestCut = Math.max(catalog.newestCut, catalog.windows.at(-1)?.to ?? 0);
  }

  private remember(name: string, bytes: Uint8Array): void {
    this.contents.set(name, bytes);
    this.placements.set(name, placementOf(bytes));
  }
}
