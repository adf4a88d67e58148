/** Placement with a limit on the scatter width, which is the default of a new cluster. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { machineOf } from '../../src/cluster/machines.ts';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import { planTable, type SlotTable } from '../../src/cluster/placement.ts';
import { setNameOf } from '../../src/cluster/replicas.ts';
import type { Scatter } from '../../src/cluster/scatter.ts';
import { fairShares } from '../../src/cluster/share.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { maxOf, minOf, sum } from '../../src/util/arrays.ts';
import { Prng } from '../sim/prng.ts';
import { checkTable, highestLeadership, leastMoved, member, replicasMoved } from './placement-checks.ts';

const withWidth = (width: number): Scatter => ({ width, places: new Map() });

function equal(count: number, racks = 1): Member[] {
  return Array.from({ length: count }, (_, i) => member(i + 1, { rack: `r${i % racks}` }));
}

function withShards(first: Member, count: number): Member[] {
  const others = Array.from({ length: count - 1 }, (_, i) => member(first.id + i + 1, first));
  return [first, ...others.map((shard) => ({ ...shard, machine: first.identity }))];
}

function setsOf(table: SlotTable): (readonly MemberId[])[] {
  return [...new Map(table.map((row) => [row.join(), row])).values()];
}

/** Returns with how many others each unit shares slots. */
function peersOf<Unit>(table: SlotTable, unitOf: (id: MemberId) => Unit): Map<Unit, number> {
  const mates = new Map<Unit, Set<Unit>>();
  for (const units of setsOf(table).map((set) => set.map(unitOf)))
    for (const unit of units) mates.set(unit, new Set([...(mates.get(unit) ?? []), ...units]));
  return new Map([...mates].map(([unit, { size }]) => [unit, size - 1]));
}

const mostPeers = (table: SlotTable): number => maxOf(peersOf(table, (id) => id).values());

/** The bound of docs/design/topology.md. */
function checkPeers(members: readonly Member[], replicas: number, table: SlotTable, width: number): void {
  const { n, perSlot, machines } = fairShares(members, replicas);
  const names = new Map(members.map((each) => [each.id, machineOf(each)]));
  const peers = peersOf(table, (id) => names.get(id));
  const shares = machines.map(({ shards }) => sum(shards.map(({ id }) => perSlot.get(id) ?? 0)));
  const rings = Math.max(1, Math.floor(width / (2 * Math.max(1, n - 1))));
  for (const [i, { id }] of machines.entries()) {
    const [has = 0, most] = [peers.get(names.get(id)), rings * (n - 1) * ((shares[i] ?? 0) / minOf(shares) + 3)];
    assert.ok(has <= most, `machine ${id} has ${has} peers, and may have ${most}`);
  }
}

void test('equal machines have four peers, and each join or departure moves less than twice a share', () => {
  let table: SlotTable = planTable(equal(3), 3, []);
  for (const count of [4, 5, 6, 7, 8, 9, 10, 11, 12, 30, 31, 99, 100]) {
    const members = equal(count);
    const next = planTable(members, 3, table);
    checkTable(members, 3, next, 1.01);
    assert.equal(mostPeers(next), Math.min(4, count - 1));
    assert.equal(new Set(next.map(setNameOf)).size, count);
    assert.ok(highestLeadership(members, 3, next) <= 1.03);
    const share = (3 * SLOT_COUNT) / count;
    if (count !== 30 && count !== 99) assert.ok(replicasMoved(table, next) < 2 * share, `joining as number ${count}`);
    const without = planTable(members.toSpliced(count >> 1, 1), 3, next);
    assert.ok(replicasMoved(next, without) < 2 * share, `leaving ${count} members`);
    const ranges = next.filter((row, slot) => row.join() !== next[slot - 1]?.join()).length;
    assert.ok(ranges <= 250 + 20 * count, `${count} members: ${ranges} ranges`);
    table = next;
  }
});

void test('in three racks a join moves about twice its share at most up to 18 machines, and a join to each rack less', () => {
  let table: SlotTable = planTable(equal(3, 3), 3, []);
  for (let count = 4, before = 3; count <= 48; before = count, count += count < 18 ? 1 : 3) {
    const members = equal(count, 3);
    const next = planTable(members, 3, table);
    const [moved, least] = [replicasMoved(table, next), leastMoved(equal(before, 3), members)];
    assert.ok(moved <= (count <= 18 ? 2.2 : 1.5) * least, `growing to ${count} moved ${moved / least} times the least`);
    assert.ok(mostPeers(next) <= 6);
    table = next;
  }
});

