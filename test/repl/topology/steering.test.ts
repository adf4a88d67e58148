/** The changes that KV.REBALANCE makes to the topology document, and the progress that is reported for them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Member } from '../../../src/cluster/member.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { newClusterId } from '../../../src/cluster/cluster-id.ts';
import { applyChanges, foundTopology, type Move, planMoves, type Topology } from '../../../src/cluster/topology.ts';
import { decodeTopology, encodeTopology } from '../../../src/cluster/topology-codec.ts';
import { type Outlook, ProgressCore } from '../../../src/repl/topology/progress-core.ts';
import { decodeReport, encodeReport } from '../../../src/repl/topology/rebalance-report.ts';
import { RebalancerCore, type RebalancerEffect } from '../../../src/repl/topology/rebalancer-core.ts';
import {
  afterRestart,
  cancelling,
  concluding,
  limiting,
  pausing,
  rearranging,
  resuming,
} from '../../../src/repl/topology/steering-plans.ts';
import type { TopologyPlan } from '../../../src/repl/topology/topology-register.ts';
import { identityOf } from './topology-net.ts';

function entryOf(number: number): Omit<Member, 'id'> {
  return {
    identity: identityOf(number),
    host: 'h',
    port: number,
    busPort: number,
    weight: 1,
    rack: '',
    dataCentre: '',
  };
}

const joining =
  (number: number): TopologyPlan =>
  () => [{ kind: 'add-member', member: entryOf(number) }];
const starting =
  (moves: readonly Move[]): TopologyPlan =>
  () => [{ kind: 'start-moves', moves }];

/** Applies each plan in an epoch of its own. */
function after(topology: Topology, ...plans: TopologyPlan[]): Topology {
  return plans.reduce((before, plan) => applyChanges(before, plan(before)), topology);
}

function movesTo(to: readonly number[], from: number, end: number): Move[] {
  return Array.from({ length: end - from }, (_, i) => ({ slot: from + i, to }));
}

const ALL = Array.from({ length: SLOT_COUNT }, (_, slot) => slot);

/** Three members that store everything and vote. */
const PLAIN = {
  ...after(
    foundTopology('0'.repeat(32), entryOf(1), 3),
    joining(2),
    joining(3),
    starting(movesTo([1, 2, 3], 0, SLOT_COUNT)),
    () => [{ kind: 'finish-moves', slots: ALL }],
  ),
  voters: { current: [1, 2, 3], incoming: [] },
};
const STEERED = after(PLAIN, () => [{ kind: 'add-feature', feature: 'steering' }]);
const GROWING = after(STEERED, joining(4), starting(movesTo([1, 2, 4], 0, 10)));

const weightsOf = ({ members }: Topology): number[] => members.map(({ weight }) => weight);
const movingIn = ({ slots }: Topology): number => slots.filter(({ replicas }) => replicas.incoming.length > 0).length;

void test('a cluster that is not steered keeps the format of the releases, and a steered one stores its settings', () => {
  assert.equal(encodeTopology(after(PLAIN, joining(4)))[5], 1);
  const change = { replicas: 2, members: [{ id: 2, weight: 2.5, rack: 'é' }] };
  const steered = after(GROWING, limiting(2 ** 40), rearranging(change), pausing);
  assert.deepEqual(decodeTopology(encodeTopology(steered)).steering, steered.steering);
});

const NARROWED = after(
  STEERED,
  () => [{ kind: 'add-feature', feature: 'scatter-width' }],
  rearranging({ replicas: undefined, scatterWidth: 4, members: [] }),
);

void test('only a new cluster limits the scatter width by itself, and needs no new format for it', () => {
  const founded = encodeTopology(foundTopology(newClusterId(new Uint8Array(12)), entryOf(1), 3));
  assert.deepEqual([founded[5], decodeTopology(founded).scatter.width], [1, 4]);
  const released = foundTopology(Buffer.from('kvs1twelve bytes').toString('hex'), entryOf(1), 3);
  assert.equal(decodeTopology(encodeTopology(released)).scatter.width, 0);
});

void test('a scatter width is stored, and CANCEL returns to the earlier one', () => {
  const stored = decodeTopology(encodeTopology(NARROWED));
  assert.equal(stored.scatter.width, 4);
  assert.equal(after(stored, cancelling(stored)).scatter.width, 0);
});

