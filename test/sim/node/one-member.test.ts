/** A cluster of one member honours what a larger one stores and accepts. The combined runs shrink clusters under load. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

function openFounder(seed: number): Promise<Stage> {
  return Stage.open({ nodes: 1, seed, flags: ['--cluster-enabled', 'yes', '--cluster-secret', 'simulated'] });
}

scenario('a founder that is alone applies policies, and stays replicated when they are gone', async (seed) => {
  const stage = await openFounder(seed);
  const isShared = (): unknown => clusterOf(must(stage.machines[0]?.node, 'it serves'))?.keeper.isShared;
  assert.equal(await stage.ask(0, 'SET', 'cache:old', 'v'), '+OK');
  assert.equal(isShared(), false);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cache:', 'TTL', '100000'), '+OK');
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings'), '+OK');
  assert.equal(await stage.ask(0, 'SET', 'cache:new', 'v'), '+OK');
  assert.deepEqual([await stage.ask(0, 'TTL', 'cache:old'), await stage.ask(0, 'TTL', 'cache:new')], [':-1', ':100']);
  for (const value of ['pears', 'plums']) await stage.ask(0, 'KV.SET', 'cart:1', '', value);
  assert.match(String(await stage.ask(0, 'KV.GET', 'cart:1')), /\[\$plums \$pears\]/);
  for (const prefix of ['cache:', 'cart:']) assert.equal(await stage.ask(0, 'KV.POLICY', 'DEL', prefix), ':1');
  assert.equal(isShared(), true);
  assert.deepEqual(stage.violations, []);
});

/** Each line creates the key K, and then changes it. */
const CHANGES = [
  ['SET K 1', 'INCR K', 'INCRBYFLOAT K 1', 'APPEND K 1', 'SETRANGE K 0 1', 'SETBIT K 1 0', 'SET K 2 KEEPTTL'],
  ['SETRANGE K 5000 a', 'APPEND K b', 'BITFIELD K SET u8 0 1'],
  ['PFADD K a', 'PFADD K b', 'PFCOUNT K', 'PFMERGE K'],
  ['HSET K a 1', 'HSET K b 2', 'HINCRBY K a 1', 'HDEL K b'],
  ['SADD K a', 'SADD K b c', 'SPOP K'],
  ['RPUSH K a', 'RPUSH K b c', 'LTRIM K 0 1'],
  ['ZADD K 1 a', 'ZINCRBY K 1 b', 'ZPOPMIN K'],
  ['XADD K * a 1', 'XADD K * a 2', 'XGROUP CREATE K g 0'],
  ['JSON.SET K $ [1]', 'JSON.ARRAPPEND K $ 2', 'JSON.SET K $[0] 5'],
];

scenario("a policy's TTL is for keys that are created or overwritten, not for those that are changed", async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const ttlAfter = async (line: string, key: string): Promise<unknown> => {
    const words = line.split(' ').map((word) => (word === 'K' ? key : word));
    assert.doesNotMatch(String(await stage.ask(0, ...words)), /^-/, line);
    return await stage.ask(1, 'TTL', key);
  };
  await stage.loop.advance(1_000);
  for (const [i, [create = '']] of CHANGES.entries()) await ttlAfter(create, `user:${i}`);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'user:', 'TTL', '100400'), '+OK');
  for (const [i, [create = '', ...changes]] of CHANGES.entries()) {
    for (const line of changes) assert.equal(await ttlAfter(line, `user:${i}`), ':-1', line);
    assert.match(String(await ttlAfter(create, `user:new${i}`)), /^:(?:99|100)$/, create);
    assert.match(String(await ttlAfter('SET K overwritten', `user:${i}`)), /^:(?:99|100)$/, create);
  }
});
