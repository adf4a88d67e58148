/** Reads the catalog for `list`, `verify` and `restore`, which must not rely on the archiver's last check. */

import { type ArchiveFiles, SETTINGS } from './archive-files.ts';
import { type Catalog, settingsNamesOf } from './catalog.ts';
import { KnownSettings } from './known-settings.ts';
import { applyLosses, findLosses } from './losses.ts';

/** A reader without a pin may mistake pruned files for lost ones. It then looks again, up to this often. */
const MAX_LOOKS = 5;

export interface CheckedCatalog {
  /** Its windows need only files that exist. */
  readonly catalog: Catalog;
  readonly lost: ReadonlySet<string>;
}

/** Rejects with an error for the operator. */
export async function checkedCatalog(files: ArchiveFiles): Promise<CheckedCatalog> {
  for (let looks = 1; ; looks++) {
    const catalog = await files.readCatalog();
    if (catalog === undefined)
      throw new Error(`there is no archive in ${files.place.name}: --at needs kvorum backup --continuous`);
    const checking = check(files, catalog);
    const isWhole = await checking.then(
      ({ lost }) => lost.size === 0,
      () => false,
    );
    if (isWhole || looks === MAX_LOOKS || (await files.readCatalog())?.horizon === catalog.horizon) return checking;
  }
}

async function check(files: ArchiveFiles, catalog: Catalog): Promise<CheckedCatalog> {
  const losses = await findLosses(files, catalog);
  const present = await files.place.names(SETTINGS);
  const lostSettings = [...settingsNamesOf(catalog)].filter((name) => !present.has(name));
  const lost = new Set([...losses.files, ...lostSettings.map((name) => `${SETTINGS}/${name}`)]);
  // Every epoch has its settings, so they are read only if the stored windows may be wrong.
  if (lost.size > 0 || catalog.check.lostFiles > 0) {
    const settings = new KnownSettings(files);
    await settings.compare(catalog);
    applyLosses(catalog, losses);
    settings.setWindows(catalog);
  }
  return { catalog, lost };
}
