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

/** An I/O thread's heap and code, its two rings, and the output that it holds for slow clients. */
const IO_THREAD_BYTES = 32 * MIB;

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
  /** It includes the I/O threads, and the table that eviction keeps if that is on. */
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
  const threadBytes = IO_THREAD_BYTES * Math.min(config.get('io-threads') - 1, affordableIoThreads(config, limitBytes));
  const runtimeBytes = RUNTIME_BYTES + tableBytesOf(config) + threadBytes;
  const { spareBytes, shares } = spareOf(config, limitBytes);
  const share = MIN_SHARE_BYTES + Math.floor((spareBytes - threadBytes) / shares);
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

/**
 * Returns for how many I/O threads the budget has room. They take at most half of what it has above its minimum, so
 * `io-threads` never makes a budget too small. Throws like `planMemory`.
 */
export function affordableIoThreads(config: Config, limitBytes: number): number {
  return Math.floor(spareOf(config, limitBytes).spareBytes / 2 / IO_THREAD_BYTES);
}

function tableBytesOf(config: Config): number {
  return config.get('eviction') ? config.get('eviction-table-size') : 0;
}

/** Returns how far the budget exceeds its minimum, and the number of shares that divide it. An override of 0 is absent. */
function spareOf(config: Config, limitBytes: number): { readonly spareBytes: number; readonly shares: number } {
  const budget = config.get('memory-budget');
  if (budget === 0) {
    const spareBytes = Math.min(MAX_DEFAULT_BYTES, limitBytes / 2) - RUNTIME_BYTES - ALL_SHARES * MIN_SHARE_BYTES;
    return { spareBytes: Math.max(0, spareBytes), shares: ALL_SHARES };
  }
  const memtable = config.get('memtable-size');
  const blockCache = config.get('block-cache-size');
  const tableBytes = tableBytesOf(config);
  const fixedBytes = RUNTIME_BYTES + tableBytes + MEMTABLES * memtable + blockCache;
  let shares = ALL_SHARES;
  const overrides: string[] = [];
  if (tableBytes > 0) overrides.push('eviction-table-size');
  if (memtable > 0) {
    shares -= MEMTABLES * SHARES.memtable;
    overrides.push(`${MEMTABLES} memtables of memtable-size`);
  }
  if (blockCache > 0) {
    shares -= SHARES.blockCache;
    overrides.push('block-cache-size');
  }
  const neededBytes = fixedBytes + shares * MIN_SHARE_BYTES;
  if (budget >= neededBytes) return { spareBytes: budget - neededBytes, shares };
  const including = overrides.length === 0 ? '' : `, including ${overrides.join(' and ')}`;
  const message = `${budget} bytes are too few: a node needs at least ${Math.ceil(neededBytes / MIB)}mb${including}`;
  throw new ConfigError([{ place: 'memory-budget', message }]);
}
