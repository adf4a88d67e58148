/** The real implementation of `env.ts`. The caller provides the log. */

import { randomBytes } from 'node:crypto';
// The global `performance` is a getter, which takes as long as reading the clock.
import { performance } from 'node:perf_hooks';
import type { Clock, Env, Log, Random, Timer, Timers } from './env.ts';
import { NodeDisk } from './disk.ts';
import { NodeNetwork } from './network.ts';
import { NodeThreads } from './threads.ts';
import { withJobs } from '../util/scheduler.ts';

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
  #atEnd: (() => void)[] = [];
  readonly #runAtEnd = (): void => {
    const callbacks = this.#atEnd;
    this.#atEnd = [];
    for (const callback of callbacks) callback();
  };

  after(delayMs: number, callback: () => void): Timer {
    const timeout = setTimeout(callback, delayMs);
    return { cancel: () => clearTimeout(timeout) };
  }

  every(intervalMs: number, callback: () => void): Timer {
    const interval = setInterval(callback, intervalMs);
    return { cancel: () => clearInterval(interval) };
  }

  atTickEnd(callback: () => void): void {
    if (this.#atEnd.push(callback) === 1) setImmediate(this.#runAtEnd);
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
  return withJobs({
    clock: new NodeClock(),
    timers: new NodeTimers(),
    random: new NodeRandom(),
    disk: new NodeDisk(),
    network: new NodeNetwork(options.log),
    threads: new NodeThreads(),
    log: options.log,
  });
}
