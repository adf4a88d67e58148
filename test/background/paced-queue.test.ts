/** Tasks that a state machine begins in bursts wait for the background budget. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PacedQueue } from '../../src/background/paced-queue.ts';

test('tasks start in order, a slice at a time', async () => {
  let nowUs = 0;
  const waiting: (() => void)[] = [];
  const jobs = { sliceMs: 1, pace: () => new Promise<void>((resolve) => waiting.push(resolve)) };
  const queue = new PacedQueue({ clock: { monotonicUs: () => nowUs }, jobs }, { name: 'hints' });
  const started: number[] = [];
  for (let i = 0; i < 7; i++) {
    queue.add(() => {
      started.push(i);
      nowUs += 100;
    });
  }
  const afterPause = async (): Promise<number[]> => {
    waiting.shift()?.();
    await Promise.resolve();
    return started;
  };
  assert.deepEqual(started, [0, 1, 2]);
  assert.deepEqual(await afterPause(), [0, 1, 2, 3, 4, 5]);
  queue.clear();
  assert.equal((await afterPause()).length, 6);
  queue.add(() => started.push(7));
  assert.equal(started.at(-1), 7);
});
