/** The log outlives what happens to its file, and signals that are meant for it end nothing. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, truncateSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { formatLine } from '../../src/cli/log-format.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-log-'));
after(() => rmSync(root, { recursive: true, force: true }));

async function say(server: ServerProcess, text: string): Promise<void> {
  const client = await RawClient.connect({ port: server.port });
  await client.call('EVAL', `redis.log(redis.LOG_WARNING, '${text}')`, 0);
  await client.close();
}

function words(path: string): string[] {
  return [...readFileSync(path, 'utf8').matchAll(/"text":"([^"]+)"/g)].map(([, text = '']) => text);
}

function isOpen(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1' });
    socket.once('error', () => resolve(false));
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
  });
}

test('the log goes on after its file was renamed, cut or removed', async () => {
  const path = join(root, 'made/on/the/way.log');
  const server = await startKvorum({ flags: ['--logfile', path] });
  try {
    await say(server, 'one');
    renameSync(path, `${path}.1`);
    await say(server, 'two');
    assert.deepEqual([words(`${path}.1`), words(path)], [['one'], ['two']]);
    truncateSync(path);
    await say(server, 'three');
    assert.deepEqual(words(path), ['three']);
    assert.equal(readFileSync(path)[0], '{'.charCodeAt(0), 'no hole where the old lines were');
    rmSync(path);
    await say(server, 'four');
    assert.deepEqual(words(path), ['four']);
  } finally {
    await server.stop();
  }
});

test('SIGHUP and SIGUSR1 open the log anew; nothing ends, and no debugger begins', async () => {
  const path = join(root, 'signals.log');
  const server = await startKvorum({ flags: ['--logfile', path] });
  try {
    for (const signal of ['SIGHUP', 'SIGUSR1'] as const) {
      renameSync(path, `${path}.${signal}`);
      server.signal(signal);
      while (!existsSync(path)) await new Promise((resolve) => setTimeout(resolve, 10));
    }
    await say(server, 'alive');
    assert.deepEqual(words(path), ['alive']);
    assert.doesNotMatch(server.output, /Debugger/);
    assert.equal(await isOpen(9229), false);
  } finally {
    assert.equal((await server.stop()).code, 0);
  }
});

test('a log that cannot be written keeps what it can, and says what is missing', async () => {
  // Each write to this device fails as on a full disk.
  const server = await startKvorum({ flags: ['--logfile', '/dev/full'] });
  try {
    await say(server, 'nobody reads this');
    assert.match(server.output, /^kvorum: the log cannot be written: ENOSPC.*\n$/);
  } finally {
    assert.equal((await server.stop()).code, 0);
  }
});

test('neither a pipe that nobody reads nor a closed one holds up the server', async () => {
  const port = await freePort();
  const words = [KVORUM_MAIN, '--port', String(port), '--dir', join(root, 'pipe')];
  const child = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'pipe'] });
  const exited = new Promise((resolve) => child.once('exit', resolve));
  let client: RawClient | undefined;
  while (client === undefined) client = await RawClient.connect({ port }).catch(() => undefined);
  const chatter =
    "for i = 1, 300 do redis.log(redis.LOG_WARNING, string.rep('x', 1000)) end return redis.status_reply('said')";
  assert.deepEqual(await client.call('EVAL', chatter, 0), new RespSimple('said'));
  child.stdout.destroy();
  child.stderr.destroy();
  assert.deepEqual(await client.call('EVAL', chatter, 0), new RespSimple('said'));
  assert.deepEqual(await client.call('PING'), new RespSimple('PONG'));
  await client.close();
  child.kill('SIGTERM');
  assert.equal(await exited, 0);
});

test('a log that cannot be opened is told, with exit code 1', async () => {
  await assert.rejects(
    startKvorum({ flags: ['--logfile', '/dev/null/log'] }),
    /the log cannot be written: (?:ENOTDIR|EEXIST)/,
  );
});

test('log-format gives the lines of Redis and of Valkey', async () => {
  const time = new Date(2026, 11, 3, 21, 47, 46, 6).getTime();
  const json = `${JSON.stringify({ level: 40, time, pid: 7, hostname: 'a', name: 'kvorum', at: ['x', 'y'], why: 'a "b"', msg: 'one\ntwo' })}\n`;
  assert.equal(formatLine(json, 'json'), json);
  assert.equal(
    formatLine(json, 'legacy'),
    String.raw`7:M 03 Dec 2026 21:47:46.006 # one\ntwo at=x,y why="a \"b\""` + '\n',
  );
  assert.equal(
    formatLine(json, 'logfmt'),
    String.raw`pid=7 role=primary timestamp="03 Dec 2026 21:47:46.006" level=warning message="one\ntwo" at=x,y why="a \"b\""` +
      '\n',
  );
  const path = join(root, 'legacy.log');
  const server = await startKvorum({ flags: ['--logfile', path, '--log-format', 'legacy'] });
  await server.stop();
  assert.match(readFileSync(path, 'utf8'), /^\d+:M \d\d \w{3} \d{4} \d\d:\d\d:\d\d\.\d{3} \* Kvorum /);
});
