/** `kvorum backup --cluster` as an operator uses it, on a node that is alone; test/nemesis/disaster.ts has clusters. */

import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { type Finished, runProgram } from '../support/redis-process.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-cluster-backup-'));
const servers: ServerProcess[] = [];
after(async () => {
  await Promise.all(servers.map((server) => server.kill()));
  rmSync(root, { recursive: true, force: true });
});

const PASSWORD = 'open sesame';
const KEYS = 2_000;

async function start(directory: string, ...flags: string[]): Promise<ServerProcess> {
  const server = await startKvorum({ directory: join(root, directory), flags });
  servers.push(server);
  return server;
}

function run(...words: string[]): Promise<Finished> {
  return runProgram(process.execPath, [KVORUM_MAIN, ...words], { timeoutMs: 120_000 });
}

async function runs(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(...words);
  assert.equal(code, 0, `kvorum ${words.join(' ')}: ${stdout}${stderr}`);
  return stdout;
}

async function fill(client: RawClient, round: number): Promise<void> {
  const words = Array.from({ length: KEYS }, (_, key) => ['SET', `k${key}`, `${round}/${key}`]);
  for (const reply of await client.pipeline(words)) assert.ok(reply instanceof RespSimple);
}

async function lastBackup(client: RawClient): Promise<number> {
  const [, time] = /last_backup_time:(\d+)/.exec(String(await client.call('INFO', 'kvorum'))) ?? [];
  return Number(time);
}

test('backups share what has not changed, are listed, verified, restored by name, and removed', async () => {
  const server = await start('data', '--requirepass', PASSWORD);
  const client = await RawClient.connect({ port: server.port });
  await client.call('AUTH', PASSWORD);
  const place = join(root, 'place');
  const backup = ['backup', '--cluster', `127.0.0.1:${await freePort()},127.0.0.1:${server.port}`, place];
  const refused = await run(...backup);
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /NOAUTH/);
  assert.match((await run('backup', 'list', place)).stdout, /there is no backup/);
  const empty = await run('backup', 'verify', place);
  assert.equal(empty.code, 1, 'a job that verifies should notice');
  assert.match(empty.stdout, /there is no backup/);

  await fill(client, 1);
  await client.call('SAVE');
  assert.equal(await lastBackup(client), 0);
  const beforeMs = Date.now();
  assert.match(await runs(...backup, '--pass', PASSWORD), /KiB, [\d.]+ KiB sent/);
  assert.ok((await lastBackup(client)) >= Math.floor(beforeMs / 1000));
  assert.match(await runs(...backup, '--pass', PASSWORD), /KiB, 0 B sent/);
  await fill(client, 2);
  await runs(...backup, '--pass', PASSWORD);
  const names = [...(await runs('backup', 'list', place)).matchAll(/^(\d{8}-\d{6}(?:-\d+)?) {2}/gm)].map(
    ([, name]) => name,
  );
  assert.equal(names.length, 3);
  const [first = ''] = names;
  assert.match(await runs('backup', 'verify', place), /(?:.*: OK\n?){3}/);

  for (const line of [
    ['verify', '--backup', 'then', place],
    ['restore', '--backup', 'then', place, '--dir', join(root, 'then')],
  ]) {
    const unknown = await run(...(line[0] === 'verify' ? ['backup', ...line] : line));
    assert.equal(unknown.code, 1);
    assert.match(unknown.stderr, /there is no backup then in .*: see kvorum backup list/);
  }

  await runs('restore', place, '--dir', join(root, 'newest'));
  await runs('restore', place, '--backup', first, '--dir', join(root, 'first'));
  for (const [directory, round] of [
    ['newest', 2],
    ['first', 1],
  ] as const) {
    const restored = await start(directory);
    const other = await RawClient.connect({ port: restored.port });
    assert.equal(await other.call('DBSIZE'), KEYS);
    assert.equal(await other.call('GET', 'k1234'), `${round}/1234`);
    assert.equal(await lastBackup(other), 0, 'it is a new node, without a backup');
    await other.close();
    await restored.stop();
  }

  // As a backup leaves it that was killed.
  writeFileSync(join(place, 'tables', 'unfinished.sst'), '');
  const kept = await runs(...backup, '--pass', PASSWORD, '--keep', '1');
  assert.match(kept, /removed 3 old backups and 1 table$/m);
  assert.equal(existsSync(join(place, 'tables', 'unfinished.sst')), false);
  assert.match(await runs('backup', 'verify', place), /: OK/);
  await client.close();
  await server.stop();

  const [table = ''] = readdirSync(join(place, 'tables'));
  const path = join(place, 'tables', table);
  const bytes = readFileSync(path);
  bytes[500] = (bytes[500] as number) ^ 1;
  writeFileSync(path, bytes);
  const damaged = await run('backup', 'verify', place);
  assert.equal(damaged.code, 1);
  assert.match(damaged.stdout, /damaged at offset \d+/);
  assert.match(damaged.stdout, /: damaged, in the data from 127\.0\.0\.1/);
  const target = join(root, 'never');
  const failed = await run('restore', place, '--dir', target);
  assert.equal(failed.code, 1);
  assert.match(failed.stderr, /is damaged at offset/);
  assert.equal(existsSync(target), false, 'nothing is left of the attempt');
});

