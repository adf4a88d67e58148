/** Who waits for whom, and how rarely a wait is in vain. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommitDelay } from '../../../src/repl/lease/commit-delay.ts';
import { LEASE_LIMITS } from '../../../src/repl/lease/lease-limits.ts';
import { EventLoop } from '../../sim/event-loop.ts';

class Batches {
  readonly loop = new EventLoop();
  resumed = 0;
  private readonly timers = this.loop.life();
  private readonly delay = new CommitDelay<number>(
    { nowMs: () => this.loop.nowUs / 1000, after: (ms, run) => this.timers.after(ms, run) },
    () => this.resumed++,
  );

  async run(...senders: number[]): Promise<void> {
    this.delay.started();
    for (const sender of senders) this.delay.expect(sender);
    await this.loop.advance(1);
    this.delay.answered();
  }

  waits(sender: number, commands = 1): boolean {
    this.delay.arrived(sender, commands);
    return this.delay.holdsBack();
  }
}

void test('a batch waits until all senders of the one before are back', async () => {
  const batches = new Batches();
  await batches.run(1, 2, 3);
  assert.deepEqual(
    [2, 4, 1, 3].map((sender) => batches.waits(sender)),
    [true, true, true, false],
  );
});

void test('a lone sender, a large batch and a sender after a quiet time do not wait', async () => {
  const batches = new Batches();
  await batches.run(1);
  assert.equal(batches.waits(1), false);
  await batches.run(1, 2);
  assert.equal(batches.waits(1, 100), false);
  await batches.run(1, 2);
  await batches.loop.advance(LEASE_LIMITS.commitDelayMs);
  assert.equal(batches.waits(1), false);
});

void test('a pool whose connections take turns waits for fewer than one command in a hundred', async () => {
  const batches = new Batches();
  let waits = 0;
  for (let i = 0; i < 3_000; i++) {
    if (batches.waits(i % 5)) {
      await batches.loop.advance(LEASE_LIMITS.commitDelayMs);
      assert.equal(batches.resumed, ++waits);
    }
    await batches.run(i % 5);
  }
  assert.ok(waits > 0 && waits < 30, `${waits} waits`);
});
