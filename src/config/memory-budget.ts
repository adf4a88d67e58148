/**
 * Divides `memory-budget` among the parts of a node: a pure function of the directives and the machine's memory.
 *
 * A fixed amount is set aside for the runtime, and the rest is divided into shares. `memtable-size` and
 * `block-cache-size` override their parts. If `memory-budget` is given too, the other parts share what is left.
 * Otherwise the default budget grows or shrinks by the difference, so a configuration without a budget is never refused.
 */

import { ConfigError } from './config-file.ts';
import type { Config } from './config.ts';

const MIB = 2 ** 20;

/** Node.js itself, compiled code, the JavaScript heap, and the threads that flush and compact. */
const RUNTIME_BYTES = 160 * MIB;

/** The default budget is half of the memory that the process may use, up to this. The rest serves as page cache. */
const MAX_DEFAULT_BYTES = 1024 * MIB;

/** One memtable takes writes while the others wait for their flush. With this many, each write is delayed by 32 ms. */
export const MEMTABLES = 6;

/** A larger memtable would lengthen the replay of the WAL, so the block cache gets the surplus of a large budget. */
export const MAX_MEMTABLE_BYTES = 64 * MIB;

const SHARES = { memtable: 2, blockCache: 4, indexCache: 6, requests: 3, otherCaches: 2 } as const;
const ALL_SHARES =
  MEMTABLES * SHARES.memtable + SHARES.blockCache + SHARES.indexCache + SHARES.requests + SHARES.otherCaches;

const MIN_SHARE_BYTES = 2 * MIB;

export interface MemoryPlan {
  /** The sum of all parts. */
  readonly budgetBytes: number;
  /** It includes the table that eviction keeps, if that is on. */
  readonly runtimeBytes: number;
  /** The size of each of up to `MEMTABLES` memtables. */
  readonly memtableBytes: number;
  readonly blockCacheBytes: number;
  /** For the Bloom filters and indexes of SSTables. */
  readonly indexCacheBytes: number;
  /** For requests that have been read and not yet answered. */
  readonly requestBytes: number;
  /** The limit of each of the caches of large collections, sparse ranges and deltas. Few workloads fill more than one. */
  readonly otherCacheBytes: number;
}

/**
 * `limitBytes` is the memory of the container or machine, or infinity if it is unknown. Throws `ConfigError` if
 * `memory-budget` is too small.
 */
export function planMemory(config: Config, limitBytes: number): MemoryPlan {
  const budget = config.get('memory-budget');
  const memtable = config.get('memtable-size');
  const blockCache = config.get('block-cache-size');
  const runtimeBytes = RUNTIME_BYTES + (config.get('eviction') ? config.get('eviction-table-size') : 0);
  const share = budget === 0 ? defaultShare(limitBytes) : shareOf({ budget, runtimeBytes, memtable, blockCache });
  const memtableBytes = memtable || Math.min(MAX_MEMTABLE_BYTES, SHARES.memtable * share);
  const indexCacheBytes = SHARES.indexCache * share;
  const requestBytes = SHARES.requests * share;
  const otherCacheBytes = SHARES.otherCaches * share;
  const others = runtimeBytes + MEMTABLES * memtableBytes + indexCacheBytes + requestBytes + otherCacheBytes;
  const blockCacheBytes = blockCache || (budget === 0 ? SHARES.blockCache * share : budget - others);
  return {
    budgetBytes: budget || others + blockCacheBytes,
    runtimeBytes,
    memtableBytes,
    blockCacheBytes,
    indexCacheBytes,
    requestBytes,
    otherCacheBytes,
  };
}

function defaultShare(limitBytes: number): number {
  const budget = Math.min(MAX_DEFAULT_BYTES, limitBytes / 2);
  return Math.max(MIN_SHARE_BYTES, Math.floor((budget - RUNTIME_BYTES) / ALL_SHARES));
}

/** The size of a share of what the overrides leave of the budget. An override of 0 is absent. */
function shareOf(bytes: Record<'budget' | 'runtimeBytes' | 'memtable' | 'blockCache', number>): number {
  const { budget, runtimeBytes, memtable, blockCache } = bytes;
  const fixedBytes = runtimeBytes + MEMTABLES * memtable + blockCache;
  let shares = ALL_SHARES;
  const overrides: string[] = [];
  if (runtimeBytes > RUNTIME_BYTES) overrides.push('eviction-table-size');
  if (memtable > 0) {
    shares -= MEMTABLES * SHARES.memtable;
    overrides.push(`${MEMTABLES} memtables of memtable-size`);
  }
  if (blockCache > 0) {
    shares -= SHARES.blockCache;
    overrides.push('block-cache-size');
  }
  const neededBytes = fixedBytes + shares * MIN_SHARE_BYTES;
  if (budget >= neededBytes) return Math.floor((budget - fixedBytes) / shares);
  const including = overrides.length === 0 ? '' : `, including ${overrides.join(' and ')}`;
  const message = `${budget} bytes are too few: a node needs at least ${Math.ceil(neededBytes / MIB)}mb${including}`;
  throw new ConfigError([{ place: 'memory-budget', message }]);
}
