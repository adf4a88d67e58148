/** Reads facts about the machine and the process from Node.js. */

import { spawn } from 'node:child_process';
import { arch, constants, release, setPriority, totalmem, type } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import type { Machine, MachineShard } from '../dispatch/machine.ts';
import { readBootId, readFileLimit, readThreadCpu } from '../env/boot.ts';
import { linux, whyNoKoffi } from '../env/linux.ts';
import { beginCollection, collectGarbage } from '../env/v8-flags.ts';
import { readCgroupMemory } from '../env/cores.ts';
import type { HeapGauge } from '../util/budget.ts';
import { heapLimitOf } from './heap-limit.ts';

const ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'x86_64', arm64: 'aarch64' };

/** Returns the memory of the container or, if that has no limit, of the machine. */
export function readMemoryLimit(): number {
  // Node.js reads the limit of the process's own cgroup only. It reports 0 or a huge number if there is none.
  return Math.min(totalmem(), process.constrainedMemory() || Infinity, readCgroupMemory());
}

/** `budgetBytes` is this process's `memory-budget`, or 0 if it is not set. */
export function readMachine(supervisor: string, budgetBytes = 0, shard?: MachineShard): Machine {
  const memoryLimitBytes = Math.min(Math.floor(readMemoryLimit() / (shard?.count ?? 1)), budgetBytes || Infinity);
  return {
    shard,
    processId: process.pid,
    supervisor,
    system: `${type()} ${release()} ${ARCHITECTURES[arch()] ?? arch()}`,
    executable: process.execPath,
    runtime: `node ${process.version}`,
    koffiError: whyNoKoffi(),
    totalMemoryBytes: totalmem(),
    memoryLimitBytes,
    heapLimitBytes: Math.min(
      heapLimitOf(getHeapStatistics().heap_size_limit, [process.env['NODE_OPTIONS'] ?? '', ...process.execArgv]),
      memoryLimitBytes,
    ),
    fileLimit: readFileLimit(),
    bootId: readBootId(),
    memory: readMemory,
    collect: collectGarbage,
    beginCollection,
    trim: () => linux()?.trimMalloc(),
    runTool,
    cpu() {
      const { user, system } = process.cpuUsage();
      return { userUs: user, systemUs: system };
    },
    mainThreadCpu: () => readThreadCpu(process.pid),
  };
}

/** The last resident size that could be read. */
let residentBytes = 0;

function readMemory(): ReturnType<Machine['memory']> {
  try {
    residentBytes = process.memoryUsage.rss();
  } catch {
    // Linux reports it in a file, which cannot be opened while the process has no descriptor left.
  }
  const { used_heap_size: heapBytes, total_heap_size: heapTotalBytes, external_memory } = getHeapStatistics();
  return { residentBytes, heapBytes, heapTotalBytes, externalBytes: external_memory };
}

/** Measures the heap of a worker thread, which may be as large as that of the event loop. */
export function threadGauge(heapLimitBytes: number): HeapGauge {
  return {
    heapLimitBytes: Math.min(getHeapStatistics().heap_size_limit, heapLimitBytes),
    totalMemoryBytes: totalmem(),
    memory: () => ({ heapBytes: getHeapStatistics().used_heap_size }),
    collect: collectGarbage,
  };
}

/** How many of the last characters of a tool's output are kept. */
const KEPT_OUTPUT = 2_000;

/** Runs a `kvorum` tool in a child process, at a lower CPU priority than the server if possible. */
function runTool(args: readonly string[], signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [process.argv[1] ?? '', ...args], {
      stdio: ['ignore', 'pipe', 'pipe'],
      signal,
    });
    let output = '';
    const keep = (chunk: Buffer): void => {
      output = (output + chunk.toString()).slice(-KEPT_OUTPUT);
    };
    child.stdout.on('data', keep);
    child.stderr.on('data', keep);
    child.once('error', reject);
    child.once('close', (code) => {
      if (code === 0) resolve();
      else reject(new Error(output.trim() || `the process ended with exit code ${code}`));
    });
    try {
      if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
    } catch {
      // The tool works at normal priority too.
    }
  });
}
