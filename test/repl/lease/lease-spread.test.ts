/** Which member is asked for a wide lease. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { machineOf } from '../../../src/cluster/machines.ts';
import { LeaseDemand } from '../../../src/repl/lease/lease-demand.ts';
import { candidatesFor, preferredHolders } from '../../../src/repl/lease/lease-spread.ts';
import { groupBy } from '../../../src/util/arrays.ts';
import { balancedCluster } from '../../cluster/balanced-cluster.ts';

test('the leases spread over members and machines', () => {
  const shapes = [
    { machines: 4 },
    { machines: 5 },
    { machines: 12 },
    { machines: 3, shards: 6 },
    { machines: 6, shards: 2 },
  ];
  for (const shape of shapes) {
    const topology = balancedCluster(shape);
    const holders = [...preferredHolders(topology).values()];
    const machineFor = (id: number): string => machineOf(topology.members[id - 1] ?? assert.fail());
    for (const [groups, count] of [
      [groupBy(holders, (id) => id), topology.members.length],
      [groupBy(holders, machineFor), shape.machines],
    ] as const) {
      const most = Math.max(...[...groups.values()].map(({ length }) => length));
      assert.ok(
        most <= Math.ceil(holders.length / count) + 1,
        `${JSON.stringify(shape)}: ${most} of ${holders.length}`,
      );
      assert.ok(groups.size >= 0.8 * Math.min(count, holders.length), `${JSON.stringify(shape)}: ${groups.size}`);
    }
  }
});

test('all members ask the same replica first, and themselves next', () => {
  const topology = balancedCluster({ machines: 5 });
  const replicas = topology.slots[0]?.replicas.current ?? [];
  const lists = topology.members.map(({ id }) => candidatesFor(topology, replicas, id));
  assert.equal(new Set(lists.map(([first]) => first)).size, 1);
  for (const [i, list] of lists.entries()) {
    if (replicas.includes(i + 1)) assert.equal(list.at(-1), i + 1);
    else assert.deepEqual(new Set(list), new Set(replicas));
  }
});

test('the only lease of a cluster starts where its transactions arrive', () => {
  const topology = balancedCluster({ machines: 3 });
  for (const id of [1, 2, 3]) assert.deepEqual(candidatesFor(topology, [1, 2, 3], id), [id]);
});

test('a lease stays in the data centre of its transactions', () => {
  const topology = balancedCluster({ machines: 4, centres: ['east', 'east', 'west', 'west'] });
  for (const { replicas } of new Set(topology.slots))
    assert.ok(candidatesFor(topology, replicas.current, 4).every((id) => id > 2));
});

test('a member that does not take the lease is passed over, and is asked first again after a lease or a quiet time', () => {
  const demand = new LeaseDemand();
  const next = (nowMs: number): string | undefined =>
    demand.nextCandidate({ home: 0, isWide: true }, ['a', 'b'], nowMs);
  assert.equal(Array.from({ length: 8 }, (_, i) => next(100 * i)).join(''), 'aaaaabbb');
  demand.noteHeld({ home: 0, isWide: true }, 750);
  assert.equal(Array.from({ length: 6 }, (_, i) => next(800 + 100 * i)).join(''), 'aaaaab');
  assert.equal(next(10_000), 'a');
});
