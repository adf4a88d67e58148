/** A node that follows a redis-server has what a replica of Redis would have, or says that it does not. */

import assert from 'node:assert/strict';
import { describe, test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { runDifferential } from './differential/run.ts';
import {
  ask,
  askAll,
  follow,
  infoOf,
  owned,
  restart,
  startSource,
  untilCaughtUp,
  untilField,
} from './replication-support.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/stopped following the source/);

function startBoth(context: TestContext, flags: readonly string[] = []): Promise<[ServerProcess, ServerProcess]> {
  return Promise.all([owned(context, startSource({ flags })), owned(context, startKvorum())]);
}

describe('REPLICAOF', { ...needs('redis-server'), concurrency: 3 }, () => {
  test('only the source expires keys, in the first copy, in the stream and over a restart', async (context) => {
    const [redis, first] = await startBoth(context);
    await askAll(redis, [
      ['DEBUG', 'SET-ACTIVE-EXPIRE', 0],
      ['SET', 'in the file', 1, 'PX', 20],
    ]);
    await sleep(30);
    await follow(first, redis);
    await askAll(redis, [
      ['MULTI'],
      ['SET', 'in the stream', 1, 'PX', 20],
      ['RPUSH', 'list', 'a'],
      ['PEXPIRE', 'list', 20],
      ['EXEC'],
    ]);
    await untilCaughtUp(first, [redis]);
    const kvorum = await restart(context, first);
    await untilCaughtUp(kvorum, [redis]);
    assert.deepEqual(await askAll(kvorum, [['GET', 'in the file'], ['LLEN', 'list'], ['DBSIZE']]), [null, 0, 3]);

    await askAll(redis, [
      ['SET', 'renewed', 1, 'PX', 1_000],
      ['SET', 'mark', 1],
    ]);
    kvorum.signal('SIGSTOP');
    const [isRenewed] = await askAll(redis, [['PERSIST', 'renewed']]);
    await sleep(1_000);
    kvorum.signal('SIGCONT');
    await untilCaughtUp(kvorum, [redis]);
    assert.equal(await ask(kvorum, 'EXISTS', 'renewed'), isRenewed);

    await ask(kvorum, 'REPLICAOF', 'NO', 'ONE');
    await until('it expires keys again', async () => (await ask(kvorum, 'DBSIZE')) === 1 + Number(isRenewed));
  });

  test('the database comes from repl-stream-db, and survives a restart and a cut', async (context) => {
    const [master, first] = await startBoth(context);
    const replica = await owned(context, startSource({ flags: ['--replicaof', '127.0.0.1', String(master.port)] }));
    await untilField(replica, 'master_link_status', /up/);
    const increment = async (kvorum: ServerProcess): Promise<void> => {
      await askAll(master, [
        ['SELECT', 3],
        ['INCR', 'n'],
        ['WAIT', 1, 0],
      ]);
      await untilCaughtUp(kvorum, [replica]);
    };
    await askAll(master, [
      ['SELECT', 3],
      ['INCR', 'n'],
      ['WAIT', 1, 0],
    ]);
    await follow(first, replica);
    await increment(first);
    const kvorum = await restart(context, first);
    await increment(kvorum);
    await ask(replica, 'CLIENT', 'KILL', 'TYPE', 'replica');
    await increment(kvorum);
    assert.deepEqual(await askAll(kvorum, [['DBSIZE'], ['SELECT', 3], ['GET', 'n']]), [0, 'OK', '4']);
    assert.equal((await infoOf(replica, 'stats'))['sync_full'], '1');
  });

  test('a command that cannot be applied stops the link, also within a transaction', async (context) => {
    const flags = ['--proto-max-bulk-len', '1mb', '--databases', '2'];
    const [redis, kvorum] = await Promise.all([owned(context, startSource()), owned(context, startKvorum({ flags }))]);
    const tooLong = ['SETRANGE', 'long', 2 ** 20, 'x'];
    const cases = [
      { commands: [tooLong], error: /SETRANGE "long": ERR string exceeds/ },
      { commands: [['MULTI'], ['SET', 'a', 1], tooLong, ['EXEC']], error: /SETRANGE "long": ERR string exceeds/ },
      {
        commands: [
          ['SELECT', 2],
          ['SET', 'a', 1],
          ['SELECT', 0],
        ],
        error: /uses database 2/,
      },
    ];
    for (const { commands, error } of cases) {
      await ask(redis, 'FLUSHALL');
      await follow(kvorum, redis);
      await askAll(redis, [...commands, ['SET', 'later', 1]]);
      await untilField(kvorum, 'master_link_stopped', /1/);
      const info = await infoOf(kvorum);
      assert.equal(info['master_link_status'], 'down');
      assert.match(info['master_link_error'] ?? '', error);
      assert.equal(await ask(kvorum, 'GET', 'later'), null);
      assert.match(String(await ask(kvorum, 'SET', 'mine', 1)), /^READONLY/);
    }
    assert.match(kvorum.output, /stopped following the source/);
    // The key in database 2 is in the file now.
    await ask(kvorum, 'REPLICAOF', '127.0.0.1', redis.port);
    await untilField(kvorum, 'master_link_error', /uses database 2/);
    assert.equal(await ask(kvorum, 'REPLICAOF', 'NO', 'ONE'), 'OK');
    assert.equal(await ask(kvorum, 'SET', 'mine', 1), 'OK');
  });

  test('a silent source is down, and promotion meanwhile keeps the data', async (context) => {
    const [redis, kvorum] = await startBoth(context, ['--repl-ping-replica-period', '1']);
    await ask(redis, 'SET', 'a', 1);
    await follow(kvorum, redis);
    await ask(kvorum, 'CONFIG', 'SET', 'repl-timeout', 1);
    redis.signal('SIGSTOP');
    await untilField(kvorum, 'master_link_error', /has sent nothing for 1 second/);
    assert.equal((await infoOf(kvorum))['master_link_status'], 'down');
    await ask(kvorum, 'REPLICAOF', 'NO', 'ONE');
    assert.match(String(await ask(kvorum, 'REPLICAOF', '127.0.0.1', redis.port)), /^ERR .* has not answered/);
    assert.equal(await ask(kvorum, 'GET', 'a'), '1');
  });

  test('promotion while a second copy is being received keeps the first', async (context) => {
    const [redis, kvorum] = await startBoth(context);
    await ask(redis, 'SET', 'a', 1);
    await follow(kvorum, redis);
    await askAll(redis, [
      ['CONFIG', 'SET', 'rdb-key-save-delay', 60_000_000],
      ['DEBUG', 'CHANGE-REPL-ID'],
      ['CLIENT', 'KILL', 'TYPE', 'replica'],
    ]);
    await untilField(kvorum, 'master_sync_in_progress', /1/);
    assert.deepEqual(
      await askAll(kvorum, [
        ['REPLICAOF', 'NO', 'ONE'],
        ['GET', 'a'],
      ]),
      ['OK', '1'],
    );
    // It ends the child process that is still saving.
    await ask(redis, 'SHUTDOWN', 'NOSAVE').catch(() => undefined);
  });

  test('rounds last only while PSYNC is refused, and show a source that fails', async (context) => {
    const [redis, kvorum] = await startBoth(context);
    await ask(kvorum, 'SET', 'old', 1);
    assert.match(String(await ask(kvorum, 'REPLICAOF', '127.0.0.1', kvorum.port)), /^ERR .* is this node/);
    await askAll(redis, [
      ['ACL', 'SETUSER', 'default', '-psync'],
      ['SET', 'a', 1],
      ['SET', 'b', 1],
    ]);
    await ask(kvorum, 'REPLICAOF', '127.0.0.1', redis.port);
    await untilField(kvorum, 'master_link_status', /up/);
    assert.equal((await infoOf(kvorum))['follow_method'], 'rounds');
    assert.deepEqual(await ask(kvorum, 'MGET', 'old', 'a'), [null, '1']);
    await ask(redis, 'PEXPIRE', 'b', 1);
    await until('the expired key is deleted', async () => (await ask(kvorum, 'DBSIZE')) === 1);
    await ask(redis, 'ACL', 'SETUSER', 'default', '-dump');
    await untilField(kvorum, 'master_link_error', /refuses DUMP/);
    assert.equal((await infoOf(kvorum))['master_link_status'], 'down');
    await ask(redis, 'ACL', 'SETUSER', 'default', '+@all');
    await untilCaughtUp(kvorum, [redis]);
    assert.equal((await infoOf(kvorum))['follow_method'], 'psync');
  });

  test('a source with too many clients is asked for PSYNC again', async (context) => {
    const [redis, kvorum] = await startBoth(context);
    await follow(kvorum, redis);
    const only = await RawClient.connect({ port: redis.port });
    await only.pipeline([
      ['CONFIG', 'SET', 'maxclients', 1],
      ['CLIENT', 'KILL', 'TYPE', 'replica'],
    ]);
    await until('a link was refused', async () => /rejected_connections:[1-9]/.test(String(await only.call('INFO'))));
    await only.call('CONFIG', 'SET', 'maxclients', 100);
    await only.close();
    await untilCaughtUp(kvorum, [redis]);
    assert.equal((await infoOf(redis, 'stats'))['sync_full'], '1');
    assert.doesNotMatch(kvorum.output, /in rounds/);
  });

  test('waiting clients are released, and a queued transaction is refused', async (context) => {
    const [redis, kvorum] = await startBoth(context);
    const [waiter, writer] = [await RawClient.connect(kvorum), await RawClient.connect(kvorum)];
    const popped = waiter.call('BLPOP', 'jobs', 0);
    await writer.pipeline([['MULTI'], ['SET', 'mine', 1]]);
    await until('it waits', async () => (await infoOf(kvorum, 'clients'))['blocked_clients'] === '1');
    await follow(kvorum, redis);
    const [unblocked, aborted] = [await popped, await writer.call('EXEC')];
    assert.match(unblocked instanceof RespError ? unblocked.message : '', /^UNBLOCKED/);
    assert.match(aborted instanceof RespError ? aborted.message : '', /READONLY/);
    await Promise.all([waiter.close(), writer.close()]);
  });

  test('random commands, seed 1: it holds what a real replica holds', () =>
    runDifferential({
      program: 'redis-server',
      shape: 'replica',
      nodes: 1,
      seed: 1,
      phases: ['pause', 'restart'],
      commands: 800,
    }));
});
