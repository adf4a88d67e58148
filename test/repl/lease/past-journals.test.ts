/** What a journal may forget about its predecessors. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { PastJournals } from '../../../src/repl/lease/past-journals.ts';
import { discardedIn, outcomeOfEntry } from '../../../src/repl/replica/journal-state.ts';
import { spanOfSlot } from '../../../src/repl/replica/span.ts';
import { slotRanges } from '../../../src/repl/replica/slot-list.ts';

const at = (stamp: number): Version => ({ stamp, actor: 1 });
const PAST = [10, 20, 30].map((stamp) => ({ id: at(stamp), chosen: at(stamp + 5) }));

void test('a lease drops only the journals whose slots it is known to have compared', () => {
  const past = new PastJournals();
  past.note(0, at(10), slotRanges([0]));
  past.note(0, at(20), slotRanges([0, 7]));
  assert.deepEqual(past.beyond(spanOfSlot(0), PAST), PAST.slice(1));
  assert.deepEqual(
    past.beyond({ home: 0, isWide: true, ranges: slotRanges([0, 7]), has: (slot) => slot % 7 === 0 }, PAST),
    PAST.slice(2),
  );
  assert.deepEqual(past.beyond(spanOfSlot(1), PAST), PAST);
  assert.deepEqual(past.beyond(spanOfSlot(9_000), PAST), PAST, 'any slot may have been the home of a wide lease');
});

void test('whichever journals are dropped, the others keep their outcomes, and no entry becomes chosen', () => {
  const discarded = [12, 17, 23, 31].map(at);
  const full = { isOpen: true, isWide: true, id: at(40), chosen: ZERO_VERSION, discarded, past: PAST, last: undefined };
  for (let kept = 0; kept < 2 ** PAST.length; kept++) {
    const past = PAST.filter((_, i) => (kept & (1 << i)) !== 0);
    const pruned = { ...full, past, discarded: discardedIn(past, full) };
    assert.equal(pruned.discarded.length, past.length);
    for (const journal of PAST) {
      for (let stamp = journal.id.stamp; stamp < journal.id.stamp + 10; stamp++) {
        const expected = past.includes(journal) ? outcomeOfEntry(at(stamp), journal.id, full) : 'discarded';
        assert.equal(outcomeOfEntry(at(stamp), journal.id, pruned), expected);
      }
    }
  }
});
