/** A release fills a new replica of this version and is filled by one, without anything that it could not read. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { optionsFor, releasedMain } from './release.ts';

const RELEASE = '9acbb08';
const KEYS = 3_000;

for (const [released, direction] of ['from', 'to'].entries()) {
  void test(`a bulk copy ${direction} release ${RELEASE} goes through the WAL`, optionsFor(RELEASE), async (t) => {
    const main = releasedMain(RELEASE);
    const cluster = await startCluster({
      nodes: 1,
      each: (i) => (i === released ? { main } : { flags: ['--ingest-min-size', '1'] }),
    });
    t.after(() => cluster.destroy());
    const source = await RawClient.connect({ port: cluster.node(0).port });
    await source.pipeline(Array.from({ length: KEYS }, (_, i) => ['SET', `key:${i}`, 'v'.repeat(1_000)]));
    await source.close();
    const { port } = await cluster.add();
    await cluster.settleAll();
    const target = await RawClient.connect({ port });
    const info = String(await target.call('INFO', 'everything'));
    await target.close();
    assert.match(info, new RegExp(`^db0:keys=${KEYS},`, 'm'));
    assert.doesNotMatch(info, /^ingested_tables:[1-9]|^stored_features:.*large-store/m);
  });
}
