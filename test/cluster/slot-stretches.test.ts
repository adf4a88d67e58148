import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { changedStretches, stretchesOf, withStretches } from '../../src/cluster/slot-stretches.ts';
import type { SlotEntry } from '../../src/cluster/topology.ts';

const SLOTS = 40;
const REPLICAS = [[1], [2]].map((current) => ({ current, incoming: [] }));

const anySlots = fc.array(
  fc.record({ replicas: fc.constantFrom(...REPLICAS), since: fc.constantFrom(1, 1, 1, 2) }, { noNullPrototype: true }),
  {
    minLength: SLOTS,
    maxLength: SLOTS,
  },
);

function isSame(a: SlotEntry | undefined, b: SlotEntry | undefined): boolean {
  return a?.replicas === b?.replicas && a?.since === b?.since;
}

test('the runs have every slot, and none could be longer', () => {
  fc.assert(
    fc.property(anySlots, (slots) => {
      const stretches = stretchesOf(slots);
      assert.deepEqual(
        stretches.flatMap(({ from, end, entry }) => Array.from({ length: end - from }, () => entry)),
        slots,
      );
      for (const [i, { entry }] of stretches.entries()) assert.ok(!isSame(entry, stretches[i + 1]?.entry));
    }),
  );
});

test('the changed runs have exactly the slots that differ, with both their entries', () => {
  fc.assert(
    fc.property(anySlots, anySlots, (next, previous) => {
      const found = changedStretches(next, previous).flatMap(({ from, end, entry, before }) =>
        Array.from({ length: end - from }, (_, i) => [from + i, entry, before]),
      );
      const differing = next.flatMap((entry, slot) =>
        isSame(entry, previous[slot]) ? [] : [[slot, entry, previous[slot]]],
      );
      assert.deepEqual(found, differing);
    }),
  );
});

test('the changed stretches turn the earlier slots into the later ones', () => {
  fc.assert(
    fc.property(anySlots, anySlots, (next, previous) => {
      const slots = withStretches(previous, changedStretches(next, previous));
      assert.deepEqual([slots, stretchesOf(slots)], [next, stretchesOf(next)]);
    }),
  );
});
