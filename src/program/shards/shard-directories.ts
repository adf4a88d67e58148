/**
 * The data directories of a machine's shards. The first shard uses `dir` itself, so the directory of a single process, a
 * restored backup or Redis's files become a first shard as they are. The others use `dir/shards/1` and so on.
 */

import { join, resolve } from 'node:path';
import type { Config } from '../../config/config.ts';
import { type Disk, removeTree } from '../../env/env.ts';
import { stateOfFolder } from '../../node/folder-node.ts';
import { shardsDirectory } from './shard-config.ts';

/** The name of a directory while it is being deleted. */
const DISCARDED = 'discarded';

/** Returns the indexes of the shards after the first that have a directory, in ascending order. */
export function storedShards(disk: Disk, config: Config): number[] {
  const directory = shardsDirectory(config);
  const names = disk.exists(directory) ? disk.list(directory) : [];
  return names
    .filter((name) => /^[1-9]\d{0,2}$/.test(name))
    .map(Number)
    .sort((a, b) => a - b);
}

/** Returns why the machine must not start on its directory, or undefined if it may. */
export function whyUnusable(disk: Disk, config: Config): string | undefined {
  const directory = resolve(config.get('dir'));
  const stored = storedShards(disk, config);
  const last = stored.at(-1);
  if (last === undefined) return undefined;
  // Moving all data into one process is too much work to follow from a forgotten flag.
  if (!config.source.directives.some(({ name }) => name === 'shards')) {
    return `${directory} holds the data of ${last + 1} shards: start with --shards ${last + 1}, or with --shards 1 to merge them`;
  }
  const hasData = (path: string): boolean => stateOfFolder(disk, path) === 'data';
  if (hasData(directory) || !stored.some((index) => hasData(join(shardsDirectory(config), String(index)))))
    return undefined;
  return `${directory} holds the data of other shards, but not that of the first: put its files back, or use an empty dir`;
}

/** Deletes the directory of a shard. It is renamed first, so that a crash cannot leave half of a store. */
export function discardShard(disk: Disk, config: Config, index: number): void {
  const parent = shardsDirectory(config);
  const discarded = join(parent, DISCARDED);
  removeTree(disk, discarded);
  disk.rename(join(parent, String(index)), discarded);
  disk.syncDirectory(parent);
  removeTree(disk, discarded);
}
