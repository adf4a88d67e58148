/** Which failures a cluster survives, and what `kvorum status` says about it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { survivalFields } from '../../src/admin/survival-fields.ts';
import { machineOf } from '../../src/cluster/machines.ts';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import { planTable, type SlotTable } from '../../src/cluster/placement.ts';
import { rackName } from '../../src/cluster/share.ts';
import { type Survival, survivalOf, type Threshold } from '../../src/cluster/survival.ts';
import { foundTopology, type Topology } from '../../src/cluster/topology.ts';
import { survivalLines } from '../../src/tools/status/survival.ts';
import { Prng } from '../sim/prng.ts';
import { member } from './placement-checks.ts';

function topologyOf(members: readonly Member[], table: SlotTable): Topology {
  const entries = new Map(table.map((current) => [current.join(), { replicas: { current, incoming: [] }, since: 1 }]));
  const slots = table.flatMap((row) => entries.get(row.join()) ?? []);
  return { ...foundTopology('0'.repeat(32), member(1), 3), members, slots };
}

function linesOf(members: readonly Member[], { width = 4, replicas = 3, down = 0 } = {}): string[] {
  const topology = topologyOf(members, planTable(members, replicas, [], { width, places: new Map() }));
  const fields = survivalFields({ isShown: (id) => id !== down, isRecovering: () => false }, topology);
  return survivalLines({ cluster: new Map(fields.map(([name, value]) => [name, String(value)])), nodes: [] });
}

const machines = (count: number, racks = 1): Member[] =>
  Array.from({ length: count }, (_, i) => member(i + 1, { rack: `r${i % racks}` }));

void test('the status says which failures stop keys, and which take all their copies', () => {
  assert.deepEqual(linesOf(machines(3)), [
    'survives the failure of any machine; any 2 would stop some keys, and all 3 would take every copy of some',
  ]);
  assert.deepEqual(linesOf(machines(12, 2)), [
    'survives the failure of any machine; 24 of the 66 combinations of 2 would stop some keys, and 12 of the 220 combinations of 3 would take every copy of some',
    'is at risk from the failure of one rack; any one would stop some keys, and both would take every copy of some',
  ]);
  assert.match(linesOf(machines(12), { width: 0 }).join(), /any 2 would stop some keys, and any 3 would take/);
  assert.match(linesOf(machines(12), { down: 5 }).join(), /^is at risk .*; 4 of the 11 machines would stop/);
  assert.match(linesOf(machines(5), { replicas: 5 }).join(), /^survives the failure of any 2 machines; any 3 /);
  assert.match(linesOf(machines(200), { width: 0 }).join(), /; some of the 19,900 combinations of 2 would stop/);
  assert.deepEqual(linesOf(machines(3), { replicas: 1 }), [
    'is at risk from the failure of one machine; any one would take every copy of some keys',
  ]);
  assert.deepEqual(linesOf(machines(2), { down: 1 }), []);
  assert.deepEqual(survivalLines({ cluster: new Map([['cluster_state', 'ok']]), nodes: [] }), []);
});

void test('the thresholds are those that trying every failure gives', () => {
  fc.assert(fc.property(fc.nat(), compareWithAllFailures), { numRuns: 300 });
});

function compareWithAllFailures(seed: number): void {
  const random = new Prng(seed);
  const members = Array.from({ length: random.between(2, 8) }, (_, i) =>
    member(i + 1, { rack: `r${random.below(3)}`, dataCentre: `dc${random.below(3)}` }),
  );
  const table = Array.from({ length: random.between(1, 6) }, () => [
    ...new Set(Array.from({ length: random.between(2, 7) }, () => random.pick(members).id)),
  ]);
  const down = random.between(1, 20);
  const names: Record<Survival['kind'], (each: Member) => string> = {
    machines: machineOf,
    racks: rackName,
    centres: ({ dataCentre }) => dataCentre,
  };
  for (const { kind, stop, loss } of survivalOf(topologyOf(members, table), (id) => id !== down)) {
    const unitOf = (id: MemberId): string => names[kind](members[id - 1] as Member);
    const units = [...new Set(members.filter(({ id }) => id !== down).map(names[kind]))];
    const failures = Array.from({ length: 2 ** units.length }, (_, bits) => units.filter((_, i) => (bits >> i) & 1));
    const smallest = (isHarm: (left: number, replicas: number) => boolean): Threshold => {
      const sizes = failures
        .filter((failed) =>
          table.some((row) =>
            isHarm(row.filter((id) => id !== down && !failed.includes(unitOf(id))).length, row.length),
          ),
        )
        .map(({ length }) => length);
      const size = Math.min(...sizes);
      return { size, combinations: sizes.filter((each) => each === size).length };
    };
    assert.deepEqual([stop, loss], [smallest((left, all) => 2 * left <= all), smallest((left) => left === 0)], kind);
  }
}
