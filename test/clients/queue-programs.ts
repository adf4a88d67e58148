/**
 * The whole range of what BullMQ and Bull do with a queue whose finished jobs are kept: their scripts read ids from one key and
 * then work on the keys of all these jobs. Each program returns what it was told, step by step, which must not depend on the
 * server: queues.test.ts has what redis-server says.
 */

import Bull from 'bull';
import { FlowProducer, type Job, Queue, QueueEvents, Worker, type WorkerOptions } from 'bullmq';
import { Redis } from 'ioredis';
import { until } from '../support/until.ts';

export interface QueueProgramOptions {
  /** Jobs of each kind. */
  readonly jobs: number;
  /** With braces all keys of a queue are in one slot. */
  readonly prefix: string;
  /** The port for the next connection. */
  port(): number;
}

export type Transcript = Readonly<Record<string, unknown>>;

const byName = (jobs: readonly { readonly name: string }[]): string[] => jobs.map(({ name }) => name);

export async function bullmqRange({ jobs, prefix, port }: QueueProgramOptions): Promise<Transcript> {
  const told: Record<string, unknown> = {};
  const connection = (): { host: string; port: number; maxRetriesPerRequest: null } => ({
    host: '127.0.0.1',
    port: port(),
    maxRetriesPerRequest: null,
  });
  const queue = new Queue('range', { connection: connection(), prefix });
  const events = new QueueEvents('range', { connection: connection(), prefix });
  const flows = new FlowProducer({ connection: connection(), prefix });
  const plain = new Redis(port());
  const heard = new Map<string, number>();
  const kinds = ['completed', 'failed', 'drained', 'removed', 'delayed', 'paused', 'resumed', 'cleaned'] as const;
  for (const kind of kinds) events.on(kind, () => heard.set(kind, (heard.get(kind) ?? 0) + 1));
  const counts = (): Promise<Record<string, number>> => queue.getJobCounts();
  const many = (name: string, opts: object = {}): { name: string; data: { i: number }; opts: object }[] =>
    Array.from({ length: jobs }, (_, i) => ({ name, data: { i }, opts }));
  const work = async (
    left: readonly ('wait' | 'active' | 'delayed' | 'prioritized' | 'waiting-children')[],
    run: (job: Job) => unknown,
    options: Partial<WorkerOptions> = {},
  ): Promise<void> => {
    const worker = new Worker('range', async (job) => run(job), {
      connection: connection(),
      prefix,
      concurrency: 20,
      stalledInterval: 200,
      ...options,
    });
    worker.on('error', () => undefined);
    try {
      await until(`no job ${left.join(', ')}`, async () => (await queue.getJobCountByTypes(...left)) === 0);
    } finally {
      await worker.close();
    }
  };
  try {
    await events.waitUntilReady();
    told['added'] = (await queue.addBulk(many('plain'))).length;
    for (let i = 0; i < 5; i++) await queue.add('one', { i }, { jobId: `one-${i % 4}` });
    await queue.addBulk(many('late', { delay: 3_600_000 }));
    await queue.addBulk(many('urgent', { priority: 5 }));
    told['all kinds'] = await counts();
    told['priorities'] = await queue.getCountsPerPriority([0, 5]);

    await queue.pause();
    told['is paused'] = await queue.isPaused();
    await queue.resume();
    await queue.promoteJobs({ count: jobs });
    told['promoted'] = await counts();
    await work(['wait', 'active', 'prioritized', 'delayed'], (job) => {
      if (job.name === 'late') throw new Error('too late');
      return job.data;
    });
    told['worked off'] = await counts();
    told['first completed'] = byName(await queue.getCompleted(0, 2)).length;
    told['failed reason'] = (await queue.getFailed(0, 0))[0]?.failedReason;

    await queue.retryJobs({ state: 'failed', count: jobs });
    told['retried'] = await counts();
    await work(['wait', 'active'], () => 'at last');
    told['after the retry'] = await counts();

    told['cleaned'] = (await queue.clean(0, jobs, 'completed')).length;
    told['after cleaning'] = await counts();

    await queue.addBulk([...many('waiting'), ...many('late', { delay: 3_600_000 })]);
    await queue.drain();
    told['drained'] = await counts();
    await queue.drain(true);
    told['drained with the delayed'] = await counts();

    const flow = await flows.add({
      name: 'parent',
      queueName: 'range',
      data: {},
      children: Array.from({ length: Math.min(jobs, 100) }, (_, i) => ({
        name: 'child',
        queueName: 'range',
        data: { i },
      })),
    });
    await work(['wait', 'active', 'waiting-children'], async (job) =>
      job.name === 'parent' ? Object.keys(await job.getChildrenValues()).length : 1,
    );
    told['children seen by their parent'] = (await queue.getJob(flow.job.id as string))?.returnvalue;

    await queue.upsertJobScheduler('each', { every: 50, limit: 3 }, { name: 'repeated', data: {} });
    told['schedulers'] = await queue.getJobSchedulersCount();
    await work(['wait', 'active', 'delayed'], () => 1);
    await queue.removeJobScheduler('each');
    told['schedulers left'] = await queue.getJobSchedulersCount();

    await queue.addBulk(many('kept', { removeOnComplete: 10 }));
    let most = 0;
    let running = 0;
    await queue.setGlobalConcurrency(3);
    await work(['wait', 'active'], async () => {
      most = Math.max(most, ++running);
      await new Promise((resolve) => setTimeout(resolve, 1));
      running--;
    });
    await queue.removeGlobalConcurrency();
    told['at most three at once'] = most <= 3;
    told['last ten are kept'] = (await counts())['completed'];

    await queue.addBulk(Array.from({ length: 6 }, () => ({ name: 'limited', data: {} })));
    const startMs = Date.now();
    await work(['wait', 'active', 'delayed'], () => 1, { limiter: { max: 2, duration: 200 } });
    told['six at two each 200 ms take 400 ms'] = Date.now() - startMs >= 400;

    const job = await queue.add('changed', { a: 1 }, { delay: 3_600_000 });
    await job.updateData({ a: 2 });
    await job.updateProgress(50);
    await job.log('a line');
    await job.changePriority({ priority: 3 });
    told['state'] = await job.getState();
    await job.promote();
    told['promoted state'] = await job.getState();
    told['logs'] = (await queue.getJobLogs(job.id as string)).logs;
    const found = await queue.getJob(job.id as string);
    told['job'] = [found?.data, found?.progress];
    await job.remove();
    told['removed'] = (await queue.getJob(job.id as string)) === undefined;

    const once = { deduplication: { id: 'same' } };
    const first = await queue.add('single', {}, once);
    told['deduplicated'] = (await queue.add('single', {}, once)).id === first.id;
    // A worker that dies leaves its job: another one finds that it has stalled.
    const dying = new Worker('range', undefined, {
      connection: connection(),
      prefix,
      lockDuration: 300,
      stalledInterval: 200,
    });
    dying.on('error', () => undefined);
    told['taken'] = (await dying.getNextJob('token'))?.name;
    await dying.close(true);
    await work(['wait', 'active'], () => 1, { lockDuration: 1_000 });
    told['stalled and done'] = await first.getState();

    await until(
      'events',
      async () => heard.has('drained') && heard.has('cleaned') && (heard.get('failed') ?? 0) >= jobs,
    );
    told['failures heard'] = heard.get('failed');
    told['pause and resume heard'] = [heard.get('paused'), heard.get('resumed')];

    await queue.addBulk([...many('rest'), ...many('rest', { delay: 3_600_000 }), ...many('rest', { priority: 1 })]);
    await queue.obliterate({ force: true });
    told['obliterated'] = await counts();
    told['keys left'] = (await plain.keys(`${prefix}:range:*`)).map((key) => key.slice(prefix.length));
  } finally {
    plain.disconnect();
    await Promise.all([events.close(), queue.close(), flows.close()]);
  }
  return told;
}

