/** What `kvorum cutover` does with a wrong pair of servers, and with a source that cannot follow afterwards. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { needs } from '../support/programs.ts';
import { startKvorum } from '../support/server-process.ts';
import { assertRefused, cutover } from './cutover-support.ts';
import { ask, assignSlots, follow, meet, owned, startClusterNode, startSource } from './replication-support.ts';

describe('kvorum cutover', { ...needs('redis-server'), concurrency: 2 }, () => {
  test('a Redis Cluster, and a Redis that may not be reconfigured, cannot follow back', async (context) => {
    const [master, redis, kvorum] = await Promise.all([
      owned(context, startClusterNode()),
      owned(context, startSource()),
      owned(context, startKvorum()),
    ]);
    await assignSlots([master]);
    await meet([master]);
    await follow(kvorum, master);
    assertRefused(await cutover(master, kvorum, '--follow-back'), /cannot follow the target: a Redis Cluster/);
    assert.equal(await ask(master, 'SET', 'k', 1), 'OK');

    await follow(kvorum, redis);
    await ask(kvorum, 'CONFIG', 'SET', 'preserve-downgrade', 'yes');
    assertRefused(await cutover(redis, kvorum, '--follow-back'), /cannot follow the target: preserve-downgrade/);
    await ask(redis, 'ACL', 'SETUSER', 'default', '-replicaof');
    await ask(kvorum, 'CONFIG', 'SET', 'preserve-downgrade', 'no');
    assertRefused(await cutover(redis, kvorum, '--follow-back'), /cannot follow the target: .*NOPERM.*replicaof/);
    await ask(redis, 'CONFIG', 'SET', 'masterauth', 'old');
    await ask(redis, 'ACL', 'SETUSER', 'default', '+replicaof', '-config|set');
    assertRefused(await cutover(redis, kvorum, '--follow-back'), /cannot follow the target: .*NOPERM.*config/);
    assert.equal(await ask(redis, 'SET', 'k', 1), 'OK');
  });

  test('a source that is not accepted as a follower keeps its data, and takes no writes', async (context) => {
    const [redis, kvorum] = await Promise.all([owned(context, startSource()), owned(context, startKvorum())]);
    await ask(redis, 'SET', 'k', 1);
    await follow(kvorum, redis);
    await ask(kvorum, 'ACL', 'SETUSER', 'default', '-psync', '-sync');
    const output = await cutover(redis, kvorum, '--follow-back');
    assert.match(output, /has not begun to copy.*\nThe cut-over is complete.* refuses writes.*\nexit 1$/);
    assert.equal(await ask(kvorum, 'INCR', 'k'), 2);
    assert.match(String(await ask(redis, 'INCR', 'k')), /^READONLY/);
    assert.equal(await ask(redis, 'GET', 'k'), '1');
  });

  test('the wrong order and a cycle are named', async (context) => {
    const [redis, kvorum] = await Promise.all([owned(context, startSource()), owned(context, startKvorum())]);
    assertRefused(await cutover(kvorum, redis), /follows no server/);
    await follow(kvorum, redis);
    assertRefused(await cutover(kvorum, redis), /SOURCE is the server that accepts the writes/);
    assert.equal(await ask(redis, 'REPLICAOF', '127.0.0.1', kvorum.port), 'OK');
    assertRefused(await cutover(kvorum, redis), /follow each other/);
    assertRefused(await cutover(redis, kvorum), /follow each other/);
  });
});
