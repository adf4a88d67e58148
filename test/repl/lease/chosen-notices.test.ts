import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ChosenNotices } from '../../../src/repl/lease/chosen-notices.ts';
import { EventLoop } from '../../sim/event-loop.ts';

/**
 * Of a hundred entries, those of which the others were told within 25 ms of the last. A read waits for the entry
 * `awaited`.
 */
async function told({ gapMs, rows, awaited }: { gapMs: number; rows: number; awaited?: number }): Promise<number[]> {
  const loop = new EventLoop();
  const timers = loop.life();
  const stamps: number[] = [];
  const notices = new ChosenNotices({
    tell: ({ stamp }) => void stamps.push(stamp),
    nowMs: () => loop.nowUs / 1000,
    after: (ms, run) => void timers.after(ms, run),
  });
  for (let stamp = 1; stamp <= 100; stamp++) {
    await loop.advance(gapMs);
    notices.followed();
    notices.chosen({ stamp, actor: 1 }, rows);
    if (stamp === awaited) notices.awaited();
  }
  await loop.advance(25);
  return stamps;
}

void test('of small entries in close succession the last one is told', async () => {
  assert.deepEqual(await told({ gapMs: 1.5, rows: 4 }), [100]);
});

void test('one that a read waits for is told at once, and so are those after it', async () => {
  assert.deepEqual(await told({ gapMs: 0.3, rows: 4, awaited: 97 }), [97, 98, 99, 100]);
});

void test('large entries, and those that come now and then, are all told', async () => {
  assert.equal((await told({ gapMs: 0.3, rows: 49 })).length, 100);
  assert.equal((await told({ gapMs: 25, rows: 4 })).length, 100);
});