export async function bullRange({ jobs, prefix, port }: QueueProgramOptions): Promise<Transcript> {
  const told: Record<string, unknown> = {};
  const open = (): Bull.Queue<{ i: number }> =>
    new Bull<{ i: number }>('old-range', { redis: { host: '127.0.0.1', port: port() }, prefix });
  const queue = open();
  const many = (
    name: string,
    opts: Bull.JobOptions = {},
  ): { name: string; data: { i: number }; opts: Bull.JobOptions }[] =>
    Array.from({ length: jobs }, (_, i) => ({ name, data: { i }, opts }));
  const work = async (run: (job: Bull.Job<{ i: number }>) => unknown): Promise<void> => {
    const worker = open();
    worker.on('error', () => undefined);
    void worker.process('*', 20, async (job: Bull.Job<{ i: number }>) => run(job));
    try {
      await until('nothing is left', async () => {
        const { waiting, active } = await queue.getJobCounts();
        return waiting + active === 0;
      });
    } finally {
      await worker.close();
    }
  };
  try {
    await queue.addBulk([...many('plain'), ...many('bad'), ...many('late', { delay: 3_600_000 })]);
    for (let i = 0; i < 10; i++) await queue.add('urgent', { i }, { priority: 1 + (i % 3) });
    told['all kinds'] = await queue.getJobCounts();
    await queue.pause();
    told['paused'] = ((await queue.getJobCounts()) as unknown as { paused: number }).paused;
    await queue.resume();
    await work((job) => {
      if (job.name === 'bad') throw new Error('bad');
      return job.data.i;
    });
    told['worked off'] = await queue.getJobCounts();
    told['reason'] = (await queue.getFailed(0, 0))[0]?.failedReason;
    const failed = await queue.getFailed(0, 9);
    await Promise.all(failed.map((job) => job.retry()));
    await work(() => 1);
    told['after ten retries'] = await queue.getJobCounts();
    told['cleaned'] = [(await queue.clean(0, 'completed')).length, (await queue.clean(0, 'failed')).length];
    told['after cleaning'] = await queue.getJobCounts();
    await queue.add('kept', { i: 0 }, { removeOnComplete: true });
    await queue.addBulk(many('few', { removeOnComplete: 5 }));
    await work(() => 1);
    told['five are kept'] = (await queue.getJobCounts()).completed;
    await queue.addBulk(many('waiting'));
    await queue.empty();
    told['emptied'] = await queue.getJobCounts();
    await queue.addBulk(many('waiting'));
    await queue.removeJobs('*');
    told['removed by pattern'] = await queue.getJobCounts();
    await queue.addBulk(many('waiting'));
    await queue.obliterate({ force: true });
    told['obliterated'] = await queue.getJobCounts();
  } finally {
    await queue.close();
  }
  return told;
}
