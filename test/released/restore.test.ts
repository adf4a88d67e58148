/** A backup that a release has made restores into a running cluster, or into a directory. test/nemesis/restore.ts has larger clusters. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { runProgram } from '../support/redis-process.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { readContents } from './contents.ts';
import { BACKUP_KEY, linesOf, optionsFor, releasedMain, releasesFrom, unpack } from './release.ts';

/** The releases that have `kvorum backup --cluster`. */
const RELEASES = releasesFrom('f7e18b6');

const root = mkdtempSync(join(tmpdir(), 'kvorum-released-restore-'));
after(() => rmSync(root, { recursive: true, force: true }));

async function runs(main: string, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runProgram(process.execPath, [main, ...words], { timeoutMs: 240_000 });
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

for (const release of RELEASES) {
  test(`a backup of ${release} is restored into two nodes, in two parts`, optionsFor(release), async () => {
    const main = releasedMain(release, 'restore');
    const place = join(root, release, 'backups');
    unpack(release, 'stopped.tar.gz', join(root, release));
    const old = await startKvorum({ main, directory: join(root, release, '7801') });
    try {
      await runs(main, 'backup', '--cluster', `127.0.0.1:${old.port}`, place);
    } finally {
      await old.stop();
    }

    const cluster = await startCluster({ nodes: 2, flags: ['--replicas', '1', '--request-timeout', '30000'] });
    try {
      const { port } = cluster.node(1);
      const restore = ['restore', place, '--cluster', `127.0.0.1:${port}`];
      assert.match(await runs(KVORUM_MAIN, ...restore, '--part', '1/2'), /until other parts have loaded slots 8192-/);
      await assert.rejects(readContents(port, false), /LOADING/);
      assert.match(await runs(KVORUM_MAIN, ...restore), /loading 8192 slots into 2 nodes.*serves clients/s);
      assert.deepEqual(await readContents(port, false), linesOf(release, 'one-node.jsonl'));
    } finally {
      await cluster.stop();
    }
  });
}

for (const release of releasesFrom('53a3ffc2')) {
  for (const [kind, ...flags] of [['snapshot'], ['archive', '--at', 'latest']] as const) {
    test(`an encrypted ${kind} of ${release} has every value`, needs('tar'), async () => {
      const folder = join(root, release, kind);
      const [place, key, directory] = [join(folder, 'backups'), join(folder, 'key'), join(folder, 'data')];
      unpack(release, 'backups.tar.gz', folder);
      writeFileSync(key, BACKUP_KEY, { mode: 0o600 });
      await runs(KVORUM_MAIN, 'restore', place, '--encryption-key-file', key, '--dir', directory, ...flags);
      const node = await startKvorum({ directory });
      try {
        assert.deepEqual(await readContents(node.port, false), linesOf(release, 'one-node.jsonl'));
      } finally {
        await node.stop();
      }
    });
  }
}
