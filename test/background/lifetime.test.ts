import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Lifetime } from '../../src/background/lifetime.ts';
import { Backoff } from '../../src/background/retry.ts';
import type { Timer } from '../../src/env/env.ts';

class HandTimers {
  readonly due = new Set<() => void>();
  cancels = 0;

  after(_delayMs: number, callback: () => void): Timer {
    this.due.add(callback);
    return {
      cancel: () => {
        this.cancels++;
        this.due.delete(callback);
      },
    };
  }
}

void test('no timer outlives the lifetime, whether it began before or after the end', () => {
  const [life, timers] = [new Lifetime(), new HandTimers()];
  life.after(timers, 1, () => {});
  life.own(timers.after(1, () => {}));
  assert.deepEqual([life.isOver, timers.due.size], [false, 2]);
  life.end();
  life.after(timers, 1, () => {});
  assert.deepEqual([life.isOver, timers.due.size], [true, 0]);
});

void test('a lifetime forgets the timers that have fired or were cancelled', () => {
  const [life, timers] = [new Lifetime(), new HandTimers()];
  const fired: string[] = [];
  life.after(timers, 1, () => fired.push('kept'));
  life.after(timers, 1, () => fired.push('cancelled')).cancel();
  for (const callback of timers.due) callback();
  life.end();
  assert.deepEqual([fired, timers.cancels], [['kept'], 1]);
});

void test('a backoff doubles up to its limit, and starts over after a success', () => {
  const backoff = new Backoff({ firstMs: 10, maxMs: 30 });
  assert.deepEqual(
    Array.from({ length: 4 }, () => backoff.next()),
    [10, 20, 30, 30],
  );
  backoff.reset();
  assert.equal(backoff.next(), 10);
});
