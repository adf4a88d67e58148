/** The scheduler of background jobs and its budget, in virtual time. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EngineError } from '../../src/engine/engine-error.ts';
import { sleep } from '../../src/env/env.ts';
import { type Load, NO_LOAD } from '../../src/util/background-budget.ts';
import type { JobPriority } from '../../src/util/jobs.ts';
import { JobGroup, Scheduler } from '../../src/util/scheduler.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { silent } from '../support/silent-log.ts';

class Rig {
  readonly loop = new EventLoop();
  readonly timers = this.loop.life();
  readonly warnings: string[] = [];
  readonly jobs: JobGroup;
  /** Work takes no virtual time, so the jobs add theirs to the clock. */
  private workedUs = 0;

  constructor(load: Partial<Load> = {}) {
    const clock = { wallMs: () => 0, monotonicUs: () => this.loop.clock.monotonicUs() + this.workedUs };
    const log = { ...silent, warn: (message: string) => void this.warnings.push(message) };
    this.jobs = new JobGroup(new Scheduler({ clock, timers: this.timers, log }, { ...NO_LOAD, ...load }));
  }

  /** Runs one endless job for each priority, and returns the share of the time that each gets. */
  async shares(...priorities: JobPriority[]): Promise<number[]> {
    const used = priorities.map((priority, i) => {
      const own = { us: 0 };
      this.jobs.job({ name: `job-${i}`, priority }, async (job) => {
        await job.sleep(200 + 10 * i);
        for (;;) {
          own.us += 1_000;
          this.workedUs += 1_000;
          await job.rest();
        }
      });
      return own;
    });
    await this.loop.advance(10_200);
    return used.map(({ us }) => us / (10_000_000 + this.workedUs));
  }
}

let requests = 0;
const SERVING = { requests: () => (requests += 1_000) };
const OVERLOADED = { isOverloaded: () => true };

function assertNear(actual: readonly number[], expected: readonly number[]): void {
  assert.ok(
    expected.every((each, i) => Math.abs((actual[i] ?? 0) / each - 1) < 0.15),
    `${actual.join()} is near ${expected.join()}`,
  );
}

void test('the budget shrinks with the load, and all jobs share it', async () => {
  assertNear(await new Rig().shares('normal'), [0.75]);
  assertNear(await new Rig(SERVING).shares('normal'), [0.2]);
  assertNear(await new Rig(SERVING).shares('normal', 'normal'), [0.1, 0.1]);
  assertNear(await new Rig(OVERLOADED).shares('normal'), [0.1]);
  assertNear(await new Rig({ writeDelayMs: () => 97 }).shares('normal'), [0.03]);
});

void test('priorities divide the budget by weight, and none starves', async () => {
  const [high = 0, normal = 0, low = 0] = await new Rig(OVERLOADED).shares('high', 'normal', 'low');
  assertNear([high / low, normal / low], [8, 4]);
  assertNear(await new Rig(OVERLOADED).shares('high'), [0.25]);
  assertNear(await new Rig().shares('low'), [0.2]);
});

void test('urgent work gives way to clients only when they overload the node', async () => {
  assertNear(await new Rig(SERVING).shares('urgent'), [0.75]);
  assertNear(await new Rig(OVERLOADED).shares('urgent'), [0.1]);
});

void test('a periodic job is not delayed by the budget, and does not overlap itself', async () => {
  const rig = new Rig({ writeDelayMs: () => 5_000 });
  const runs = { quick: 0, slow: 0 };
  rig.jobs.every({ name: 'quick', intervalMs: 1_000 }, () => runs.quick++);
  rig.jobs.every({ name: 'slow', intervalMs: () => 1_000 }, (job) => {
    runs.slow++;
    return job.sleep(1_500);
  });
  await rig.shares('high');
  assert.deepEqual(runs, { quick: 10, slow: 5 });
});

void test('a transient failure is retried and logged once, and a bug is thrown', async () => {
  const { jobs, loop, warnings } = new Rig();
  let runs = 0;
  jobs.job({ name: 'flaky' }, () =>
    ++runs < 4 ? Promise.reject(new EngineError('io', 'no disk')) : Promise.resolve(),
  );
  await loop.advance(60_000);
  assert.deepEqual([runs, warnings.length], [4, 1]);
  assert.throws(() => jobs.job({ name: 'buggy' }, () => assert.fail('a bug')), /a bug/);
});

void test('a held job begins on release, and a stop interrupts sleeps and awaits steps', async () => {
  const { jobs, loop, timers } = new Rig();
  const events: string[] = [];
  jobs.hold(() =>
    jobs.job({ name: 'writer' }, async ({ rest }) => {
      await sleep(timers, 10);
      events.push('wrote');
      await rest();
      events.push('went on');
    }),
  );
  jobs.job({ name: 'sleeper' }, (job) => job.sleep(1_000).then(() => void events.push('woke')));
  jobs.job({ name: 'asker', isDetached: true }, () => new Promise(() => undefined));
  await loop.advance(100);
  events.push('released');
  jobs.release();
  void jobs.stop()?.then(() => events.push('stopped'));
  jobs.every({ name: 'late', intervalMs: 1 }, () => events.push('late'));
  await loop.advance(2_000);
  assert.deepEqual(events, ['released', 'wrote', 'stopped']);
});
