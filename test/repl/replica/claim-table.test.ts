/** Who waits for which claim. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { rowNameOf } from '../../../src/keyspace/rows/row-namer.ts';
import { type Claim, ClaimSet, ClaimTable } from '../../../src/repl/replica/claim-table.ts';
import { must } from '../../../src/util/assert.ts';
import { utf8 } from '../../../src/util/bytes.ts';

const LIFETIME_MS = 100;
const [row, neighbour] = ['{k}a', '{k}b'].map((key) => rowNameOf(0, utf8(key), 0, key.length)) as [string, string];
const ballot = { stamp: 99, actor: 9 };
const REQUESTS = {
  read: { kind: 'read', row, digest: false },
  prepare: { kind: 'prepare', row, ballot, have: ballot },
  accept: { kind: 'accept', row, ballot, value: undefined, next: ballot },
} as const;

type Kind = 'shared' | 'exclusive' | 'lingering';

/** Queues a claim of a new batch, and grants it unless it must wait. */
function claim(table: ClaimTable, kind: Kind, stamp: number, actor = stamp): Claim | undefined {
  const set = new ClaimSet({ stamp, actor }, LIFETIME_MS);
  table.open(set);
  const made = (set.claims[0] = table.enqueue(set, row, kind === 'shared' ? undefined : set.id));
  if (made !== undefined && table.ahead(made) === undefined) table.grant(made);
  if (made !== undefined && kind === 'lingering') made.state = kind;
  return made;
}

function holding(kind: Kind): [ClaimTable, Claim] {
  const table = new ClaimTable();
  return [table, must(claim(table, kind, 5), 'the first claim')];
}

for (const [kind, excluded] of [
  ['shared', ['accept', 'exclusive']],
  ['exclusive', ['read', 'prepare', 'accept', 'shared', 'exclusive']],
  ['lingering', ['accept', 'exclusive']],
] as const) {
  void test(`a claim that is ${kind} excludes: ${excluded.join(', ')}`, () => {
    const excludes = (name: string): boolean => excluded.some((each) => each === name);
    for (const request of Object.values(REQUESTS)) {
      const [table, held] = holding(kind);
      assert.equal(table.admit(request), excludes(request.kind) ? held : undefined, request.kind);
      assert.equal(table.admit({ ...request, row: neighbour }), undefined);
    }
    for (const other of ['shared', 'exclusive'] as const) {
      assert.equal(
        claim(holding(kind)[0], other, 6)?.state,
        excludes(other) ? 'queued' : 'held',
        'a younger batch waits',
      );
      assert.equal(
        claim(holding(kind)[0], other, 4)?.state,
        excludes(other) ? undefined : 'held',
        'an older one does not',
      );
    }
  });
}

void test('a lingering claim lets the batches of its own node pass', () => {
  assert.equal(claim(holding('lingering')[0], 'exclusive', 6, 5)?.state, 'held');
});

void test('requests resume before batches, and a closed set leaves nothing behind', async () => {
  const [table, held] = holding('exclusive');
  const resumed: string[] = [];
  table.wait(held, () => resumed.push('batch'), 'batches');
  table.wait(held, () => resumed.push('request'));
  const listed = table.whenReadable()?.then(() => resumed.push('list'));
  assert.equal(table.anyIn(slotOfRow(row)), held);
  table.close(held.set);
  await listed;
  assert.deepEqual(resumed, ['request', 'batch', 'list']);
  assert.ok(table.isEmpty && table.whenReadable() === undefined);
});

void test('a row for which a write has waited is wanted until a write passes or the lifetime is over', () => {
  for (const end of [(table: ClaimTable) => table.admit(REQUESTS.accept), (table: ClaimTable) => table.age(1)]) {
    const [table, held] = holding('exclusive');
    table.admit(REQUESTS.prepare);
    table.close(held.set);
    table.age(LIFETIME_MS - 1);
    assert.ok(table.isWanted(row) && !table.isFree(row, false, undefined) && !table.isWanted(neighbour));
    end(table);
    assert.ok(!table.isWanted(row) && table.isEmpty);
  }
});

void test('a chain may raise its own claim, but overtakes nobody', () => {
  const table = new ClaimTable();
  const set = new ClaimSet({ stamp: 0, actor: 0 }, LIFETIME_MS);
  table.open(set);
  table.seize(set, row, false);
  assert.ok(table.isFree(row, true, set) && table.isFree(row, false, undefined) && !table.isFree(row, true, undefined));
  const waiting = must(claim(table, 'exclusive', 1), 'a claim that waits');
  assert.ok(!table.isFree(row, false, undefined) && table.isFree(neighbour, true, undefined));
  table.close(set);
  assert.equal(table.ahead(waiting), undefined);
});

void test('a reader queues behind a waiting write, but never waits for a younger batch', () => {
  const [table, held] = holding('shared');
  const awaitedBy = (stamp: number): Claim | undefined =>
    table.beforeWrite(new ClaimSet({ stamp, actor: 1 }, LIFETIME_MS), row);
  assert.equal(awaitedBy(6), undefined);
  table.admit(REQUESTS.accept);
  assert.equal(awaitedBy(6), held);
  assert.equal(awaitedBy(4), undefined);
  table.close(held.set);
  assert.equal(awaitedBy(6), undefined);
});

void test('a write passes the claims of readers up to the version that one of them awaits, and no others', () => {
  const table = new ClaimTable();
  const [first, second] = [1, 2].map((stamp) => {
    const made = must(table.enqueue(new ClaimSet({ stamp, actor: 1 }, LIFETIME_MS, true), row, undefined), 'a claim');
    table.grant(made);
    return made;
  }) as [Claim, Claim];
  table.letPass(first, { ceiling: ballot, passing: () => {} });
  assert.notEqual(table.admit({ ...REQUESTS.accept, ballot: { ...ballot, stamp: ballot.stamp + 1 } }), undefined);
  assert.equal(second.isPassed, false);
  assert.equal(table.admit(REQUESTS.accept), undefined);
  assert.equal(second.isPassed, true);
  claim(table, 'shared', 3);
  assert.notEqual(table.admit(REQUESTS.accept), undefined);
});
