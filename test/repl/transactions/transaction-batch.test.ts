import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import type { RowName } from '../../../src/keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import type { RowMark } from '../../../src/keyspace/rows/row.ts';
import { RowQueue } from '../../../src/repl/transactions/row-queue.ts';
import { TransactionBatch } from '../../../src/repl/transactions/transaction-batch.ts';
import type { TransactionRun } from '../../../src/repl/transactions/transaction-run.ts';

const ROW: RowName = '\0\x01\0a\0';
const OTHER: RowName = '\0\x02\0b\0';
const OLD: Version = { stamp: 5, actor: 1 };

function stateOf(text: string, modified: Version = ZERO_VERSION, type: 0 | 1 = 1): Uint8Array {
  return encodeRowState({
    type: type === 0 ? rowType.DELETED : rowType.STRING,
    expiresAtMs: 0,
    modified,
    value: Buffer.from(text),
  });
}

const textOf = (state: Uint8Array | undefined): string => Buffer.from(state?.subarray(15) ?? []).toString();

/** Appends to the row; `marks`: of WATCH. */
function appends(text: string, deadlineMs = 100, marks: readonly RowMark[] = []): TransactionRun {
  return {
    rows: new Map([[ROW, marks]]),
    deadlineMs,
    body: (states) => new Map([[ROW, stateOf(textOf(states.get(ROW)) + text)]]),
  };
}

const world = { nowMs: () => 10, wallMs: () => 10 };
const nothing = (): undefined => undefined;
const given = new Map([[ROW, stateOf('x', OLD)]]);

function writesOf(batch: TransactionBatch, states: ReadonlyMap<RowName, Uint8Array | undefined> = given): string {
  const writes = batch.run.body(states, nothing);
  assert.ok(!('missed' in writes) && !('load' in writes));
  return textOf(writes.get(ROW));
}

void test('each runs over what those before it have written; who throws or lacks something is left out', () => {
  const throws: TransactionRun = {
    ...appends(''),
    body: () => {
      throw new Error('a bug');
    },
  };
  const misses: TransactionRun = { ...appends(''), body: () => ({ missed: new Set([OTHER]) }) };
  const loads: TransactionRun = { ...appends(''), body: () => ({ load: () => Promise.resolve() }) };
  const runs = [appends('1'), throws, misses, appends('2'), loads, appends('3')];
  const batch = new TransactionBatch(runs, world);
  assert.equal(writesOf(batch), 'x123');
  assert.equal(writesOf(batch), 'x123', 'run again, it does the same');
  const fates = (outcome: 'committed' | 'uncertain' | 'no-quorum' | 'too-large'): string[] =>
    runs.map((run) => batch.fateOf(run, outcome));
  assert.deepEqual(fates('committed'), ['committed', 'alone', 'alone', 'committed', 'alone', 'committed']);
  assert.deepEqual(fates('uncertain'), ['uncertain', 'alone', 'alone', 'uncertain', 'alone', 'uncertain']);
  assert.deepEqual(new Set(fates('no-quorum')), new Set(['no-quorum']));
  assert.deepEqual(new Set(fates('too-large')), new Set(['alone']));
});

void test('a mark of WATCH is compared with the state in its place', () => {
  const mark: RowMark = { live: true, ...OLD };
  const [early, late] = [appends('1', 50, [mark]), appends('3', 70, [mark])];
  const batch = new TransactionBatch([late, appends('2', 60), early], world);
  assert.equal(writesOf(batch), 'x12');
  assert.deepEqual([batch.fateOf(early, 'committed'), batch.fateOf(late, 'committed')], ['committed', 'stale']);
  assert.equal(batch.fateOf(late, 'uncertain'), 'alone', 'what has made it stale may not have happened');
});

void test('a row that was absent, and was made and deleted in the batch, has changed', () => {
  const absent = new Map([[ROW, undefined]]);
  const watching = appends('3', 90, [{ live: false, ...ZERO_VERSION }]);
  const removes: TransactionRun = { ...appends('', 60), body: () => new Map([[ROW, stateOf('', ZERO_VERSION, 0)]]) };
  const batch = new TransactionBatch([appends('1', 50), removes, watching], world);
  batch.run.body(absent, nothing);
  assert.equal(batch.fateOf(watching, 'committed'), 'stale');
  const alone = new TransactionBatch([watching], world);
  alone.run.body(absent, nothing);
  assert.equal(alone.fateOf(watching, 'committed'), 'committed');
});

void test('bodies begin for ten milliseconds, and writes are a megabyte; the first one always runs', () => {
  let nowMs = 0;
  const slow = (text: string): TransactionRun => {
    const run = appends(text);
    return { ...run, body: (states, guess) => ((nowMs += 6), run.body(states, guess)) };
  };
  const runs = [slow('1'), slow('2'), slow('3')];
  const batch = new TransactionBatch(runs, { ...world, nowMs: () => nowMs });
  assert.equal(writesOf(batch), 'x12');
  assert.deepEqual(
    runs.map((run) => batch.fateOf(run, 'committed')),
    ['committed', 'committed', 'next'],
  );
  const large = [appends('a'.repeat(2 << 20)), appends('b')];
  assert.equal(writesOf(new TransactionBatch(large, world)).length, 1 + (2 << 20));
});

void test('who waits for the same rows gathers in one place, behind all that came before', async () => {
  const queue = new RowQueue<string>();
  const never = (): Promise<void> => new Promise(() => undefined);
  assert.ok(queue.isFree([ROW]));
  const [first, second] = [await queue.enter([ROW], never), await queue.enter([OTHER], never)];
  const place = queue.gather([ROW], 'a');
  assert.equal(queue.gather([ROW, OTHER], 'b'), undefined, 'it joins');
  let gathered: readonly string[] | undefined;
  void place?.reach().then((all) => (gathered = all));
  const turn = async (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  first?.leave();
  await turn();
  assert.equal(gathered, undefined, 'it waits for the rows of those who have joined too');
  second?.leave();
  await turn();
  assert.deepEqual(gathered, ['a', 'b']);
  const next = queue.gather([OTHER], 'c');
  assert.ok(next !== undefined, 'they have begun');
  place?.leave();
  assert.deepEqual(await next.reach(), ['c']);
  next.leave();
  assert.ok(queue.isFree([ROW, OTHER]));
});
