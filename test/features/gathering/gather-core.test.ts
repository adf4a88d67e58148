/** The decisions of gathering, with a rebalancer that carries out every move at once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setNameOf } from '../../../src/cluster/replicas.ts';
import { applyChanges, type Move, planMoves, type Topology } from '../../../src/cluster/topology.ts';
import { replicasAt } from '../../../src/features/gathering/exchanges.ts';
import { GatherCore, MAX_EXCHANGES_PER_HOUR, MAX_GATHERINGS } from '../../../src/features/gathering/gather-core.ts';
import { gatherLimits } from '../../../src/features/gathering/limits.ts';
import type { Footprint } from '../../../src/features/gathering/sampler.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { balancedCluster, moved } from '../../cluster/balanced-cluster.ts';
import { Prng } from '../../sim/prng.ts';

const FIVE = balancedCluster({ machines: 5 });

type Load = (window: number) => readonly Footprint[];

class Run {
  topology: Topology;
  readonly rounds: (readonly Move[])[] = [];
  readonly slotBytes = new Float64Array(SLOT_COUNT);
  heavy: readonly number[] = [];
  down: readonly number[] = [];
  isCancelling = false;
  private readonly core = new GatherCore();
  private window = 0;

  constructor(topology = FIVE) {
    this.topology = topology;
  }

  /** Returns the number of slots that have begun to move. */
  play(windows: number, load: Load): number {
    const { core, rounds, slotBytes } = this;
    const before = rounds.length;
    for (const end = this.window + windows; this.window < end; this.window++) {
      const nowMs = this.window * gatherLimits.windowMs;
      core.step({ kind: 'report', footprints: load(this.window) }, nowMs);
      const view = { topology: this.topology, isHealthy: (id: number) => !this.down.includes(id) };
      if (core.step({ kind: 'tick', elapsedMs: gatherLimits.windowMs, view }, nowMs) === undefined) continue;
      const effect = core.step({ kind: 'measured', slotBytes, heavy: this.heavy }, nowMs);
      if (effect?.kind !== 'start') continue;
      rounds.push(effect.moves);
      if (!this.isCancelling) this.topology = moved(this.topology, effect.moves);
      core.step({ kind: 'changed' }, nowMs);
    }
    return rounds.slice(before).flat().length;
  }

  setsOf(slots: readonly number[]): string[] {
    return [...new Set(slots.map((slot) => setNameOf(replicasAt(this.topology, slot))))];
  }
}

function slotsFrom(seed: number, count: number): number[] {
  const random = new Prng(seed);
  const slots = new Set<number>();
  while (slots.size < count) slots.add(random.below(SLOT_COUNT));
  return [...slots];
}

/** The first slot is the queue, and each other one is a worker's list. */
function queue([hub = 0, ...workers]: readonly number[], count = 100): Footprint[] {
  return workers.map((worker) => ({ slots: [hub, worker], count }));
}

test('a queue is gathered once, when all windows have shown it', () => {
  const [run, slots] = [new Run(), slotsFrom(1, 10)];
  assert.equal(run.play(20, () => []) + run.play(gatherLimits.windows - 1, () => queue(slots)), 0);
  assert.ok(run.play(1, () => queue(slots)) > 0);
  assert.equal(run.setsOf(slots).length, 1);
  assert.equal(
    run.play(100, () => queue(slots)),
    0,
  );
});

test('a new worker joins its queue, also after the rebalancer has changed', () => {
  const [first, slots] = [new Run(), slotsFrom(1, 10)];
  first.play(10, () => queue(slots));
  const run = new Run(first.topology);
  const added = slotsFrom(2, 20).find((slot) => run.setsOf([slot, ...slots]).length > 1) ?? 0;
  assert.equal(
    run.play(30, () => queue([...slots, added])),
    2,
  );
  assert.deepEqual(run.setsOf([added, ...slots]), first.setsOf(slots));
});

test('independent queues go to different sets, although a rare transaction uses all of them', () => {
  const run = new Run();
  const queues = times(5, (i) => slotsFrom(10 + i, 30));
  const statistics = { slots: queues.map(([hub = 0]) => hub), count: 1 };
  run.play(30, () => [...queues.flatMap((slots) => queue(slots)), statistics]);
  for (const slots of queues) assert.equal(run.setsOf(slots).length, 1);
  assert.ok(run.setsOf(queues.flat()).length >= 4);
});

