/** How many cores and how much memory this process may use. Node.js 20 does not know all limits of its cgroups. */

import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';

const CGROUPS = '/sys/fs/cgroup';

/** The result has a fraction if the limit does. */
export function readCores(): number {
  return Math.min(availableParallelism(), cpuLimit(readOrEmpty));
}

export function readCgroupMemory(): number {
  return memoryLimit(readOrEmpty);
}

type Read = (path: string) => string;

/** Returns the lowest CPU quota of this process's cgroup (v1 or v2) and its ancestors, in cores, or infinity. */
export function cpuLimit(read: Read): number {
  return lowestLimit(read, 'cpu', (file, isV2) => {
    const [quota = 0, period = 0] = (
      isV2 ? file('cpu.max').split(' ') : [file('cpu.cfs_quota_us'), file('cpu.cfs_period_us')]
    ).map(Number);
    return [period > 0 ? quota / period : 0];
  });
}

/** Like `cpuLimit`, for memory in bytes. Above `memory.high` the kernel slows a process down until it is useless. */
export function memoryLimit(read: Read): number {
  return lowestLimit(read, 'memory', (file, isV2) =>
    (isV2 ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes']).map((name) => Number(file(name))),
  );
}

/** `limitsOf` reads the files of one cgroup. Whatever is not a positive number stands for no limit. */
function lowestLimit(read: Read, controller: string, limitsOf: (file: Read, isV2: boolean) => number[]): number {
  let lowest = Number.POSITIVE_INFINITY;
  for (const line of read('/proc/self/cgroup').split('\n')) {
    const [, controllers, own] = /^\d+:([^:]*):(\/.*)$/.exec(line) ?? [];
    if (controllers === undefined || own === undefined) continue;
    const isV2 = controllers === '';
    if (!isV2 && !controllers.split(',').includes(controller)) continue;
    // A container often sees its own cgroup at the root of the mount, so the longer paths need not exist.
    for (let group = own; ; group = dirname(group)) {
      const file: Read = (name) => read(join(CGROUPS, isV2 ? '' : controller, group, name));
      for (const limit of limitsOf(file, isV2)) if (limit > 0) lowest = Math.min(lowest, limit);
      if (group === '/') break;
    }
  }
  return lowest;
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'latin1');
  } catch {
    return '';
  }
}
