import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RowAffinity } from '../../../src/repl/transactions/row-affinity.ts';

const A = '\0\x01\0a\0';
const B = '\0\x02\0b\0';
const C = '\0\x03\0c\0';

void test('who meets a lock remembers the lower of both members, for a while', () => {
  const places = new RowAffinity();
  assert.equal(places.of([A], 0), undefined);
  places.met(A, 2, 3, 0);
  assert.equal(places.of([B], 0), undefined);
  assert.equal(places.of([B, A], 0), 2, 'the other one will come here');
  places.met(A, 2, 1, 10);
  assert.equal(places.of([A], 10), 1);
  assert.equal(places.of([A], 60_000), undefined, 'forgotten');
});

void test('rows that are shared by way of others have one place in the end', () => {
  const members = [1, 2, 3].map((id) => ({ id, places: new RowAffinity() }));
  const sets = [[A, B], [B, C], [C]];
  // Member 1 works on A and B, 2 on B and C, 3 on C: each meets the locks of its neighbour where they now run.
  for (let round = 0; round < 4; round++) {
    const at = members.map(({ id, places }, i) => places.of(sets[i] as string[], round) ?? id);
    for (const [i, { places, id }] of members.entries()) {
      for (const [j, other] of at.entries()) {
        const shared = (sets[i] as string[]).find((row) => sets[j]?.includes(row) === true);
        if (i !== j && shared !== undefined && at[i] !== other) places.met(shared, at[i] ?? id, other, round);
      }
    }
  }
  assert.deepEqual(
    members.map(({ places, id }, i) => places.of(sets[i] as string[], 5) ?? id),
    [1, 1, 1],
  );
});
