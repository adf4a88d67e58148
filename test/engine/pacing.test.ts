import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CompactionThreads, type JobThread } from '../../src/engine/compaction/compaction-threads.ts';
import { control, pacingOf } from '../../src/engine/compaction/pacing.ts';
import { engineOptions } from '../../src/engine/options.ts';
import type { Threads } from '../../src/env/env.ts';

const limits = engineOptions();

void test('the pace rises with the backlog, and ends before writers are delayed', () => {
  const paces = [0, 4, 5, 7, 8].map(
    (tables) => pacingOf(tables, 0, limits).bytesPerSecond / limits.pacedBytesPerSecond,
  );
  assert.deepEqual(paces, [1, 1, 2, 8, 0]);
  const urgent = { bytesPerSecond: 0, isUrgent: true, delaysWriters: false };
  assert.deepEqual(pacingOf(limits.stall.slowLevel0 - 1, 0, limits), urgent);
  assert.deepEqual(pacingOf(limits.stall.slowLevel0, 0, limits, limits.stall.slowLevel0 / 3), urgent);
  assert.deepEqual(pacingOf(0, limits.stall.slowDebtBytes / 2, limits), urgent);
});

/** Runs a job of 100 records, and changes the backlog after `read` of them. Returns whether each attempt yielded. */
async function attempts(before: number, read: number, after: number, closes = false): Promise<unknown[]> {
  const yields = new Map<object, boolean>();
  const threads: Threads = {
    start(_url, _name, options) {
      const thread = { run: () => assert.fail(), close: async () => {} };
      yields.set(thread, options?.yields === true);
      return thread;
    },
  };
  const compactors = new CompactionThreads(threads, '');
  const used: JobThread[] = [];
  compactors.pace(pacingOf(before, 0, limits));
  const { outcome } = await compactors.run(100, async (thread) => {
    used.push(thread);
    compactors.control[control.RECORDS] = read;
    compactors.pace(pacingOf(after, 0, limits));
    if (closes) compactors.cancel();
    return { outcome: compactors.control[control.CANCEL] === 0 ? 'done' : 'stopped' };
  });
  assert.equal(outcome, closes ? 'stopped' : 'done');
  return used.map((thread) => yields.get(thread));
}

void test('a compaction that delays writers moves to the usual priority, unless it is nearly done', async () => {
  assert.deepEqual(await attempts(4, 10, 11), [true]);
  assert.deepEqual(await attempts(8, 10, 12), [false]);
  assert.deepEqual(await attempts(4, 10, 12), [true, false]);
  assert.deepEqual(await attempts(4, 90, 12), [true]);
  assert.deepEqual(await attempts(4, 10, 12, true), [true]);
});
