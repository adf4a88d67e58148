/**
 * Writes the data of a directory (of a stopped server, a checkpoint or a backup) into an RDB file. A linked copy is
 * opened for it: the directory stays as it is, and a member of a cluster does not look for the others.
 */

import { dirname, join } from 'node:path';
import { removeTree } from '../env/env.ts';
import { WritePace } from '../run/write-pace.ts';
import { REDIS_VERSION } from '../run/server-state.ts';
import { copyStore } from '../tools/copy-store.ts';
import { noProgress } from '../tools/progress.ts';
import { exportNode, type ExportOptions, type Exported } from '../transfer/file-export.ts';
import { type FolderParts, openFolder } from './folder-node.ts';

export function aboutFile(nowMs: number, version: string): ReadonlyMap<string, string> {
  return new Map([
    ['redis-ver', REDIS_VERSION],
    ['redis-bits', '64'],
    ['ctime', String(Math.floor(nowMs / 1000))],
    ['kvorum-ver', version],
  ]);
}

/** The file appears whole, in place of an older one, or not at all. Rejects with an error for the operator. */
export async function exportFolder(
  parts: FolderParts,
  directory: string,
  options: Omit<ExportOptions, 'disk'>,
): Promise<Exported> {
  const { disk, random, timers } = parts.env;
  const mark = Buffer.from(random.bytes(4)).toString('hex');
  const half = join(dirname(options.path), `temp-${mark}.rdb`);
  const scratch = await linkedCopy(parts, directory, [dirname(options.path), directory], `export-${mark}`);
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
    return exported;
  } finally {
    removeTree(disk, scratch);
    if (disk.exists(half)) disk.unlink(half);
  }
}

/**
 * The path of the copy, in the first of these directories that can have it: hard links need the same file system. In a
 * checkpoint it would be in the way of whoever removes that, if this process is killed.
 */
async function linkedCopy(
  { env: { disk }, openManifest }: FolderParts,
  source: string,
  parents: readonly string[],
  name: string,
): Promise<string> {
  const copying = { disk, openManifest, print: () => {}, progress: noProgress };
  let failure: unknown;
  for (const parent of parents) {
    const target = join(parent, name);
    try {
      disk.makeDirectory(target);
      await copyStore({ parts: copying, source, target, link: true });
      return target;
    } catch (error) {
      removeTree(disk, target);
      failure ??= error;
    }
  }
  throw failure;
}
