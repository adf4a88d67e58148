/** Relayed commands beside access rules, other callers, a cold cache, the ends of a key and a full disk. */

import assert from 'node:assert/strict';
import { times } from '../../bench/patterns/pattern.ts';
import { LeaseLoad } from './lease-load.ts';
import { repliesTo } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { must } from '../../../src/util/assert.ts';

const HOLDER = 1;

/** Sends the commands to a node that relays, and checks that the lease has outlasted them. */
async function relayed(load: LeaseLoad, ...commands: (string | string[])[]): Promise<string[]> {
  const words = commands.map((each) => (typeof each === 'string' ? each.split(' ') : each));
  const replies = await repliesTo(load.stage, 0, words);
  assert.equal(await load.info(HOLDER, 'journals'), 1);
  return replies;
}

scenario('access rules hold for commands, MULTI, scripts and functions under a lease', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await stage.ask(0, 'ACL', 'SETUSER', 'app', 'on', 'nopass', '+@all', '~own*', '%R~a', '%W~b');
  const library = `#!lua name=l\nredis.register_function('f', function(_, a) return redis.call('INCR', a[1]) end)`;
  await stage.ask(0, 'FUNCTION', 'LOAD', library);
  await load.lease(HOLDER);
  const script = (key: string): string[] => ['EVAL', `return redis.call('INCR', ARGV[1])`, '1', 'own', key];
  const allowed = ['INCR own', script('own'), 'FCALL f 1 own own', 'KV.WITH all INCR own', 'SET b 7', 'GET a'];
  assert.deepEqual(await relayed(load, 'AUTH app x', ...allowed), ['+OK', ':1', ':2', ':3', ':4', '+OK', '$3']);
  const denied = [
    'INCR a',
    'GETSET b 0',
    script('a'),
    'FCALL f 1 own a',
    'BLPOP hot 0',
    'SORT own-list GET * STORE own',
  ];
  for (const command of denied) {
    assert.match((await relayed(load, 'AUTH app x', 'INCR own', command)).at(-1) ?? '', /^-/, String(command));
    assert.match((await relayed(load, 'AUTH app x', 'MULTI', command, 'EXEC')).at(-1) ?? '', /^\[?-/, String(command));
  }
  assert.deepEqual(await relayed(load, 'MGET a b'), ['[$3 $7]']);
});

scenario('a leaseholder that has just started reads the keys of a pipeline from its disk', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const keys = times(60, (i) => `key${i}`);
  for (const [i, key] of keys.entries()) await stage.ask(0, 'SET', key, String(i));
  await stage.ask(HOLDER, 'SAVE');
  stage.machines[HOLDER]?.end('killed');
  stage.machines[HOLDER]?.start();
  await stage.loop.advance(8_000);
  await load.lease(HOLDER);
  assert.deepEqual(await relayed(load, 'LMOVE cold hot LEFT LEFT', ...keys.map((key) => `INCR ${key}`)), [
    '$element 0',
    ...keys.map((_, i) => `:${i + 1}`),
  ]);
  await load.finish();
});

scenario('large keys are copied, renamed, deleted, flushed and made anew under a lease', async (seed) => {
  const load = await LeaseLoad.open(seed);
  await load.lease(HOLDER);
  assert.deepEqual(
    await relayed(
      load,
      'COPY hot copy',
      'RENAME hot new',
      'RPUSH hot x',
      'DEL cold',
      'RPUSH cold y',
      'RPUSH new z',
      'LLEN copy',
    ),
    [':1', '+OK', ':1', ':1', ':1', ':901', ':900'],
  );
  assert.equal(await load.stage.askAll(2, [['RPUSH', 'new', 'x'], ['FLUSHALL'], ['RPUSH', 'new', 'y']]), ':1');
  assert.equal(await load.stage.ask(0, 'KEYS', '*'), '[$new]');
  await load.finish();
});

scenario('the clients of other nodes go on when the disk of the leaseholder fills up', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const { disk, node } = must(stage.machines[HOLDER], 'a machine');
  await load.lease(HOLDER);
  disk.capacityBytes = disk.usedBytes + 100_000;
  const value = 'x'.repeat(8_000);
  for (let i = 1; i <= 300; i++) {
    const reply = await stage.askAll(2 * (i % 2), [['MULTI'], ['SET', `key${i}`, value], ['INCR', 'count'], ['EXEC']]);
    assert.equal(reply, `[+OK :${i}]`);
  }
  assert.notEqual(node?.server.keyspace.store.refusal, undefined);
  assert.deepEqual(stage.violations, []);
});

scenario('relayed writes are evicted', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  for (const node of [0, 1, 2])
    assert.equal(
      await stage.ask(
        node,
        'CONFIG',
        'SET',
        'eviction',
        'yes',
        'maxmemory',
        '200kb',
        'maxmemory-policy',
        'allkeys-lru',
      ),
      '+OK',
    );
  await load.lease(HOLDER);
  const value = 'x'.repeat(1_000);
  for (let i = 0; i < 200; i++) {
    assert.equal(await stage.ask(0, 'MSET', `left${i}`, value, `right${i}`, value), '+OK');
    await stage.loop.advance(20);
  }
  const [size] = await relayed(load, 'DBSIZE');
  assert.ok(Number(size?.slice(1)) < 300, `${size} keys are left`);
});

scenario('a long string does not keep its parcel at a paused leaseholder', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(HOLDER);
  stage.machines[HOLDER]?.pause();
  const startMs = stage.nowMs;
  assert.equal(await stage.ask(0, 'MSET', 'x', 'v'.repeat(150_000), 'y', 'v'.repeat(150_000)), '+OK');
  assert.ok(stage.nowMs - startMs < 250, `it took ${stage.nowMs - startMs} ms of simulated time`);
});
