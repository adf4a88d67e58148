/** CLIENT PAUSE and the hold of a backup: neither shortens the other, and both end by themselves. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Env } from '../../src/env/env.ts';
import { Pause } from '../../src/dispatch/pause.ts';

/** A clock that stands still until it is told to go on. */
class Time {
  nowMs = 1_000;
  private timers: { readonly atMs: number; readonly callback: () => void }[] = [];

  readonly env = {
    clock: { wallMs: () => this.nowMs, monotonicUs: () => this.nowMs * 1_000 },
    timers: {
      after: (ms: number, callback: () => void) => {
        const timer = { atMs: this.nowMs + ms, callback };
        this.timers.push(timer);
        return { cancel: () => void (this.timers = this.timers.filter((each) => each !== timer)) };
      },
    },
  } as unknown as Env;

  pass(ms: number): void {
    this.nowMs += ms;
    const due = this.timers.filter(({ atMs }) => atMs <= this.nowMs);
    this.timers = this.timers.filter(({ atMs }) => atMs > this.nowMs);
    for (const { callback } of due) callback();
  }
}

void test('a hold ends when it is released, or by itself, and says which', async () => {
  const time = new Time();
  const pause = new Pause(time.env);
  pause.hold(100);
  assert.equal(pause.mode, 'write');
  const over = pause.over();
  time.pass(50);
  assert.equal(pause.release(), true);
  assert.equal(pause.mode, 'none');
  await over;
  pause.hold(100);
  time.pass(100);
  assert.equal(pause.mode, 'none');
  assert.equal(pause.release(), false);
});

void test('CLIENT PAUSE goes on after a hold, and a hold after CLIENT UNPAUSE', async () => {
  const time = new Time();
  const pause = new Pause(time.env);
  pause.begin('all', time.nowMs + 1_000);
  pause.hold(100);
  assert.equal(pause.mode, 'all');
  assert.equal(pause.release(), true);
  assert.equal(pause.mode, 'all');
  pause.hold(100);
  const looksAgain = pause.over();
  pause.end();
  assert.equal(pause.mode, 'write', 'reads go on');
  await looksAgain;
  time.pass(100);
  assert.equal(pause.mode, 'none');
  pause.begin('write', time.nowMs + 1_000);
  time.pass(1_000);
  assert.equal(pause.mode, 'none');
});
