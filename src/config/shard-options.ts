/** The directive `shards`, and the number of node processes that it asks for (docs/shards.md). */

import { integer, single } from './option.ts';

/** The value `auto`. */
const AUTO_SHARDS = 0;

/** A cluster has at most 1,024 members, and three such machines must fit. */
export const MAX_SHARDS = 256;

/** `auto` starts no more shards than the memory budget has parts of this size. */
const AUTO_SHARD_BYTES = 256 * 2 ** 20;

const count = integer({ initial: 1, min: 1, max: MAX_SHARDS });

export const shardsOption = single<number>({
  initial: 1,
  change: 'start',
  summary: 'node processes on this machine, which divide its keys; auto: one for each core that it may use',
  parse: (word) => (word.toLowerCase() === 'auto' ? AUTO_SHARDS : count.parse([word], 1, false)),
  format: (value) => (value === AUTO_SHARDS ? 'auto' : String(value)),
});

/** Returns the number of shards for a value of the directive. `cores` may have a fraction, as a container's limit does. */
export function countShards(value: number, { cores, memoryBytes }: { cores: number; memoryBytes: number }): number {
  if (value !== AUTO_SHARDS) return value;
  return Math.max(1, Math.floor(Math.min(cores, memoryBytes / AUTO_SHARD_BYTES, MAX_SHARDS)));
}
