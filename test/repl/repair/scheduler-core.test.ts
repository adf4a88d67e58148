/** The anti-entropy scheduler, with simulated jobs and simulated time. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { applyChanges, foundTopology, type Topology } from '../../../src/cluster/topology.ts';
import { OpenSlots } from '../../../src/repl/repair/open-slots.ts';
import { RANGE_SLOTS, RangeTable } from '../../../src/repl/repair/range-table.ts';
import {
  type Job,
  PRIORITIES,
  type Priority,
  SCHEDULER_LIMITS,
  SchedulerCore,
  type SchedulerEvent,
} from '../../../src/repl/repair/scheduler-core.ts';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../../sim/prng.ts';
import { slotRanges } from '../../../src/repl/replica/slot-list.ts';

const limits = { ...SCHEDULER_LIMITS, batchSlots: 2 };

/** One slot in each of four ranges. Member 1 shares them with members 2 and 3, and owns all other slots alone. */
const SHARED = [0, 1, 2, 3].map((range) => range * RANGE_SLOTS);
const ALL = [{ from: 0, end: 4 * RANGE_SLOTS }];
const topology = threeMembers();

function threeMembers(): Topology {
  const entry = (port: number) => {
    const identity = String(port).padStart(40, '0');
    return { identity, host: '10.0.0.1', port, busPort: port, weight: 1, rack: '', dataCentre: '' };
  };
  const members = applyChanges(
    foundTopology('0'.repeat(32), entry(1), 3),
    [2, 3].map((port) => ({ kind: 'add-member', member: entry(port) })),
  );
  const moves = SHARED.map((slot) => ({ slot, to: [1, 2, 3] }));
  const moving = applyChanges(members, [{ kind: 'start-moves', moves }]);
  return applyChanges(moving, [{ kind: 'finish-moves', slots: SHARED }]);
}

function memberOf(job: Job): number {
  return job.priority === 'event' ? job.pair.member : job.range.member;
}

/** Plays the scheduler's shell. At each step that is granted, it checks the invariants from the outside. */
class Simulation {
  readonly open = new OpenSlots();
  readonly ranges = new RangeTable();
  readonly core = new SchedulerCore({ open: this.open, ranges: this.ranges, limits, firstEventDelayMs: 0 });
  readonly down = new Set<number>();
  readonly steps = { event: 0, manual: 0, periodic: 0 };
  readonly started: Job[] = [];
  readonly caughtUp: number[] = [];
  /** The slots that an event job has compared, as `member:slot`, since they were last opened. */
  readonly compared = new Set<string>();
  nowMs = 1_000;
  lackingRows = 0;
  stepMs: (job: Job) => number = () => 10;
  outcome: (job: Job) => 'yields' | 'succeeds' | 'fails' = () => 'succeeds';
  private readonly jobs = new Map<Priority, Job>();
  private readonly running = new Map<Priority, number>();
  private readonly endedMs = { event: 0, manual: 0, periodic: 0 };

  constructor() {
    this.ranges.follow(topology, 1);
  }

  suspect(member: number, slots = SHARED): void {
    this.open.openOwned(member, slotRanges(slots), topology);
    for (const slot of slots) this.compared.delete(`${member}:${slot}`);
  }

  advance(ms: number): void {
    const untilMs = this.nowMs + ms;
    this.step({ kind: 'tick' });
    for (;;) {
      this.nowMs = Math.min(untilMs, this.core.wakeAtMs, ...this.running.values());
      const ended = PRIORITIES.find((priority) => this.running.get(priority) === this.nowMs);
      if (ended !== undefined) this.endStep(must(this.jobs.get(ended), 'a job'));
      else if (this.nowMs === untilMs) return;
      else this.step({ kind: 'tick' });
    }
  }

  private endStep(job: Job): void {
    const { priority } = job;
    const outcome = this.outcome(job);
    this.running.delete(priority);
    this.endedMs[priority] = this.nowMs;
    if (outcome === 'yields') {
      this.step({ kind: 'yielded', priority, waitMs: priority === 'periodic' ? 40 : 10 });
      return;
    }
    this.jobs.delete(priority);
    const isCompared = outcome === 'succeeds';
    if (job.priority === 'event') {
      if (isCompared) for (const slot of job.pair.slots) this.compared.add(`${job.pair.member}:${slot}`);
      this.step({ kind: 'pair-finished', isCompared });
    } else {
      this.step({
        kind: 'range-finished',
        priority: job.priority,
        outcome: isCompared ? {} : { blocker: 'no answer' },
      });
    }
  }

