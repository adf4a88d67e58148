/** Many scripts: only some stay compiled, and all can be run. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

/** More than stay compiled. */
const SCRIPTS = 1300;

let server: ServerProcess;
let client: RawClient;

before(async () => {
  server = await startKvorum();
  client = await RawClient.connect({ port: server.port });
});

after(async () => {
  await client.close();
  await server.stop();
});

test('a script runs by its digest, however many have been loaded since', async () => {
  const digests = await Promise.all(
    Array.from({ length: SCRIPTS }, (_, i) => client.call('SCRIPT', 'LOAD', `return ${i} + #KEYS`)),
  );
  for (const round of [1, 2]) {
    const replies = await Promise.all(digests.map((digest) => client.call('EVALSHA', String(digest), String(0))));
    assert.deepEqual(
      replies,
      Array.from({ length: SCRIPTS }, (_, i) => i),
      `round ${round}`,
    );
  }
});

test('SCRIPT LOAD keeps a script, however many others EVAL sends, and those are evicted', async () => {
  await client.call('SCRIPT', 'FLUSH');
  await client.call('EVAL', "return 'first sent'", '0');
  const loaded = await Promise.all(
    ["return 'loaded'", "return 'first sent'"].map((text) => client.call('SCRIPT', 'LOAD', text)),
  );
  await Promise.all(Array.from({ length: 10_010 }, (_, i) => client.call('EVAL', `return ${i}`, '0')));
  const oldest = createHash('sha1').update('return 0').digest('hex');
  assert.deepEqual(await client.call('SCRIPT', 'EXISTS', ...loaded.map(String), oldest), [1, 1, 0]);
});
