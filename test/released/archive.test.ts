/** An archive across upgrades and downgrades of the server and of the tools. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { startNodes } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { runProgram } from '../support/redis-process.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { ask, askArchive, fails, setUp } from '../tools/archive-fixture.ts';
import { releasedMain } from './release.ts';

void test('a downgrade without backup --stop is a gap, however brief', needs('git history'), async (t) => {
  const { nodes, port, folder, archive, askAt } = await setUp(t);
  const archiver = await archive();
  await ask(port, ['SET', 'k', 'before']);
  const before = await momentNow();
  await archiver.end();
  await nodes.node(0).kill();
  await nodes.restart(0, { main: releasedMain('9acbb08') });
  const during = await momentNow();
  await ask(port, ['SET', 'k', 'unmarked']);
  await nodes.restart(0);
  await (await archive()).end();
  await fails(/GAP IN THE ARCHIVE/, 'restore', folder, '--at', during, '--dir', scratch());
  assert.equal(await askAt(before, ['GET', 'k']), 'before');
  assert.equal(await askAt('latest', ['GET', 'k']), 'unmarked');
});

void test(
  'the server and the archiver of 53a3ffc2 are upgraded in any order without a gap',
  needs('git history'),
  async (t) => {
    const [released, folder] = [releasedMain('53a3ffc2'), scratch()];
    const nodes = await startNodes({ nodes: 1, main: released });
    t.after(() => nodes.destroy());
    const archiveWithBoth = async (): Promise<void> => {
      for (const main of [released, KVORUM_MAIN]) {
        await ask(nodes.node(0).port, ['INCR', 'n']);
        const archiver = new ArchiverProcess(nodes.node(0), [folder], main);
        await archiver.catchUp().finally(() => archiver.end());
      }
    };
    await archiveWithBoth();
    await nodes.restart(0, { main: KVORUM_MAIN });
    await archiveWithBoth();
    assert.match(await succeeds('backup', 'list', folder), /^archive: from .* behind\n$/);
    assert.equal(await askArchive([folder], 'latest', ['GET', 'n']), '4');
    const words = [released, 'restore', folder, '--at', 'latest', '--dir', scratch()];
    assert.match((await runProgram(process.execPath, words)).stdout, /^1 key, /m);
  },
);

void test("a moment of data from 9acbb08 keeps Redis's access rule", needs('git history'), async (t) => {
  const [nodes, folder] = [await startNodes({ nodes: 1, main: releasedMain('9acbb08') }), scratch()];
  t.after(() => nodes.destroy());
  await ask(nodes.node(0).port, ['SET', 'k', 1]);
  const archiver = new ArchiverProcess(await nodes.restart(0, { main: KVORUM_MAIN }), [folder]);
  await archiver.catchUp().finally(() => archiver.end());
  const directive = 'acl-keyspace-commands';
  assert.deepEqual(await askArchive([folder], 'latest', ['CONFIG', 'GET', directive]), [directive, 'allkeys']);
});
