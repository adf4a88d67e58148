/** `kvorum cutover` promotes no target that has dropped data, or that would drop or refuse some afterwards. */

import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { needs } from '../support/programs.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { assertRefused, cutover, kvorumTool, ownedCluster, startCutover } from './cutover-support.ts';
import { assertSame, breakConnection, lines, many, startFollower, statOf, untilConfirmed } from './psync/support.ts';
import { ask, type At, follow, infoOf, owned, startSource } from './replication-support.ts';

const KEYS = 4_000;

async function fill(server: At): Promise<void> {
  await ask(server, 'EVAL', `for i = 1, ${KEYS} do redis.call('set', 'key:' .. i, string.rep('x', 1000)) end`, 0);
}

describe('kvorum cutover', { ...needs('redis-server'), concurrency: 2 }, () => {
  test('refuses a Redis that would evict or refuse writes, or has evicted', async (context) => {
    const kvorum = await owned(context, startKvorum());
    await fill(kvorum);
    const redis = await owned(context, startFollower(kvorum, undefined, { flags: ['--maxmemory', '3mb'] }));
    await untilConfirmed(kvorum, redis);
    const refusedAfter = async (settings: string, reason: RegExp): Promise<void> => {
      assert.deepEqual(await lines(redis, `CONFIG SET ${settings}`), ['OK']);
      assertRefused(await cutover(kvorum, redis, '--no-compare'), reason);
    };
    await refusedAfter('maxmemory-policy noeviction', /maxmemory of 3.0 MiB, so it would refuse writes with OOM/);
    await refusedAfter('maxmemory-policy allkeys-lru', /maxmemory of 3.0 MiB, so it would evict keys/);
    await refusedAfter('maxmemory 1gb min-replicas-to-write 1', /NOREPLICAS: give it 1 replica/);
    // A folder in place of the file makes the save fail.
    mkdirSync(join(redis.directory, 'blocked.rdb'));
    await redis.kill();
    const flags = ['--dbfilename', 'other.rdb', '--enable-protected-configs', 'yes', '--save', '3600 1'];
    const second = await owned(context, startFollower(kvorum, undefined, { directory: redis.directory, flags }));
    await untilConfirmed(kvorum, second);
    await lines(second, 'CONFIG SET dbfilename blocked.rdb', 'BGSAVE');
    await until('it has failed', async () => (await infoOf(second, 'persistence'))['rdb_last_bgsave_status'] === 'err');
    assertRefused(await cutover(kvorum, second), /would refuse writes with MISCONF/);

    await lines(second, 'CONFIG SET stop-writes-on-bgsave-error no replica-ignore-maxmemory no');
    await lines(second, 'CONFIG SET maxmemory-policy allkeys-lru maxmemory 3mb');
    await until('it has evicted', async () => (await statOf(second, 'evicted_keys')) > 0);
    await lines(second, 'CONFIG SET maxmemory 1gb');
    assertRefused(await cutover(kvorum, second, '--no-compare'), /has evicted [\d,]+ keys/);

    await lines(second, 'CONFIG SET dbfilename other.rdb', 'REPLICAOF NO ONE', 'CONFIG RESETSTAT');
    await follow(second, kvorum);
    assert.match(await cutover(kvorum, second), /0 differ\n[^]*exit 0$/);
    assert.deepEqual(await lines(second, 'SET k 1', 'DBSIZE'), ['OK', KEYS + 1]);
  });

  test('checks the target again just before the promotion', async (context) => {
    const kvorum = await owned(context, startKvorum());
    // Comparing so many keys leaves time to lower the limit.
    await ask(kvorum, 'MSET', ...Array.from({ length: 40_000 }, (_, i) => i));
    const redis = await owned(context, startFollower(kvorum));
    await untilConfirmed(kvorum, redis);
    const run = startCutover(kvorum, redis);
    await run.untilPrinted('is closed');
    await ask(redis, 'CONFIG', 'SET', 'maxmemory', '1mb');
    assert.match(await run.ended, /too much for its maxmemory.*\nThe target was not promoted, and the source takes/);
  });

  test('refuses a Kvorum with any member that would evict or refuse writes', async (context) => {
    const [redis, cluster] = await Promise.all([
      owned(context, startSource()),
      ownedCluster(context, { nodes: 2, flags: ['--eviction', 'yes', '--maxmemory-policy', 'allkeys-lru'] }),
    ]);
    const [target, other] = [cluster.node(0), cluster.node(1)];
    await fill(redis);
    await follow(target, redis);
    await until('it has all keys', async () => Number((await infoOf(other, 'memory'))['used_memory']) > KEYS * 1000);
    for (const node of [target, other]) {
      await ask(node, 'CONFIG', 'SET', 'maxmemory', '3mb');
      assertRefused(await cutover(redis, target), new RegExp(`${node.address} holds .* would evict keys`));
      await ask(node, 'CONFIG', 'SET', 'maxmemory', '1gb');
    }
    await ask(other, 'CLIENT', 'PAUSE', 86_400_000, 'WRITE');
    assertRefused(await cutover(redis, target), new RegExp(`writes would wait at ${other.address}`));
    // Without eviction, the limit has no effect.
    await lines(other, 'CLIENT UNPAUSE', 'CONFIG SET eviction no maxmemory 1mb');
    assert.match(await cutover(redis, target), /exit 0$/);
    assert.equal(await ask(other, 'DBSIZE'), KEYS);
  });

  test('refuses a follower that lacks a command which it was sent, until it has a new copy', async (context) => {
    const kvorum = await owned(context, startKvorum());
    const flags = ['RESTORE', 'SREM', 'FLUSHALL'].flatMap((name) => ['--rename-command', name, '']);
    await lines(kvorum, `SADD set ${many(500, (i) => `member${i}`)}`);
    const redis = await owned(context, startFollower(kvorum, undefined, { flags }));
    await untilConfirmed(kvorum, redis);
    await ask(kvorum, 'SET', 'plain', 1);
    await assertSame(kvorum, redis);
    assert.match(kvorum.output, /"commands":"FLUSHALL RESTORE SREM".*a follower lacks commands/);
    assert.match(await kvorumTool('status', kvorum), /nothing left out[^]*exit 0$/);

    await lines(kvorum, 'HSET small field value');
    await untilConfirmed(kvorum, redis);
    await lines(kvorum, 'SREM set member1');
    await untilConfirmed(kvorum, redis);
    await breakConnection(redis);
    await until('it has resumed', async () => (await statOf(kvorum, 'sync_partial_ok')) === 1);
    await untilConfirmed(kvorum, redis);
    const report = /the follower \S+ misses writes, because it rejects RESTORE, SREM/;
    assert.match(await kvorumTool('status', kvorum), new RegExp(`PROBLEM ${report.source}[^]*exit 1$`));
    assertRefused(await cutover(kvorum, redis, '--no-compare', '--accept-left-out'), report);

    // With its RDB file it asks to resume.
    await ask(redis, 'SAVE');
    await redis.kill();
    const mended = await owned(context, startFollower(kvorum, undefined, { directory: redis.directory }));
    await assertSame(kvorum, mended);
    assert.match(await cutover(kvorum, mended), /exit 0$/);
  });

  test('refuses a follower that has rejected a command, although Kvorum cannot ask it', async (context) => {
    const kvorum = await owned(context, startKvorum());
    const flags = ['--rename-command', 'RESTORE', '', '--replica-announce-port', String(kvorum.port)];
    const redis = await owned(context, startFollower(kvorum, undefined, { flags }));
    // It has announced the port of Kvorum as its own.
    await untilConfirmed(kvorum, { port: kvorum.port });
    await ask(kvorum, 'HSET', 'small', 'field', 'value');
    assertRefused(await cutover(kvorum, redis, '--no-compare'), /has rejected 1 command of its source/);
  });
});
