/** When equal counts of two replicas are trusted. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KeyCounts } from '../../src/repl/reads/key-counts.ts';
import type { RowLists } from '../../src/repl/reads/row-lists.ts';
import type { SlotQuorums } from '../../src/repl/reads/slot-quorums.ts';

const SLOT_0 = [{ from: 0, end: 1 }];
const LISTED = 3;

/** Counts slot 0, for which each replica reports `count` and its digests, while their merged lists have `LISTED` rows. */
async function counted(count: number, ...digestsOf: readonly number[][]): Promise<number | undefined> {
  const answers = digestsOf.map((digests) => ({ plain: [count], locks: new Map(), digests, ranges: SLOT_0 }));
  const quorums: Pick<SlotQuorums, 'counts'> = { counts: () => Promise.resolve(answers) };
  const rows = Array.from({ length: LISTED }, (_, i) => ({ name: `\0\0\0key${i}` }));
  const lists = { list: () => Promise.resolve({ rows, after: undefined }) } as unknown as RowLists;
  return (await new KeyCounts(quorums as SlotQuorums, lists).bySlot(SLOT_0, 0))?.[0]?.count;
}

void test('a slot is listed unless known digests confirm its equal counts', async () => {
  assert.equal(await counted(2, [7], [7]), 2);
  assert.equal(await counted(2, [7], [8]), LISTED);
  assert.equal(await counted(2, [7], [0]), LISTED);
  assert.equal(await counted(2, [0], [0]), LISTED);
});

void test('counts are trusted for a sole replica, an earlier release, and very many rows without a digest', async () => {
  assert.equal(await counted(2, [0]), 2);
  assert.equal(await counted(2, [7], []), 2);
  assert.equal(await counted(100_001, [7], [0]), 100_001);
});
