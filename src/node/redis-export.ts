/**
 * Exports the data of a directory (of a stopped server, a checkpoint or a backup) to an RDB file. The export opens a
 * hard-linked copy, so the directory stays unchanged and a cluster member does not contact its peers.
 */

import { dirname, join } from 'node:path';
import { removeTree } from '../env/env.ts';
import { WritePace } from '../dispatch/write-pace.ts';
import { REDIS_VERSION } from '../config/option-table.ts';
import { copyStore } from '../tools/copy-store.ts';
import { noProgress } from '../tools/progress.ts';
import { exportNode, type ExportOptions, type Exported } from '../migration/file-export.ts';
import { eachLocalRow, type LocalRow } from '../migration/local-rows.ts';
import { type FolderParts, openFolder } from './folder-node.ts';

export function aboutFile(nowMs: number, version: string): ReadonlyMap<string, string> {
  return new Map([
    ['redis-ver', REDIS_VERSION],
    ['redis-bits', '64'],
    ['ctime', String(Math.floor(nowMs / 1000))],
    ['kvorum-ver', version],
  ]);
}

/** Writes the file atomically, replacing any older one. Rejects with an error for the operator. */
export async function exportFolder(
  parts: FolderParts,
  directory: string,
  options: Omit<ExportOptions, 'disk'>,
): Promise<Exported> {
  const { disk, random, timers } = parts.env;
  const mark = Buffer.from(random.bytes(4)).toString('hex');
  const half = join(dirname(options.path), `temp-${mark}.rdb`);
  const { scratch, isPartial } = await linkedCopy(
    parts,
    directory,
    [dirname(options.path), directory],
    `export-${mark}`,
  );
  try {
    const node = await openFolder(parts, scratch);
    let exported: Exported;
    try {
      const pace = new WritePace(node.server.keyspace.store, timers);
      exported = await exportNode(node.server, pace, { ...options, disk, path: half });
    } finally {
      await node.close();
    }
    disk.rename(half, options.path);
    disk.syncDirectory(dirname(options.path));
    if (!isPartial || options.acceptsPart) return exported;
    options.tell(
      `${directory} has only a part of its cluster's keys: use kvorum export --server, or accept that with --partial`,
    );
    return { ...exported, notWhole: exported.notWhole + 1 };
  } finally {
    removeTree(disk, scratch);
    if (disk.exists(half)) disk.unlink(half);
  }
}

/** Calls `take` for each key of a temporary directory, which it opens in place. */
export async function eachFolderRow(
  parts: FolderParts,
  directory: string,
  take: (row: LocalRow) => Promise<void>,
): Promise<void> {
  const node = await openFolder(parts, directory);
  try {
    await eachLocalRow(node.server, new WritePace(node.server.keyspace.store, parts.env.timers), take);
  } finally {
    await node.close();
  }
}

/**
 * Makes the hard-linked copy in the first of `parents` that is on the same file system, and returns its path. The
 * source directory is the last choice: if this process were killed, the copy would hinder removing a checkpoint.
 */
async function linkedCopy(
  { env: { disk }, openManifest }: FolderParts,
  source: string,
  parents: readonly string[],
  name: string,
): Promise<{ scratch: string; isPartial: boolean }> {
  const copying = { disk, openManifest, print: () => {}, progress: noProgress };
  let failure: unknown;
  for (const parent of parents) {
    const target = join(parent, name);
    try {
      disk.makeDirectory(target);
      const { isPartial } = await copyStore({ parts: copying, source, target, link: true });
      return { scratch: target, isPartial };
    } catch (error) {
      removeTree(disk, target);
      failure ??= error;
    }
  }
  throw failure;
}
