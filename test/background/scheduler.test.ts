/** The scheduler of background jobs and its budget, in virtual time. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EngineError } from '../../src/engine/engine-error.ts';
import { sleep } from '../../src/env/env.ts';
import { type Load, NO_LOAD, type WaitSums } from '../../src/background/background-budget.ts';
import type { JobPriority } from '../../src/util/jobs.ts';
import { JobGroup, Scheduler } from '../../src/background/scheduler.ts';
import { FIRST_SHARE, MAX_SHARE, MIN_SHARE, type Period, ShareControl } from '../../src/background/share-control.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { silent } from '../support/silent-log.ts';

class Rig {
  readonly loop = new EventLoop();
  readonly timers = this.loop.life();
  readonly warnings: string[] = [];
  readonly jobs: JobGroup;
  readonly share: () => number;
  /** What the jobs pass to `rest`. */
  factor = 1;
  /** Work takes no virtual time, so the jobs add theirs to the clock. */
  private workedUs = 0;

  constructor(load: Partial<Load> = {}) {
    const clock = { wallMs: () => 0, monotonicUs: () => this.loop.clock.monotonicUs() + this.workedUs };
    const log = { ...silent, warn: (message: string) => void this.warnings.push(message) };
    const scheduler = new Scheduler({ clock, timers: this.timers, log }, { ...NO_LOAD, ...load });
    this.jobs = new JobGroup(scheduler);
    this.share = () => scheduler.budget.level().share;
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
          await job.rest(this.factor);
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

/** Clients whose waits are `waitUs(share)` beside jobs with that share. */
function clientsOf(waitUs: (share: number) => number): Rig {
  const sums = { count: 0, squares: 0 };
  let isAsking = false;
  const waits = (): WaitSums => {
    // The budget is judging the load, and must not begin that again.
    if (isAsking) return sums;
    isAsking = true;
    sums.squares += waitUs(sums.count++ < 1 ? 0 : rig.share()) ** 2;
    isAsking = false;
    return { ...sums };
  };
  const rig: Rig = new Rig({ ...SERVING, waits });
  return rig;
}

void test('jobs take the time that clients leave, and give it back when their waits grow', async () => {
  assertNear(await clientsOf(() => 500).shares('normal'), [0.75]);
  const [share = 0] = await clientsOf((taken) => (taken > 0.4 ? 20_000 : 500)).shares('normal');
  assert.ok(share > 0.25 && share < 0.4, `${share}`);
});

void test('the share has a floor, and grows again if the waits have another cause', () => {
  const calm = { waitUs: 500, idleShare: 0.5, processorWaitShare: 0, haveJobsWorked: true };
  const after = (periods: number, change: Partial<Period>): number => {
    const control = new ShareControl();
    for (let i = 0; i < 20; i++) control.step(calm);
    for (let i = 0; i < periods; i++) control.step({ ...calm, ...change });
    return control.share;
  };
  assert.equal(after(0, {}), MAX_SHARE);
  assert.equal(after(5, { waitUs: 20_000 }), MIN_SHARE);
  assert.equal(after(40, { waitUs: 20_000 }), MAX_SHARE);
  assert.equal(after(40, { idleShare: 0.02 }), MIN_SHARE);
  assert.equal(after(40, { processorWaitShare: 0.3 }), MIN_SHARE);
  assert.equal(after(1, { haveJobsWorked: false }), FIRST_SHARE);
});

void test('the budget shrinks under overload, and all jobs share it', async () => {
  assertNear(await new Rig().shares('normal'), [0.75]);
  assertNear(await new Rig(SERVING).shares('normal', 'normal'), [0.375, 0.375]);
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

void test('a job that only starts its work pays for all of it', async () => {
  const rig = new Rig(OVERLOADED);
  rig.factor = 4;
  assertNear(await rig.shares('normal'), [MIN_SHARE / 4]);
});
