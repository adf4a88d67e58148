/** Decides how many I/O threads a node gets of those that `io-threads` asks for, and starts them. */

import type { Config } from '../config/config.ts';
import { affordableIoThreads } from '../config/memory-budget.ts';
import type { Machine } from '../dispatch/machine.ts';
import { readCores } from '../env/cores.ts';
import type { IoThreads, Log } from '../env/env.ts';
import { ThreadPool } from '../env/io-threads/thread-pool.ts';
import { linux } from '../env/linux.ts';

export interface ThreadRoom {
  /** Those of the machine. They may have a fraction, as a container's limit does. */
  readonly cores: number;
  readonly shards: number;
  /** For how many threads the node's memory budget has room. */
  readonly affordable: number;
  readonly hasKoffi: boolean;
}

/**
 * Returns how many of the `wanted` I/O threads a node starts, and why no more. A configuration may have been written for a
 * larger machine, so it is never refused.
 */
export function countIoThreads(wanted: number, room: ThreadRoom): { readonly count: number; readonly limit?: string } {
  const { cores, shards, affordable, hasKoffi } = room;
  const limits = [
    { count: hasKoffi ? Infinity : 0, limit: 'the optional native module koffi did not load' },
    // On a single core a thread would only add work.
    { count: cores < 2 ? 0 : Math.floor(cores / shards), limit: 'the node has too few cores' },
    { count: affordable, limit: 'memory-budget is too small' },
  ];
  return limits.reduce<ReturnType<typeof countIoThreads>>((least, each) => (each.count < least.count ? each : least), {
    count: wanted,
  });
}

/** Afterwards `config.get('io-threads')` counts the threads that run, so the memory budget provides only for these. */
export async function startIoThreads(config: Config, machine: Machine, log: Log): Promise<IoThreads | undefined> {
  const wanted = config.get('io-threads') - 1;
  if (wanted === 0) return undefined;
  const calls = linux();
  const { count, limit } = countIoThreads(wanted, {
    cores: readCores(),
    shards: machine.shard?.count ?? 1,
    affordable: affordableIoThreads(config, machine.memoryLimitBytes),
    hasKoffi: calls !== undefined,
  });
  if (limit !== undefined)
    log.warn('using fewer threads than io-threads asks for', { wanted: wanted + 1, threads: count + 1, reason: limit });
  const onDeath = (reason: string): void => {
    log.error('an I/O thread has ended; exiting, since its clients cannot be served', { reason });
    process.exit(1);
  };
  const pool = calls && (await ThreadPool.start({ count, linux: calls, log, onDeath }));
  config.narrow('io-threads', () => 1 + (pool?.count ?? 0));
  if (pool !== undefined) log.info("I/O threads read and write the clients' sockets", { threads: pool.count });
  return pool;
}
