/**
 * Workers count their jobs and those of their queue in one transaction. The queue changes now and then, so that the
 * rebalancer has slots to gather whenever the cluster has several replica sets.
 */

import assert from 'node:assert/strict';
import { sum } from '../../src/util/arrays.ts';
import { multi, times } from '../bench/patterns/pattern.ts';
import type { Application } from './application.ts';
import { type Client, insist, unavailable } from './client.ts';

const WORKERS = 4;
const QUEUES = 50;
const QUEUE_MS = 45_000;
/** This gives twice the ten transactions a second that gathering needs. */
const PAUSE_MS = 200;

export class Queues {
  /** Each queue's counter is within these bounds. */
  private readonly counts = times(QUEUES, () => ({ least: 0, most: 0 }));

  constructor(application: Application) {
    for (let i = 0; i < WORKERS; i++) application.every(PAUSE_MS, (client) => this.work(client, i));
  }

  /** Requires: the application has stopped. */
  async check(client: Client): Promise<void> {
    for (const [queue, { least, most }] of this.counts.entries()) {
      const keys = [`queue:${queue}`, ...times(WORKERS, (i) => `queue:${queue}:${i}`)];
      const [total = 0, ...own] = ((await insist(() => client.call('MGET', ...keys))) as unknown[]).map(Number);
      assert.equal(total, sum(own), `a job of queue ${queue} is torn`);
      assert.ok(least <= total && total <= most, `queue ${queue} has ${total} jobs instead of ${least} to ${most}`);
    }
  }

  private async work(client: Client, worker: number): Promise<void> {
    const queue = Math.floor(performance.now() / QUEUE_MS) % QUEUES;
    const count = this.counts[queue] ?? assert.fail();
    count.most++;
    try {
      await client.pipeline(multi(['INCR', `queue:${queue}:${worker}`], ['INCR', `queue:${queue}`]));
      count.least++;
    } catch (error) {
      if (!unavailable(error).isUncertain) count.most--;
    }
  }
}
