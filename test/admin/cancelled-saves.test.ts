/** A save that the operator ends is no failure. An error in the server's log fails this file. */

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { startKvorum } from '../support/server-process.ts';

/** Their export takes much longer than the few requests that end it. */
const KEYS = 50_000;

/** Starts a server, and returns once it is writing an RDB file for the command. */
async function saving(t: TestContext, command: string) {
  const server = await startKvorum({});
  t.after(() => server.stop());
  const saver = await RawClient.connect({ port: server.port });
  const operator = await RawClient.connect({ port: server.port });
  t.after(() => Promise.all([saver.close(), operator.close()]));
  await operator.call('DEBUG', 'POPULATE', KEYS);
  let hasEnded = false;
  const reply = saver
    .call(command)
    .catch(() => 'the connection was closed')
    .finally(() => (hasEnded = true));
  while (!String(await operator.call('INFO', 'persistence')).includes('rdb_bgsave_in_progress:1'))
    assert.ok(!hasEnded, `${command} ended before it was seen running`);
  return { server, operator, reply };
}

for (const command of ['SAVE', 'SYNC']) {
  void test(`BGSAVE CANCEL ends a running ${command}, whose client learns why`, async (t) => {
    const { server, operator, reply } = await saving(t, command);
    await operator.call('BGSAVE', 'CANCEL');
    const error = await reply;
    assert.ok(error instanceof RespError);
    assert.match(error.message, /^ERR .*BGSAVE CANCEL has ended the save$/);
    await server.stop();
    assert.match(server.output, new RegExp(`"${command} was cancelled"`));
  });
}

void test('a server that stops ends a running SYNC', async (t) => {
  const { server } = await saving(t, 'SYNC');
  await server.stop();
  assert.match(server.output, /"the server is shutting down".*"SYNC was cancelled"/);
});
