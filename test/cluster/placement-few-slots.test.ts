/** Placement with as few slots as simulations use, where one slot is a large part of a member's share. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { useSlots } from '../sim/node/mutant-run.ts';

useSlots(64);
const { planTable } = await import('../../src/cluster/placement.ts');

void test('a table that was just planned needs no further change', () => {
  let table: number[][] = [];
  for (let count = 1; count <= 12; count++) {
    const members = Array.from({ length: count }, (_, i) => {
      const identity = String(i + 1).padStart(40, 'a');
      return { id: i + 1, identity, host: 'h', port: i, busPort: i, weight: 1, rack: '', dataCentre: '' };
    });
    table = planTable(members, 3, table);
    assert.equal(table.length, 64);
    assert.deepEqual(planTable(members, 3, table), table, `${count} members`);
  }
});
