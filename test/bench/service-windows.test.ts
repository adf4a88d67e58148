import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isGood, windowsOf } from './service-windows.ts';

void test('a window is bad if its reads or its writes are slow, or a request fails or is dropped', () => {
  const [perSecond, size] = [200, 1_000];
  const latenciesMs = new Float32Array(6 * size).fill(1);
  const isWrite = Uint8Array.from(latenciesMs, (_, i) => Number(i % 5 === 0));
  const hasFailed = new Uint8Array(latenciesMs.length);
  const delay = (window: number, kind: number, count: number, ms: number): void => {
    for (let i = 0; i < count; i++) latenciesMs[window * size + 5 * i + 1 - kind] = ms;
  };
  delay(0, 0, 7, 500);
  delay(1, 0, 8, 10);
  delay(2, 1, 200, 19);
  delay(3, 1, 2, 20);
  hasFailed[4 * size] = 1;
  delay(5, 0, 100, Infinity);
  const verdicts = windowsOf({ latenciesMs, isWrite, hasFailed }, perSecond).map((window) => isGood(window));
  assert.deepEqual(verdicts, [true, false, true, false, false, false]);
});
