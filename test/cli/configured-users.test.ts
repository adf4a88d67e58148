/** Users and renamed commands from files: what was forbidden at Redis is forbidden here, from the first client on. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-users-'));
after(() => rmSync(root, { recursive: true, force: true }));

function file(name: string, text: string): string {
  const path = join(root, name);
  writeFileSync(path, text);
  return path;
}

function text(reply: RespValue): string {
  return reply instanceof RespError ? reply.message : reply instanceof RespSimple ? reply.text : String(reply);
}

async function login(server: ServerProcess, user: string, password: string): Promise<RawClient> {
  const client = await RawClient.connect({ port: server.port });
  assert.equal(text(await client.call('AUTH', user, password)), 'OK');
  return client;
}

test('the users of an ACL file are taken over at the first start, and ACL SAVE and LOAD use it', async () => {
  const acl = file(
    'users.acl',
    'user default on >sesame ~* &* +@all -migrate\nuser app on >pw ~app:* &* alldbs +@all\n',
  );
  const start = (directory?: string): Promise<ServerProcess> =>
    startKvorum({
      ...(directory === undefined ? {} : { directory }),
      flags: ['--aclfile', acl, '--requirepass', 'no'],
    });
  const first = await start(join(root, 'data'));
  const guest = await RawClient.connect({ port: first.port });
  assert.match(text(await guest.call('GET', 'k')), /^NOAUTH/);
  assert.match(text(await guest.call('AUTH', 'no')), /^WRONGPASS/, 'as in Redis, the file counts, not requirepass');
  const admin = await login(first, 'default', 'sesame');
  assert.match(text(await admin.call('CONFIG', 'SET', 'requirepass', 'x')), /were set through ACL/);
  await admin.call('ACL', 'SETUSER', 'new', 'on', 'nopass', '+ping');
  assert.equal(text(await admin.call('ACL', 'SAVE')), 'OK');
  const saved = readFileSync(acl, 'utf8');
  assert.match(saved, /^user app on #[0-9a-f]{64} ~app:\* &\* \+@all$/m);
  assert.match(saved, /^user default on #[0-9a-f]{64} ~\* &\* \+@all -migrate$/m);
  assert.match(saved, /^user new on nopass resetchannels -@all \+ping$/m);
  await first.stop();

  writeFileSync(acl, saved.replace('user app on', 'user app off'));
  const second = await start(first.directory);
  try {
    assert.match(second.output, /"users":\["app"\],"msg":"the stored users differ/);
    const app = await login(second, 'app', 'pw');
    assert.match(text(await app.call('GET', 'other')), /^NOPERM/);
    const again = await login(second, 'default', 'sesame');
    assert.equal(text(await again.call('ACL', 'LOAD')), 'OK');
    assert.match(text(await guestOf(second, 'app', 'pw')), /^WRONGPASS/);
    writeFileSync(acl, 'user default on nopass ~* &* +@all\nuser x +nosuch\n');
    assert.match(text(await again.call('ACL', 'LOAD')), /users\.acl:2: user x: Unknown command/);
    assert.match(
      text(await guestOf(second, 'default', 'wrong')),
      /^WRONGPASS/,
      'a file with a mistake changes nothing',
    );
  } finally {
    await second.stop();
  }
});

async function guestOf(server: ServerProcess, user: string, password: string): Promise<RespValue> {
  const client = await RawClient.connect({ port: server.port });
  const reply = await client.call('AUTH', user, password);
  await client.close();
  return reply;
}

test('user lines count from the first client on, and CONFIG REWRITE writes the present users in their place', async () => {
  const path = file('users.conf', '# mine\nuser app on >pw ~* +@all\nuser default off\ntimeout 0\n');
  const server = await startKvorum({ file: path });
  try {
    assert.match(text(await (await RawClient.connect({ port: server.port })).call('PING')), /^NOAUTH/);
    const app = await login(server, 'app', 'pw');
    await app.call('ACL', 'SETUSER', 'other', 'on', 'nopass', '+get');
    assert.equal(text(await app.call('CONFIG', 'SET', 'acl-pubsub-default', 'allchannels')), 'OK');
    await app.call('ACL', 'SETUSER', 'later', 'on', 'nopass');
    assert.equal(text(await app.call('CONFIG', 'REWRITE')), 'OK');
    const lines = readFileSync(path, 'utf8').split('\n');
    assert.deepEqual(
      lines.slice(0, 6).map((line) => line.replace(/#[0-9a-f]{64}/, '#hash')),
      [
        '# mine',
        'user app on #hash ~* resetchannels +@all',
        'user default off resetchannels -@all',
        'user later on nopass &* -@all',
        'user other on nopass resetchannels -@all +get',
        'timeout 0',
      ],
    );
  } finally {
    await server.stop();
  }
});

test('a password keeps its bytes, whatever their encoding, also through CONFIG REWRITE', async () => {
  const password = Buffer.from('caf\xe9', 'latin1');
  const path = join(root, 'latin1.conf');
  const before = Buffer.concat([Buffer.from('# caf\xe9\nrequirepass ', 'latin1'), password, Buffer.from('\n')]);
  writeFileSync(path, before);
  const server = await startKvorum({ file: path });
  try {
    const client = await RawClient.connect({ port: server.port, bulk: 'buffer' });
    assert.match(text(await client.call('AUTH', 'caf\u00e9')), /^WRONGPASS/, 'these are the bytes of UTF-8');
    assert.equal(text(await client.call('AUTH', password)), 'OK');
    assert.deepEqual(await client.call('CONFIG', 'GET', 'requirepass'), [Buffer.from('requirepass'), password]);
    const users = String(await client.call('ACL', 'LIST'));
    assert.ok(users.includes(createHash('sha256').update(password).digest('hex')));
    assert.equal(text(await client.call('CONFIG', 'REWRITE')), 'OK');
    assert.deepEqual(readFileSync(path).subarray(0, before.length), before);
  } finally {
    await server.stop();
  }
});

test('a renamed command answers to its new name only, also in scripts and MULTI', async () => {
  const path = file(
    'renamed.conf',
    'rename-command FLUSHALL ""\nrename-command CONFIG secret-config\nrename-command MIGRATE ""\nrename-command get fetch\n',
  );
  const server = await startKvorum({ file: path });
  try {
    const client = await RawClient.connect({ port: server.port });
    const call = async (...words: string[]): Promise<string> => text(await client.call(...words));
    await call('SET', 'k', 'v');
    assert.equal(await call('FLUSHALL', 'SYNC'), "ERR unknown command 'FLUSHALL', with args beginning with: 'SYNC' ");
    assert.match(await call('EVAL', "return redis.call('flushall')", '0'), /Unknown Redis command called from script/);
    assert.equal(await call('MULTI'), 'OK');
    assert.match(await call('flushall'), /^ERR unknown command 'flushall'/);
    assert.match(await call('EXEC'), /^EXECABORT/);
    assert.match(await call('CONFIG', 'GET', 'port'), /^ERR unknown command 'CONFIG'/);
    assert.equal(await call('secret-config', 'get', 'timeout'), 'timeout,0');
    assert.match(await call('GET', 'k'), /^ERR unknown command/);
    assert.equal(await call('FETCH', 'k'), 'v');
    assert.equal(await call('EVAL', "return redis.call('fetch', KEYS[1])", '1', 'k'), 'v');
    assert.equal(await call('ACL', 'SETUSER', 'reader', 'on', 'nopass', '~*', '+get'), 'OK');
    assert.equal(await call('AUTH', 'reader', ''), 'OK');
    assert.equal(await call('FETCH', 'k'), 'v', 'rules of the ACL know a command by its own name');
  } finally {
    await server.stop();
  }
  const misspelled = file('misspelled.conf', 'rename-command FLUSHAL ""\n');
  await assert.rejects(startKvorum({ file: misspelled }), /rename-command flushal: there is no such command/);
});
