/** A real Redis follows a standalone node: what it gets, and what is refused. */

import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { describe, test, type TestContext } from 'node:test';
import { freePort } from '../../support/free-port.ts';
import { needs } from '../../support/programs.ts';
import { type ServerProcess, startKvorum } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { ask, follow, infoOf, owned, restart, startSource, untilField } from '../replication-support.ts';
import {
  assertNoFailedCommand,
  assertSame,
  breakConnection,
  lineOf,
  lines,
  many,
  startFollower,
  statOf,
  untilConfirmed,
} from './support.ts';

async function followed(t: TestContext, ...first: string[]): Promise<[source: ServerProcess, follower: ServerProcess]> {
  const source = await owned(t, startKvorum());
  await lines(source, ...first);
  const follower = await owned(t, startFollower(source));
  await untilConfirmed(source, follower);
  return [source, follower];
}

void describe('a follower', needs('redis-server 7.0'), () => {
  void test('gets functions, flushes and the writes of every caller', async (t) => {
    const [source, follower] = await followed(t, 'SET a 1', 'SELECT 5', 'SET b 2 EX 900');
    const code = "#!lua name=l\nredis.register_function('f', function(k) return redis.call('INCR', k[1]) end)";
    await ask(source, 'FUNCTION', 'LOAD', code);
    await lines(source, 'FCALL f 1 k', "EVAL redis.call('INCR',KEYS[1]) 1 k", 'KV.WITH ONE INCR k', 'RENAME a c');
    await lines(source, 'SELECT 5', 'FLUSHDB', 'SET after flush', 'SET brief x PX 1');
    await until('the key has expired', async () => (await lines(source, 'SELECT 5', 'DBSIZE'))[1] === 1);
    await assertSame(source, follower);
    assert.deepEqual(await lines(follower, 'GET k', 'SELECT 5', 'KEYS *', 'DBSIZE'), ['3', 'OK', ['after'], 1]);
    await lines(source, 'FUNCTION FLUSH', 'SWAPDB 0 5');
    await until('the follower has made a new copy', async () => (await statOf(source, 'sync_full')) === 2);
    await assertSame(source, follower);
    assert.deepEqual(await ask(follower, 'FUNCTION', 'LIST'), []);
  });

  void test('is told apart from other clients, and what it lacks is named', async (t) => {
    const [source, follower] = await followed(t, 'JSON.SET document $ 1', 'HSET h a 1', 'HEXPIRE h 900 FIELDS 1 a');
    await lines(source, 'SET filter text', 'FT.CREATE names SCHEMA name TEXT');
    await untilConfirmed(source, follower);
    await lines(source, 'DEL filter', 'BF.ADD filter a');
    await untilConfirmed(source, follower);
    const line = await lineOf(source, follower);
    assert.equal(line?.['left_out'], '4');
    for (const what of [/"document".*ReJSON-RL/, /"h".*expiry times/, /"filter".*MBbloom/, /index "names"/])
      assert.match(line?.['left_out_text'] ?? '', what);
    assert.match(source.output, /a follower lacks some data/);
    assert.deepEqual(await lines(follower, 'KEYS *', 'HGET h a'), [['h'], '1']);
    await lines(source, 'DEL document filter', 'HPERSIST h FIELDS 1 a', 'FT.DROPINDEX names');
    await assertSame(source, follower);
    assert.equal((await lineOf(source, follower))?.['left_out'], '0');

    assert.match(String(await ask(source, 'ROLE')), new RegExp(`^master,\\d+,127.0.0.1,${follower.port},\\d+$`));
    assert.match(String(await ask(source, 'CLIENT', 'LIST', 'TYPE', 'replica')), /^id=\d+ .* flags=S .*\n$/);
    assert.deepEqual(await lines(source, 'SET a 1', 'WAIT 1 100', 'KV.POLICY LIST'), ['OK', 0, []]);
  });

  void test('with fewer databases gets none of the keys of the others', async (t) => {
    const source = await owned(t, startKvorum({ flags: ['--databases', '32'] }));
    await lines(source, 'SET a zero', 'SELECT 7', 'SET early 1');
    const follower = await owned(t, startFollower(source, undefined, { flags: ['--databases', '4'] }));
    await untilConfirmed(source, follower);
    await lines(source, 'SET b zero', 'SELECT 20', 'SET b twenty', 'SELECT 21', 'SET a 1', 'FLUSHDB');
    await untilConfirmed(source, follower);
    assert.deepEqual(await lines(follower, 'MGET a b', 'DBSIZE'), [['zero', 'zero'], 2]);
    assert.match(
      (await lineOf(source, follower))?.['left_out_text'] ?? '',
      /"early" of database 7.*"b" of database 20[^;]*$/,
    );
    await assertNoFailedCommand(follower);
  });

  void test('is in the metrics', async (t) => {
    const port = await freePort();
    const source = await owned(t, startKvorum({ flags: ['--metrics-port', String(port)] }));
    await lines(source, 'JSON.SET document $ 1');
    const follower = await owned(t, startFollower(source));
    await untilConfirmed(source, follower);
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    for (const [name, value] of Object.entries({
      online: '1',
      left_out: '1',
      rejects_writes: '0',
      lag_seconds: '[\\d.]+',
    }))
      assert.match(text, new RegExp(`^kvorum_follower_${name}\\{follower="${follower.address}"\\} ${value}$`, 'm'));
    assert.match(text, /^redis_connected_slaves 1$/m);
  });

  void test('resumes after a broken connection and a restart, but not after a crash', async (t) => {
    let [source, follower] = await followed(t, `RPUSH list ${many(500, String)}`);
    await breakConnection(follower);
    await lines(source, 'LPOP list', 'SET a 1');
    await assertSame(source, follower);
    assert.equal(await ask(source, 'CLIENT', 'KILL', 'TYPE', 'replica'), 1);
    await lines(source, 'RPUSH list x', 'DEL a');
    await assertSame(source, follower);
    assert.deepEqual([await statOf(source, 'sync_full'), await statOf(source, 'sync_partial_ok')], [1, 2]);

    source = await restart(t, source);
    await lines(source, 'SET b 2');
    await assertSame(source, follower);
    assert.deepEqual([await statOf(source, 'sync_full'), await statOf(source, 'sync_partial_ok')], [0, 1]);
    source.disown();
    await source.kill();
    source = await restart(t, source);
    await assertSame(source, follower);
    assert.equal(await statOf(source, 'sync_full'), 1);
  });

  void test('costs nothing once it has been gone for repl-backlog-ttl', async (t) => {
    const [source, follower] = await followed(t, 'CONFIG SET repl-backlog-ttl 1');
    const logBytes = async (): Promise<number> => Number((await infoOf(source, 'changes'))['changes_log_bytes']);
    await lines(source, 'SET a 1');
    await until('the change is logged', async () => (await logBytes()) > 0);
    follower.signal('SIGSTOP');
    await ask(source, 'CLIENT', 'KILL', 'TYPE', 'replica');
    await until('the log is dropped', async () => (await logBytes()) === 0);
    await lines(source, 'SET a 2');
    follower.signal('SIGCONT');
    await assertSame(source, follower);
    assert.equal(await statOf(source, 'sync_full'), 2);
  });

  void test('that does not read takes little memory, and is disconnected after repl-timeout', async (t) => {
    const [source, follower] = await followed(t);
    follower.signal('SIGSTOP');
    const value = 'x'.repeat(50_000);
    await lines(source, ...Array.from({ length: 800 }, (_, i) => `SET key${i} ${value}`));
    const unsent = async (): Promise<number> =>
      Number(/ omem=(\d+)/.exec(String(await ask(source, 'CLIENT', 'LIST', 'TYPE', 'replica')))?.[1]);
    await until('the socket is full', async () => (await unsent()) > 0);
    await until('the lag shows', async () => Number((await lineOf(source, follower))?.['lag_ms']) > 1_000);
    assert.ok((await unsent()) < 2 ** 20);
    await lines(source, 'CONFIG SET repl-timeout 1');
    await untilField(source, 'connected_slaves', /^0$/);
    await lines(source, 'CONFIG SET repl-timeout 60');
    follower.signal('SIGCONT');
    await assertSame(source, follower);
    assert.equal(await statOf(source, 'sync_full'), 1);
  });

  void test('needs the rights of a replica, and read access to all keys', async (t) => {
    const source = await owned(t, startKvorum());
    await lines(source, 'SET a 1', 'ACL SETUSER follower on >secret +psync +replconf +ping %R~a*');
    const flags = ['--masteruser', 'follower', '--masterauth', 'secret'];
    const follower = await owned(t, startFollower(source, undefined, { flags }));
    await until('it is refused', () => follower.output.includes('NOPERM a follower needs read access to all keys'));
    await lines(source, 'ACL SETUSER follower %R~*');
    await assertSame(source, follower);
    await lines(source, 'ACL SETUSER follower resetkeys %W~*');
    await untilField(follower, 'master_link_status', /down/);
  });

  void test('cannot be followed by its source, in either order', async (t) => {
    const [source, follower] = await followed(t, 'SET a 1');
    assert.match(String(await ask(source, 'REPLICAOF', '127.0.0.1', follower.port)), /cannot follow each other/);
    await ask(follower, 'REPLICAOF', 'NO', 'ONE');
    await ask(follower, 'SET', 'a', '2');
    await follow(source, follower);
    await ask(follower, 'REPLICAOF', '127.0.0.1', source.port);
    await until('it is refused', () => follower.output.includes('this server follows a source itself'));
    assert.deepEqual([await ask(source, 'GET', 'a'), await ask(follower, 'GET', 'a')], ['2', '2']);
  });

  void test('is refused while preserve-downgrade is set, and keeps its own data', async (t) => {
    const source = await owned(t, startKvorum({ flags: ['--preserve-downgrade', 'yes'] }));
    const follower = await owned(t, startSource());
    await lines(follower, 'SET own 1', `REPLICAOF 127.0.0.1 ${source.port}`);
    await until('it is refused', () => follower.output.includes('preserve-downgrade'));
    assert.equal(await ask(follower, 'GET', 'own'), '1');
    assert.match(String(await ask(source, 'REPLICAOF', '127.0.0.1', follower.port)), /cannot follow each other/);
  });
});

void test('a tool that needs the length of the file gets it first, and then the stream', async (t) => {
  const source = await owned(t, startKvorum());
  await ask(source, 'SET', 'first', 'copy');
  const tool = connect(source.port, source.host).on('error', () => {});
  t.after(() => tool.destroy());
  const chunks: Buffer[] = [];
  tool.on('data', (chunk: Buffer) => chunks.push(chunk));
  const received = (): string => Buffer.concat(chunks).toString('latin1');
  tool.write('PSYNC ? -1\r\n');
  await until('the file has come', () => received().includes('copy'));
  await ask(source, 'SET', 'later', 'stream');
  await until('the change has come', () => received().includes('stream'));
  const [front = '', length] = /^\+FULLRESYNC [0-9a-f]{40} \d+\r\n\n*\$(\d+)\r\n/.exec(received()) ?? [];
  assert.match(received().slice(front.length, front.length + Number(length)), /^REDIS0010.*first.*copy/s);
  assert.match(received().slice(front.length + Number(length)), /^\*\d\r\n.*SET\r\n\$5\r\nlater\r\n\$6\r\nstream/s);
});
