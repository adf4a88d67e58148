/** Encrypted backups from the command line, with real servers. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { RawClient } from '../support/raw-client.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type Address, startKvorum } from '../support/server-process.ts';

const keyFile = `${scratch()}/key`;
writeFileSync(keyFile, `${'ab'.repeat(32)}\n`);
const OLD = ['--encryption-key-file', keyFile];
const PRINT_NEW = `echo ${Buffer.alloc(32, 1).toString('base64')}`;
const NEW = ['--encryption-key-command', PRINT_NEW];
const SECRET = 'a-confidential-value';

async function fails(message: RegExp, ...words: string[]): Promise<void> {
  const { code, stdout, stderr } = await kvorum(...words);
  assert.match(stdout + stderr, message);
  assert.notEqual(code, 0);
}

async function ask(at: Address, ...words: string[]): Promise<unknown> {
  const client = await RawClient.connect(at);
  return client.call(...words).finally(() => client.close());
}

function filesIn(directory: string): string[] {
  return readdirSync(directory).map((name) => `${directory}/${name}`);
}

void test('a key that cannot be used is an error', async () => {
  await fails(/exit code 3/, 'backup', 'list', scratch(), '--encryption-key-command', `${PRINT_NEW}; exit 3`);
  await fails(/32 random bytes/, 'backup', 'list', scratch(), '--encryption-key-command', '');
  await fails(/does not apply to a backup of one node/, 'backup', '--dir', scratch(), scratch(), ...OLD);
});

void test('backups are incremental, pruned, verified and restored across a rotation', long(), async (t) => {
  const server = await startKvorum();
  t.after(() => server.stop());
  const target = scratch();
  const backup = ['backup', '--server', server.address, '--keep', '1', target];
  await ask(server, 'SET', 'a', SECRET);
  await succeeds(...backup, ...OLD);
  const [table = ''] = filesIn(`${target}/tables.enc`);
  const stored = readFileSync(table);
  assert.ok(!stored.includes(SECRET));
  await fails(/give --encryption-key-file/, ...backup);
  await succeeds('backup', 'rotate-key', target, ...OLD, '--new-encryption-key-command', PRINT_NEW);
  await fails(/wrong key/, ...backup, ...OLD);
  await ask(server, 'SET', 'b', 'later');
  assert.match(await succeeds(...backup, ...NEW), /removed 1 old backup/);
  assert.deepEqual(readFileSync(table), stored);
  assert.deepEqual(readdirSync(target).sort(), ['backups.enc', 'encryption', 'incoming', 'readers', 'tables.enc']);
  assert.match(await succeeds('backup', 'list', target, ...NEW), /1 node/);
  assert.match(await succeeds('backup', 'verify', target, ...NEW), /: OK/);

  const cluster = await startCluster({ nodes: 1 });
  t.after(() => cluster.destroy());
  const directory = scratch();
  const restores = [
    ['restore', target, '--dir', directory, ...NEW],
    ['restore', target, '--server', cluster.node(0).address, ...NEW],
  ];
  writeFileSync(
    table,
    stored.map((byte, i) => (i === 60 ? byte ^ 1 : byte)),
  );
  for (const words of [['backup', 'verify', target, ...NEW], ...restores])
    await fails(/fails authentication/, ...words);
  writeFileSync(table, stored);
  for (const words of restores) await succeeds(...words);
  const restored = await startKvorum({ directory });
  t.after(() => restored.stop());
  for (const at of [restored, cluster.node(0)]) assert.deepEqual(await ask(at, 'MGET', 'a', 'b'), [SECRET, 'later']);
});
