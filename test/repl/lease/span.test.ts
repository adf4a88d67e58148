/** Spans as ranges, against plain sets of slots. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { slotRanges } from '../../../src/repl/replica/slot-list.ts';
import { coversAll, spanOfSlot, withSlots } from '../../../src/repl/replica/span.ts';

const SLOTS = [0, 1, 2, 3, 4, 5];
const slotsIn = (mask: number): number[] => SLOTS.filter((slot) => (mask & (1 << slot)) !== 0);

void test('ranges are united and compared like the sets of their slots', () => {
  for (let one = 0; one < 2 ** SLOTS.length; one++) {
    const ranges = slotRanges(slotsIn(one));
    for (let other = 0; other < 2 ** SLOTS.length; other++) {
      const slots = slotsIn(other);
      assert.deepEqual(withSlots(ranges, [...slots.toReversed(), ...slots]), slotRanges(slotsIn(one | other)));
      assert.equal(coversAll({ ...spanOfSlot(0), ranges }, slotRanges(slots)), (other & ~one) === 0);
    }
  }
});
