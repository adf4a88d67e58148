/** Point-in-time recovery of a real server, from the command line. test/nemesis/point-in-time.ts has a cluster. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { archiveField, ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { expectLogErrors } from '../support/log-errors.ts';
import { long } from '../support/long-tests.ts';
import { startMachine } from '../support/machine-process.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { ask, fails, setUp } from './archive-fixture.ts';

test('keys with a prefix come back under another name or into another database', long(), async (t) => {
  const { port, address, target, archive } = await setUp(t);
  const fields = Array.from({ length: 2_000 }, (_, i) => [`field ${i}`, i]).flat();
  await ask(
    port,
    ['KV.POLICY', 'SET', 'a:linked', 'CONFLICT', 'CRDT'],
    ['HSET', 'a:hash', ...fields],
    ['SET', 'a:gone', 1],
  );
  const archiver = await archive();
  await ask(port, ['HDEL', 'a:hash', 'field 0'], ['DEL', 'a:gone'], ['SET', 'b', 1], ['INCRBY', 'a:linked', 5]);
  await ask(
    port,
    ['SET', 'a:text', 'old', 'PXAT', 4e12],
    ['JSON.SET', 'a:json', '$', '[1]'],
    ['SELECT', 1],
    ['SET', 'a:one', 1],
  );
  const line = ['restore', ...target, '--at', await momentNow(), '--server', address, '--prefix', 'a:'];
  await ask(port, ['FLUSHALL'], ['SET', 'a:text', 'new']);
  await archiver.catchUp();

  assert.match(await succeeds(...line, '--rename-prefix', 'old:'), /5 keys written/);
  assert.deepEqual(await ask(port, ['MGET', 'old:text', 'old:linked', 'old:gone', 'a:text', 'b']), [
    'old',
    '5',
    null,
    'new',
    null,
  ]);
  assert.equal(await ask(port, ['PEXPIRETIME', 'old:text']), 4e12);
  assert.equal(await ask(port, ['JSON.GET', 'old:json']), '[1]');
  assert.equal(await ask(port, ['SELECT', 1], ['GET', 'old:one']), '1');
  assert.match(await succeeds(...line, '--into-db', '9'), /4 keys written/);
  assert.equal(await ask(port, ['SELECT', 9], ['HLEN', 'a:hash']), 1_999);
  await fails(/1 key already existed/, ...line);
  assert.equal(await ask(port, ['GET', 'a:text']), 'new');
  await succeeds(...line, '--replace');
  assert.equal(await ask(port, ['GET', 'a:text']), 'old');
});

test('a node retains its WAL through a crash, and beyond its limit there is a loud gap', long(), async (t) => {
  expectLogErrors(/dropped WAL that is not archived yet/);
  const { nodes, port, address, directory, target, archive, askAt } = await setUp(t);
  const large = randomBytes(1_500_000).toString('hex');
  await (await archive()).end('SIGKILL');
  await ask(port, ['SET', 'k', large], ['KV.BACKUP', 'FLUSH']);
  const retained = await momentNow();
  await nodes.node(0).kill();
  await nodes.restart(0);
  assert.ok((await archiveField(port, 'retained_bytes')) > large.length);
  await fails(/PROBLEM no archiver is running/, 'status', '--server', address);
  await ask(port, ['SET', 'k', 'after the crash']);
  await (await archive()).end();
  assert.equal(await archiveField(port, 'retained_bytes'), 0);

  await ask(port, ['CONFIG', 'SET', 'archive-max-size', '1mb'], ['SET', 'k', large], ['KV.BACKUP', 'FLUSH']);
  const lost = await momentNow();
  await ask(port, ['SET', 'k', 'after the gap']);
  const archiver = await archive();
  await fails(/PROBLEM the archive has 1 gap/, 'status', '--server', address);
  await archiver.end();
  assert.match(archiver.output, /needs a new base[^]*GAP IN THE ARCHIVE/);
  assert.match(await succeeds('backup', 'list', ...target), /archive: from .* s behind\nGAP IN THE ARCHIVE/);
  await fails(/GAP IN THE ARCHIVE/, 'restore', ...target, '--at', lost, '--dir', scratch());
  assert.ok((await askAt(retained, ['GET', 'k'])) === large);
  assert.equal(await askAt('latest', ['GET', 'k']), 'after the gap');

  await succeeds('backup', '--stop', '--server', address);
  await nodes.restart(0);
  await ask(port, ['SET', 'k', large], ['KV.BACKUP', 'FLUSH']);
  assert.equal(await archiveField(port, 'enabled'), 0);
  assert.ok(!existsSync(join(directory, 'retained-wal')));
});

test('a node that was rolled back, or stopped meanwhile, does not continue its track', long(), async (t) => {
  const { nodes, port, address, directory, archive, askAt } = await setUp(t);
  const copy = scratch();
  let archiver = await archive();
  await nodes.restart(0, {}, () => Promise.resolve(cpSync(directory, copy, { recursive: true })));
  await ask(port, ['SET', 'undone', 1]);
  await archiver.catchUp();
  await archiver.end();
  await nodes.restart(0, {}, () => {
    rmSync(directory, { recursive: true });
    return Promise.resolve(cpSync(copy, directory, { recursive: true }));
  });
  await ask(port, ['SET', 'instead', 'x'.repeat(10_000)]);
  await (await archive()).end();
  assert.deepEqual(await askAt('latest', ['KEYS', '*']), ['instead']);
  await succeeds('backup', '--stop', '--server', address);
  archiver = await archive();
  await archiver.end();
  assert.match(archiver.output, /archiving was stopped for a while/);
});

test('--keep prunes an encrypted archive beside snapshots, and damage is found', long(), async (t) => {
  const key = ['--encryption-key-command', `echo ${'5a'.repeat(32)}`];
  const { port, address, folder, target, archive, askAt } = await setUp(t, key);
  const log = join(folder, 'archive-log.enc');
  await ask(port, ['SET', 'early', 'a secret']);
  const archiver = await archive('--keep', '2s');
  const pruned = await momentNow();
  await ask(port, ['SET', 'k', 1]);
  await succeeds('backup', '--server', address, '--keep', '1', ...target);
  await until(
    'the window has moved on',
    async () => 1000 * (await archiveField(port, 'first_time')) > Date.parse(pruned) + 1000,
  );
  await until('the first segment is gone', () => readdirSync(log).every((name) => Number.parseInt(name, 10) > 1));
  await archiver.end();
  const last = await archive();
  await ask(port, ['SET', 'k', 'a secret']);
  await last.catchUp();
  await last.end();

  const [, oldest = ''] = /archive: from (.*?Z)/.exec(await succeeds('backup', 'list', ...target)) ?? [];
  assert.equal(await askAt(oldest, ['GET', 'early']), 'a secret');
  assert.match(await succeeds('backup', 'verify', ...target), /\d: OK\narchive: OK\n$/);
  await fails(/is not in the archive/, 'restore', ...target, '--at', pruned, '--dir', scratch());
  await fails(/is encrypted with the key/, 'restore', folder, '--at', 'latest', '--dir', scratch());
  for (const path of readdirSync(log).map((name) => join(log, name))) {
    const bytes = readFileSync(path);
    assert.ok(!bytes.includes('a secret'));
    writeFileSync(path, bytes.with(bytes.length - 1, (bytes.at(-1) ?? 0) ^ 1));
  }
  await fails(/archive: damaged/, 'backup', 'verify', ...target);
  await fails(/of the archive cannot be read/, 'restore', ...target, '--at', 'latest', '--dir', scratch());
});

test('a server has one archive, and an archive has one server', long(), async (t) => {
  const { address, folder, archive } = await setUp(t);
  const line = ['backup', '--continuous', '--server', address];
  const copy = scratch();
  await (await archive()).end();
  cpSync(folder, copy, { recursive: true });
  await archive();
  await fails(/an archiver is already running/, ...line, copy);
  await fails(/an archiver is already running/, 'backup', '--stop', '--server', address);
  await fails(/archived to another target/, ...line, scratch());
  await fails(/archive of another server/, ...line.with(3, (await setUp(t)).address), copy);
  await fails(/--keep needs an age/, ...line, '--keep', '7', copy);
  await fails(/give --at TIME/, 'restore', folder, '--dir', scratch());
  await fails(/--into-db does not apply/, 'restore', folder, '--server', address, '--into-db', '1');
});

test('a FLUSHALL is undone on a machine with shards', long(), async (t) => {
  const [machine, target] = [await startMachine(2), scratch()];
  const archiver = new ArchiverProcess(machine, [target]);
  t.after(() => Promise.all([archiver.end('SIGKILL'), machine.stop()]));
  await archiver.catchUp();
  await ask(machine.port, ['MSET', ...Array.from({ length: 200 }, (_, i) => i)]);
  const moment = await momentNow();
  await ask(machine.port, ['FLUSHALL']);
  await archiver.catchUp();
  await succeeds('restore', target, '--at', moment, '--server', machine.address);
  assert.equal(await ask(machine.port, ['DBSIZE']), 100);
  await archiver.catchUp();
});
