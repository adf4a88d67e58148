/** As process 1 of a container, the program ends on a signal like any other process. */

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { freePort } from '../support/free-port.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';

const UNSHARE = ['--map-root-user', '--pid', '--fork', '--kill-child'];
const skip = spawnSync('unshare', [...UNSHARE, 'true']).status === 0 ? false : 'needs unshare and user namespaces';

function startAsFirst(context: TestContext, words: readonly string[]) {
  const outer = spawn('unshare', [...UNSHARE, process.execPath, KVORUM_MAIN, ...words]);
  context.after(() => outer.kill('SIGKILL'));
  const exited = once(outer, 'exit');
  return {
    output: outer.stdout,
    /** Resolves to the exit code. */
    async end(signal: NodeJS.Signals): Promise<unknown> {
      process.kill(Number.parseInt(readFileSync(`/proc/${outer.pid}/task/${outer.pid}/children`, 'latin1')), signal);
      return (await exited)[0];
    },
  };
}

test('a tool that waits for a server ends on SIGTERM', { skip, timeout: 120_000 }, async (context) => {
  const silent = createServer((socket) => socket.on('error', () => {}).resume());
  context.after(() => silent.close());
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  const tool = startAsFirst(context, ['status', `127.0.0.1:${(silent.address() as AddressInfo).port}`]);
  await once(silent, 'connection');
  assert.equal(await tool.end('SIGTERM'), 143);
});

test('a server that has started still stops cleanly', { skip, timeout: 120_000 }, async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-first-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const server = startAsFirst(context, ['--port', String(await freePort()), '--dir', directory]);
  let log = '';
  server.output.on('data', (chunk) => (log += String(chunk)));
  while (!log.includes('ready:')) await once(server.output, 'data');
  assert.equal(await server.end('SIGTERM'), 0);
});
