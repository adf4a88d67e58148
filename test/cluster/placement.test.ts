/** Placement without a limit on the scatter width. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import { planTable, type SlotTable } from '../../src/cluster/placement.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { Prng } from '../sim/prng.ts';
import { checkTable, highestLeadership, leastMoved, member, replicasMoved } from './placement-checks.ts';

/** Plans as a cluster of release 0.5 does. replica-sets.test.ts has the default of a new cluster. */
function planScattered(members: readonly Member[], replicas: number, previous: SlotTable): MemberId[][] {
  return planTable(members, replicas, previous, { width: 0, places: new Map() });
}

void test('equal members, 3 to 100: nobody above 1.05 of its share; each join moves at most 1.15 of its share', () => {
  let table: SlotTable = [];
  const members: Member[] = [];
  for (let count = 1; count <= 100; count++) {
    const joined = member(count);
    members.push(joined);
    // Every join up to 16 members, then one now and then: the members between join at once.
    if (count > 16 && count % 20 !== 0 && count % 20 !== 19) continue;
    const next = planScattered(members, 3, table);
    checkTable(members, 3, next, 1.05);
    assert.ok(highestLeadership(members, 3, next) <= 1.1);
    if (count > 3 && (count <= 16 || count % 20 === 0)) {
      const ideal = (3 * SLOT_COUNT) / count;
      const moved = replicasMoved(table, next);
      assert.ok(moved <= ideal * 1.15, `joining as number ${count} moved ${moved}, ideal ${ideal}`);
    }
    table = next;
  }
});

void test('mixed weights and racks: nobody above 1.10 of its share', () => {
  fc.assert(
    fc.property(fc.integer({ min: 0, max: 1_000_000 }), (seed) => {
      const random = new Prng(seed);
      const racks = random.between(1, 6);
      const dataCentres = random.between(1, 2);
      const members = Array.from({ length: random.between(3, 40) }, (_, index) =>
        member(index + 1, {
          weight: random.pick([0.5, 1, 1, 1, 2, 3, 4]),
          rack: `r${random.below(racks)}`,
          dataCentre: `dc${random.below(dataCentres)}`,
          salt: seed,
        }),
      );
      const replicas = random.between(1, 5);
      checkTable(members, replicas, planScattered(members, replicas, []), 1.1);
    }),
    { numRuns: 12 },
  );
});

/** Racks that fill up exactly leave no choice where a replica goes, so that some must change places with others (1.77 at seed 403872). */
for (const { racks, most } of [
  { racks: 1, most: 1.15 },
  { racks: 4, most: 2 },
]) {
  void test(`members of ${racks} rack(s) come and go: bounds hold, at most ${most} of the least moves`, () => {
    fc.assert(
      fc.property(fc.integer({ min: 0, max: 1_000_000 }), (seed) => comeAndGo(seed, racks, most)),
      { numRuns: 6 },
    );
  });
}

function comeAndGo(seed: number, racks: number, most: number): void {
  const random = new Prng(seed);
  let members = Array.from({ length: random.between(4, 12) }, (_, index) =>
    member(index + 1, { rack: `r${index % racks}`, salt: seed }),
  );
  let nextId = members.length + 1;
  let table: SlotTable = planScattered(members, 3, []);
  for (let step = 0; step < 5; step++) {
    const leaves = members.length > 4 && random.chance(0.5);
    const before = members;
    if (leaves) {
      const gone = random.pick(members);
      members = members.filter((each) => each !== gone);
    } else {
      members = [...members, member(nextId, { rack: `r${nextId % racks}`, salt: seed })];
      nextId++;
    }
    const next = planScattered(members, 3, table);
    checkTable(members, 3, next, 1.1);
    const least = leastMoved(before, members);
    const moved = replicasMoved(table, next);
    assert.ok(moved <= least * most + 2, `${leaves ? 'leave' : 'join'}: moved ${moved}, least ${least}`);
    table = next;
  }
}

void test('the plan is a function of members and table; a member without weight owns nothing', () => {
  const members = [member(1), member(2), member(3), member(4, { weight: 0 }), member(5)];
  const table = planScattered(members, 3, []);
  assert.deepEqual(planScattered(members, 3, []), table);
  assert.deepEqual(planScattered(members, 3, table), table, 'nothing to do');
  assert.ok(table.every((replicas) => !replicas.includes(4)));
  const drained = members.map((each) => (each.id === 5 ? { ...each, weight: 0 } : each));
  const after = planScattered(drained, 3, table);
  assert.ok(after.every((replicas) => replicas.length === 3 && !replicas.includes(5)));
});

void test('neighbours stay together as members join: clients are told of ranges of slots, not of each', () => {
  const members: Member[] = [];
  let table: SlotTable = [];
  while (members.length < 8) {
    members.push(member(members.length + 1));
    table = planScattered(members, 3, table);
    const names = table.map(([first, ...others]) => `${first} ${others.sort((a, b) => a - b).join()}`);
    const ranges = names.filter((name, slot) => name !== names[slot - 1]).length;
    // Two or so for each token; it would be one for every second slot if those who give took turns.
    assert.ok(ranges <= 250 * members.length, `${members.length} members: ${ranges} ranges`);
  }
});

void test('two members hold everything twice, one holds it once', () => {
  assert.ok(planScattered([member(1)], 3, []).every((replicas) => replicas.length === 1));
  const two = planScattered([member(1), member(2)], 3, planScattered([member(1)], 3, []));
  assert.ok(two.every((replicas) => replicas.length === 2));
});

void test('three racks, three replicas: each rack has one of every slot, whatever the weights', () => {
  const members = [1, 2, 3, 4, 5, 6, 7].map((id) => member(id, { rack: `r${id % 3}`, weight: id }));
  const racks = new Map(members.map((each) => [each.id, each.rack]));
  for (const replicas of planScattered(members, 3, []))
    assert.equal(new Set(replicas.map((id) => racks.get(id))).size, 3);
});

void test('lowering the replication factor copies nothing', () => {
  const members = [1, 2, 3, 4, 5, 6].map((id) => member(id));
  const five = planScattered(members, 5, []);
  const three = planScattered(members, 3, five);
  checkTable(members, 3, three, 1.05);
  assert.equal(replicasMoved(five, three), 0);
});
