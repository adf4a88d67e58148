/** The census of the heap sees every kind of leak in full. */

import assert from 'node:assert/strict';
import { getHeapStatistics } from 'node:v8';
import { test } from 'node:test';
import { takeCensus } from './heap-census.ts';

const COUNT = 100_000;

const LEAKS: Readonly<Record<string, (i: number) => unknown>> = {
  objects: (i) => ({ i, half: i + 0.5 }),
  dictionaries: (i) => Object.assign(Object.create(null) as object, { i }),
  arrays: (i) => [[i, 'text'], [i + 0.5]],
  strings: (i) => `a key with the number ${i}, and ${i}`,
  closures: (i) => () => i,
  promises: (i) => new Promise(() => {}).then(() => i),
  maps: (i) => new Map([[i, BigInt(i)]]),
  views: () => new Uint8Array(16),
};

const kept: unknown[] = [];

async function measure(): Promise<readonly [number, number]> {
  const { programBytes } = await takeCensus();
  return [programBytes, getHeapStatistics().used_heap_size];
}

for (const [name, make] of Object.entries(LEAKS)) {
  test(`the census sees leaked ${name}`, async () => {
    const [programBefore, heapBefore] = await measure();
    kept.push(Array.from({ length: COUNT }, (_, i) => make(i)));
    const [program, heap] = await measure();
    const share = (program - programBefore) / (heap - heapBefore);
    assert.ok(share > 0.8 && share < 2, `it sees ${share} of the heap's growth`);
    kept.pop();
  });
}
