import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { changedRuns, runsOf } from '../../src/cluster/slot-runs.ts';
import type { SlotEntry } from '../../src/cluster/topology.ts';

const SLOTS = 40;
const OWNERS = [[1], [2]].map((current) => ({ current, incoming: [] }));

const anySlots = fc.array(
  fc.record({ owners: fc.constantFrom(...OWNERS), since: fc.constantFrom(1, 1, 1, 2) }, { noNullPrototype: true }),
  {
    minLength: SLOTS,
    maxLength: SLOTS,
  },
);

function isSame(a: SlotEntry | undefined, b: SlotEntry | undefined): boolean {
  return a?.owners === b?.owners && a?.since === b?.since;
}

test('the runs have every slot, and none could be longer', () => {
  fc.assert(
    fc.property(anySlots, (slots) => {
      const runs = runsOf(slots);
      assert.deepEqual(
        runs.flatMap(({ from, end, entry }) => Array.from({ length: end - from }, () => entry)),
        slots,
      );
      for (const [i, { entry }] of runs.entries()) assert.ok(!isSame(entry, runs[i + 1]?.entry));
    }),
  );
});

test('the changed runs have exactly the slots that differ, with both their entries', () => {
  fc.assert(
    fc.property(anySlots, anySlots, (next, previous) => {
      const found = changedRuns(next, previous).flatMap(({ from, end, entry, before }) =>
        Array.from({ length: end - from }, (_, i) => [from + i, entry, before]),
      );
      const differing = next.flatMap((entry, slot) =>
        isSame(entry, previous[slot]) ? [] : [[slot, entry, previous[slot]]],
      );
      assert.deepEqual(found, differing);
    }),
  );
});
