/** Blob files, and the SSTables that refer to them. After any damage, a read returns the right value or reports corruption. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BlobStore } from '../engine/blob-fixture.ts';
import { get, paths } from '../tools/tool-fixture.ts';
import { fuzz } from './damage.ts';

const KEYS = 12;

for (const compression of ['none', 'lz4'] as const) {
  /** The simulated disk makes the same files each time. */
  const closedStore = async (): Promise<BlobStore> => {
    const store = await BlobStore.empty(compression);
    await store.putAll(KEYS);
    assert.equal(store.metric('blob_files'), 1);
    await store.settle(store.engine.close());
    return store;
  };

  void test(`files with the compression ${compression}`, async () => {
    const { on } = await closedStore();
    for (const path of paths(on, /\.sst$/)) {
      const sample = on.sim.contentOf(path);
      const parse = async (bytes: Uint8Array): Promise<void> => {
        const store = await closedStore();
        sample.forEach((byte, at) => byte === bytes[at] || store.on.sim.corrupt(path, at, byte ^ (bytes[at] ?? 0)));
        await store.open(compression);
        const expected = Array.from({ length: KEYS }, (_, i) => store.model.get(i));
        assert.deepEqual((await store.scan({ isBulk: true })).values, expected);
        for (const [i, value] of expected.entries())
          assert.ok(value?.equals((await get(store.on, store.engine, i)) as Uint8Array));
      };
      await fuzz({ runs: 30, samples: [sample], parse, refusal: /^EngineError: .*\.sst/ });
    }
  });
}
