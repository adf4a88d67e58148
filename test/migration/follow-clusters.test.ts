/** REPLICAOF where the source is a Redis Cluster, or where Kvorum is a cluster. */

import assert from 'node:assert/strict';
import { describe, test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { slotOf } from '../../src/schema/slot.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { runDifferential } from './differential/run.ts';
import {
  ask,
  askAll,
  assignSlots,
  follow,
  infoOf,
  meet,
  owned,
  restart,
  SlotMove,
  startClusterNode,
  startSource,
  untilCaughtUp,
  untilField,
} from './replication-support.ts';
import { long } from '../support/long-tests.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/SWAPDB is not allowed in cluster mode/);

/** The slot of the tag {b}, which the first of two masters has. The second one has that of {a}. */
const SLOT = slotOf(Buffer.from('b'), 0, 1);

type Servers = Record<'first' | 'second' | 'kvorum', ServerProcess>;

/** Two masters with the keys {b}1, {b}2, {b}3 and {a}1, and a node of Kvorum. */
async function startAll(context: TestContext, flags: readonly string[] = []): Promise<Servers> {
  const [first, second, kvorum] = await Promise.all([
    owned(context, startClusterNode(flags)),
    owned(context, startClusterNode(flags)),
    owned(context, startKvorum()),
  ]);
  await assignSlots([first, second]);
  await meet([first, second]);
  await ask(first, 'MSET', '{b}1', 1, '{b}2', 2, '{b}3', 3);
  await ask(second, 'SET', '{a}1', 1);
  return { first, second, kvorum };
}

describe('REPLICAOF and clusters', { ...needs('redis-server'), concurrency: 3 }, () => {
  test('keys survive a slot that is half moved, moved back, and moved to a new master', async (context) => {
    const { first, second, kvorum } = await startAll(context);
    const keys = ['{b}1', '{b}2', '{b}3', '{a}1'];
    await follow(kvorum, first);
    // It finds both streams waiting, with no order between them.
    kvorum.signal('SIGSTOP');
    await new SlotMove(SLOT, first, second).all([]);
    await ask(second, 'INCR', '{b}1');
    const back = new SlotMove(SLOT, second, first);
    await back.begin();
    await back.moveKeys(2);
    kvorum.signal('SIGCONT');
    await untilCaughtUp(kvorum, [first, second]);
    assert.deepEqual(await ask(kvorum, 'MGET', ...keys), ['2', '2', '3', '1']);
    await back.finish([]);

    const third = await owned(context, startClusterNode());
    await meet([first, second, third]);
    const onward = new SlotMove(SLOT, first, third);
    await onward.begin();
    await onward.moveKeys(1);
    await untilCaughtUp(kvorum, [first, second, third]);
    assert.deepEqual(await ask(kvorum, 'MGET', ...keys), ['2', '2', '3', '1']);
    await onward.finish([second]);

    await until('the writes of the new master are applied without reading the key', async () => {
      await askAll(third, [
        ['CONFIG', 'RESETSTAT'],
        ['INCR', '{b}2'],
      ]);
      await untilCaughtUp(kvorum, [first, second, third]);
      if ((await infoOf(third, 'commandstats'))['cmdstat_dump'] === undefined) return true;
      // Only a slot that has been quiet for a while settles.
      await sleep(2_500);
      return false;
    });
    assert.equal(await ask(kvorum, 'GET', '{b}2'), await ask(third, 'GET', '{b}2'));
  });

  test('FLUSHALL at one master deletes only its keys, and functions come from each', async (context) => {
    const { first, second, kvorum } = await startAll(context);
    await follow(kvorum, first);
    const code = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    for (const master of [first, second]) await ask(master, 'FUNCTION', 'LOAD', code);
    await ask(first, 'FLUSHALL');
    await untilCaughtUp(kvorum, [first, second]);
    assert.deepEqual(await ask(kvorum, 'KEYS', '*'), ['{a}1']);
    for (const master of [first, second]) await ask(master, 'FUNCTION', 'DELETE', 'lib');
    await untilCaughtUp(kvorum, [first, second]);
    assert.deepEqual(await ask(kvorum, 'FUNCTION', 'LIST'), []);
    await second.kill();
    await untilField(kvorum, 'master_link_status', /down/);
  });

  test('all masters are read in rounds, and a cluster that hides its masters is refused', async (context) => {
    const { first, second, kvorum } = await startAll(context, ['--rename-command', 'PSYNC', '']);
    for (const denied of ['-cluster', '-info']) {
      await ask(first, 'ACL', 'SETUSER', 'default', denied);
      const reply = await ask(kvorum, 'REPLICAOF', '127.0.0.1', first.port);
      assert.match(String(reply), /^ERR cannot determine which servers hold the data/);
    }
    await ask(first, 'ACL', 'SETUSER', 'default', '+@all');
    const move = new SlotMove(SLOT, first, second);
    await move.begin();
    await move.moveKeys(1);
    await ask(kvorum, 'REPLICAOF', '127.0.0.1', first.port);
    await untilField(kvorum, 'rounds', /^[2-9]/);
    assert.equal(await ask(kvorum, 'DBSIZE'), 4);
    assert.equal((await infoOf(kvorum))['sources'], '2');
  });

  test('every node of a cluster is a replica, until any of them is promoted', async (context) => {
    const [redis, cluster] = await Promise.all([owned(context, startSource()), startCluster({ nodes: 3 })]);
    context.after(() => cluster.stop());
    const flags = ['--cluster-enabled', 'yes'];
    const [follower, other] = [cluster.node(0), cluster.node(2)];
    assert.match(String(await ask(follower, 'REPLICAOF', '127.0.0.1', other.port)), /^ERR .* a member of its cluster/);
    const waiter = await RawClient.connect(other);
    const popped = waiter.call('BLPOP', 'jobs', 0);
    await until('it waits', async () => (await infoOf(other, 'clients'))['blocked_clients'] === '1');
    const keys = Array.from({ length: 20 }, (_, i) => `key${i}`);
    await askAll(redis, [['DEBUG', 'SET-ACTIVE-EXPIRE', 0], ...keys.map((key) => ['SET', key, 1, 'PX', 20])]);
    await follow(follower, redis);
    const unblocked = await popped;
    assert.match(unblocked instanceof RespError ? unblocked.message : '', /^UNBLOCKED/);
    await waiter.close();
    assert.equal((await infoOf(other))['following_node'], `127.0.0.1:${follower.port}`);
    assert.match(String(await ask(other, 'REPLICAOF', 'NO', 'ONE')), /^ERR the cluster follows its source through/);

    const restarted = await restart(context, cluster.node(1), flags);
    assert.match(String(await ask(restarted, 'SET', 'mine', 1)), /^READONLY/);
    await untilCaughtUp(follower, [redis]);
    await cluster.settle(3);
    assert.deepEqual(
      await askAll(other, [
        ['GET', 'key0'],
        ['EXISTS', ...keys],
      ]),
      [null, 0],
    );
    assert.equal((await infoOf(other, 'stats'))['expired_keys'], '0');
    const stored = async (): Promise<string> => (await infoOf(other, 'keyspace'))['db0'] ?? '';
    await until('the node stores all keys', async () => (await stored()).startsWith('keys=20,'));

    await ask(redis, 'SWAPDB', 0, 1);
    await untilField(follower, 'master_link_error', /SWAPDB/);

    // The follower is lost, and comes back after the promotion: it must not copy the source again.
    const back = await restart(context, follower, flags, async () => {
      await until('another node is promoted', async () => (await ask(other, 'REPLICAOF', 'NO', 'ONE')) === 'OK');
      assert.equal(await ask(restarted, 'SET', 'mine', 1), 'OK');
      assert.match(String(await ask(other, 'REPLICAOF', '127.0.0.1', redis.port)), /^ERR REPLICAOF needs every member/);
    });
    await untilField(back, 'role', /master/);
    await until('the keys expire', async () => (await stored()).startsWith('keys=1,'));
    assert.equal(await ask(back, 'GET', 'mine'), '1');
  });

  test('random commands, seed 2: three nodes hold what the replicas of a resharding cluster hold', long(), () =>
    runDifferential({
      program: 'redis-server',
      shape: 'cluster',
      nodes: 3,
      seed: 2,
      phases: ['pause'],
      commands: 600,
    }),
  );
});
