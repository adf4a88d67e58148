/** Blob files, and the SSTables that refer to them. After any damage, a read returns the right value or reports corruption. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BlobStore } from '../engine/blob-fixture.ts';
import { get, paths } from '../tools/tool-fixture.ts';
import { fuzz } from './damage.ts';

const KEYS = 12;

for (const compression of ['none', 'lz4'] as const) {
  void test(`files with the compression ${compression}`, async () => {
    const original = await BlobStore.empty(compression);
    await original.putAll(KEYS);
    assert.equal(original.metric('blob_files'), 1);
    await original.settle(original.engine.close());
    const { on, model } = original;
    const image = on.sim.image();
    const expected = Array.from({ length: KEYS }, (_, i) => model.get(i));
    for (const path of paths(on, /\.sst$/)) {
      const sample = on.sim.contentOf(path);
      const parse = async (bytes: Uint8Array): Promise<void> => {
        const store = new BlobStore(image);
        sample.forEach((byte, at) => byte === bytes[at] || store.on.sim.corrupt(path, at, byte ^ (bytes[at] ?? 0)));
        await store.open(compression);
        assert.deepEqual((await store.scan({ isBulk: true })).values, expected);
        for (const [i, value] of expected.entries())
          assert.ok(value?.equals((await get(store.on, store.engine, i)) as Uint8Array));
      };
      await fuzz({ runs: 30, samples: [sample], parse, refusal: /^EngineError: .*\.sst/ });
    }
  });
}
