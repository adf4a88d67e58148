/** A backup that a release has made restores into a running cluster, or into a directory. test/nemesis/restore.ts has larger clusters. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { ArchiverProcess } from '../support/archiver-process.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { runProgram } from '../support/redis-process.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { readContents } from './contents.ts';
import { fill } from './fill.ts';
import { optionsFor, releasedMain, releasesFrom } from './release.ts';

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
  test(`a backup of ${release} is restored into two nodes, in two parts`, optionsFor(release), async (t) => {
    const main = releasedMain(release);
    const place = join(root, release, 'backups');
    const old = await startKvorum({ main });
    t.after(() => old.stop());
    const contents = await fill(release, old.port, false);
    await runs(main, 'backup', '--cluster', old.address, place);

    const cluster = await startCluster({ nodes: 2, flags: ['--replicas', '1', '--request-timeout', '30000'] });
    try {
      const { port } = cluster.node(1);
      const restore = ['restore', place, '--cluster', `127.0.0.1:${port}`];
      assert.match(await runs(KVORUM_MAIN, ...restore, '--part', '1/2'), /until other parts have loaded slots 8192-/);
      await assert.rejects(readContents(port, false), /LOADING/);
      assert.match(await runs(KVORUM_MAIN, ...restore), /loading 8192 slots into 2 nodes.*serves clients/s);
      assert.deepEqual(await readContents(port, false), contents);
    } finally {
      await cluster.stop();
    }
  });
}

for (const release of releasesFrom('53a3ffc2')) {
  test(`an encrypted snapshot and an archive of ${release} have every value`, needs('git history'), async (t) => {
    const [main, key] = [releasedMain(release), join(root, `${release}.key`)];
    writeFileSync(key, '7'.repeat(64), { mode: 0o600 });
    const place = ['--encryption-key-file', key, join(root, release, 'encrypted')];
    const old = await startKvorum({ main });
    const archiver = new ArchiverProcess(old, place, main);
    t.after(() => Promise.all([archiver.end('SIGKILL'), old.stop()]));
    await archiver.catchUp();
    const contents = await fill(release, old.port, false);
    await archiver.catchUp();
    await archiver.end();
    await runs(main, 'backup', '--server', old.address, ...place);

    for (const [kind, ...flags] of [['snapshot'], ['archive', '--at', 'latest']] as const) {
      const directory = join(root, release, kind);
      await runs(KVORUM_MAIN, 'restore', ...place, '--dir', directory, ...flags);
      const node = await startKvorum({ directory });
      assert.deepEqual(await readContents(node.port, false).finally(() => node.stop()), contents);
    }
  });
}
