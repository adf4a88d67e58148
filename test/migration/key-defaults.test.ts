/** The commands of an append-only file create their keys with the directives of the server that gets them. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { commands } from './mock-source.ts';
import { ask, owned } from './replication-support.ts';

void test('an import at the start, or into a server, follows ts-compaction-policy', async (t) => {
  const directory = scratch();
  const file = join(directory, 'appendonly.aof');
  writeFileSync(file, commands('SELECT 0', 'TS.ADD load 1 7', 'TS.ADD load 5000 1'));
  const server = await owned(t, startKvorum({ directory, flags: ['--ts-compaction-policy', 'max:1s:0'] }));
  assert.equal(await ask(server, 'DEL', 'load', 'load_MAX_1000'), 2);
  await succeeds('import', file, '--server', server.address);
  assert.equal(await ask(server, 'DEL', 'load', 'load_MAX_1000'), 2);
});
