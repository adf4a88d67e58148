/** The exit codes around a backup that lacks damaged keys. test/sim/node/salvage.test.ts checks its content. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { ask, fails } from './archive-fixture.ts';

void test('a restore of a backup that lacks damaged keys keeps the rest, and exits with 1', async (t) => {
  const server = await startKvorum({ flags: ['--compression', 'none'] });
  t.after(() => server.stop());
  const [backups, directory] = [scratch(), scratch()];
  const pairs = Array.from({ length: 1_000 }, (_, i) => [`k${i}`, `value ${i}.`.padEnd(100)]);
  await ask(server.port, ['MSET', ...pairs.flat()], ['KV.BACKUP', 'FLUSH']);
  const path = join(server.directory, String(readdirSync(server.directory).find((name) => name.endsWith('.sst'))));
  const bytes = readFileSync(path);
  // The server may be reading the file, so it must not be truncated meanwhile.
  writeFileSync(path, bytes.with(bytes.indexOf('value 500.'), 0), { flag: 'r+' });
  await succeeds('backup', '--server', server.address, '--force', backups);
  await fails(/left out[^]*lacks the damaged keys/, 'restore', backups, '--dir', directory);
  const restored = await startKvorum({ directory });
  t.after(() => restored.stop());
  assert.equal(await ask(restored.port, ['EXISTS', 'k500']), 0);
  assert.ok(Number(await ask(restored.port, ['DBSIZE'])) > 500);
  await fails(/lacks the damaged keys/, 'restore', backups, '--server', restored.address, '--prefix', 'k', '--replace');
});
