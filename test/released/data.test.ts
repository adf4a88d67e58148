/** The data of every release opens whole, and nothing that a program could rely on is gone. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { ClusterProcess } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { readContents } from './contents.ts';
import { CLUSTER_PORTS, linesOf, RELEASES, unpack } from './release.ts';
import { surfaceOf } from './surface.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-released-'));
after(() => rmSync(root, { recursive: true, force: true }));

for (const release of RELEASES) {
  for (const [state, folder] of [
    ['stopped', '7801'],
    ['killed', '7802'],
  ] as const) {
    test(`${release}: a ${state} node has every value`, needs('tar'), async () => {
      unpack(release, `${state}.tar.gz`, join(root, release));
      const node = await startKvorum({ directory: join(root, release, folder) });
      try {
        assert.deepEqual(await readContents(node.port, false), linesOf(release, 'one-node.jsonl'));
      } finally {
        await node.stop();
      }
    });
  }

  test(`${release}: a cluster has every value, and offers all that it did`, needs('tar'), async () => {
    unpack(release, 'cluster.tar.gz', join(root, release));
    const nodes = CLUSTER_PORTS.map((port) => startKvorum({ port, directory: join(root, release, String(port)) }));
    const cluster = new ClusterProcess(await Promise.all(nodes));
    try {
      await cluster.settle(CLUSTER_PORTS.length);
      for (const { port } of cluster.nodes) {
        assert.deepEqual(await readContents(port, true), linesOf(release, 'cluster.jsonl'));
      }
      const offered = await surfaceOf(KVORUM_MAIN, cluster.node(0).port);
      const gone = linesOf(release, 'surface.txt').filter((line) => !offered.has(line));
      assert.deepEqual(gone, [], 'a program that uses these would break');
    } finally {
      await cluster.stop();
    }
  });
}
