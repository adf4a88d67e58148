/** `kvorum cutover` loses no acknowledged write, and leaves exactly one side open to writes. */

import assert from 'node:assert/strict';
import { describe, test, type TestContext } from 'node:test';
import { isSettled } from '../support/cluster-process.ts';
import { startMachine } from '../support/machine-process.ts';
import { needs } from '../support/programs.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { countUntilRefused, cutover, startCutover } from './cutover-support.ts';
import {
  ask,
  askAll,
  assignSlots,
  follow,
  infoOf,
  meet,
  owned,
  startClusterNode,
  startSource,
} from './replication-support.ts';

async function startPair(context: TestContext): Promise<[source: ServerProcess, target: ServerProcess]> {
  return await Promise.all([owned(context, startSource()), owned(context, startKvorum())]);
}

describe('kvorum cutover', { ...needs('redis-server'), concurrency: 2 }, () => {
  test('all masters of a cluster stay closed until they are reopened, and no write is lost', async (context) => {
    const [first, second, target] = await Promise.all([
      owned(context, startClusterNode()),
      owned(context, startClusterNode()),
      owned(context, startKvorum()),
    ]);
    await assignSlots([first, second]);
    await meet([first, second]);
    await follow(target, first);
    await ask(first, 'CONFIG', 'SET', 'min-replicas-to-write', 1);
    await until('the first master takes writes', async () => (await ask(first, 'SET', 'b', 0)) === 'OK');
    const counting = Promise.all([countUntilRefused(first, 'b'), countUntilRefused(second, 'a')]);
    counting.catch(() => undefined);
    assert.match(await cutover(second, target), /2 keys compared, 0 differ\n[^]*--reopen \S+\nexit 0$/);
    assert.deepEqual(await ask(target, 'MGET', 'b', 'a'), await counting);
    assert.equal(await ask(target, 'SET', 'new', 1), 'OK');
    assert.match(String(await ask(second, 'INCR', 'a')), /^NOREPLICAS/);

    assert.match(await cutover('--reopen', first), /exit 0$/);
    assert.equal(await ask(second, 'SET', 'a', 1), 'OK');
    assert.deepEqual(await ask(first, 'CONFIG', 'GET', 'min-replicas-to-write'), ['min-replicas-to-write', '1']);
  });

  test('a wrong pair changes nothing, and a difference reopens the source', async (context) => {
    const [[source, target], replica] = await Promise.all([startPair(context), owned(context, startSource())]);
    assert.match(await cutover(source, target), /follows no server.*\nNothing was changed.\nexit 1$/);
    await follow(target, replica);
    assert.match(await cutover(source, target), /follows \S+, and not .*\nNothing was changed.\nexit 1$/);
    await follow(replica, source);
    assert.match(await cutover(replica, target), /is a replica: specify its master/);

    // The script keeps its write from the replicas.
    await follow(target, source);
    await ask(source, 'EVAL', "redis.set_repl(redis.REPL_NONE) redis.call('set', 'lost', 1)", 0);
    const output = await cutover(source, target);
    assert.match(
      output,
      /"lost" of database 0 is missing[^]*not promoted, and the source takes writes again.\nexit 1$/,
    );
    assert.equal(await ask(source, 'DEL', 'lost'), 1);
    assert.equal((await infoOf(target))['role'], 'slave');

    await follow(target, replica);
    // Redis replicates neither the cached count nor the statistics of the group.
    await askAll(source, [
      ['PFADD', 'sketch', 'a'],
      ['PFCOUNT', 'sketch'],
      ['XADD', 'stream', '1-0', 'n', 1],
      ['XADD', 'stream', '2-0', 'n', 2],
      ['XGROUP', 'CREATE', 'stream', 'g', 0],
      ['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 1, 'STREAMS', 'stream', '>'],
      ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', 0],
      ['XREADGROUP', 'GROUP', 'g', 'idle', 'STREAMS', 'stream', 0],
    ]);
    assert.match(
      await cutover(source, target),
      /2 keys compared, 0 differ[^]*exit 0$/,
      'the target may follow a replica of the source',
    );
  });

  test('a source that refuses CONFIG and PSYNC is paused, after two more rounds', async (context) => {
    const [source, target] = await startPair(context);
    await askAll(source, [
      ['SET', 'k', 1],
      ['ACL', 'SETUSER', 'default', '-config', '-psync', '-sync'],
    ]);
    await follow(target, source);
    await ask(source, 'SET', 'k', 2);
    assert.match(await cutover(source, target, '--close-with', 'min-replicas'), /cannot be closed[^]*exit 1$/);
    assert.match(await cutover(source, target, '--no-compare'), /writes wait[^]*exit 0$/);
    assert.equal(await ask(target, 'GET', 'k'), '2');
    const waiting = ask(source, 'SET', 'k', 3);
    await until('the write waits', async () => (await infoOf(source, 'clients'))['blocked_clients'] === '1');
    assert.match(await cutover('--reopen', source), /exit 0$/);
    assert.equal(await waiting, 'OK');
  });

  test('Ctrl-C reopens the source', async (context) => {
    const [source, target] = await startPair(context);
    // The comparison reads a key that differs several times, so the signal arrives before the program ends.
    await follow(target, source);
    await ask(source, 'EVAL', "redis.set_repl(redis.REPL_NONE) for i = 1, 50000 do redis.call('set', i, 1) end", 0);
    const run = startCutover(source, target);
    await run.untilPrinted('database 0:');
    assert.match(String(await ask(source, 'SET', 'k', 1)), /^NOREPLICAS/);
    run.interrupt();
    assert.match(
      await run.ended,
      /interrupted\nThe target was not promoted, and the source takes writes again.\nexit 1$/,
    );
    assert.equal(await ask(source, 'SET', 'k', 1), 'OK');
  });

  test('the client port of a machine with shards stands for the shard that follows', async (context) => {
    const flags = ['--request-timeout', '30000'];
    const [source, target] = await Promise.all([
      owned(context, startSource()),
      owned(context, startMachine(2, { flags })),
    ]);
    await until('the shards are ready', () => isSettled({ port: target.port }, 2));
    await ask(source, 'SET', 'a', 1);
    // Connections take turns among the shards, and the last one of `follow` has reached the follower.
    await follow(target, source);
    assert.match(await cutover(source, target), /is promoted.*exit 0$/s);
    assert.equal(await ask(target, 'INCR', 'a'), 2);
  });
});
