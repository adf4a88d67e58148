import assert from 'node:assert/strict';
import { constants, type NodeGCPerformanceDetail, PerformanceObserver } from 'node:perf_hooks';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { beginCollection } from '../../src/env/v8-flags.ts';

void test('this version of V8 begins an incremental collection each time that it is provoked', async () => {
  const kinds: number[] = [];
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries())
      kinds.push((entry.toJSON() as { detail: NodeGCPerformanceDetail }).detail.kind);
  });
  observer.observe({ entryTypes: ['gc'] });
  for (let round = 0; round < 3; round++) {
    kinds.length = 0;
    beginCollection();
    // V8 collects an idle heap by itself after eight seconds.
    for (let i = 0; i < 200 && !kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR); i++) await sleep(10);
    assert.ok(kinds.includes(constants.NODE_PERFORMANCE_GC_INCREMENTAL), `round ${round}: ${kinds.join()}`);
    assert.ok(kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR), `round ${round}: ${kinds.join()}`);
    // The buffer is freed in another thread.
    while (process.memoryUsage().arrayBuffers > 2 ** 26) await sleep(10);
  }
  observer.disconnect();
});
