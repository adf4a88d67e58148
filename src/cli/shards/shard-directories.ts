/** Checks and deletes the data directories of a machine's shards (tools/stored-shards.ts). */

import { join, resolve } from 'node:path';
import type { Config } from '../../config/config.ts';
import { type Disk, removeTree } from '../../env/env.ts';
import { stateOfFolder } from '../../node/folder-node.ts';
import { shardDirectory, shardsDirectory, storedShards } from '../../tools/stored-shards.ts';

/** The name of a directory while it is being deleted. */
const DISCARDED = 'discarded';

/** Returns why the machine must not start on its directory, or undefined if it may. */
export function whyUnusable(disk: Disk, config: Config): string | undefined {
  const directory = resolve(config.get('dir'));
  const stored = storedShards(disk, directory);
  const last = stored.at(-1);
  if (last === undefined) return undefined;
  // Moving all data into one process is too much work to follow from a forgotten flag.
  if (!config.source.directives.some(({ name }) => name === 'shards')) {
    return `${directory} holds the data of ${last + 1} shards: start with --shards ${last + 1}, or with --shards 1 to merge them`;
  }
  const hasData = (path: string): boolean => stateOfFolder(disk, path) === 'data';
  if (hasData(directory) || !stored.some((index) => hasData(shardDirectory(directory, index)))) return undefined;
  return `${directory} holds the data of other shards, but not that of the first: put its files back, or use an empty dir`;
}

/** Deletes the directory of a shard. It is renamed first, so that a crash cannot leave half of a store. */
export function discardShard(disk: Disk, directory: string, index: number): void {
  const parent = shardsDirectory(directory);
  const discarded = join(parent, DISCARDED);
  removeTree(disk, discarded);
  disk.rename(shardDirectory(directory, index), discarded);
  disk.syncDirectory(parent);
  removeTree(disk, discarded);
}
