/** The real implementation of `env.ts`. The caller provides the log. */

import { randomBytes } from 'node:crypto';
// The global `performance` is a getter, which takes as long as reading the clock.
import { performance } from 'node:perf_hooks';
import type { Clock, Env, Log, Random, Timer, Timers } from './env.ts';
import { activity, type Cause } from '../util/activity.ts';
import { NodeDisk } from './disk.ts';
import { NodeNetwork } from './network.ts';
import { NodeThreads } from './threads.ts';
import { TickWatch } from './tick-watch.ts';
import { withJobs } from '../background/scheduler.ts';

/** Node.js fires a timer with a longer delay at once. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

class NodeClock implements Clock {
  wallMs(): number {
    return Date.now();
  }

  monotonicUs(): number {
    return Math.round(performance.now() * 1000);
  }
}

/**
 * One setImmediate serves all `atTickEnd` callbacks of a tick; callbacks that they add run in the next tick. A callback
 * that throws ends the process, so the others need not run.
 */
class NodeTimers implements Timers {
  readonly watch = new TickWatch(() => this.#schedule());
  #atEnd: (() => void)[] = [];
  /** What was running when each callback was added. */
  #causes: Cause[] = [];
  #isScheduled = false;
  readonly #runAtEnd = (): void => {
    const callbacks = this.#atEnd;
    const causes = this.#causes;
    this.#atEnd = [];
    this.#causes = [];
    this.#isScheduled = false;
    if (this.watch.isOn) activity.expectClose();
    for (let i = 0; i < callbacks.length; i++) {
      activity.begin(causes[i] as Cause);
      (callbacks[i] as () => void)();
    }
  };

  after(delayMs: number, callback: () => void): Timer {
    if (delayMs > MAX_TIMEOUT_MS) {
      let part = this.after(MAX_TIMEOUT_MS, () => (part = this.after(delayMs - MAX_TIMEOUT_MS, callback)));
      return { cancel: () => part.cancel() };
    }
    const timeout = setTimeout(callback, delayMs);
    return { cancel: () => clearTimeout(timeout) };
  }

  every(intervalMs: number, callback: () => void): Timer {
    const interval = setInterval(callback, intervalMs);
    return { cancel: () => clearInterval(interval) };
  }

  atTickEnd(callback: () => void): void {
    this.#atEnd.push(callback);
    this.#causes.push(activity.current);
    this.#schedule();
  }

  /** The second callback runs after the promises that the first one has resolved. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#runAtEnd);
    if (this.watch.isOn) setImmediate(this.watch.close);
  }
}

class NodeRandom implements Random {
  next(): number {
    return Math.random();
  }

  bytes(length: number): Uint8Array {
    return new Uint8Array(randomBytes(length));
  }
}

export function createNodeEnv(options: { log: Log }): Env {
  const timers = new NodeTimers();
  return withJobs({
    clock: new NodeClock(),
    timers,
    loop: timers.watch,
    random: new NodeRandom(),
    disk: new NodeDisk(),
    network: new NodeNetwork(options.log),
    threads: new NodeThreads(),
    log: options.log,
  });
}
