/**
 * Finds the shards in the data directory of `kvorum --shards N`. The first shard uses the directory itself, so that of a
 * single process, a restored backup or Redis's files become a first shard as they are. The others use `shards/1` and so on.
 */

import { join, resolve } from 'node:path';
import type { Disk } from '../env/env.ts';

export function shardsDirectory(directory: string): string {
  return join(resolve(directory), 'shards');
}

/** Requires: `index` is at least 1. */
export function shardDirectory(directory: string, index: number): string {
  return join(shardsDirectory(directory), String(index));
}

/** Returns the indexes of the shards after the first that have a directory, in ascending order. */
export function storedShards(disk: Pick<Disk, 'exists' | 'list'>, directory: string): number[] {
  const names = disk.exists(shardsDirectory(directory)) ? disk.list(shardsDirectory(directory)) : [];
  return names
    .filter((name) => /^[1-9]\d{0,2}$/.test(name))
    .map(Number)
    .sort((a, b) => a - b);
}
