/**
 * A checkpoint: a directory with hard links to all tables and a manifest of its own, which opens as a store. It has
 * only those named values that are passed in, since a store opened from a copy has another identity.
 *
 * Requires: the version is retained until this resolves, so that no table is unlinked meanwhile. A failed checkpoint
 * leaves a directory without a complete manifest, which does not open as a store.
 */

import { tickEnd, type Disk, type Timers } from '../env/env.ts';
import type { ManifestState, ManifestStore } from './manifest/manifest.ts';
import { tablePath } from './table/format.ts';
import type { Version } from './manifest/version.ts';

/** Links made in one tick; each may take the file system some 50 microseconds. */
const LINKS_A_TICK = 32;

/** A larger edit of the manifest would hold up the event loop. */
const TABLES_PER_EDIT = 128;

export type CheckpointOptions = {
  readonly disk: Disk;
  readonly timers: Timers;
  readonly directory: string;
  /** Created if missing; must not contain a store. */
  readonly target: string;
  readonly version: Version;
  readonly state: Pick<ManifestState, 'nextFileNumber' | 'oldestWal' | 'flushedSequence'>;
  readonly values: ReadonlyMap<string, Uint8Array>;
  readonly openManifest: (directory: string) => ManifestStore | Promise<ManifestStore>;
};

export async function writeCheckpoint(options: CheckpointOptions): Promise<void> {
  const { disk, timers, directory, target, version, state } = options;
  disk.makeDirectory(target);
  const placed = version.placed();
  for (const [i, { table }] of placed.entries()) {
    if (i % LINKS_A_TICK === LINKS_A_TICK - 1) await tickEnd(timers);
    disk.link(tablePath(directory, table.number), tablePath(target, table.number));
  }
  disk.syncDirectory(target);
  const manifest = await options.openManifest(target);
  try {
    for (const [name, value] of options.values) await manifest.setValue(name, value);
    while (placed.length > TABLES_PER_EDIT)
      await manifest.commit({ added: placed.splice(-TABLES_PER_EDIT), removed: [] });
    // The manifest counts as empty until this last edit has given it an oldest WAL.
    await manifest.commit({ added: placed, removed: [], ...state });
  } finally {
    await manifest.close();
  }
  disk.syncDirectory(target);
}
