/** The only replica of a key runs commands on its store. `npm run suite -- sim --one-copy` does the same under faults. */

import assert from 'node:assert/strict';
import { rowNameOf } from '../../../src/keyspace/rows/row-namer.ts';
import { wholeLength } from '../../../src/keyspace/state/row-delta.ts';
import { must } from '../../../src/util/assert.ts';
import { KEYS, machineOf, TRANSFER } from './centres.ts';
import { clusterOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

async function stageFor(seed: number, key: string): Promise<{ stage: Stage; replica: number; other: number }> {
  const stage = await Stage.open({ seed, nodes: 2, replicas: 1, requestTimeoutMs: 5_000 });
  const [replica = 0] = stage.replicasOf(key);
  return { stage, replica, other: 1 - replica };
}

scenario(
  'the only replica makes no proposal, and its writes take turns with those of the usual route',
  async (seed) => {
    const { stage, replica, other } = await stageFor(seed, 'k');
    const proposals = async (): Promise<string | undefined> =>
      /\nchanges:(\d+)/.exec((await stage.ask(replica, 'INFO', 'coordination')) ?? '')?.[1];
    assert.equal(await stage.ask(other, 'SET', 'k', '0'), '+OK');
    await stage.ask(replica, 'GET', 'k');
    const before = await proposals();
    assert.equal(await stage.ask(replica, 'INCR', 'k'), ':1');
    assert.ok(before !== undefined && before === (await proposals()));
    for (let count = 2; count < 8; count++)
      assert.equal(await stage.ask(count % 2 === 0 ? other : replica, 'INCR', 'k'), `:${count}`);
    assert.equal(await stage.ask(other, 'FLUSHALL'), '+OK');
    assert.equal(await stage.ask(replica, 'INCR', 'k'), ':1');
    assert.equal(await stage.ask(other, 'GET', 'k'), '$1');

    const popped = stage.begin(other, 'BLPOP', '{k}list', '0');
    await stage.loop.advance(100);
    assert.equal(await stage.ask(replica, 'RPUSH', '{k}list', 'x'), ':1');
    await stage.loop.advance(500);
    assert.equal(await stage.ask(replica, 'LLEN', '{k}list'), ':0');
    assert.equal(await popped, '[${k}list $x]');
  },
);

scenario('no increment at the only replica is lost beside transactions across nodes', async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const far = Array.from({ length: 64 }, (_, i) => `far${i}`).find((key) => stage.replicasOf(key)[0] === other) ?? '';
  for (const index of [replica, other]) await stage.ask(index, 'CONFIG', 'SET', 'cluster-leases', 'no');
  // A slow link keeps the key locked for long enough that the increments meet the lock.
  stage.network.lag(machineName(other), machineName(replica), 10_000);
  const replies: Promise<string | undefined>[] = [];
  for (let round = 0; round < 40; round++) {
    replies.push(stage.begin(other, 'EVAL', TRANSFER, '2', far, 'k'), stage.begin(replica, 'INCR', 'k'));
    await stage.loop.advance(7);
  }
  await stage.loop.advance(5_000);
  assert.equal(new Set((await Promise.all(replies)).filter((reply) => reply?.startsWith(':'))).size, 80);
  assert.equal(await stage.ask(replica, 'GET', 'k'), '$80');
});

scenario('a power failure right after a move of single copies loses no old key', async (seed) => {
  const stage = await Stage.open({ seed, nodes: 2, later: 1, replicas: 1, appendfsync: 'everysec' });
  await stage.askAll(
    0,
    KEYS.map((key) => ['SET', key, key]),
  );
  await stage.loop.advance(3_000);
  machineOf(stage, 2).start();
  const hasMoved = (): boolean => KEYS.some((key) => stage.replicasOf(key)[0] === 2) && stage.movingSlots(0) === 0;
  await stage.until(hasMoved, 'keys have moved');
  for (const machine of stage.machines) machine.end('power cut');
  for (const machine of stage.machines) machine.start();
  await stage.settled([0, 1, 2], 3);
  await stage.loop.advance(3_000);
  for (const key of KEYS) assert.equal(await stage.ask(0, 'GET', key), `$${key}`);
});

async function counter(stage: Stage, index: number, name: string): Promise<number> {
  const info = (await stage.ask(index, 'INFO', 'coordination')) ?? '';
  return Number(must(new RegExp(`\\n${name}:(\\d+)`).exec(info), `INFO has ${name}`)[1]);
}

/** Returns the reply, and fails if the node has made a proposal or a transaction for it. */
async function askAlone(stage: Stage, index: number, ...commands: string[][]): Promise<string | undefined> {
  const shared = async (): Promise<number[]> => [
    await counter(stage, index, 'changes'),
    await counter(stage, index, 'transactions'),
  ];
  const before = await shared();
  const reply = await stage.askAll(index, commands);
  assert.deepEqual(await shared(), before, `${commands.join(' ').slice(0, 100)} has taken its usual route`);
  return reply;
}

function keyAt(stage: Stage, index: number): string {
  const keys = Array.from({ length: 64 }, (_, i) => `far${i}`);
  return must(
    keys.find((key) => stage.replicasOf(key)[0] === index),
    'each node has a key',
  );
}

