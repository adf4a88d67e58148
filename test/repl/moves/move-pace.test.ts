/** The operator's limit on the bytes that moves copy. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../../../src/env/env.ts';
import { MovePace } from '../../../src/repl/moves/move-pace.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { testEnv } from '../../support/test-jobs.ts';

/** Keeps 64 copies of the given sizes waiting. Each is paid for 3 ms after it has begun. */
function copying(
  limit: () => number,
  sizes: readonly number[],
): { loop: EventLoop; pace: MovePace; sent: { bytes: number } } {
  const loop = new EventLoop();
  const timers = loop.life();
  const pace = new MovePace(testEnv({ clock: loop.clock, timers }), limit);
  const sent = { bytes: 0, rows: 0 };
  const copy = (): void =>
    pace.copy(() =>
      timers.after(3, () => {
        const bytes = sizes[sent.rows++ % sizes.length] as number;
        sent.bytes += bytes;
        pace.spend(bytes);
        copy();
      }),
    );
  for (let i = 0; i < 64; i++) copy();
  return { loop, pace, sent };
}

void test('the limit holds for small, large and mixed rows', async () => {
  for (const sizes of [[500], [100_000], [50, 50, 50, 50, 50, 50, 20_000]]) {
    const { loop, sent } = copying(() => 500_000, sizes);
    await loop.advance(10_000);
    assert.ok(Math.abs(sent.bytes / 5_000_000 - 1) < 0.1, `${sent.bytes} bytes in rows of ${sizes.join()}`);
  }
});

void test('lists do not wait for tokens, and lifting the limit takes effect at once', async () => {
  let limit = 10;
  const { loop, pace, sent } = copying(() => limit, [1_000]);
  await loop.advance(1_000);
  const before = sent.bytes;
  let isListed = false;
  pace.list(() => (isListed = true));
  await loop.advance(200);
  assert.deepEqual([isListed, sent.bytes], [true, before]);
  limit = 0;
  await loop.advance(200);
  assert.ok(sent.bytes > before + 100_000);
});

void test('bulk copies that run at once share the limit, although they exceed their grants', async () => {
  const loop = new EventLoop();
  const timers = loop.life();
  const pace = new MovePace(testEnv({ clock: loop.clock, timers }), () => 1_000_000);
  let sent = 0;
  const copy = async (rowBytes: number): Promise<void> => {
    while (loop.nowUs < 10_000_000) {
      const granted = await pace.reserve(1_000);
      const bytes = Math.ceil(granted / rowBytes) * rowBytes;
      await sleep(timers, 5);
      sent += bytes;
      pace.refund(granted - bytes);
    }
  };
  await loop.settle(Promise.all([100, 1_000, 70_000].map(copy)));
  assert.ok(Math.abs(sent / loop.nowUs - 1) < 0.05, `${sent} bytes in ${loop.nowUs} µs`);
});
