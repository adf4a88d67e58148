/** Starts `kvorum --shards N`, for tests and benches. */

import { readFileSync } from 'node:fs';
import { freePort } from './free-port.ts';
import { childrenOf } from './process-tree.ts';
import { type ServerProcess, type StartOptions, startKvorum } from './server-process.ts';

/** Returns the first of `count` consecutive free ports, since each shard adds its index to the machine's ports. */
export async function freePorts(count: number): Promise<number> {
  let first = await freePort();
  for (let length = 1; length < count; length++) {
    const port = await freePort();
    if (port !== first + length) [first, length] = [port, 0];
  }
  return first;
}

export async function startMachine(shards: number, options: StartOptions = {}): Promise<ServerProcess> {
  const port = options.port ?? (await freePorts(shards));
  return startKvorum({ ...options, port, flags: ['--shards', String(shards), ...(options.flags ?? [])] });
}

/** Returns the process id of each running shard, by its index. */
export function shardProcesses({ pid }: ServerProcess): Map<number, number> {
  return new Map(
    childrenOf(pid).map((child) => {
      const index = readFileSync(`/proc/${child}/cmdline`, 'latin1').split('\0').at(-2);
      return [Number(index), child];
    }),
  );
}