void test('the bounds on load, coordinators and peers hold through random joins, removals, weights and racks', () => {
  fc.assert(fc.property(fc.nat(1_000_000), changeAtRandom), { numRuns: 25 });
});

function changeAtRandom(seed: number): void {
  const random = new Prng(seed);
  const [racks, centres, mostShards] = [random.between(1, 6), random.pick([1, 1, 2, 3]), random.pick([1, 1, 4])];
  const weights = random.pick([[1], [0.5, 1, 1, 1, 2, 3, 4]]);
  const position = (): { weight: number; rack: string } => ({
    weight: random.pick(weights),
    rack: `r${random.below(racks)}`,
  });
  let nextId = 1;
  const machine = (): Member[] => {
    const first = member((nextId += mostShards), { ...position(), dataCentre: `dc${random.below(centres)}` });
    return withShards(first, random.between(1, mostShards));
  };
  const machines = Array.from({ length: random.between(6, 30) }, machine);
  const [replicas, width] = [random.pick([2, 3, 3, 3, 4, 5]), random.pick([4, 4, 8, 16])];
  let table: SlotTable = [];
  for (let step = 0; step < 5; step++) {
    const members = machines.flat();
    table = planTable(members, replicas, table, withWidth(width));
    checkTable(members, replicas, table, 1.05);
    checkPeers(members, replicas, table, width);
    assert.ok(highestLeadership(members, replicas, table) <= 1.1);
    const [at, changed] = [random.below(machines.length), position()];
    if (random.chance(0.4)) machines.push(machine());
    else if (random.chance(0.5)) machines.splice(at, 1);
    else machines[at] = machines[at]?.map((shard) => ({ ...shard, ...changed })) ?? [];
    if (step === 4) assert.deepEqual(planTable(members, replicas, table, withWidth(width)), table);
  }
}

void test('shards of the same number form a replica set', () => {
  for (const count of [3, 5]) {
    const members = Array.from({ length: count }, (_, i) => withShards(member(10 * (i + 1)), 8)).flat();
    const table = planTable(members, 3, []);
    checkTable(members, 3, table, 1.01);
    for (const set of setsOf(table)) assert.equal(new Set(set.map((id) => id % 10)).size, 1);
    assert.equal(mostPeers(table), count - 1);
  }
});

void test('a greater width gives each machine more peers, and a smaller one takes them away again', () => {
  const members = equal(40);
  let table: SlotTable = [];
  for (const width of [4, 8, 16, 1]) {
    table = planTable(members, 3, table, withWidth(width));
    checkTable(members, 3, table, 1.01);
    // Two machines may be neighbours in several rings.
    const peers = mostPeers(table);
    assert.ok(peers > 0.8 * width && peers <= Math.max(4, width), `width ${width} gives ${peers} peers`);
  }
});

void test('slots that were moved from one set to another stay, until a load leaves its bound', () => {
  const members = equal(7);
  const table = planTable(members, 3, []);
  const target = table[0] as MemberId[];
  const gathered = (count: number): SlotTable => table.map((row, slot) => (slot < SLOT_COUNT - count ? row : target));
  assert.deepEqual(planTable(members, 3, gathered(60)), gathered(60));
  checkTable(members, 3, planTable(members, 3, gathered(600)), 1.01);
});

void test('a conversion that is planned again half-way copies no more than it would have', () => {
  const members = equal(12);
  const scattered = planTable(members, 3, [], withWidth(0));
  const narrow = planTable(members, 3, scattered);
  const halfWay = scattered.map((row, slot) => (slot < SLOT_COUNT / 2 ? (narrow[slot] as MemberId[]) : row));
  const again = planTable(members, 3, halfWay);
  assert.deepEqual([mostPeers(scattered), mostPeers(again)], [11, 4]);
  assert.ok(replicasMoved(halfWay, again) <= 1.05 * replicasMoved(halfWay, narrow));
  assert.equal(
    replicasMoved(narrow, planTable(members, 3, narrow, withWidth(0))),
    0,
    'lifting the limit moves nothing',
  );
});

void test('lowering the replication factor copies little', () => {
  const five = planTable(equal(7), 5, []);
  assert.ok(replicasMoved(five, planTable(equal(7), 3, five)) <= 0.02 * 3 * SLOT_COUNT);
});