  private step(event: SchedulerEvent): void {
    const isHealthy = (member: number): boolean => !this.down.has(member);
    const { lackingRows, nowMs } = this;
    const view = { topology, self: 1, isHealthy, isRepairable: isHealthy, lackingRows, writeDelayMs: 0 };
    for (const effect of this.core.step(event, view, nowMs)) {
      if (effect.kind === 'caught-up') {
        this.caughtUp.push(effect.member);
        continue;
      }
      const priority = effect.kind === 'start' ? effect.job.priority : effect.priority;
      if (effect.kind === 'start') {
        assert.ok(!this.jobs.has(priority), 'one job for each priority');
        assert.ok(isHealthy(memberOf(effect.job)), 'the peer is reachable');
        this.jobs.set(priority, effect.job);
        this.started.push(effect.job);
      }
      const isHigherBusy = PRIORITIES.slice(0, PRIORITIES.indexOf(priority)).some((each) => this.jobs.has(each));
      const pauseMs = limits.pauseMs[priority] + (isHigherBusy ? limits.maxWaitMs : 0);
      assert.ok(nowMs >= this.endedMs[priority] + pauseMs, `${priority} has waited for its turn`);
      assert.ok(!this.running.has(priority), 'one step at a time');
      assert.ok(lackingRows <= limits.maxLackingRows, 'the backlog has room');
      assert.ok(priority === 'event' || !this.core.isPaused, 'only event jobs run during a pause');
      this.steps[priority]++;
      this.running.set(priority, nowMs + this.stepMs(must(this.jobs.get(priority), 'a job')));
    }
  }
}

void test('an event job gets most steps, then a manual job, and the periodic pass does not starve', () => {
  const simulation = new Simulation();
  const { steps, ranges } = simulation;
  simulation.outcome = () => 'yields';
  simulation.suspect(2);
  ranges.request([{ from: 0, end: 1 }], simulation.nowMs);
  simulation.advance(9_999);
  assert.equal(steps.event, 500, '10 ms of work and 10 ms of pause, whatever else runs');
  for (const count of [steps.manual, steps.periodic]) assert.ok(count >= 30 && count <= 40, `${count} steps`);

  simulation.outcome = ({ priority }) => (priority === 'event' ? 'succeeds' : 'yields');
  simulation.advance(1_000);
  assert.deepEqual(simulation.caughtUp, [2]);
  steps.manual = steps.periodic = 0;
  simulation.advance(10_000);
  assert.equal(steps.manual, 500);
  assert.ok(steps.periodic >= 30 && steps.periodic <= 40, `${steps.periodic} steps`);
});

void test('members take turns in event jobs', () => {
  const simulation = new Simulation();
  simulation.core.isPaused = true;
  simulation.suspect(3);
  simulation.suspect(2);
  simulation.advance(1_000);
  assert.deepEqual(simulation.started.map(memberOf), [2, 3, 2, 3]);
});

void test('a peer that times out delays neither event jobs nor, for long, the ranges of other peers', () => {
  const simulation = new Simulation();
  simulation.stepMs = (job) => (memberOf(job) === 2 ? 5_000 : 10);
  simulation.outcome = (job) => (memberOf(job) === 2 ? 'fails' : 'succeeds');
  simulation.advance(100);
  simulation.suspect(3);
  simulation.advance(limits.eventDelayMs + 100);
  assert.deepEqual(simulation.caughtUp, [3]);
  simulation.advance(3 * limits.periodMs);
  for (const { member, comparedMs } of simulation.ranges.all) {
    assert.equal(simulation.nowMs - comparedMs < 1.5 * limits.periodMs, member === 3);
  }
});

void test('the periodic pass compares each range with each peer once in a period', () => {
  const simulation = new Simulation();
  simulation.advance(2.5 * limits.periodMs);
  assert.equal(simulation.ranges.counts.rangesCompared, 3 * 2 * SHARED.length);
});

void test('after random events and failures, all work is completed', () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = new Prng(seed);
    const simulation = new Simulation();
    const { core, ranges, down } = simulation;
    const suspected = new Set<string>();
    simulation.stepMs = () => random.pick([1, 10, 300, 5_000]);
    simulation.outcome = () => random.pick(['yields', 'yields', 'succeeds', 'fails'] as const);
    const actions: readonly ((member: number, slot: number) => unknown)[] = [
      (member, slot) => {
        suspected.add(`${member}:${slot}`);
        simulation.suspect(member, [slot]);
      },
      (member) => down.delete(member) || down.add(member),
      () => ranges.request(ALL, simulation.nowMs),
      () => ranges.cancelRequest(),
      () => (core.isPaused = random.chance(0.3)),
      () => (simulation.lackingRows = limits.maxLackingRows + Number(random.chance(0.2))),
    ];
    try {
      for (let i = 0; i < 60; i++) {
        random.pick(actions)(random.between(2, 3), random.pick(SHARED));
        simulation.advance(random.below(2_000));
      }
      down.clear();
      core.isPaused = false;
      simulation.lackingRows = 0;
      simulation.stepMs = () => 10;
      simulation.outcome = () => 'succeeds';
      simulation.advance(15_000);
      assert.deepEqual(simulation.compared, suspected);
      assert.equal(ranges.progress, undefined);
      assert.ok(ranges.all.every(({ comparedMs }) => simulation.nowMs - comparedMs < limits.periodMs + 1_000));
    } catch (cause) {
      throw new Error(`seed ${seed} failed`, { cause });
    }
  }
});
