import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ChosenNotices } from '../../src/repl/journal/chosen-notices.ts';
import { EventLoop } from '../sim/event-loop.ts';

/** Of a hundred entries, those of which the others were told within 3 ms of the last. */
async function told({
  gapMs,
  rows,
  pauses = [],
}: {
  gapMs: number;
  rows: number;
  pauses?: number[];
}): Promise<number[]> {
  const loop = new EventLoop();
  const timers = loop.life();
  const stamps: number[] = [];
  const notices = new ChosenNotices({
    tell: ({ stamp }) => void stamps.push(stamp),
    nowMs: () => loop.nowUs / 1000,
    after: (ms, run) => void timers.after(ms, run),
  });
  for (let stamp = 1; stamp <= 100; stamp++) {
    await loop.advance(pauses.includes(stamp) ? 5 : gapMs);
    notices.followed();
    notices.chosen({ stamp, actor: 1 }, rows);
  }
  await loop.advance(3);
  return stamps;
}

void test('of small entries in close succession the first ones and the last are told', async () => {
  assert.deepEqual(await told({ gapMs: 0.3, rows: 4 }), [...Array.from({ length: 32 }, (_, i) => i + 1), 100]);
});

void test('one pause in a long succession changes nothing; after several all are told again', async () => {
  assert.deepEqual((await told({ gapMs: 0.3, rows: 4, pauses: [91] })).slice(32), [90, 100]);
  assert.deepEqual((await told({ gapMs: 0.3, rows: 4, pauses: [81, 82] })).slice(32, 36), [80, 81, 82, 83]);
});

void test('large entries, and those that come now and then, are all told', async () => {
  assert.equal((await told({ gapMs: 0.3, rows: 9 })).length, 100);
  assert.equal((await told({ gapMs: 1.5, rows: 4 })).length, 100);
});
