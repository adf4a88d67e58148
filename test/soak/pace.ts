/**
 * The soak's load is a fixed share of what redis-server sustains on this machine. A pace that followed the cluster would
 * hide a cluster that gets slower.
 */

import { measure } from '../bench/redis-benchmark.ts';
import { median } from '../bench/statistics.ts';
import { startRedis } from '../support/redis-process.ts';

const YARDSTICK = {
  workload: 'set',
  pipeline: 1,
  clients: 50,
  requests: 100_000,
  keys: 10_000,
  valueBytes: 1_000,
} as const;
const YARDSTICK_RUNS = 5;

/** A client that is further behind than this leaves steps out, so that a fault does not end in a flood. */
export const MAX_BACKLOG_MS = 1_000;

/** Returns the SETs a second that redis-server answers without pipelines. */
export async function redisRate(): Promise<number> {
  const server = await startRedis();
  try {
    const rates: number[] = [];
    while (rates.length < YARDSTICK_RUNS) rates.push((await measure(server, YARDSTICK)).perSecond);
    return median(rates);
  } finally {
    await server.stop();
  }
}

/** Divides the steps among the clients by their weights, and counts those that they do and leave out. */
export class Pace {
  readonly stepsPerSecond: number;
  private weights = 0;
  private done = 0;
  private missed = 0;

  constructor(stepsPerSecond: number) {
    this.stepsPerSecond = stepsPerSecond;
  }

  /** The share of the counted steps that were done. */
  get keptShare(): number {
    return this.done / (this.done + this.missed);
  }

  /** Adds a client, and returns a function for its usual time between two steps. */
  join(weight: number): () => number {
    this.weights += weight;
    return () => (1000 * this.weights) / (weight * this.stepsPerSecond);
  }

  /** Is told that the step which was due at `dueMs` has ended, and returns when the next one is due. */
  next(dueMs: number, intervalMs: number, nowMs: number, isCounted: boolean): number {
    const nextMs = Math.max(dueMs + intervalMs, nowMs - MAX_BACKLOG_MS);
    if (isCounted) {
      this.done++;
      this.missed += (nextMs - dueMs - intervalMs) / intervalMs;
    }
    return nextMs;
  }
}
