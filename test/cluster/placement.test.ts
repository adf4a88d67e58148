import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import { planTable, type SlotTable } from '../../src/cluster/placement.ts';
import { fairShares, rackName } from '../../src/cluster/share.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { Prng } from '../sim/prng.ts';

/** How many replicas are in `after` but not in `before`: what must be copied. */
function replicasMoved(before: SlotTable, after: SlotTable): number {
  let moved = 0;
  for (let slot = 0; slot < after.length; slot++) {
    const held = before[slot] ?? [];
    for (const id of after[slot] as readonly MemberId[]) if (!held.includes(id)) moved++;
  }
  return moved;
}

function member(
  id: number,
  options: { weight?: number; rack?: string; dataCentre?: string; salt?: number } = {},
): Member {
  return {
    id,
    identity: `${(options.salt ?? 0).toString(16)}-${id.toString(16)}`.padStart(40, '0'),
    host: '127.0.0.1',
    port: 7000 + id,
    busPort: 17_000 + id,
    weight: options.weight ?? 1,
    rack: options.rack ?? 'r1',
    dataCentre: options.dataCentre ?? 'dc1',
  };
}

/** Loads as a part of the share; the highest may be one slot above the bound. */
function checkTable(members: readonly Member[], replicas: number, table: SlotTable, bound: number): void {
  const shares = fairShares(members, replicas);
  const byId = new Map(members.map((each) => [each.id, each]));
  const load = new Map<number, number>();
  for (const [slot, replicas] of table.entries()) {
    assert.equal(replicas.length, shares.n, `slot ${slot} has ${replicas.length} owners`);
    assert.equal(new Set(replicas).size, replicas.length, `slot ${slot} has an owner twice`);
    const racks = new Map<string, number>();
    const dataCentres = new Map<string, number>();
    for (const id of replicas) {
      const replica = byId.get(id) as Member;
      load.set(id, (load.get(id) ?? 0) + 1);
      racks.set(rackName(replica), (racks.get(rackName(replica)) ?? 0) + 1);
      dataCentres.set(replica.dataCentre, (dataCentres.get(replica.dataCentre) ?? 0) + 1);
    }
    for (const [rack, count] of racks)
      assert.ok(count <= (shares.caps.rack.get(rack) as number), `rack of slot ${slot}`);
    for (const [name, count] of dataCentres) assert.ok(count <= (shares.caps.dataCentre.get(name) as number));
  }
  for (const [id, perSlot] of shares.perSlot) {
    const share = perSlot * SLOT_COUNT;
    const has = load.get(id) ?? 0;
    assert.ok(has <= Math.max(share * bound, share + 1), `member ${id} has ${has}, its share is ${share.toFixed(1)}`);
  }
}

/** The highest number of slots a member stands first for, as a part of its share. */
function highestLeadership(members: readonly Member[], replicas: number, table: SlotTable): number {
  const shares = fairShares(members, replicas);
  const firsts = new Map<number, number>();
  for (const replicas of table) firsts.set(replicas[0] as number, (firsts.get(replicas[0] as number) ?? 0) + 1);
  return Math.max(
    ...[...firsts].map(([id, count]) => (count * shares.n) / ((shares.perSlot.get(id) as number) * SLOT_COUNT)),
  );
}

void test('equal members, 3 to 100: nobody above 1.05 of its share; each join moves at most 1.15 of its share', () => {
  let table: SlotTable = [];
  const members: Member[] = [];
  for (let count = 1; count <= 100; count++) {
    const joined = member(count);
    members.push(joined);
    // Every join up to 16 members, then one now and then: the members between join at once.
    if (count > 16 && count % 20 !== 0 && count % 20 !== 19) continue;
    const next = planTable(members, 3, table);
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
      checkTable(members, replicas, planTable(members, replicas, []), 1.1);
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
  let table: SlotTable = planTable(members, 3, []);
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
    const next = planTable(members, 3, table);
    checkTable(members, 3, next, 1.1);
    const least = leastMoved(before, members);
    const moved = replicasMoved(table, next);
    assert.ok(moved <= least * most + 2, `${leaves ? 'leave' : 'join'}: moved ${moved}, least ${least}`);
    table = next;
  }
}

/** What must move for the shares to become those of `after`: the sum of what the members gain. */
function leastMoved(before: readonly Member[], after: readonly Member[]): number {
  const old = fairShares(before, 3).perSlot;
  let gained = 0;
  for (const [id, share] of fairShares(after, 3).perSlot) gained += Math.max(0, share - (old.get(id) ?? 0));
  return gained * SLOT_COUNT;
}

void test('the plan is a function of members and table; a member without weight owns nothing', () => {
  const members = [member(1), member(2), member(3), member(4, { weight: 0 }), member(5)];
  const table = planTable(members, 3, []);
  assert.deepEqual(planTable(members, 3, []), table);
  assert.deepEqual(planTable(members, 3, table), table, 'nothing to do');
  assert.ok(table.every((replicas) => !replicas.includes(4)));
  const drained = members.map((each) => (each.id === 5 ? { ...each, weight: 0 } : each));
  const after = planTable(drained, 3, table);
  assert.ok(after.every((replicas) => replicas.length === 3 && !replicas.includes(5)));
});

void test('neighbours stay together as members join: clients are told of ranges of slots, not of each', () => {
  const members: Member[] = [];
  let table: SlotTable = [];
  while (members.length < 8) {
    members.push(member(members.length + 1));
    table = planTable(members, 3, table);
    const names = table.map(([first, ...others]) => `${first} ${others.sort((a, b) => a - b).join()}`);
    const ranges = names.filter((name, slot) => name !== names[slot - 1]).length;
    // Two or so for each token; it would be one for every second slot if those who give took turns.
    assert.ok(ranges <= 250 * members.length, `${members.length} members: ${ranges} ranges`);
  }
});

void test('two members hold everything twice, one holds it once', () => {
  assert.ok(planTable([member(1)], 3, []).every((replicas) => replicas.length === 1));
  const two = planTable([member(1), member(2)], 3, planTable([member(1)], 3, []));
  assert.ok(two.every((replicas) => replicas.length === 2));
});

void test('three racks, three replicas: each rack has one of every slot, whatever the weights', () => {
  const members = [1, 2, 3, 4, 5, 6, 7].map((id) => member(id, { rack: `r${id % 3}`, weight: id }));
  const racks = new Map(members.map((each) => [each.id, each.rack]));
  for (const replicas of planTable(members, 3, [])) assert.equal(new Set(replicas.map((id) => racks.get(id))).size, 3);
});

void test('lowering the replication factor copies nothing', () => {
  const members = [1, 2, 3, 4, 5, 6].map((id) => member(id));
  const five = planTable(members, 5, []);
  const three = planTable(members, 3, five);
  checkTable(members, 3, three, 1.05);
  assert.equal(replicasMoved(five, three), 0);
});
