/** The cached sums of key counts follow every change of the counts and the Merkle trees. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { Head, rowType } from '../../../src/keyspace/rows/head.ts';
import { RowCounts } from '../../../src/keyspace/rows/row-counts.ts';
import { CountSums } from '../../../src/repl/replica/count-sums.ts';
import { HashTrees } from '../../../src/repl/replica/hash-trees.ts';
import { ANY_DATABASE } from '../../../src/repl/replica/slot-list.ts';

const SLOTS = [4, 5, 127, 128, 299, 300];
const RANGES = [{ from: 5, end: 300 }];
const HEAD = Object.assign(new Head(), { type: rowType.STRING, stamp: 1 });

function newReplica(unknown = 1): { counts: RowCounts; trees: HashTrees; sums: CountSums } {
  const counts = new RowCounts();
  const trees = new HashTrees({ isGone: () => false });
  for (const slot of SLOTS) {
    counts.add(0, slot, 1);
    trees.foundEmpty(slot);
  }
  return { counts, trees, sums: new CountSums(counts, trees, unknown) };
}

const CHANGES: readonly ((replica: ReturnType<typeof newReplica>, slot: number) => void)[] = [
  ({ counts }, slot) => counts.add(0, slot, 1),
  ({ counts }, slot) => counts.add(1, slot, 2),
  ({ counts }, slot) => counts.clearSlot(slot),
  ({ counts }) => counts.clear(0),
  ({ counts }) => counts.reset(),
  ({ counts }) => counts.replayCounts(new Uint8Array(0)),
  ({ trees }, slot) => trees.wrote(Uint8Array.of(slot >>> 8, slot, 0, 1), 0, 4, undefined, HEAD),
  ({ trees }, slot) => trees.changedInBulk(slot),
  ({ trees }, slot) => trees.foundEmpty(slot),
  ({ trees }) => trees.follow(!trees.isListening),
];

test('what is kept by block agrees with the slots after any changes', () => {
  const steps = fc.array(fc.tuple(fc.constantFrom(...CHANGES), fc.constantFrom(...SLOTS)));
  fc.assert(
    fc.property(steps, (changes) => {
      const replica = newReplica();
      const { counts, trees, sums } = replica;
      for (const [change, slot] of changes) {
        change(replica, slot);
        for (const database of [0, ANY_DATABASE])
          assert.deepEqual(sums.of(RANGES, database), new CountSums(counts, trees, 1).of(RANGES, database));
        assert.deepEqual(
          sums.of(RANGES, ANY_DATABASE).map(({ count }) => count),
          [counts.ofSlot(5) + counts.ofSlot(127), counts.ofSlot(128), counts.ofSlot(299)],
        );
        const next = SLOTS.find((each) => each >= slot && counts.inSlot(0, each) > 0);
        assert.equal(counts.nextSlot(0, slot, 301), next ?? 301);
      }
    }),
  );
});

test('equal totals in different slots have different hashes', () => {
  const [one, other] = [5, 127].map((slot) => {
    const { counts, sums } = newReplica();
    counts.add(0, slot, 1);
    return sums.of(RANGES, 0)[0];
  });
  assert.equal(one?.count, other?.count);
  assert.notEqual(one?.hash, other?.hash);
});

test('two replicas that do not know the digest of a slot do not agree on it', () => {
  const [one, other] = [newReplica(1), newReplica(2)];
  assert.deepEqual(one.sums.of(RANGES, 0), other.sums.of(RANGES, 0));
  for (const { trees } of [one, other]) trees.changedInBulk(5);
  assert.notDeepEqual(one.sums.of(RANGES, 0), other.sums.of(RANGES, 0));
});
