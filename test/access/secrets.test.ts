/** Passwords and secrets appear neither in the process list nor in what a server reports. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { withoutSecrets } from '../../src/cli/process-title.ts';
import { machineFor } from '../shards/support.ts';
import { freePort } from '../support/free-port.ts';
import { shardProcesses } from '../support/machine-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { kvorum } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const procFile = (pid: number | undefined, name: string): string => readFileSync(`/proc/${pid}/${name}`, 'utf8');

test('every spelling of a secret argument is hidden, and nothing else', () => {
  for (const [given, shown] of [
    ['a.conf --RequirePass s --port 7000', 'a.conf --RequirePass * --port 7000'],
    ['--primaryauth=s --tls-key-file-pass --1s', '--primaryauth=* --tls-key-file-pass *'],
    ['--user app on >s ~* --dir d', '--user * * * * --dir d'],
    ['compare a:1 b:1 --pass=s --source-pass s --tls', 'compare a:1 b:1 --pass=* --source-pass * --tls'],
    ['demo --nodes 3 -- --link-secret s', 'demo --nodes 3 -- --link-secret *'],
  ] as const) {
    assert.equal(withoutSecrets(given.split(' ')).join(' '), shown);
  }
});

test('a server and its shards show no secret', async (context) => {
  const names = ['requirepass', 'masterauth', 'cluster-secret', 'link-secret', 'tls-key-file-pass'];
  names.push('requirepass-previous', 'cluster-secret-previous', 'link-secret-previous');
  const flags = [...names.flatMap((name) => [`--${name}`, 'hush']), '--user', 'app', 'on', '>hush'];
  const machine = await machineFor(context, 2, { flags: [...flags, '--loglevel', 'debug'] });
  for (const pid of [machine.pid, ...shardProcesses(machine).values()]) {
    assert.doesNotMatch(procFile(pid, 'cmdline') + procFile(pid, 'environ'), /hush/);
    assert.equal(procFile(pid, 'comm'), procFile(process.pid, 'comm'));
  }
  assert.match(procFile(machine.pid, 'cmdline'), new RegExp(`main.js --port ${machine.port} .* --requirepass \\* `));
  const client = await RawClient.connect({ port: machine.port });
  context.after(() => client.close());
  await client.call('AUTH', 'hush');
  await client.call('CONFIG', 'SET', 'slowlog-log-slower-than', '0');
  await client.call('CONFIG', 'SET', 'link-secret', 'hush-2', 'masterauth', 'hush-2');
  const reports = JSON.stringify([await client.call('INFO', 'everything'), await client.call('SLOWLOG', 'GET')]);
  assert.match(reports, /cluster_enabled.*redacted/);
  assert.doesNotMatch(reports + machine.output, /hush/);
});

test('a server in the background shows no secret', async (context) => {
  const directory = scratch();
  const pidfile = join(directory, 'pid');
  const flags = ['--port', String(await freePort()), '--dir', directory, '--pidfile', pidfile];
  assert.equal((await kvorum(...flags, '--daemonize', 'yes', '--requirepass', 'hush')).code, 0);
  const pid = Number(readFileSync(pidfile, 'utf8'));
  context.after(() => process.kill(pid, 'SIGKILL'));
  assert.match(procFile(pid, 'cmdline'), /--requirepass \*/);
});

test('a tool shows no password', async (context) => {
  const port = await freePort();
  let shown: string | undefined;
  const server = createServer((socket) => {
    shown ??= procFile(tool.pid, 'cmdline');
    socket.destroy();
  }).listen(port, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  const tool = spawn(process.execPath, [KVORUM_MAIN, 'status', `127.0.0.1:${port}`, '--pass', 'hush']);
  context.after(() => tool.kill('SIGKILL'));
  await until('the tool connects', async () => shown !== undefined);
  assert.match(shown ?? '', /status 127\S+ --pass \*/);
});

test('the error for a wrong line of the configuration leaves its secret out', async () => {
  for (const line of ['requirepass=hush', 'cluster-secret hush hush', 'user app on <hush', 'user app on "#hush"']) {
    const directory = scratch();
    const file = join(directory, 'kvorum.conf');
    writeFileSync(file, `${line}\n`);
    const { code, stdout, stderr } = await kvorum(file, '--port', String(await freePort()), '--dir', directory);
    assert.equal(code, 1);
    assert.match(stdout + stderr, /kvorum\.conf:1/);
    assert.doesNotMatch(stdout + stderr, /hush/);
  }
});
