/** How many cores this process may use. Node.js 20 knows the CPU affinity, but not the limit of a container. */

import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';

const CGROUPS = '/sys/fs/cgroup';

/** The result has a fraction if the limit does. */
export function readCores(): number {
  return Math.min(availableParallelism(), cpuLimit(readOrEmpty));
}

/** Returns the lowest CPU quota of this process's cgroup (v1 or v2) and its ancestors, in cores, or infinity. */
export function cpuLimit(read: (path: string) => string): number {
  let limit = Number.POSITIVE_INFINITY;
  for (const line of read('/proc/self/cgroup').split('\n')) {
    const [, controllers, own] = /^\d+:([^:]*):(\/.*)$/.exec(line) ?? [];
    if (controllers === undefined || own === undefined) continue;
    if (controllers !== '' && !controllers.split(',').includes('cpu')) continue;
    // A container often sees its own cgroup at the root of the mount, so the longer paths need not exist.
    for (let group = own; ; group = dirname(group)) {
      const v1 = (name: string): string => read(join(CGROUPS, 'cpu', group, name));
      const [quota = 0, period = 0] =
        controllers === ''
          ? read(join(CGROUPS, group, 'cpu.max'))
              .split(' ')
              .map(Number)
          : [v1('cpu.cfs_quota_us'), v1('cpu.cfs_period_us')].map(Number);
      if (quota > 0 && period > 0) limit = Math.min(limit, quota / period);
      if (group === '/') break;
    }
  }
  return limit;
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'latin1');
  } catch {
    return '';
  }
}
