/** How V8 is set up for a node. */

import { readdirSync } from 'node:fs';
import { constants, getPriority, setPriority } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const IS_NODE_20 = process.versions.node.startsWith('20.');

/** Bytecode that a function runs before V8 considers optimizing it: at first, and V8's own figure. */
const EAGER_BUDGET = 12_000;
const USUAL_BUDGET = 67_584;

/** Seconds under load after which all that runs once a tick is optimized. */
const WARM_SECONDS = 10;
/** Fewer requests in a second, such as a monitor's, are no load. */
const LOAD_REQUESTS = 100;

/** Node.js 20 starts its threads in this order: the main thread, a timer thread, and V8's helpers. */
const FIRST_HELPER = 2;
const USUAL_HELPERS = 4;
/** The event loop sometimes waits for a helper, as before a garbage collection. So their priority must not be much lower. */
const HELPERS_NICER = 5;

/**
 * Shards run one to a core, so there is no core for further helpers. With four each, the compilers would keep the event
 * loops waiting whenever a new kind of load begins.
 */
export const SHARD_NODE_FLAGS = ['--v8-pool-size=1'];

/** Below this memory budget, V8 collects the old generation sooner. */
const SMALL_BUDGET_BYTES = 512 * 2 ** 20;

export function tuneV8(budgetBytes: number): void {
  // A node is a process for one core: parallel garbage collection takes time from its neighbours (8 % at P16).
  setFlagsFromString('--no-parallel-scavenge');
  // The heap is small, since the data is elsewhere. With V8's own margin every 10 MB of buffers would have all of it collected.
  setFlagsFromString(`--heap-growing-percent=${budgetBytes < SMALL_BUDGET_BYTES ? 50 : 200}`);
  // When a garbage collection runs while many changes are in progress, V8 takes their objects for long-lived, and makes
  // them in the old generation from then on. There they keep whatever they refer to alive: each later collection takes
  // four times as long.
  setFlagsFromString('--no-allocation-site-pretenuring');
  // The code for a failover runs too rarely for V8 to keep it, and clients would wait while it is compiled again.
  if (budgetBytes >= SMALL_BUDGET_BYTES) setFlagsFromString('--no-flush-bytecode');
  if (IS_NODE_20) lowerHelperPriority();
  // Later versions of V8 keep 4 kB of each script that was compiled, and some clients send a new one with every request.
  else setFlagsFromString('--no-compilation-cache');
}

/**
 * What runs once a tick would be optimized only after tens of thousands of requests. So V8 becomes eager when requests begin
 * to arrive. Before that, it would compile whatever the start or one long command touches, which costs more than it saves.
 * Once the node is warm, it would go on to compile what hardly ever runs, with a tenth of the node's processor time.
 * `requests` returns how many the node has served.
 */
export function optimizeEarly(requests: () => number): void {
  // Later versions of V8 have a tier for that.
  if (!IS_NODE_20) return;
  let isEager = false;
  let busySeconds = 0;
  let before = { requests: 0, loop: performance.eventLoopUtilization() };
  const timer = setInterval(() => {
    if (isEager && performance.eventLoopUtilization(before.loop).utilization > 0.25) busySeconds++;
    if (!isEager && requests() - before.requests >= LOAD_REQUESTS) {
      isEager = true;
      setFlagsFromString(`--interrupt-budget=${EAGER_BUDGET}`);
    }
    before = { requests: requests(), loop: performance.eventLoopUtilization() };
    if (busySeconds < WARM_SECONDS) return;
    setFlagsFromString(`--interrupt-budget=${USUAL_BUDGET}`);
    clearInterval(timer);
  }, 1_000).unref();
}

/**
 * V8 compiles and collects garbage in bursts, on several threads at once, and most of all after a start. On a machine with few
 * cores they would keep the event loops of all its nodes waiting for a processor. Only Linux has a priority for each thread.
 */
function lowerHelperPriority(): void {
  if (process.platform !== 'linux') return;
  try {
    const nice = Math.min(constants.priority.PRIORITY_LOW, getPriority() + HELPERS_NICER);
    const threads = readdirSync('/proc/self/task').map(Number);
    // Thread ids ascend, unless they have wrapped around. Then the order is unknown.
    threads.sort((a, b) => a - b);
    if (threads[0] !== process.pid) return;
    const flags = [...(process.env['NODE_OPTIONS']?.split(' ') ?? []), ...process.execArgv];
    const poolFlag = flags.findLast((flag) => flag.startsWith('--v8-pool-size='));
    const helpers = Number(poolFlag?.split('=')[1] ?? USUAL_HELPERS);
    for (const thread of threads.slice(FIRST_HELPER, FIRST_HELPER + helpers)) setPriority(thread, nice);
  } catch {
    // A sandbox may forbid this. The helpers then keep their priority.
  }
}

type Collect = (options?: { readonly type: 'minor' }) => void;

let gc: Collect | undefined;

/** Returns the function that `node --expose-gc` would provide. */
function collector(): Collect {
  if (gc === undefined) {
    setFlagsFromString('--expose-gc');
    gc = runInNewContext('gc') as Collect;
  }
  return gc;
}

/** Runs a full garbage collection of this thread's heap. */
export function collectGarbage(): void {
  collector()();
}

/** V8 begins a collection when the buffers of a thread have grown by 64 MiB since the last one. */
const PROVOKING_BYTES = 80 * 2 ** 20;

/**
 * Has V8 begin a full collection in its helper threads, which stops this thread for a fifth as long as `collectGarbage`.
 * Node.js has no call for that. The buffer that provokes it is never touched, and so takes only addresses.
 */
export function beginCollection(): void {
  try {
    Buffer.alloc(PROVOKING_BYTES);
  } catch {
    // V8 has collected all garbage before it has refused the buffer.
  }
}

/** Collects only the young generation, which takes as long as its few live objects do. */
export function collectYoungGarbage(): void {
  collector()({ type: 'minor' });
}