test('writes go on by themselves when the tool dies, and what it has taken is not kept', async () => {
  const server = await start('held');
  const [client, tool] = await Promise.all([
    RawClient.connect({ port: server.port }),
    RawClient.connect({ port: server.port }),
  ]);
  assert.ok((await tool.call('KV.BACKUP', 'HOLD', 200)) instanceof RespSimple);
  let isWritten = false;
  const written = client.call('SET', 'k', 'later').then((reply) => {
    isWritten = true;
    return reply;
  });
  const [name = ''] = (await tool.call('KV.BACKUP', 'TAKE')) as string[];
  assert.equal(isWritten, false);
  assert.ok((await written) instanceof RespSimple);
  assert.equal(await tool.call('KV.BACKUP', 'RELEASE', name), null, 'the hold was over');
  assert.ok(Array.isArray(await tool.call('KV.BACKUP', 'TABLES', name)));
  await tool.call('KV.BACKUP', 'END', name);
  assert.ok((await tool.call('KV.BACKUP', 'TABLES', name)) instanceof RespError);
  await Promise.all([client.close(), tool.close()]);
  await server.stop();
});

test('wrong command lines are told apart from failures', async () => {
  const lines = [
    ['backup', '--cluster', 'nowhere', 'a'],
    ['backup', '--cluster', '127.0.0.1:7000'],
    ['backup', '--cluster', '127.0.0.1:7000', 'a', 'b'],
    ['backup', '--cluster', '127.0.0.1:7000', '--keep', '0', 'a'],
    ['backup', '--cluster', '127.0.0.1:7000', '--rate', 'fast', 'a'],
    ['backup', '--cluster', '127.0.0.1:7000', '--link', 'a'],
    ['backup', '--keep', '3', 'a'],
    ['backup', 'list', '--force', 'a'],
    ['restore', 'a', '--cluster', '127.0.0.1:7000', '--dir', 'b'],
    ['restore', 'a', '--cluster', '127.0.0.1:7000', '--part', '3/2'],
  ];
  const ended = await Promise.all(lines.map((line) => run(...line)));
  for (const [i, { code, stderr }] of ended.entries()) {
    assert.equal(code, 2, lines[i]?.join(' '));
    assert.match(stderr, /see kvorum backup --help/);
  }
  writeFileSync(join(root, 'a file'), '');
  const unused = `127.0.0.1:${await freePort()}`;
  const used = await run('backup', '--cluster', unused, root);
  assert.equal(used.code, 1);
  assert.match(used.stderr, /contains other files/);
  const nobody = await run('backup', '--cluster', unused, join(root, 'new'));
  assert.equal(nobody.code, 1);
  assert.match(nobody.stderr, new RegExp(`no server answers at ${unused}`));
  assert.match((await run('backup', 'verify', join(root, 'a file'))).stderr, /there are no cluster backups in/);
});
