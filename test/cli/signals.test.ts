/** One Ctrl-C is one request to stop, also if a parent such as npm forwards a copy of it. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const MODULE = new URL('../../src/env/stop-signals.js', import.meta.url).href;

/** Runs a program that signals itself, so that no delay between processes decides the outcome. */
async function outcomeOf(body: string): Promise<string> {
  const program = `import { abortOnStopSignals, onStopSignals } from '${MODULE}';
    import { setTimeout as sleep } from 'node:timers/promises';
    const interrupt = () => process.kill(process.pid, 'SIGINT');
    ${body}`;
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program]);
  const [output, [code, signal]] = await Promise.all([text(child.stdout), once(child, 'exit')]);
  return `${output}${String(signal ?? code)}`;
}

void test('a copy is ignored, even if the program is too busy to read it soon, and a later signal counts', async () => {
  const outcome = await outcomeOf(`let requests = 0;
    onStopSignals(['SIGINT'], () => {
      if (++requests > 1) return;
      setImmediate(() => {
        interrupt();
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600);
      });
    });
    const report = async () => { interrupt(); for (let i = 0; i < 10; i++) await sleep(10); console.log(requests); };
    await report();
    await report();`);
  assert.equal(outcome, '1\n2\n0');
});

void test('a tool outlives the copy, and ends at the second request', async () => {
  const outcome = await outcomeOf(`const stop = new AbortController();
    abortOnStopSignals(['SIGINT'], stop);
    stop.signal.onabort = interrupt;
    interrupt();
    while (!stop.signal.aborted) await sleep(10);
    console.log('cleaning up');
    while (process.listenerCount('SIGINT') > 0) await sleep(10);
    interrupt();
    await sleep(60_000);`);
  assert.equal(outcome, 'cleaning up\nSIGINT');
});

void test('a server stops cleanly after a signal and its copy, and at once after a second request', async (context) => {
  const [copied, repeated] = await Promise.all([
    startKvorum({ flags: ['--shutdown-delay', '300'] }),
    startKvorum({ flags: ['--shutdown-delay', '600000'] }),
  ]);
  context.after(() => Promise.all([copied.stop(), repeated.stop()]));
  await until('both are ready', () => [copied, repeated].every(({ output }) => output.includes('ready:')));

  // The system merges equal signals that are pending together. The reply shows that the first one has been delivered.
  const client = await RawClient.connect(copied);
  copied.signal('SIGINT');
  await client.call('PING');
  copied.signal('SIGINT');
  await client.close();
  assert.deepEqual(await copied.exited, { code: 0, signal: null });
  assert.match(copied.output, /"bye"/);

  await until('a repeated signal ends the server', () => {
    repeated.signal('SIGINT');
    return !repeated.running;
  });
  assert.deepEqual(await repeated.exited, { code: 1, signal: null });
});
