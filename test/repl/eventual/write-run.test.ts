/** An eventual write that the replicas keep refusing ends by its deadline, wherever that falls among its attempts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { levelNamed } from '../../../src/repl/coordinator/level.ts';
import type { LevelRunDeps } from '../../../src/repl/eventual/run-deps.ts';
import { WriteRun } from '../../../src/repl/eventual/write-run.ts';
import { must } from '../../../src/util/assert.ts';

const ROW = '\0\0\0key\0';

/** Returns when and how the write has ended, or undefined if it has not after a second. */
function refusedWrite(level: string, deadlineMs: number): { atMs: number; outcome: string } | undefined {
  let nowMs = 0;
  let stamp = 0;
  let ended: { atMs: number; outcome: string } | undefined;
  const deps = {
    view: { replicas: () => ({ current: [1, 2, 3], incoming: [] }), isHealthy: () => true },
    hlc: { isOnTime: () => true, observe: () => true },
    deliver: (_to, _request, answered) =>
      answered({ kind: 'conflict', max: { stamp: ++stamp, actor: 2 }, held: ZERO_VERSION }),
    centres: (tally) => [2 ** tally.members.length - 1],
    tryVersion: () => ({ stamp: ++stamp, actor: 1 }),
    nowMs: () => nowMs,
    begin: () => {},
    end: (run) => (run.isOver = true),
  } satisfies Partial<Record<'view' | 'hlc', object> & Omit<LevelRunDeps, 'view' | 'hlc'>>;
  const task = {
    stateFor: () => undefined,
    written: () => (ended = { atMs: nowMs, outcome: 'written' }),
    failed: (outcome: string) => (ended = { atMs: nowMs, outcome }),
  };
  const run = new WriteRun(deps as unknown as LevelRunDeps, ROW, must(levelNamed(level), level), task, deadlineMs);
  run.start();
  for (; !run.isOver && nowMs < 1_000; nowMs++) if (run.dueMs <= nowMs) run.wake(nowMs);
  return ended;
}

for (const level of ['one', 'available']) {
  void test(`a write at level ${level} that every replica refuses fails by its deadline`, () => {
    for (let deadlineMs = 1; deadlineMs <= 300; deadlineMs++) {
      const ended = refusedWrite(level, deadlineMs);
      assert.equal(ended?.outcome, 'no-quorum', `with a deadline of ${deadlineMs} ms`);
      assert.ok(ended.atMs <= deadlineMs);
    }
  });
}
