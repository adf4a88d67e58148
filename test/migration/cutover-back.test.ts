/** `kvorum cutover` leaves Redis following Kvorum, and switches back to it without losing a write. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test, type TestContext } from 'node:test';
import { isSettled } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { startMachine } from '../support/machine-process.ts';
import { needs } from '../support/programs.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';
import { until } from '../support/until.ts';
import {
  cutover,
  followerAt,
  keepCounting,
  kvorumTool,
  ownedCluster,
  startCutover,
  untilBlocked,
} from './cutover-support.ts';
import { ask, askAll, follow, infoOf, owned, startSource, untilField } from './replication-support.ts';

function startPair(context: TestContext, flags: string[] = []): Promise<[redis: ServerProcess, kvorum: ServerProcess]> {
  return Promise.all([owned(context, startSource()), owned(context, startKvorum({ flags }))]);
}

describe('kvorum cutover', { ...needs('redis-server'), concurrency: 2 }, () => {
  test('to three nodes, back, and there again, with writers at every node', async (context) => {
    const [redis, cluster] = await Promise.all([owned(context, startSource()), ownedCluster(context, { nodes: 3 })]);
    const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    await follow(first, redis);
    const atRedis = await keepCounting([redis], 'n');
    assert.match(await cutover(redis, first, '--follow-back'), /is promoted.*\n.* now follows .*\nexit 0$/);
    assert.equal(await ask(second, 'GET', 'n'), await atRedis.stop());
    await untilField(redis, 'master_link_status', /up/);
    assert.match(String(await ask(redis, 'SET', 'k', 1)), /^READONLY/);
    assert.deepEqual(await ask(redis, 'CONFIG', 'GET', 'min-replicas-to-write'), ['min-replicas-to-write', '0']);

    await ask(third, 'KV.WITH', 'one', 'SET', 'eventual', 1);
    await until('the lag is known', async () => /lag_ms=\d/.test(await followerAt(first)));
    const line = new RegExp(
      `^follower ${redis.address} at ${first.address}: online, lag [\\d,]+ ms, nothing left out$`,
      'm',
    );
    assert.match(await kvorumTool('status', third), line);
    assert.match(await kvorumTool('status', third, '--json'), /"followers":\[{"address":[^\]]*"state":"online"/);
    assert.match(await kvorumTool('compare', third, redis), /2 keys compared, 0 differ\nexit 0$/);

    const blocked = ask(third, 'BLPOP', 'list', 0);
    await untilBlocked(third, 1);
    const atKvorum = await keepCounting([...cluster.nodes, ...cluster.nodes], 'n');
    const back = startCutover(second, redis, '--follow-back');
    await back.untilPrinted('the lag is 0');
    const late = Promise.all([
      ask(first, 'SET', 'late', 1),
      ask(third, 'EVAL', "redis.call('set', KEYS[1], 1)", 1, 'late'),
    ]);
    assert.match(await back.ended, /2 keys compared, 0 differ\n[^]*now follows .*\nexit 0$/);
    assert.equal(await ask(redis, 'GET', 'n'), await atKvorum.stop());
    for (const reply of await late) assert.match(String(reply), /^(?:READONLY|LOADING)/);
    assert.match(String(await blocked), /^UNBLOCKED/);

    assert.equal(await ask(redis, 'SET', 'k', 2), 'OK');
    assert.match(await cutover(redis, second), /3 keys compared, 0 differ\n[^]*exit 0$/);
    assert.equal(await ask(third, 'INCR', 'k'), 3);
  });

  test('a paused Redis logs in as a follower, and refuses the writes that have waited', async (context) => {
    const [redis, kvorum] = await startPair(context);
    await ask(redis, 'CONFIG', 'SET', 'replica-read-only', 'no');
    await follow(kvorum, redis);
    await ask(kvorum, 'ACL', 'SETUSER', 'mover', 'on', '>secret', '~*', '&*', '+@all');
    await ask(kvorum, 'ACL', 'SETUSER', 'default', '-psync');
    const counting = await keepCounting([redis], 'n');
    const login = ['--user', 'mover', '--pass', 'secret', '--source-user', '', '--source-pass', ''];
    assert.match(
      await cutover(redis, kvorum, ...login, '--close-with', 'pause', '--follow-back'),
      /writes wait[^]*exit 0$/,
    );
    await untilBlocked(redis, 0);
    const count = await counting.stop();
    assert.equal(await ask(kvorum, 'GET', 'n'), count);
    await ask(kvorum, 'SET', 'k', 1);
    await until('Redis has the write', async () => (await ask(redis, 'GET', 'k')) === '1');
    assert.equal(await ask(redis, 'GET', 'n'), count);
  });

  test('Redis follows back over TLS', async (context) => {
    const directory = scratch();
    const [cert, key, ca] = (['cert', 'key', 'ca'] as const).map((name) => {
      writeFileSync(join(directory, name), trusted[name]);
      return join(directory, name);
    }) as [string, string, string];
    const files = ['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', ca];
    const port = await freePort();
    const [redis, kvorum] = await Promise.all([
      owned(context, startSource({ flags: files })),
      owned(context, startKvorum({ flags: [...files, '--tls-port', String(port)] })),
    ]);
    await follow(kvorum, redis);
    const tls = ['--tls', '--cacert', ca, '--cert', cert, '--key', key, '--source-plain'];
    assert.match(await cutover(redis, { port }, ...tls, '--follow-back'), /now follows .*\nexit 0$/);
    await ask(kvorum, 'SET', 'k', 1);
    await until('Redis has the write', async () => (await ask(redis, 'GET', 'k')) === '1');
  });

  test('what Redis cannot hold needs consent, which excuses no other difference', async (context) => {
    const [redis, kvorum] = await startPair(context, ['--databases', '20']);
    await askAll(kvorum, [
      ['SET', 'plain', 1],
      ['JSON.SET', 'document', '$', '{}'],
      ['SELECT', 17],
      ['SET', 'beyond', 1],
    ]);
    await follow(redis, kvorum);
    assert.match(await kvorumTool('status', kvorum), /PROBLEM the follower \S+ cannot hold .*document[^]*exit 1$/);
    assert.match(
      await cutover(kvorum, redis),
      /cannot hold .*document.*\nGive --accept-left-out.*\nNothing was changed/,
    );

    await askAll(redis, [
      ['CONFIG', 'SET', 'replica-read-only', 'no'],
      ['SET', 'plain', 'changed'],
    ]);
    assert.match(
      await cutover(kvorum, redis, '--accept-left-out'),
      /"plain" .* differs[^]*takes writes again.\nexit 1$/,
    );
    assert.equal(await ask(kvorum, 'SET', 'plain', 2), 'OK');
    assert.match(
      await cutover(kvorum, redis, '--accept-left-out'),
      /"document" .* is missing[^]*"beyond" .* is missing[^]*exit 0$/,
    );
    assert.equal(await ask(redis, 'INCR', 'plain'), 3);
  });

  test('a follower that stalls, and Ctrl-C, reopen Kvorum', async (context) => {
    const [redis, kvorum] = await startPair(context);
    await ask(kvorum, 'MSET', ...Array.from({ length: 4_000 }, (_, i) => i));
    await follow(redis, kvorum);
    await ask(redis, 'CLIENT', 'PAUSE', 600_000, 'WRITE');
    await ask(kvorum, 'SET', 'k', 1);
    assert.match(await cutover(kvorum, redis, '--timeout', '1'), /has not caught up within 1 s[^]*exit 1$/);
    await ask(redis, 'CLIENT', 'UNPAUSE');

    // The comparison reads a key that differs several times, so the signal arrives before the program ends.
    await askAll(redis, [['CONFIG', 'SET', 'replica-read-only', 'no'], ['FLUSHALL']]);
    const run = startCutover(kvorum, redis);
    await run.untilPrinted('database 0:');
    const waiting = ask(kvorum, 'SET', 'k', 2);
    await untilBlocked(kvorum, 1);
    run.interrupt();
    assert.match(
      await run.ended,
      /interrupted\nThe target was not promoted, and the source takes writes again.\nexit 1$/,
    );
    assert.equal(await waiting, 'OK');
    assert.equal((await infoOf(redis))['role'], 'slave');
  });

  test('all shards are closed, and a Redis that an earlier cut-over has closed takes writes', async (context) => {
    const [redis, machine] = await Promise.all([
      owned(context, startSource({ flags: ['--min-replicas-to-write', '1000000'] })),
      owned(context, startMachine(2, { flags: ['--request-timeout', '30000'] })),
    ]);
    await until('the shards are ready', () => isSettled({ port: machine.port }, 2));
    await follow(redis, machine);
    const counting = await keepCounting([machine, machine, machine], 'n');
    assert.match(await cutover(machine, redis), /(?:is closed: writes wait.*\n.*){2}[^]*exit 0$/);
    const count = await counting.stop();
    assert.equal(await ask(redis, 'INCR', 'n'), Number(count) + 1);
  });
});
