/**
 * Job queues under load, each with the library's own producers and workers: which jobs were acknowledged when they were added, and how
 * often each was done.
 */

import Bull from 'bull';
import { Queue, QueueEvents, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { nodeRedisSentinel } from '../support/node-redis-sentinel.ts';
import type { Address } from '../support/server-process.ts';
import { CELERY, SIDEKIQ, startApplication } from './queue-processes.ts';

export const libraries = ['bullmq', 'bull', 'sidekiq'] as const;
export type Library = (typeof libraries)[number] | 'celery' | 'pubsub' | 'node-redis';

/** A port on loopback, or the addresses of Sentinels. */
export type Endpoint = number | readonly Address[];

/** `tolerant` prepares BullMQ for broken connections: jobs have ids, and stalled ones are soon taken over. */
type Settings = 'default' | 'tolerant';

export interface QueueLoad {
  /** Adds a job; rejects if that is not certain. */
  add(id: number): Promise<unknown>;
  /** How often each job was done. */
  readonly done: ReadonlyMap<number, number>;
  /** How often the library itself took a job from a worker that it thought dead, to do it again. */
  readonly taken: ReadonlyMap<number, number>;
  /** Jobs that a worker may lose when its connection breaks, by the library's own promise. */
  readonly mayLose: number;
  readonly worker: { readonly running: boolean; readonly output: string };
  /** What the library says of a job, for a report. */
  stateOf(id: number): Promise<string>;
  close(): Promise<void>;
}

const WORKERS = 10;

/** Soon enough for a test; the libraries' defaults are 30 s. */
const LOCK_MS = 6_000;
const STALLED_MS = 2_000;

/** Both libraries keep a queue under `bull:` and its name, and do not add a job that is there. */
const queueNames = { bullmq: 'jobs-of-bullmq', bull: 'jobs-of-bull' } as const;

function count(counts: Map<number, number>, id: number): void {
  counts.set(id, (counts.get(id) ?? 0) + 1);
}

const ignored = (): void => undefined;

/** The options of ioredis. With Sentinel, it needs these to leave a silent master, also one of Redis. */
function at(endpoint: Endpoint) {
  const place =
    typeof endpoint === 'number'
      ? { host: '127.0.0.1', port: endpoint }
      : { sentinels: [...endpoint], name: 'mymaster', failoverDetector: true, sentinelCommandTimeout: 1_000 };
  return { ...place, maxRetriesPerRequest: null };
}

/** `endpoints`: of the producer and of the workers. */
export async function startLoad(
  library: Library,
  endpoints: readonly [Endpoint, Endpoint],
  settings: Settings = 'tolerant',
): Promise<QueueLoad> {
  if (library === 'bullmq') return await bullmqLoad(endpoints, settings === 'tolerant');
  if (library === 'bull') return await bullLoad(endpoints);
  if (library === 'pubsub') return await pubsubLoad(endpoints);
  if (library === 'node-redis') return await nodeRedisLoad(endpoints[0]);
  return await startApplication(library === 'sidekiq' ? SIDEKIQ : CELERY, endpoints);
}

async function bullmqLoad([from, to]: readonly [Endpoint, Endpoint], isTolerant: boolean): Promise<QueueLoad> {
  const done = new Map<number, number>();
  const taken = new Map<number, number>();
  const queue = new Queue(queueNames.bullmq, { connection: at(from) });
  const events = new QueueEvents(queueNames.bullmq, { connection: at(from) });
  const run = (job: { readonly data: { readonly id: number } }): Promise<void> => {
    count(done, job.data.id);
    return Promise.resolve();
  };
  const settings = { lockDuration: LOCK_MS, stalledInterval: STALLED_MS, maxStalledCount: 1_000 };
  const worker = new Worker(queueNames.bullmq, run, {
    connection: at(to),
    concurrency: WORKERS,
    ...(isTolerant ? settings : {}),
  });
  queue.on('error', ignored);
  events.on('error', ignored);
  const status = {
    get running() {
      return worker.isRunning();
    },
    output: '',
  };
  worker.on('error', ({ message }) => (status.output += `${message}\n`));
  worker.on('stalled', (id) => count(taken, Number(id.slice(1))));
  await queue.waitUntilReady();
  return {
    // Clients send a command again whose reply was lost: a job that is still there is not added twice.
    add: (id) => queue.add('job', { id }, isTolerant ? { jobId: `j${id}` } : {}),
    worker: status,
    done,
    taken,
    mayLose: 0,
    stateOf: async (id) => {
      const job = await queue.getJob(`j${id}`);
      return `${await job?.getState()} ${job?.failedReason ?? ''}`;
    },
    close: async () => {
      await Promise.all([worker.close(true), events.close(), queue.close()]);
    },
  };
}

/** A job is a message. The subscriber never sends anything, so only the other side can make it leave a node. */
async function pubsubLoad([from, to]: readonly [Endpoint, Endpoint]): Promise<QueueLoad> {
  const done = new Map<number, number>();
  const [publisher, subscriber] = [new Redis(at(from)).on('error', ignored), new Redis(at(to)).on('error', ignored)];
  subscriber.on('message', (_channel: string, id: string) => count(done, Number(id)));
  await subscriber.subscribe('jobs');
  return {
    add: (id) => publisher.publish('jobs', String(id)),
    worker: { running: true, output: '' },
    done,
    taken: new Map(),
    mayLose: Number.POSITIVE_INFINITY,
    stateOf: () => Promise.resolve('unknown'),
    close: async () => {
      publisher.disconnect();
      subscriber.disconnect();
    },
  };
}

/** A job is one write, and is done when that is acknowledged. */
async function nodeRedisLoad(endpoint: Endpoint): Promise<QueueLoad> {
  const done = new Map<number, number>();
  const client =
    typeof endpoint === 'number'
      ? createClient({ socket: { host: '127.0.0.1', port: endpoint } }).on('error', ignored)
      : nodeRedisSentinel(endpoint);
  await client.connect();
  return {
    add: (id) => client.set('last-job', id).then(() => count(done, id)),
    worker: { running: true, output: '' },
    done,
    taken: new Map(),
    mayLose: 0,
    stateOf: () => Promise.resolve('unknown'),
    close: async () => await client.destroy(),
  };
}

async function bullLoad([from, to]: readonly [Endpoint, Endpoint]): Promise<QueueLoad> {
  const done = new Map<number, number>();
  const taken = new Map<number, number>();
  const settings = { lockDuration: LOCK_MS, stalledInterval: STALLED_MS, maxStalledCount: 1_000 };
  const open = (endpoint: Endpoint): Bull.Queue<{ id: number }> =>
    new Bull(queueNames.bull, { redis: at(endpoint), settings });
  const queue = open(from);
  const workers = open(to);
  for (const each of [queue, workers]) each.on('error', ignored);
  workers.on('stalled', (job) => count(taken, job.data.id));
  const worker = { running: true, output: '' };
  const working = workers.process(WORKERS, (job) => {
    count(done, job.data.id);
    return Promise.resolve();
  });
  void working.finally(() => (worker.running = false));
  await queue.isReady();
  return {
    worker,
    add: (id) => queue.add({ id }, { jobId: `j${id}` }),
    done,
    taken,
    mayLose: 0,
    stateOf: async (id) => {
      const job = await queue.getJob(`j${id}`);
      return `${await job?.getState()} ${job?.failedReason ?? ''}`;
    },
    close: async () => {
      await Promise.all([queue.close(true), workers.close(true)]);
    },
  };
}
