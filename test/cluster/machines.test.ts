import assert from 'node:assert/strict';
import { test } from 'node:test';
import { copiesOf, machineOf } from '../../src/cluster/machines.ts';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import { planTable, type SlotTable } from '../../src/cluster/placement.ts';
import { fairShares } from '../../src/cluster/share.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { applyChanges, foundTopology, planVoters, type Topology } from '../../src/cluster/topology.ts';
import { decodeTopology, encodeTopology } from '../../src/cluster/topology-codec.ts';

/** Returns the members of machines with these numbers of shards. A member's number is 100 × its machine + its index. */
function machines(...shards: readonly number[]): Member[] {
  const identityOf = (id: number): string => id.toString(16).padStart(40, '0');
  return shards.flatMap((count, at) =>
    Array.from({ length: count }, (_, index) => {
      const id = 100 * (at + 1) + index;
      const place = { host: `10.0.0.${at}`, port: 6379, busPort: 16_379 + index, rack: '', dataCentre: '' };
      const member = { id, identity: identityOf(id), weight: 1, ...place };
      return index === 0 ? member : { ...member, machine: identityOf(id - index) };
    }),
  );
}

function checkTable(members: readonly Member[], table: SlotTable, copies: number): void {
  const machineById = new Map(members.map((member) => [member.id, machineOf(member)]));
  const loads = new Map<MemberId, number>();
  for (const [slot, replicas] of table.entries()) {
    assert.equal(replicas.length, copies);
    assert.equal(new Set(replicas.map((id) => machineById.get(id))).size, copies, `the machines of slot ${slot}`);
    for (const id of replicas) loads.set(id, (loads.get(id) ?? 0) + 1);
  }
  for (const [id, perSlot] of fairShares(members, 3).perSlot) {
    const load = (loads.get(id) ?? 0) / (perSlot * SLOT_COUNT);
    assert.ok(load > 0.85 && load < 1.1, `member ${id} has ${load} of its share`);
  }
}

function topologyOf([founder, ...others]: readonly Member[]): Topology {
  return applyChanges(foundTopology('ab'.repeat(16), founder as Member, 3), [
    { kind: 'add-feature', feature: 'machines' },
    ...others.map((member) => ({ kind: 'add-member', member }) as const),
  ]);
}

test('a slot has one replica on each machine while the cluster grows, shrinks and changes its shards', () => {
  let table: SlotTable = [];
  for (const shards of [[4], [4, 4], [4, 4, 4], [4, 4, 4, 1], [8, 2, 4, 1], [2, 2], [3]]) {
    const members = machines(...shards);
    table = planTable(members, 3, table);
    assert.equal(copiesOf({ replicas: 3, members }), Math.min(3, shards.length));
    checkTable(members, table, Math.min(3, shards.length));
  }
});

test('a machine whose shards name different racks counts as being in that of the first', () => {
  const members = machines(2, 2, 2).map((member) => ({ ...member, rack: `r${member.id % 100}` }));
  checkTable(members, planTable(members, 3, []), 3);
});

test('no machine has two voters', () => {
  for (const [shards, voters] of [
    [[8], 1],
    [[4, 4], 1],
    [[4, 4, 4], 3],
    [[2, 2, 2, 2, 2, 2, 2], 5],
  ] as const) {
    let topology = topologyOf(machines(...shards));
    for (let step = planVoters(topology); step !== undefined; step = planVoters(topology)) {
      topology = applyChanges(topology, [step, { kind: 'finish-voters' }]);
    }
    const voting = topology.members.filter(({ id }) => topology.voters.current.includes(id));
    assert.deepEqual([voting.length, new Set(voting.map(machineOf)).size], [voters, voters]);
  }
});

test('the topology document keeps the machines, and has no shards without their feature', () => {
  const topology = topologyOf(machines(3, 1, 2));
  assert.deepEqual(decodeTopology(encodeTopology(topology)).members, topology.members);
  assert.throws(() => applyChanges({ ...topology, features: [] }, []), /shards need their feature/);
});
