/** What the cache of segments keeps when it is full. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BlobCache, type Shelf } from '../../../src/search/index/segments/blob-cache.ts';
import { IndexedNode } from './indexed-node.ts';

/** Reads blobs, of which 1,000 fit, and returns the share of hits among the last 5,000 reads. */
function hitRate(blobOf: (read: number) => number): number {
  const [cache, shelf]: [BlobCache, Shelf] = [new BlobCache(), new Map()];
  let hits = 0;
  for (let read = 0; read < 30_000; read++) {
    if (cache.get(shelf, blobOf(read)) === undefined) cache.set(shelf, blobOf(read), { heldBytes: 33_000 });
    else if (read >= 25_000) hits++;
    assert.ok(cache.usedBytes <= cache.maxBytes);
  }
  cache.clear(shelf);
  assert.equal(cache.usedBytes, 0);
  return hits / 5_000;
}

void test('a repeated scan of a little more than fits mostly hits', () => {
  const rate = hitRate((read) => read % 1_150);
  assert.ok(rate > 0.7, `the hit rate is ${rate}`);
});

void test('blobs that are no longer read give way to new ones', () => {
  const rate = hitRate((read) => (read % 800) + (read < 10_000 ? 0 : 800));
  assert.ok(rate > 0.98, `the hit rate is ${rate}`);
});

void test('the cache uses a loan, and gives it back at once', async () => {
  const { upkeep } = (await IndexedNode.start(1)).indexes;
  const shelf: Shelf = new Map();
  upkeep.setMemory(1_050_000);
  upkeep.setLoan(2_000_000);
  for (let blob = 0; blob < 100; blob++) upkeep.cache.set(shelf, blob, { heldBytes: 100_000 });
  assert.equal(shelf.size, 30);
  upkeep.setLoan(0);
  assert.equal(shelf.size, 10);
});
