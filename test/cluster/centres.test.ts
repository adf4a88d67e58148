/** Voters across data centres, what the loss of a centre would stop, and the document that declares it lost. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { criticalCentres, lossOf, membersIn } from '../../src/cluster/centres.ts';
import type { Member } from '../../src/cluster/member.ts';
import { isSafeToShrink, type Replicas } from '../../src/cluster/replicas.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { applyChanges, foundTopology, planVoters, type Topology } from '../../src/cluster/topology.ts';
import { decodeTopology, encodeTopology } from '../../src/cluster/topology-codec.ts';

/** Each letter is the data centre of one member, and every slot has the same replicas. */
function clusterOf(centres: string, current: readonly number[], incoming: readonly number[] = []): Topology {
  const members = centres.split('').map((dataCentre, i): Member => {
    const id = i + 1;
    const identity = String(id).repeat(40);
    return { id, identity, host: 'h', port: id, busPort: id, weight: 1, rack: `rack${id}`, dataCentre };
  });
  const entry = { replicas: { current, incoming }, since: 1 };
  const founded = foundTopology('0'.repeat(32), members[0] as Member, current.length);
  let topology: Topology = { ...founded, members, nextId: members.length + 1, slots: founded.slots.map(() => entry) };
  for (let step = planVoters(topology); step !== undefined; step = planVoters(topology)) {
    topology = { ...topology, voters: { current: step.to, incoming: [] } };
  }
  return topology;
}

function lose(topology: Topology, centres: string): Topology {
  const ids = membersIn(topology, centres.split('')).map(({ id }) => id);
  return applyChanges(topology, [
    { kind: 'add-feature', feature: 'lost-centres' },
    { kind: 'lose-members', ids },
  ]);
}

function firstReplicas({ slots }: Topology): Replicas | undefined {
  return slots[0]?.replicas;
}

test('voters are spread over data centres before racks', () => {
  const centresOfVoters = (centres: string): string =>
    clusterOf(centres, [1])
      .voters.current.map((id) => centres.charAt(id - 1))
      .sort()
      .join('');
  assert.equal(centresOfVoters('aaabbc'), 'abc');
  assert.equal(centresOfVoters('aaabbb'), 'aab');
  assert.equal(centresOfVoters('aaaaabbcc'), 'aabbc');
});

test('a centre is critical if slots or the topology have no quorum without it', () => {
  const critical = (topology: Topology): unknown =>
    criticalCentres(topology).map(({ name, slotsStopped, stopsTopology }) => [name, slotsStopped, stopsTopology]);
  assert.deepEqual(critical(clusterOf('aaa', [1, 2, 3])), []);
  assert.deepEqual(critical(clusterOf('abc', [1, 2, 3])), []);
  assert.deepEqual(critical(clusterOf('aab', [1, 2, 3])), [['a', SLOT_COUNT, true]]);
  assert.deepEqual(critical(clusterOf('aabb', [1, 2, 3, 4])), [
    ['a', SLOT_COUNT, true],
    ['b', SLOT_COUNT, false],
  ]);
});

test('a replica set is safe to shrink exactly if every old majority meets every majority of the survivors', () => {
  const count = (mask: number): number => mask.toString(2).replaceAll('0', '').length;
  const majoritiesOf = (size: number): number[] =>
    Array.from({ length: 2 ** size }, (_, mask) => mask).filter((mask) => 2 * count(mask) > size);
  for (let size = 1; size <= 7; size++) {
    const members = Array.from({ length: size }, (_, i) => i);
    for (let left = 1; left <= size; left++) {
      const meets = majoritiesOf(size).every((old) => majoritiesOf(left).every((next) => (old & next) !== 0));
      assert.equal(
        isSafeToShrink(members, (id) => id >= left),
        meets,
        `${left} of ${size}`,
      );
    }
  }
});

test('the lost members leave the replicas and the voters, and the document remembers them', () => {
  const before = clusterOf('aabb', [1, 2, 3], [1, 3, 4]);
  assert.equal(lossOf(before, membersIn(before, ['a'])).slotsAtRisk, SLOT_COUNT);
  const after = lose(before, 'a');
  assert.deepEqual(after.slots[0], { replicas: { current: [3], incoming: [] }, since: after.epoch });
  assert.deepEqual(after.voters, { current: [3], incoming: [] });
  assert.deepEqual(
    after.members.map(({ id }) => id),
    [3, 4],
  );
  assert.deepEqual(
    after.lost.map(({ identity }) => identity[0]),
    ['1', '2'],
  );
  assert.deepEqual(decodeTopology(encodeTopology(after)), after);
});

test('a slot without a surviving replica is given to a survivor', () => {
  const before = clusterOf('abc', [1, 2]);
  assert.equal(lossOf(before, membersIn(before, ['a', 'b'])).slotsWithoutReplica, SLOT_COUNT);
  assert.deepEqual(firstReplicas(lose(before, 'ab')), { current: [3], incoming: [] });
});

test('a slot that keeps its quorum is left to an ordinary move if its survivors alone could miss a write', () => {
  const after = lose(clusterOf('aabbc', [1, 2, 3, 4, 5]), 'a');
  assert.deepEqual(firstReplicas(after)?.current, [1, 2, 3, 4, 5]);
  assert.deepEqual(
    after.members.map(({ weight }) => weight),
    [0, 0, 1, 1, 1],
  );
  assert.equal(after.lost.length, 2);
});