scenario('transactions, scripts, functions and pops need no proposal, also with events and policies', async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const near = keyAt(stage, replica);
  const library = "#!lua name=l\nredis.register_function('bump', function(k) return redis.call('incr', k[1]) end)";
  assert.equal(await stage.ask(replica, 'FUNCTION', 'LOAD', library), '$l');
  assert.equal(await stage.ask(replica, 'CONFIG', 'SET', 'notify-keyspace-events', 'KEA'), '+OK');
  assert.equal(await stage.ask(other, 'KV.POLICY', 'SET', '{k}cache:', 'TTL', '600000'), '+OK');
  assert.equal(await stage.ask(replica, 'FCALL', 'bump', '1', '{k}n'), ':1');
  const ask = (...commands: string[][]): Promise<string | undefined> => askAlone(stage, replica, ...commands);
  assert.equal(await ask(['FCALL', 'bump', '1', '{k}n']), ':2');
  assert.equal(await ask(['WATCH', '{k}n'], ['MULTI'], ['INCR', '{k}n'], ['SET', near, 'v'], ['EXEC']), '[:3 +OK]');
  assert.equal(await ask(['EVAL', "return redis.call('rpush', ARGV[1] .. 'list', 'a', 'b')", '0', '{k}']), ':2');
  assert.equal(await ask(['BLMOVE', '{k}list', '{k}work', 'LEFT', 'LEFT', '0']), '$a');
  assert.equal(await ask(['SET', '{k}cache:1', 'v'], ['TTL', '{k}cache:1']), ':600');
  assert.equal(await stage.ask(other, 'MGET', '{k}n', near), '[$3 $v]');
});

scenario('a key with siblings takes its usual route, and leaves nothing behind for the next command', async (seed) => {
  const { stage, replica } = await stageFor(seed, 'k');
  assert.equal(await stage.ask(replica, 'KV.POLICY', 'SET', '{k}cart', 'CONFLICT', 'siblings'), '+OK');
  assert.equal(await stage.ask(replica, 'SET', '{k}cart', 'v'), '+OK');
  assert.equal(await stage.ask(replica, 'GET', '{k}cart'), '$v');
  assert.equal(await askAlone(stage, replica, ['GET', 'k']), 'nil');
  assert.equal(await counter(stage, replica, 'sole_replica_writes'), 0);
});

scenario('a script or EXEC that comes to a key of another node takes effect once', async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const far = keyAt(stage, other);
  const script = "redis.call('incr', KEYS[1]) redis.call('publish', 'c', 'm') return redis.call('incr', ARGV[1])";
  const queued = [['MULTI'], ['INCR', 'k'], ['PUBLISH', 'c', 'm'], ['EVAL', script, '1', 'k', far], ['EXEC']];
  assert.equal(await stage.ask(replica, 'EVAL', script, '1', 'k', far), ':1');
  assert.equal(await stage.askAll(replica, queued), '[:2 :0 :2]');
  assert.equal(await stage.ask(replica, 'EVAL', "return redis.call('dbsize')", '1', 'k'), ':2');
  assert.equal(await stage.ask(other, 'MGET', 'k', far), '[$3 $2]');
});

scenario('WATCH sees the same on both routes after a flush', async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const far = keyAt(stage, other);
  assert.equal(await stage.askAll(other, [['SET', 'k', '1'], ['FLUSHALL']]), '+OK');
  for (const key of ['k', '{k}never']) {
    assert.equal(await stage.askAll(replica, [['WATCH', key], ['MULTI'], ['SET', far, '1'], ['EXEC']]), '[+OK]');
    assert.equal(await stage.askAll(replica, [['WATCH', key, far], ['MULTI'], ['GET', key], ['EXEC']]), '[nil]');
  }
  const changed = [['WATCH', 'k'], ['SET', 'k', '2'], ['FLUSHALL'], ['MULTI'], ['SET', 'k', '3'], ['EXEC']];
  assert.equal(await stage.askAll(replica, changed), 'nil');
});

scenario('a large collection keeps its exact size, whichever route writes it', async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const { replica: stored } = must(clusterOf(must(machineOf(stage, replica).node, 'it serves')), 'it is a member');
  const row = rowNameOf(0, Buffer.from('k'), 0, 1);
  const values = Array.from({ length: 300 }, (_, i) => `${i}`.padEnd(20 + (i % 7), 'v'));
  const writes = [
    ['RPUSH', 'k', ...values],
    ['LPOP', 'k', '7'],
    ['LSET', 'k', '100', 'short'],
    ['LTRIM', 'k', '20', '-30'],
    ['LREM', 'k', '1', values[150] as string],
    ['LINSERT', 'k', 'BEFORE', 'short', 'new'],
  ];
  for (const write of writes) {
    await askAlone(stage, replica, write);
    const state = must(stored.held(row)?.value, 'the list is in memory');
    assert.equal(wholeLength(state), stored.whole(row, state).length, write[0]);
    assert.match((await stage.ask(other, 'LPUSH', 'k', 'far')) ?? '', /^:\d+$/);
  }
});

scenario("a sole replica's own clients neither start a lease nor keep one", async (seed) => {
  const { stage, replica, other } = await stageFor(seed, 'k');
  const transact = async (index: number, times: number, pauseMs: number): Promise<void> => {
    for (let i = 0; i < times; i++) {
      assert.equal(await stage.ask(index, 'MSET', '{k}a', '1', '{k}b', 'v'.repeat(i % 2 === 0 ? 1 : 70_000)), '+OK');
      await stage.loop.advance(pauseMs);
    }
  };
  await transact(replica, 20, 10);
  assert.equal(stage.openJournals(replica), 0);
  await transact(other, 20, 10);
  assert.equal(stage.openJournals(replica), 1);
  await transact(replica, 20, 400);
  assert.equal(stage.openJournals(replica), 0);
});
