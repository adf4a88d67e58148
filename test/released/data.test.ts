/** The data of every release opens whole, and nothing that a program could rely on is gone. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { readContents } from './contents.ts';
import { fill } from './fill.ts';
import { releasedMain, RELEASES } from './release.ts';
import { surfaceOf } from './surface.ts';

/** With this, a part of the data is in tables, and a part only in the WAL. */
const SMALL_MEMTABLE = ['--memtable-size', '1mb'];

async function offeredBy(main: string): Promise<Set<string>> {
  const cluster = await startCluster({ nodes: 1, main });
  return surfaceOf(main, cluster.node(0).port).finally(() => cluster.stop());
}

for (const release of RELEASES) {
  for (const [state, end, flags] of [
    ['stopped', 'stop', []],
    ['killed', 'kill', [...SMALL_MEMTABLE, '--compression', 'lz4']],
  ] as const) {
    test(`${release}: a ${state} node has every value`, needs('git history'), async (t) => {
      const directory = scratch();
      const old = await startKvorum({ main: releasedMain(release), directory, flags });
      const contents = await fill(release, old.port, false).finally(() => old[end]());
      const node = await startKvorum({ directory });
      t.after(() => node.stop());
      assert.deepEqual(await readContents(node.port, false), contents);
    });
  }

  test(`${release}: a cluster has every value`, needs('git history'), async (t) => {
    const old = await startCluster({
      nodes: 3,
      main: releasedMain(release),
      flags: [...SMALL_MEMTABLE, '--request-timeout', '30000'],
      each: () => ({ directory: scratch() }),
    });
    const contents = await fill(release, old.node(1).port, true).finally(() => old.stop());
    const nodes = old.nodes.map(({ port, directory }) => startKvorum({ port, directory }));
    const cluster = new ClusterProcess(await Promise.all(nodes));
    t.after(() => cluster.stop());
    await cluster.settleAll();
    for (const { port } of cluster.nodes) assert.deepEqual(await readContents(port, true), contents);
  });

  test(`${release}: all that it offered is still there`, needs('git history'), async () => {
    const [before, now] = [await offeredBy(releasedMain(release)), await offeredBy(KVORUM_MAIN)];
    const kinds = new Set([...before].map((line) => line.split(' ')[0]));
    assert.deepEqual(kinds, new Set(['command', 'argument', 'config', 'info', 'flag']));
    const gone = [...before].filter((line) => !now.has(line));
    assert.deepEqual(gone, [], 'a program that uses these would break');
  });
}
