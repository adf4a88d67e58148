import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { applyChanges, foundTopology } from '../../src/cluster/topology.ts';
import { slotCountsOf } from '../../src/admin/slot-counts.ts';

void test('counts of slots are kept until the topology or the reach of a member changes', () => {
  const member = (i: number): Parameters<typeof foundTopology>[1] => ({
    identity: String(i).repeat(40),
    host: 'h',
    port: i,
    busPort: i + 10_000,
    rack: '',
    dataCentre: '',
    weight: 1,
  });
  const away = new Set<number>();
  const recovering = new Set<number>();
  const cluster = { isShown: (id: number) => !away.has(id), isRecovering: (id: number) => recovering.has(id) };
  const alone = foundTopology('0'.repeat(32), member(1), 2);
  const first = slotCountsOf(cluster, alone);
  assert.deepEqual([first.served, first.moving, first.shortOfReplicas], [SLOT_COUNT, 0, 0]);
  assert.equal(slotCountsOf(cluster, alone), first, 'not counted again');
  const joined = applyChanges(alone, [{ kind: 'add-member', member: member(2) }]);
  const moving = applyChanges(joined, [{ kind: 'start-moves', moves: [{ slot: 7, to: [1, 2] }] }]);
  const second = slotCountsOf(cluster, moving);
  assert.deepEqual([second.served, second.moving, second.shortOfReplicas], [SLOT_COUNT, 1, SLOT_COUNT]);
  away.add(2);
  assert.equal(slotCountsOf(cluster, moving).served, SLOT_COUNT - 1, 'two owners have no majority without one of them');
  away.clear();
  assert.deepEqual(slotCountsOf(cluster, moving), second);
  recovering.add(1);
  assert.equal(slotCountsOf(cluster, moving).served, 0, 'an owner that is recovering does not vote');
});
