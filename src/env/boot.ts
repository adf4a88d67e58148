/**
 * What the operating system reports about this boot and this process: its limit on open files, and the CPU time of its
 * threads.
 */

import { readFileSync } from 'node:fs';

/** Only Linux has it. In a container it is that of the host, which is what counts. */
const BOOT_ID_PATH = '/proc/sys/kernel/random/boot_id';

const LIMITS_PATH = '/proc/self/limits';

/** Files and connections that the process may have open at once; Infinity if unknown. */
export function readFileLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync(LIMITS_PATH, 'latin1'))?.[1] ?? Number.POSITIVE_INFINITY);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** Linux shows programs times in this unit, whatever the kernel counts in. */
const TICK_US = 10_000;

/** Returns the CPU time of a thread, by default one of this process, or undefined on systems other than Linux. */
export function readThreadCpu(
  thread: number,
  owner: number | 'self' = 'self',
): { userUs: number; systemUs: number } | undefined {
  try {
    const line = readFileSync(`/proc/${owner}/task/${thread}/stat`, 'latin1');
    // The name, in brackets, may contain blanks. The 12th and 13th word behind it are the times.
    const words = line.slice(line.lastIndexOf(')') + 2).split(' ');
    return { userUs: Number(words[11]) * TICK_US, systemUs: Number(words[12]) * TICK_US };
  } catch {
    return undefined;
  }
}

/** A text that is different after each boot of the machine; empty if unknown. */
export function readBootId(): string {
  try {
    return readFileSync(BOOT_ID_PATH, 'latin1').trim();
  } catch {
    return '';
  }
}
