import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  rangesByMaster,
  lostRanges,
  rangesOf,
  slotsByReplica,
  slotsInReach,
  slotsShortOfReplicas,
  weightShare,
} from '../../src/dispatch/cluster/cluster-layout.ts';
import type { MemberId } from '../../src/cluster/member.ts';
import type { Replicas } from '../../src/cluster/replicas.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { applyChanges, foundTopology, planMoves, type Topology } from '../../src/cluster/topology.ts';

function entryOf(number: number, weight = 1) {
  const identity = number.toString(16).padStart(40, '0');
  return { identity, host: '10.0.0.1', port: number, busPort: number, weight, rack: '', dataCentre: '' };
}

/** A topology whose slots have these replicas, by the slot they begin at. */
function topologyOf(members: number, replicas: readonly (readonly [from: number, replicas: Replicas])[]): Topology {
  let topology = foundTopology('0'.repeat(32), entryOf(1), 3);
  for (let i = 2; i <= members; i++) topology = applyChanges(topology, [{ kind: 'add-member', member: entryOf(i) }]);
  const slots = topology.slots.map((_, slot) => {
    const [, found] = replicas.findLast(([from]) => from <= slot) as readonly [number, Replicas];
    return { replicas: found, since: 1 };
  });
  return { ...topology, slots };
}

const all = (): boolean => true;
const without =
  (...ids: readonly MemberId[]) =>
  (id: MemberId): boolean =>
    !ids.includes(id);

void test('ranges: the first replica in reach is the master', () => {
  const topology = topologyOf(4, [
    [0, { current: [1, 2, 3], incoming: [] }],
    // The same master: one range.
    [100, { current: [1, 3, 2], incoming: [] }],
    [200, { current: [2, 1, 3], incoming: [3, 4, 1] }],
  ]);
  assert.deepEqual(rangesOf(topology, all), [
    { from: 0, to: 199, master: 1 },
    { from: 200, to: SLOT_COUNT - 1, master: 2 },
  ]);
  // Without the first one the next stands in, and what then looks alike is one range.
  assert.deepEqual(rangesOf(topology, without(1)), [
    { from: 0, to: 99, master: 2 },
    { from: 100, to: 199, master: 3 },
    { from: 200, to: SLOT_COUNT - 1, master: 2 },
  ]);
  // Nobody in reach: the one who should be.
  assert.equal(rangesOf(topology, without(1, 2, 3))[0]?.master, 1);
});

void test('the ranges of each master, and none for a node that is no master', () => {
  const topology = topologyOf(3, [
    [0, { current: [1, 2], incoming: [] }],
    [10, { current: [1, 3], incoming: [] }],
    [20, { current: [2, 1], incoming: [] }],
    [30, { current: [1, 2], incoming: [] }],
  ]);
  const own = [...rangesByMaster(rangesOf(topology, all))].map(([id, ranges]) => [
    id,
    ranges.map(({ from, to }) => [from, to]),
  ]);
  assert.deepEqual(own, [
    [
      1,
      [
        [0, 19],
        [30, SLOT_COUNT - 1],
      ],
    ],
    [2, [[20, 29]]],
  ]);
});

void test('a slot is in reach with a majority of its replicas, of both sets while it moves', () => {
  const topology = topologyOf(5, [
    [0, { current: [1, 2, 3], incoming: [] }],
    [1_000, { current: [1, 2, 3], incoming: [3, 4, 5] }],
  ]);
  assert.equal(slotsInReach(topology, all), SLOT_COUNT);
  assert.equal(slotsInReach(topology, without(1)), SLOT_COUNT);
  assert.equal(slotsInReach(topology, without(4, 5)), 1_000);
  assert.equal(slotsInReach(topology, without(1, 2)), 0);
  assert.deepEqual(
    [...slotsByReplica(topology)],
    [
      [1, SLOT_COUNT],
      [2, SLOT_COUNT],
      [3, SLOT_COUNT],
      [4, 0],
      [5, 0],
    ],
  );
});

void test('a planned cluster of three: all slots once, and each member by its weight', () => {
  let topology = foundTopology('0'.repeat(32), entryOf(1, 2), 3);
  topology = applyChanges(
    topology,
    [2, 3].map((i) => ({ kind: 'add-member', member: entryOf(i) })),
  );
  topology = applyChanges(topology, [{ kind: 'start-moves', moves: planMoves(topology) }]);
  const moving = topology.slots.flatMap(({ replicas }, slot) => (replicas.incoming.length > 0 ? [slot] : []));
  topology = applyChanges(topology, [{ kind: 'finish-moves', slots: moving }]);
  const ranges = rangesOf(topology, all);
  let next = 0;
  for (const { from, to } of ranges) {
    assert.equal(from, next);
    next = to + 1;
  }
  assert.deepEqual([...rangesByMaster(ranges).keys()].sort(), [1, 2, 3]);
  assert.equal(next, SLOT_COUNT);
  assert.ok(ranges.length < 500, `${ranges.length} ranges`);
  assert.deepEqual(
    topology.members.map((member) => weightShare(topology, member)),
    [0.5, 0.25, 0.25],
  );
});

void test('slots are short of replicas when a replica is down, or when there are too few', () => {
  const topology = topologyOf(4, [
    [0, { current: [1, 2, 3], incoming: [] }],
    [100, { current: [2, 3, 4], incoming: [] }],
    [300, { current: [3, 4], incoming: [] }],
  ]);
  const short = SLOT_COUNT - 300;
  assert.equal(slotsShortOfReplicas(topology, all), short);
  assert.equal(slotsShortOfReplicas(topology, without(1)), short + 100);
  assert.equal(slotsShortOfReplicas(topology, without(2)), SLOT_COUNT);
});

void test('two layouts differ where a range has lost its master', () => {
  const range = (from: number, to: number, master: number) => ({ from, to, master });
  const earlier = [range(0, 9, 1), range(10, 19, 2), range(20, 29, 3)];
  assert.deepEqual(lostRanges(earlier, earlier), []);
  assert.deepEqual(lostRanges(earlier, [range(0, 4, 1), range(5, 20, 2), range(21, 28, 3), range(29, 29, 1)]), [
    range(5, 9, 1),
    range(20, 20, 3),
    range(29, 29, 3),
  ]);
});
