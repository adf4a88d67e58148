/** A Kvorum that `kvorum cutover` has closed acknowledges no write, however it is stopped or restarted. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { isSettled } from '../support/cluster-process.ts';
import { expectLogErrorDuring } from '../support/log-errors.ts';
import { shardProcesses, startMachine } from '../support/machine-process.ts';
import { needs } from '../support/programs.ts';
import type { Word } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { cutover, ownedCluster, untilBlocked } from './cutover-support.ts';
import {
  ask,
  askAll,
  type At,
  follow,
  infoOf,
  owned,
  restart,
  startSource,
  untilCaughtUp,
} from './replication-support.ts';

const WRITES: readonly (readonly Word[][])[] = [
  [['SET', 'late', 1]],
  [['EVAL', "return redis.call('set', KEYS[1], 1)", 1, 'late']],
  [['MULTI'], ['SET', 'late', 1], ['EXEC']],
  [['BLPOP', 'jobs', 0]],
];

const DISCONNECTED = WRITES.map(() => 'disconnected');

async function switchBack(kvorum: At, redis: At): Promise<void> {
  await ask(kvorum, 'RPUSH', 'jobs', 'job');
  await follow(redis, kvorum);
  assert.match(await cutover(kvorum, redis), /stays closed to writes until you reopen it[^]*exit 0$/);
}

/** Lets each kind of write wait at the server, and returns what becomes of them when `end` is called. */
async function outcomesOf(server: At, end: () => unknown): Promise<unknown[]> {
  const outcomes = Promise.all(WRITES.map((commands) => askAll(server, commands).catch(() => 'disconnected')));
  await untilBlocked(server, WRITES.length);
  await end();
  return outcomes;
}

async function assertUnchanged(server: At): Promise<void> {
  assert.equal(await ask(server, 'GET', 'late'), null);
  assert.equal(await ask(server, 'LLEN', 'jobs'), 1);
}

describe('a closed Kvorum', { ...needs('redis-server'), concurrency: 2 }, () => {
  test('drops the waiting writes at every kind of stop, and is closed again after it', async (context) => {
    const flags = ['--shutdown-delay', '200'];
    const redis = await owned(context, startSource());
    let kvorum = await owned(context, startKvorum({ flags }));
    await switchBack(kvorum, redis);
    // Another pause does not shorten that of the cut-over.
    await ask(kvorum, 'CLIENT', 'PAUSE', 1, 'ALL');
    const stops: Record<string, (server: ServerProcess) => unknown> = {
      SIGTERM: (server) => server.signal('SIGTERM'),
      SIGINT: (server) => server.signal('SIGINT'),
      SHUTDOWN: (server) => ask(server, 'SHUTDOWN').catch(() => undefined),
      'SHUTDOWN NOW': (server) => ask(server, 'SHUTDOWN', 'NOW').catch(() => undefined),
      SIGKILL: (server) => server.kill(),
    };
    for (const [name, stop] of Object.entries(stops)) {
      const running = kvorum;
      assert.deepEqual(await outcomesOf(running, () => stop(running)), DISCONNECTED, name);
      assert.equal((await running.exited).code, name === 'SIGKILL' ? null : 0, name);
      kvorum = await restart(context, running, flags);
      assert.match(kvorum.output, /a cut-over has closed this node/);
      await assertUnchanged(kvorum);
    }

    assert.match(await cutover('--reopen', kvorum), /is open to writes\nexit 0$/);
    await kvorum.kill();
    assert.equal(await ask(await restart(context, kvorum), 'SET', 'k', 1), 'OK');
  });

  test('follows Redis again after REPLICAOF, and takes writes after its promotion', async (context) => {
    const [redis, closed] = await Promise.all([owned(context, startSource()), owned(context, startKvorum())]);
    await switchBack(closed, redis);
    await ask(redis, 'SET', 'k', 1);
    const kvorum = await restart(context, closed);
    const waiting = ask(kvorum, 'SET', 'late', 1);
    await untilBlocked(kvorum, 1);
    await follow(kvorum, redis);
    assert.match(String(await waiting), /^READONLY/);
    await untilCaughtUp(kvorum, [redis]);
    assert.match(await cutover(redis, kvorum), /exit 0$/);
    assert.equal(await ask(await restart(context, kvorum), 'INCR', 'k'), 2);
  });

  test('stays closed while the members of its cluster restart one by one', async (context) => {
    const [redis, cluster] = await Promise.all([owned(context, startSource()), ownedCluster(context, { nodes: 3 })]);
    await switchBack(cluster.node(0), redis);
    for (const i of [0, 1, 2]) {
      const node = cluster.node(i);
      assert.deepEqual(await outcomesOf(node, () => cluster.restart(i)), DISCONNECTED);
      assert.equal((await node.exited).code, 0);
      await cluster.settleAll();
      assert.equal((await infoOf(node, 'clients'))['paused_actions'], 'write');
      await assertUnchanged(node);
    }
    assert.match(await cutover('--reopen', cluster.node(1)), /exit 0$/);
    for (const node of cluster.nodes) assert.equal(await ask(node, 'SET', 'k', 1), 'OK');
  });

  test('stays closed when its supervisor restarts the shards, and when it stops them', async (context) => {
    expectLogErrorDuring(context, /SIGKILL.*a shard has ended/);
    const [redis, machine] = await Promise.all([owned(context, startSource()), owned(context, startMachine(2))]);
    await until('the shards are ready', () => isSettled(machine, 2));
    await switchBack(machine, redis);
    for (const [index, pid] of shardProcesses(machine)) {
      process.kill(pid, 'SIGKILL');
      await until('the shard is restarted', () => (shardProcesses(machine).get(index) ?? pid) !== pid);
      await until('it has its keys', async () => /^\d+$/.test(String(await ask(machine, 'DBSIZE').catch(() => ''))));
      await until('the shards are ready', () => isSettled(machine, 2));
    }
    assert.deepEqual(await outcomesOf(machine, () => machine.signal('SIGTERM')), DISCONNECTED);
    assert.equal((await machine.exited).code, 0);
  });
});

test('a stop also drops the writes that wait for an ordinary CLIENT PAUSE, which a restart ends', async (context) => {
  const kvorum = await owned(context, startKvorum());
  await ask(kvorum, 'RPUSH', 'jobs', 'job');
  await ask(kvorum, 'CLIENT', 'PAUSE', 600_000, 'WRITE');
  assert.deepEqual(await outcomesOf(kvorum, () => kvorum.signal('SIGTERM')), DISCONNECTED);
  await kvorum.exited;
  const restarted = await restart(context, kvorum);
  await assertUnchanged(restarted);
  assert.equal(await ask(restarted, 'SET', 'k', 1), 'OK');
});
