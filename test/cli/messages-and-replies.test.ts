/** Where messages stand among the replies of the client that gets them, and who gets none any more. */

import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { after, before, test } from 'node:test';
import { encodeCommand, RawClient } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

let server: ServerProcess;
let other: RawClient;

before(async () => {
  server = await startKvorum();
  other = await RawClient.connect({ port: server.port });
});

after(async () => {
  await other?.close();
  await server?.stop();
});

/** All that a RESP3 client receives for these commands, lengths left out, from its HELLO's reply on. */
async function heard(commands: readonly (readonly string[])[], meanwhile?: () => Promise<unknown>): Promise<string> {
  const client = await RawClient.connect({ port: server.port });
  await client.call('HELLO', 3);
  const start = client.receivedBytes().length;
  client.send(Buffer.concat(commands.map(encodeCommand)));
  await meanwhile?.();
  // The reply of the last command is the end, whatever came before it.
  client.send(encodeCommand(['QUIT']));
  const bytes = (await client.readToEnd()).subarray(start).toString();
  return bytes.replaceAll(/\$\d+\r\n/g, '').replaceAll('\r\n', ' ');
}

test('messages of a transaction come after its reply', async () => {
  assert.equal(
    await heard([['MULTI'], ['SUBSCRIBE', 'ch'], ['PUBLISH', 'ch', 'm'], ['INCR', 'n'], ['EXEC'], ['PING']]),
    '+OK +QUEUED +QUEUED +QUEUED *3 >3 subscribe ch :1 :1 :1 >3 message ch m +PONG +OK ',
  );
});

test('a tracking client hears of its own change after the reply, whether it had to wait or not', async () => {
  const tracked = [
    ['CLIENT', 'TRACKING', 'ON'],
    ['LRANGE', 'to', '0', '-1'],
  ];
  await other.call('RPUSH', 'from', 'a');
  const move = ['BLMOVE', 'from', 'to', 'LEFT', 'RIGHT', '5'];
  assert.equal(await heard([...tracked, move]), '+OK *0 a >2 invalidate *1 to +OK ');
  await other.call('DEL', 'to');
  const waited = await heard([...tracked, move], async () => {
    while (!String(await other.call('INFO', 'clients')).includes('blocked_clients:1'));
    await other.call('RPUSH', 'from', 'b');
  });
  assert.equal(waited, '+OK *0 b >2 invalidate *1 to +OK ');
});

test('who has said QUIT, or has closed its side, is no subscriber', async () => {
  for (const leave of [(client: RawClient) => client.send('QUIT\r\n'), (client: RawClient) => client.end()]) {
    const client = await RawClient.connect({ port: server.port });
    await client.call('SUBSCRIBE', 'news');
    assert.equal(await other.call('PUBLISH', 'news', 'm'), 1);
    // The socket stays half open until it is read to its end.
    client.pause();
    leave(client);
    const deadlineMs = performance.now() + 5_000;
    while ((await other.call('PUBLISH', 'news', 'm')) !== 0)
      assert.ok(performance.now() < deadlineMs, 'it still counts');
    assert.deepEqual(await other.call('PUBSUB', 'NUMSUB', 'news'), ['news', 0]);
    client.resume();
    await client.close();
  }
});

test('ACL LOG shows a client with the command that it was refused', async () => {
  await other.call('ACL', 'SETUSER', 'bob', 'on', 'nopass', '~*', '+@all', '-get');
  const client = await RawClient.connect({ port: server.port });
  await client.call('AUTH', 'bob', 'x');
  await client.call('SET', 'k', 'v');
  await client.call('GET', 'k');
  assert.match(JSON.stringify(await other.call('ACL', 'LOG', '1')), /"client-info","id=[^"]* cmd=get user=bob /);
  await client.close();
});

test('a tracking client is told that its redirect is broken as soon as the target has said QUIT', async () => {
  const target = new RawClient(connect({ port: server.port, host: '127.0.0.1', allowHalfOpen: true }), 'text');
  const id = String(await target.call('CLIENT', 'ID'));
  const reader = await RawClient.connect({ port: server.port });
  await reader.pipeline([
    ['HELLO', 3],
    ['CLIENT', 'TRACKING', 'ON', 'REDIRECT', id],
    ['GET', 'cached'],
  ]);
  await target.call('QUIT');
  await other.call('SET', 'cached', 'new');
  await reader.call('PING');
  assert.match(reader.receivedBytes().toString(), /tracking-redir-broken/);
  await Promise.all([reader.close(), target.close()]);
});

test('the ACL checks the keys of MIGRATE', async () => {
  await other.call('ACL', 'SETUSER', 'mover', 'on', 'nopass', '~mine:*', '%R~*', '+@all');
  const client = await RawClient.connect({ port: server.port });
  await client.call('AUTH', 'mover', 'x');
  const migrate = async (...words: string[]): Promise<string> =>
    JSON.stringify(await client.call('MIGRATE', '127.0.0.1', server.port, ...words));
  assert.match(await migrate('theirs', '1', '20000'), /NOPERM/);
  assert.match(await migrate('', '1', '20000', 'KEYS', 'mine:1', 'theirs'), /NOPERM/);
  assert.match(await migrate('', '1', '20000', 'KEYS', 'mine:1'), /NOKEY/);
  await client.close();
});