test('nothing moves for a load that gathering cannot help', () => {
  const random = new Prng(1);
  const [hub = 0, ...others] = slotsFrom(3, 5);
  const any = (): number => random.below(SLOT_COUNT);
  const loads: Record<string, Load> = {
    'a key for each job': () => [...queue([hub, ...others]), ...times(400, () => ({ slots: [hub, any()], count: 1 }))],
    'transfers between any accounts': () => times(2_000, () => ({ slots: [any(), any()], count: 5 })),
    'too many workers': () => queue(slotsFrom(4, gatherLimits.maxGroupSlots + 1)),
    'few transactions': () => queue([hub, ...others], 4),
    'short bursts': (window) => (window % 6 < 3 ? queue([hub, ...others]) : []),
  };
  for (const [name, load] of Object.entries(loads)) assert.equal(new Run().play(24, load), 0, name);
});

test('nothing moves during a pause or a rebalance, or while a replica is down', () => {
  const load = (): Footprint[] => queue(slotsFrom(1, 10));
  for (const steering of [{ isPaused: true }, { earlier: FIVE }])
    assert.equal(new Run({ ...FIVE, steering: { ...FIVE.steering, ...steering } }).play(20, load), 0);
  const run = new Run();
  run.down = [replicasAt(FIVE, slotsFrom(1, 1)[0] ?? 0)[0] ?? 0];
  assert.equal(run.play(20, load), 0);
  run.down = [];
  assert.ok(run.play(1, load) > 0);
});

test('a large slot stays, and its group comes to it', () => {
  const slots = slotsFrom(1, 10);
  for (const large of slots) {
    const run = new Run();
    run.slotBytes[large] = 2 ** 30;
    run.play(20, () => queue(slots));
    assert.deepEqual(run.setsOf(slots), new Run().setsOf([large]));
  }
});

test('a group with heavy slots in two replica sets is not gathered', () => {
  const [run, slots] = [new Run(), slotsFrom(1, 10)];
  run.heavy = slots;
  assert.ok(run.setsOf(slots).length > 1);
  assert.equal(
    run.play(20, () => queue(slots)),
    0,
  );
});

test('cancelled moves are proposed again', () => {
  const [run, slots] = [new Run(), slotsFrom(1, 10)];
  run.isCancelling = true;
  run.play(60, () => queue(slots));
  run.isCancelling = false;
  run.play(6, () => queue(slots));
  assert.equal(run.setsOf(slots).length, 1);
});

test('a slot that two groups use in turn stops moving', () => {
  const run = new Run();
  const groups = [slotsFrom(1, 10), slotsFrom(2, 10)];
  const [shared = 0] = slotsFrom(3, 1);
  const load: Load = (window) =>
    groups.flatMap((slots, i) => queue((window >> 4) % 2 === i ? [...slots, shared] : slots));
  run.play(200, load);
  assert.equal(run.play(400, load), 0);
  assert.ok(run.rounds.flat().filter(({ slot }) => slot === shared).length <= MAX_GATHERINGS);
});

test('ever new groups move a bounded number of slots in an hour', () => {
  const run = new Run();
  const groups = times(64, (i) => queue(slotsFrom(i, 20)));
  const load: Load = (window) => groups[(window >> 3) % groups.length] ?? [];
  const slots = run.play(3_600_000 / gatherLimits.windowMs, load);
  assert.ok(slots > MAX_EXCHANGES_PER_HOUR && slots <= 2 * MAX_EXCHANGES_PER_HOUR, `${slots} slots`);
  assert.ok(run.play(200, load) > 0);
});

test('gathering only permutes the table, so the rebalancer has nothing to undo', () => {
  const rowsOf = ({ slots }: Topology): string[] => slots.map(({ replicas }) => replicas.current.join()).sort();
  const shapes = [
    { machines: 4, weights: [1, 2, 1, 3] },
    { machines: 3, shards: 4 },
    { machines: 7, racks: 3 },
    { machines: 1, shards: 4 },
  ];
  for (const [seed, shape] of shapes.entries()) {
    const before = balancedCluster(shape);
    const run = new Run(before);
    const groups = times(3, (i) => slotsFrom(100 * seed + i, 40));
    run.play(30, () => groups.flatMap((slots) => queue(slots)));
    for (const slots of groups) assert.equal(run.setsOf(slots).length, 1);
    assert.deepEqual(rowsOf(run.topology), rowsOf(before));
    assert.deepEqual(planMoves(run.topology), []);
  }
});

test('a group that a join has torn apart is gathered again', () => {
  const [run, slots] = [new Run(), slotsFrom(1, 40)];
  run.play(10, () => queue(slots));
  for (const { id: _, ...member } of balancedCluster({ machines: 9 }).members.slice(5)) {
    const joined = applyChanges(run.topology, [{ kind: 'add-member', member }]);
    const balanced = moved(joined, planMoves(joined));
    run.topology = { ...balanced, steering: { ...balanced.steering, earlier: undefined } };
    run.play(20, () => queue(slots));
    assert.equal(run.setsOf(slots).length, 1);
  }
});
