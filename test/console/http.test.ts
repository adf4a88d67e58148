/** The web console over HTTP: who may use it, from where, and within which limits. browser-main.ts tests its page. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { MAX_COMMANDS, PAGE_BYTES, type Status, type Value } from '../../src/console/api.ts';
import { withoutHiddenKeys } from '../../src/console/command-rules.ts';
import { Logins } from '../../src/console/logins.ts';
import { answerMember } from '../../src/console/other-members.ts';
import { createNodeEnv } from '../../src/env/node-env.ts';
import { silentLog } from '../../src/env/env.ts';
import { parseUser } from '../../src/dispatch/acl/acl-users.ts';
import { Dispatcher } from '../../src/dispatch/dispatch.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { freePort } from '../support/free-port.ts';
import { commandsOfNode } from '../support/node-commands.ts';
import { RawClient } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { stranger, trusted } from '../support/tls-identity.ts';
import { ConsoleClient } from './console-client.ts';

let server: ServerProcess;
let redis: RawClient;
let origin: string;
let admin: ConsoleClient;

before(async () => {
  const pathOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url));
  if (!existsSync(pathOf('../../web'))) execFileSync(process.execPath, [pathOf('../../../scripts/build-web.js')]);
  const port = await freePort();
  origin = `http://127.0.0.1:${port}`;
  const flags = ['--console-port', `${port}`, '--console-hosts', 'Kv.Example', '--requirepass', 'secret'];
  server = await startKvorum({ flags });
  redis = await RawClient.connect({ port: server.port });
  await redis.call('AUTH', 'secret');
  admin = await new ConsoleClient(origin).logIn('default', 'secret');
});

after(async () => {
  await redis.close();
  await server.stop();
});

async function newUser(name: string, ...rules: string[]): Promise<ConsoleClient> {
  await redis.call('ACL', 'SETUSER', name, 'on', '>pass', ...rules);
  return new ConsoleClient(origin).logIn(name, 'pass');
}

test('the page comes with a policy that allows only its own files', async () => {
  const { status, headers, body } = await admin.send('GET', '/');
  assert.equal(status, 200);
  const policy = String(headers['content-security-policy']);
  assert.match(policy, /^default-src 'none'; script-src 'self';.* frame-ancestors 'none'/);
  assert.doesNotMatch(policy, /unsafe|\*|http/);
  assert.equal(headers['x-content-type-options'], 'nosniff');
  const files = Array.from(body.matchAll(/(?:src|href)="([^"]*)"/g), ([, name]) => name);
  assert.deepEqual(files, ['icon.svg', 'app.css', 'app.js']);
  for (const name of files) assert.equal((await admin.send('GET', `/${name}`)).status, 200);
  assert.match((await admin.send('GET', '/licenses.txt')).body, /^preact\n[^]*MIT[^]*\nuplot\n[^]*MIT/);
  for (const path of ['/../package.json', '/constructor']) assert.equal((await admin.send('GET', path)).status, 404);
});

test('a request for an unknown host name is refused', async () => {
  const statusFor = async (host: string): Promise<number[]> => [
    (await admin.send('GET', '/', { host })).status,
    (await admin.post('user', {}, { host, origin: `http://${host}` })).status,
  ];
  for (const host of ['localhost:1', '[::1]:80', '10.0.0.1', 'kv.example:8001']) {
    assert.deepEqual(await statusFor(host), [200, 200], host);
  }
  for (const host of ['other.example', '127.0.0.1.other.example', 'localhost.other.example', 'a@localhost']) {
    assert.deepEqual(await statusFor(host), [403, 403], host);
  }
});

test('another page cannot make the console act, even with a token', async () => {
  const write = { commands: [['SET', 'forged', '1']] };
  for (const other of [undefined, 'null', 'http://other.example', 'http://127.0.0.1:1', `${origin}.other.example`]) {
    assert.equal((await admin.post('run', write, { origin: other })).status, 403, other);
  }
  assert.equal((await admin.post('run', write, { 'sec-fetch-site': 'cross-site' })).status, 403);
  assert.equal((await admin.post('run', write, { 'content-type': 'text/plain' })).status, 400);
  for (const method of ['GET', 'OPTIONS']) {
    const { status, headers } = await admin.send(method, '/api/run', { origin });
    assert.deepEqual([status, headers['access-control-allow-origin']], [405, undefined]);
  }
  assert.equal(await redis.call('EXISTS', 'forged'), 0);
});

test('nothing is shown without a login, and a wrong password is logged', async () => {
  const guest = new ConsoleClient(origin);
  for (const name of ['user', 'status', 'run']) assert.equal((await guest.post(name, { commands: [] })).status, 401);
  await assert.rejects(guest.logIn('default', 'guess'), /401 .*WRONGPASS/);
  assert.match(JSON.stringify(await redis.call('ACL', 'LOG', 1)), /"auth".*name=console/);
  guest.token = 'invented';
  assert.equal((await guest.post('status')).status, 401);
});

test('a login ends with a logout, a new password, or the end of its user', async () => {
  const endings = [
    (client: ConsoleClient) => client.post('logout'),
    () => redis.call('ACL', 'SETUSER', 'eve', 'resetpass', '>other'),
    () => redis.call('ACL', 'SETUSER', 'eve', 'off'),
    () => redis.call('ACL', 'DELUSER', 'eve'),
  ];
  for (const end of endings) {
    const eve = await newUser('eve');
    assert.deepEqual(await eve.ask('user'), { user: 'eve' });
    await end(eve);
    assert.equal((await eve.post('user')).status, 401);
  }
});

test('unused logins end, and their number is limited', () => {
  let nowUs = 0;
  const { random } = createNodeEnv({ log: silentLog });
  const logins = new Logins({ random, clock: { wallMs: () => 0, monotonicUs: () => nowUs } });
  const account = { user: 'ann', passwordHash: '' };
  const [used, unused] = [logins.begin(account), logins.begin(account)];
  for (let i = 0; i < 1000; i++) {
    assert.equal(logins.use(used), account);
    logins.begin(account);
  }
  assert.equal(logins.use(unused), undefined);
  nowUs += 61 * 60e6;
  assert.equal(logins.use(used), undefined);
});

test('a user without rights sees and changes nothing', async () => {
  await redis.call('SET', 'kept', 'value');
  const nobody = await newUser('nobody');
  assert.equal((await nobody.post('status')).status, 403);
  for (const line of ['SCAN 0', 'GETRANGE kept 0 9', 'UNLINK kept', 'INFO', 'SLOWLOG GET', 'KV.EXPLAIN DEL kept']) {
    assert.match(JSON.stringify(await nobody.call(line.split(' '))), /^{"error":"NOPERM/, line);
  }
  assert.equal(await redis.call('GET', 'kept'), 'value');
});

test('the names of keys outside a user’s patterns appear nowhere', async () => {
  await redis.call('CONFIG', 'SET', 'slowlog-log-slower-than', 0);
  await redis.call('MSET', 'app:shown', 1, 'hidden', 2);
  await redis.call('CONFIG', 'SET', 'slowlog-log-slower-than', 10_000_000);
  const app = await newUser('app', '+@all', '~app:*', '%W~hidden');
  for (const line of ['SCAN 0 COUNT 1000', 'SLOWLOG GET']) {
    assert.match(JSON.stringify(await admin.call(line.split(' '))), /hidden/, line);
    const seen = JSON.stringify(await app.call(line.split(' ')));
    assert.match(seen, line === 'SLOWLOG GET' ? /MSET/ : /app:shown/, line);
    assert.doesNotMatch(seen, /hidden/, line);
  }
  for (const line of ['KEYS *', 'RANDOMKEY', 'MONITOR', 'BLPOP app:1 0', 'ACL LOG', 'CONFIG GET *']) {
    await assert.rejects(app.call(line.split(' ')), /400 .*does not run this command/, line);
  }
});

async function typed(user: ConsoleClient, line: string, database = 0): Promise<string> {
  return JSON.stringify(await user.ask('command', { command: line.split(' '), database }));
}

test('the command line has the rights of its user, and only from the page itself', async () => {
  assert.equal(await typed(admin, 'INCRBY typed:n 5', 3), '[5]');
  const reader = await newUser('typist', '+@read', '+select', '~typed:*');
  assert.equal(await typed(reader, 'MGET typed:n', 3), '[["5"]]');
  for (const line of ['DEL typed:n', 'GET other', 'CONFIG GET requirepass', 'KV.EVENTS'])
    assert.match(await typed(reader, line), /NOPERM/, line);
  const body = { command: ['DEL', 'typed:n'], database: 3 };
  assert.equal((await new ConsoleClient(origin).post('command', body)).status, 401);
  assert.equal((await admin.post('command', body, { origin: 'null' })).status, 403);
  for (const bad of [{}, { command: [] }, { ...body, database: -1 }])
    assert.equal((await admin.post('command', bad)).status, 400);
  assert.equal(await typed(admin, 'DEL typed:n', 3), '[1]');
});

test('the command line refuses what needs a lasting connection', async () => {
  const blocking = [
    'blpop q 0',
    'KV.WITH one BLPOP q 0',
    'KV.EXPLAIN BZPOPMIN q 0',
    'XREAD BLOCK 0 STREAMS q $',
    'WAIT 9 0',
  ];
  for (const line of [...blocking, 'SUBSCRIBE c', 'MONITOR', 'SYNC', 'MULTI', 'CLIENT REPLY OFF']) {
    await assert.rejects(typed(admin, line), /400 .*the console does not run it; use redis-cli/, line);
  }
  assert.equal(await typed(admin, 'XREAD STREAMS block 0'), '[null]');
  assert.match(await typed(admin, 'KV.WITH'), /wrong number/);
  assert.match(await typed(admin, 'NONSENSE'), /unknown command/);
});

test("the console's reads make no key hot", async () => {
  await redis.call('HOTKEYS', 'START', 'METRICS', 1, 'NET');
  await admin.call(['TYPE', 'browsed']);
  await typed(admin, 'GET browsed');
  await redis.call('GET', 'wanted');
  await redis.call('HOTKEYS', 'STOP');
  const hot = await typed(admin, 'HOTKEYS GET');
  assert.match(hot, /wanted/);
  assert.doesNotMatch(hot, /browsed/);
});

test('a hot key is shown only to a user who may read it', () => {
  const hot = ['app:shown', 'hidden'].map((key) => ['key', key, 'db', 0]);
  const { server, client } = new CommandRunner();
  server.users.become(client, parseUser('app +@all ~app:*', new Map()));
  assert.deepEqual(withoutHiddenKeys('kv.hotkeys', hot, client), hot.slice(0, 1));
});

test('a member runs the commands of another member’s console with the rights of the user', async () => {
  const { server } = new CommandRunner();
  const dispatcher = new Dispatcher(server, commandsOfNode(server));
  server.setCommands(dispatcher.table.rows);
  server.users.follow(utf8('ann on +type ~*'), 1);
  const ask = async (user: string, peer = '127.0.0.1:1'): Promise<string> => {
    const request = { user, peer, local: '', batch: { commands: [['TYPE', 'key'], ['INFO']] } };
    return JSON.stringify(await answerMember({ server, dispatcher }, request));
  };
  assert.match(await ask('ann'), /^\["none",{"error":"NOPERM/);
  assert.match(await ask('unknown'), /^{"error":"NOAUTH/);
  assert.match(await ask('default', '192.0.2.1:1'), /^{"error":"DENIED .* protected mode/);
});

test('names and values are bytes, and a request leaves no state behind', async () => {
  const bytes = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));
  assert.equal(await admin.call(['SET', bytes, bytes], { database: 3 }), 'OK');
  assert.equal(await admin.call(['GETRANGE', bytes, '0', '-1'], { database: 3 }), bytes);
  assert.equal(await admin.call(['EXISTS', bytes]), 0);
  const { nodes } = await admin.ask<Status>('status');
  assert.deepEqual(
    nodes.map(({ address, info }) => [address, info['connected_clients']]),
    [[`127.0.0.1:${server.port}`, '2']],
  );
});

test('a guarded change is made only if the key is as the user saw it', async () => {
  await redis.call('RPUSH', 'queue', 'first', 'second');
  const guard = { key: 'queue', command: ['LINDEX', 'queue', '0'], reply: 'first' };
  assert.equal(await admin.call(['LSET', 'queue', '0', 'edited'], { guard }), 'OK');
  await assert.rejects(admin.call(['LSET', 'queue', '0', 'late'], { guard }), /409 .*CONFLICT/);
  assert.deepEqual(await redis.call('LRANGE', 'queue', 0, -1), ['edited', 'second']);
});

test('long values come in pages, and requests and responses are limited', async () => {
  await redis.call('HSET', 'long', 'field', `${'a'.repeat(PAGE_BYTES)}end`);
  const page = await admin.call(['HGET', 'long', 'field'], { offset: PAGE_BYTES });
  assert.deepEqual(page, { part: 'end', bytes: PAGE_BYTES + 3 });
  const commands = Array.from({ length: MAX_COMMANDS }, () => ['HGET', 'long', 'field']);
  assert.match(JSON.stringify((await admin.ask<Value[]>('run', { commands })).at(-1)), /too long for the console/);
  assert.equal((await admin.post('run', { commands: [...commands, ['INFO']] })).status, 400);
  assert.equal((await admin.post('login', { user: 'default', password: 'x'.repeat(20_000) })).status, 413);
  const malformed = [[], { commands: [[]] }, { commands: [['TYPE', '€']] }, { commands: [], database: -1 }];
  for (const body of [...malformed, { commands: [], guard: {} }]) {
    assert.equal((await admin.post('run', body)).status, 400, JSON.stringify(body));
  }
});

test('with tls-port the console uses HTTPS, and client certificates count as they do there', async (context) => {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-console-'));
  context.after(() => rmSync(root, { recursive: true }));
  const files = Object.entries({ cert: trusted.cert, key: trusted.key, 'ca-cert': trusted.ca }).flatMap(
    ([name, pem]) => {
      writeFileSync(join(root, name), pem);
      return [`--tls-${name}-file`, join(root, name)];
    },
  );
  const port = await freePort();
  const users = ['--tls-auth-clients-user', 'CN', '--user', 'node', 'on', '+@all', '--requirepass', 'secret'];
  const flags = ['--console-port', `${port}`, '--tls-port', `${await freePort()}`, ...files, ...users];
  const secure = await startKvorum({ flags });
  context.after(() => secure.stop());
  const userWith = (certificate: { cert?: string; key?: string }): Promise<unknown> => {
    const options = { ...certificate, ca: trusted.ca, checkServerIdentity: () => undefined };
    return new ConsoleClient(`https://127.0.0.1:${port}`, options).ask('user');
  };
  assert.deepEqual(await userWith({ cert: trusted.cert, key: trusted.key }), { user: 'node' });
  const refused = /certificate|ECONNRESET|socket hang up|EPIPE/;
  await assert.rejects(userWith({}), refused);
  await assert.rejects(userWith({ cert: stranger.cert, key: stranger.key }), refused);
  await assert.rejects(new ConsoleClient(`http://127.0.0.1:${port}`).ask('user'), refused);
});
