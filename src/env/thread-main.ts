/**
 * The main module of a thread started by `NodeThreads`: imports the job module, then runs one job after another. Jobs
 * that still wait when the thread is closed fail with the code THREAD_CLOSED.
 */

import { constants, getPriority, setPriority } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import { parentPort, workerData } from 'node:worker_threads';
import { must } from '../util/assert.ts';
import type { Disk } from './env.ts';
import { NodeDisk } from './disk.ts';
import { shapeThrown, type Outcome, type ThreadMessage, type ThreadStart } from './threads.ts';
import { collectGarbage } from './v8-flags.ts';

interface JobModule {
  default(this: void, job: unknown, disk: Disk, stopped: () => boolean): unknown;
}

/** Leaves such a thread a quarter of a processor that the event loop wants too: with less, writers would soon wait for compaction. */
const NICER = 5;

/**
 * A thread collects its garbage once its buffers have grown by this much, since V8 would let 64 MiB gather in each thread.
 * Collecting after every job would double the CPU time of flushes.
 */
const GARBAGE_BYTES = 8 * 2 ** 20;
let liveBufferBytes = 0;

const port = must(parentPort, 'this module must run in a worker thread');
const start = workerData as ThreadStart;
const flag = new Int32Array(start.stopped);
const disk = new NodeDisk();
const stopped = (): boolean => Atomics.load(flag, 0) !== 0;
if (start.yields) stepBack();
const { default: runJob } = (await import(start.moduleUrl)) as JobModule;

/** Only on Linux is the priority that of a thread: elsewhere the event loop would lose its own. */
function stepBack(): void {
  if (process.platform !== 'linux') return;
  try {
    setPriority(Math.min(constants.priority.PRIORITY_LOW, getPriority() + NICER));
  } catch {
    // It is as good with the usual priority, only less polite.
  }
}

function outcomeOf(job: unknown): Outcome {
  if (stopped()) {
    return {
      thrown: {
        name: 'Error',
        message: 'the thread was closed before the job began',
        stack: undefined,
        fields: { code: 'THREAD_CLOSED' },
      },
    };
  }
  try {
    return { result: runJob(job, disk, stopped) };
  } catch (error) {
    return { thrown: shapeThrown(error) };
  }
}

/** Copying a long result would delay the event loop that receives it. */
function handedOver(outcome: Outcome): ArrayBuffer[] {
  if (!('result' in outcome) || !(outcome.result instanceof Uint8Array)) return [];
  const { buffer, byteLength } = outcome.result;
  return buffer instanceof ArrayBuffer && buffer.byteLength === byteLength ? [buffer] : [];
}

port.on('message', (message: ThreadMessage) => {
  if ('close' in message) {
    port.close();
    return;
  }
  const outcome = outcomeOf(message.job);
  port.postMessage(outcome, handedOver(outcome));
  if (getHeapStatistics().external_memory < liveBufferBytes + GARBAGE_BYTES) return;
  collectGarbage();
  liveBufferBytes = getHeapStatistics().external_memory;
});
