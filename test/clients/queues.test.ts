/**
 * BullMQ and Bull in full, on one node and on three: each step must say what it says on redis-server, which runs the same
 * program first in `npm run check`. KVORUM_QUEUE_JOBS: jobs of each kind.
 */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { startRedis } from '../support/redis-process.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { bullmqRange, bullRange, type Transcript } from './queue-programs.ts';
import { AS_ORACLE } from './both-servers.ts';

const JOBS = Number(process.env['KVORUM_QUEUE_JOBS'] ?? 30);
const TIMEOUT_MS = 120_000 + 1_000 * JOBS;

const bullmqCounts = (more: Readonly<Record<string, number>>): Readonly<Record<string, number>> => ({
  active: 0,
  completed: 0,
  delayed: 0,
  failed: 0,
  prioritized: 0,
  waiting: 0,
  'waiting-children': 0,
  ...more,
});

/** What redis-server 7.0 says. */
function bullmqOnRedis(jobs: number): Transcript {
  const first = 2 * jobs + 4;
  return {
    added: jobs,
    'all kinds': bullmqCounts({ waiting: jobs + 4, delayed: jobs, prioritized: jobs }),
    priorities: { 0: jobs + 4, 5: jobs },
    'is paused': true,
    promoted: bullmqCounts({ waiting: first, prioritized: jobs }),
    'worked off': bullmqCounts({ completed: first, failed: jobs }),
    'first completed': 3,
    'failed reason': 'too late',
    retried: bullmqCounts({ completed: first, waiting: jobs }),
    'after the retry': bullmqCounts({ completed: first + jobs }),
    cleaned: jobs,
    'after cleaning': bullmqCounts({ completed: first }),
    drained: bullmqCounts({ completed: first, delayed: jobs }),
    'drained with the delayed': bullmqCounts({ completed: first }),
    'children seen by their parent': Math.min(jobs, 100),
    schedulers: 1,
    'schedulers left': 0,
    'at most three at once': true,
    'last ten are kept': 10,
    'six at two each 200 ms take 400 ms': true,
    state: 'delayed',
    'promoted state': 'prioritized',
    logs: ['a line'],
    job: [{ a: 2 }, 50],
    removed: true,
    deduplicated: true,
    taken: 'single',
    'stalled and done': 'completed',
    'failures heard': jobs,
    'pause and resume heard': [1, 1],
    obliterated: bullmqCounts({}),
    'keys left': [],
  };
}

const bullCounts = (more: Readonly<Record<string, number>>): Readonly<Record<string, number>> => ({
  waiting: 0,
  active: 0,
  completed: 0,
  failed: 0,
  delayed: 0,
  paused: 0,
  ...more,
});

function bullOnRedis(jobs: number): Transcript {
  return {
    'all kinds': bullCounts({ waiting: 2 * jobs + 10, delayed: jobs }),
    paused: 2 * jobs + 10,
    'worked off': bullCounts({ completed: jobs + 10, failed: jobs, delayed: jobs }),
    reason: 'bad',
    'after ten retries': bullCounts({ completed: jobs + 20, failed: jobs - 10, delayed: jobs }),
    cleaned: [jobs + 20, jobs - 10],
    'after cleaning': bullCounts({ delayed: jobs }),
    'five are kept': 5,
    emptied: bullCounts({ completed: 5 }),
    'removed by pattern': bullCounts({}),
    obliterated: bullCounts({}),
  };
}

function queues(prefix: string, port: () => number): void {
  const options = { jobs: JOBS, prefix, port };
  test(`BullMQ, prefix ${prefix}`, { timeout: TIMEOUT_MS }, async () => {
    assert.deepEqual(await bullmqRange(options), bullmqOnRedis(JOBS));
  });
  test(`Bull, prefix ${prefix}`, { timeout: TIMEOUT_MS }, async () => {
    assert.deepEqual(await bullRange(options), bullOnRedis(JOBS));
  });
}

describe('on redis-server', AS_ORACLE, () => {
  let server: ServerProcess;
  before(async () => {
    server = await startRedis({ flags: [] });
  });
  after(() => server.stop());
  queues('bull', () => server.port);
});

describe('on one node', () => {
  let server: ServerProcess;
  before(async () => {
    server = await startKvorum({ flags: ['--appendfsync', 'no'] });
  });
  after(() => server.stop());
  queues('bull', () => server.port);
});

describe('on three nodes', () => {
  let cluster: ClusterProcess;
  let next = 0;
  before(async () => {
    cluster = await startCluster({ nodes: 3, flags: ['--appendfsync', 'no'] });
  });
  after(() => cluster.stop());
  queues('{bull}', () => cluster.node(next++ % 3).port);
});