void test('a machine that replaces another gets exactly its slots', () => {
  const finishing: TopologyPlan = ({ slots }) => [
    { kind: 'finish-moves', slots: ALL.filter((slot) => slots[slot]?.replicas.incoming.length !== 0) },
  ];
  const grown = after(NARROWED, ...[4, 5, 6, 7, 8].map((id) => joining(id)));
  const balanced = after(grown, starting(planMoves(grown)), finishing);
  const plan = rearranging({ replicas: undefined, members: [{ id: 4, weight: 0 }] });
  const replacing = decodeTopology(encodeTopology(after(balanced, joining(9), plan)));
  assert.deepEqual(plan(replacing), []);
  const expected = ALL.map((slot) => ({ slot, to: balanced.slots[slot]?.replicas.current ?? [] }))
    .filter(({ to }) => to.includes(4))
    .map(({ slot, to }) => ({ slot, to: to.map((id) => (id === 4 ? 9 : id)) }));
  assert.deepEqual(planMoves(replacing), expected);
});

void test('every plan changes nothing when it runs again', () => {
  const change = { replicas: 4, members: [{ id: 1, rack: 'a' }] };
  for (const plan of [pausing, limiting(5), rearranging(change), cancelling(GROWING), concluding(GROWING)]) {
    assert.notDeepEqual(plan(GROWING), []);
    assert.deepEqual(plan(after(GROWING, plan)), []);
  }
});

void test('a pause finishes the moves that are copied and gives up the others, and none starts until it ends', () => {
  const core = new RebalancerCore();
  const look = (topology: Topology): RebalancerEffect[] =>
    core.step({ kind: 'look', view: { topology, self: 1, isHealthy: () => true } }, 0);
  look(GROWING);
  core.step({ kind: 'moved', slot: 0, since: GROWING.epoch, done: true }, 0);
  const asked = after(GROWING, pausing);
  const paused = after(asked, ...look(asked).flatMap((effect) => (effect.kind === 'change' ? [effect.plan] : [])));
  assert.equal(movingIn(paused), 0);
  assert.deepEqual(
    [paused.slots[0]?.replicas.current, paused.slots[1]?.replicas.current],
    [
      [1, 2, 4],
      [1, 2, 3],
    ],
  );
  const start = startOf(after(paused, resuming), movesTo([1, 2, 4], 1, 2));
  assert.deepEqual(start(paused), []);
  assert.equal(movingIn(after(paused, resuming, start)), 1);
});

void test('CANCEL undoes all changes since the cluster was balanced, and otherwise only pauses', () => {
  const changed = after(GROWING, rearranging({ replicas: 4, members: [{ id: 2, weight: 3, rack: 'b' }] }), pausing);
  const back = after(changed, cancelling(changed));
  assert.deepEqual([back.replicas, weightsOf(back), back.members[1]?.rack], [3, [1, 1, 1, 0], '']);
  assert.deepEqual([back.steering.isPaused, back.steering.earlier], [false, undefined]);
  assert.equal(movingIn(after(GROWING, cancelling(GROWING))), 0);
  const stopped = after(back, cancelling(back));
  assert.deepEqual([stopped.steering.isPaused, weightsOf(stopped)], [true, [1, 1, 1, 0]]);
  assert.deepEqual(concluding(GROWING)(changed), [], 'a later change keeps its way back');
});

void test('a change that would leave too few replicas is refused', () => {
  const drain = [{ id: 3, weight: 0 }];
  assert.throws(() => rearranging({ replicas: 4, members: [] })(STEERED), /there would be 3/);
  assert.throws(() => rearranging({ replicas: undefined, members: drain })(STEERED), /there would be 2/);
  assert.deepEqual(weightsOf(after(STEERED, rearranging({ replicas: 2, members: drain }))), [1, 1, 0]);
});

void test("an operator's weight and rack outlast a restart, until the configuration changes", () => {
  const changed = after(STEERED, rearranging({ replicas: undefined, members: [{ id: 1, weight: 2, rack: 'a' }] }));
  const member = changed.members[0] as Member;
  const same = afterRestart(changed, member, { weight: 1, rack: '' });
  assert.deepEqual(same, { position: { id: 1, weight: 2, rack: 'a' }, changes: [] });
  const edited = afterRestart(changed, member, { weight: 5, rack: '' });
  assert.deepEqual(edited.position, { id: 1, weight: 5, rack: 'a' });
  const again = afterRestart(applyChanges(changed, edited.changes), { ...member, weight: 5 }, { weight: 1, rack: '' });
  assert.equal(again.position.weight, 1);
});

