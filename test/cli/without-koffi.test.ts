/** The server works without the optional native module koffi, and says that it lacks it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';

/** Runs before the program, in each thread. */
const HIDE_KOFFI = `
  import Module from 'node:module';
  const { require } = Module.prototype;
  Module.prototype.require = function (name) {
    return require.call(this, name === 'koffi' ? 'koffi-is-missing' : name);
  };`;

test('the log and INFO say when koffi did not load', async (context) => {
  const server = await startKvorum({
    flags: ['--io-threads', '3'],
    nodeFlags: ['--import', `data:text/javascript,${encodeURIComponent(HIDE_KOFFI)}`],
  });
  context.after(() => server.stop());
  const client = await RawClient.connect({ port: server.port });
  await client.call('SET', 'greeting', 'hello');
  assert.equal(await client.call('GET', 'greeting'), 'hello');
  const info = String(await client.call('INFO', 'kvorum'));
  await client.close();
  assert.match(info, /^koffi_loaded:0\r\nkoffi_error:Cannot find module 'koffi-is-missing'\r$/m);
  assert.equal((await server.stop()).code, 0);
  assert.match(server.output, /Cannot find module.*koffi did not load/);
  assert.match(server.output, /koffi did not load.*using fewer threads than io-threads asks for/);
});