/** Returns the change with which a rebalancer would start these moves. */
function startOf(topology: Topology, moves: readonly Move[], down = 0): TopologyPlan {
  const view = {
    topology,
    self: 1,
    isHealthy: (id: number) => id !== down,
    movesFor: () => moves,
    firstSlots: 5,
  };
  const [effect] = new RebalancerCore({ planDelayMs: 0, balancedDelayMs: 0 }).step({ kind: 'look', view }, 0);
  return effect?.kind === 'change' ? effect.plan : () => [];
}

void test('a rebalancer that has not heard of a CANCEL starts no move of its old plan', () => {
  const joined = after(STEERED, joining(4));
  const start = startOf(joined, movesTo([1, 2, 4], 0, 10));
  assert.equal(movingIn(after(joined, start)), 5);
  assert.equal(movingIn(after(joined, cancelling(joined), start)), 0);
});

/** Returns the size of the second batch, after a first one of 16 slots has taken `tookMs`, where clients bear 100 ms. */
function secondBatch(tookMs: number, down = 0): number {
  const moves = movesTo([1, 2, 4], 0, 100);
  const core = new RebalancerCore({ planDelayMs: 0, balancedDelayMs: 0 });
  let topology = after(STEERED, joining(4));
  const look = (nowMs: number): RebalancerEffect[] => {
    const view = { topology, self: 1, isHealthy: (id: number) => id !== down, movesFor: () => moves, firstSlots: 16 };
    return core.step({ kind: 'look', view: { ...view, batchTimeMs: 100 } }, nowMs);
  };
  const apply = (effects: readonly RebalancerEffect[]): void => {
    for (const effect of effects) if (effect.kind === 'change') topology = after(topology, effect.plan);
  };
  apply(look(0));
  const runs = look(0).flatMap((effect) => (effect.kind === 'run' ? [effect] : []));
  for (const { slot, since } of runs) core.step({ kind: 'moved', slot, since, done: true }, tookMs);
  apply(core.step({ kind: 'changed' }, tookMs));
  return movingIn(topology);
}

void test('slots move in batches that take about as long as the clients can bear', () => {
  assert.deepEqual([secondBatch(50), secondBatch(200), secondBatch(500)], [32, 16, 8]);
});

void test('that limit does not slow down the replacement of a replica that is down', () => {
  assert.equal(secondBatch(500, 3), 32);
});

void test('a slot does not shrink to replicas that lack a healthy majority', () => {
  const lowered = after(STEERED, rearranging({ replicas: 2, members: [] }));
  const next = after(lowered, startOf(lowered, [...movesTo([1, 3], 0, 2), ...movesTo([1, 2], 2, 3)], 3));
  assert.deepEqual(
    next.slots.slice(0, 3).map(({ replicas }) => replicas.incoming),
    [[], [], [1, 2]],
  );
});

void test('the estimates are corrected by what finished moves have copied, and another member continues the totals', () => {
  const moves = movesTo([1, 2, 4], 0, 100);
  const plan = { moves, slotBytes: new Float64Array(SLOT_COUNT).fill(1_000) };
  const outlookOf = (topology: Topology): Outlook => ({
    topology,
    plan,
    isHealthy: () => true,
    isBalanced: false,
    copiedSlots: 0,
  });
  const core = new ProgressCore();
  let topology = after(STEERED, joining(4));
  assert.equal(core.report(outlookOf(topology), 0).bytesLeft, 100_000);
  // Each slot holds three times the estimate, and takes a second.
  for (const move of moves.slice(0, 50)) {
    const started = after(topology, starting([move]));
    core.copied(move.slot, 3_000);
    topology = applyChanges(started, [{ kind: 'finish-moves', slots: [move.slot] }]);
    core.follow(topology, started, true);
    if (move.slot % 10 === 9) core.report(outlookOf(topology), 1_000 * (move.slot + 1));
  }
  const report = core.report(outlookOf(topology), 50_000);
  assert.deepEqual(
    [report.state, report.slotsLeft, report.bytesMoved, report.bytesPerSecond],
    ['moving', 50, 150_000, 3_000],
  );
  assert.ok(Math.abs((report.secondsLeft ?? 0) - 50) <= 1, `${report.secondsLeft} s`);
  assert.deepEqual(decodeReport(encodeReport(report)), report);

  const heir = new ProgressCore();
  heir.heard(report);
  const waiting = heir.report({ ...outlookOf(topology), isHealthy: (id) => id !== 4 }, 0);
  assert.deepEqual(
    [waiting.state, waiting.waitsFor, waiting.slotsFinished, waiting.bytesMoved],
    ['waiting', [4], 50, 150_000],
  );
});
