import assert from 'node:assert/strict';
import { test } from 'node:test';
import { policyOf } from '../../../src/schema/policy.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { backfillStep } from '../../../src/features/order/order-backfill.ts';
import { databaseStart, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { linkedPolicies } from '../../../src/links/roster.ts';
import { bytesOf } from '../../../src/util/bytes.ts';
import { IndexedNode } from '../../search/index/indexed-node.ts';
import { entriesOf, isOrderIdle, wrongEntries } from './order-checks.ts';

const KEYS = Array.from({ length: 2_000 }, (_, i) => `user:${1_000 + i}`);

async function filled(keys = KEYS): Promise<IndexedNode> {
  const node = await IndexedNode.start(1);
  await node.run('MSET', 'other', 'v', ...keys.flatMap((key) => [key, 'v']));
  return node;
}

async function order(node: IndexedNode, prefix: string): Promise<IndexedNode> {
  assert.equal(await node.run('KV.POLICY', 'SET', prefix, 'ORDERED'), 'OK');
  for (let i = 0; i < 100 && !isOrderIdle(node.keyspace); i++) await node.wait(100);
  assert.equal(node.keyspace.order.progressOf(prefix), 1);
  return node;
}

async function entryCount(node: IndexedNode): Promise<number> {
  assert.deepEqual(await node.loop.settle(wrongEntries(node.keyspace)), []);
  return (await node.loop.settle(entriesOf(node.keyspace))).length;
}

void test('KV.RANGE, KEYS and SCAN read no row of an ordered prefix', async (t) => {
  const node = await order(await filled(), 'user:');
  await node.run('EXPIRE', 'user:1501', '1000');
  const [cursor, getAt] = [t.mock.method(node.engine, 'cursor'), t.mock.method(node.engine, 'getAt')];
  const ten = KEYS.slice(500, 510);
  assert.deepEqual(await node.run('KV.RANGE', '[user:1500', '(user;', 'LIMIT', '10'), ten);
  assert.deepEqual(await node.run('KV.RANGE', '[user:1500', '+', 'LIMIT', '10'), ten);
  assert.deepEqual(await node.run('KV.RANGE', '-', '(user:1510', 'REV', 'LIMIT', '10'), ten.toReversed());
  assert.deepEqual(await node.run('KEYS', 'user:150*'), ten);
  assert.deepEqual(await node.run('SCAN', '0', 'MATCH', 'user:150?', 'COUNT', '11'), ['0', ten]);
  assert.deepEqual(await node.run('EVAL', "return redis.call('KEYS', 'user:150*')", '0'), ten);
  assert.equal(getAt.mock.callCount(), 0);
  assert.ok(cursor.mock.calls.every(({ arguments: [{ lower }] }) => lower && slotOfHead(lower) >= SLOT_COUNT));
});

void test('only a key that appears or disappears costs a record', async (t) => {
  const node = await order(await filled([]), 'user:');
  const write = t.mock.method(node.engine, 'write');
  const recordsOf = async (...words: string[]): Promise<number> => {
    await node.run(...words);
    return write.mock.calls.at(-1)?.arguments[0].count ?? NaN;
  };
  const extra: number[] = [];
  for (const [name = '', ...rest] of [['SET', '1'], ['SET', '2'], ['INCR'], ['EXPIRE', '100'], ['DEL']]) {
    extra.push((await recordsOf(name, 'user:1', ...rest)) - (await recordsOf(name, 'plain:1', ...rest)));
  }
  assert.deepEqual(extra, [1, 0, 0, 0, 1]);
});

void test('a backfill keeps to its rate, and resumes after a crash', async () => {
  const node = await filled();
  node.keysPerSecond = 1_000;
  await node.run('KV.POLICY', 'SET', 'user:', 'ORDERED');
  await node.wait(1_000);
  const progress = node.keyspace.order.progressOf('user:');
  assert.ok(progress > 0.3 && progress < 0.7, String(progress));
  await node.restart('kill');
  assert.equal(node.keyspace.order.progressOf('user:'), progress);
  assert.equal(await entryCount(await order(node, 'user:')), KEYS.length);
});

for (const [words, left] of [
  [['DEL', 'user:1'], 1],
  [['FLUSHDB'], 0],
] as const) {
  void test(`a step of a backfill does not undo a ${words[0]} that follows its snapshot`, async () => {
    const node = await filled(['user:1', 'user:2']);
    node.keyspace.linkedKeys.follow([{ prefix: 'user:', ordered: true }], 0);
    const step = backfillStep(node.keyspace.order, 'user:', databaseStart(0, 0));
    await node.run(...words);
    assert.equal(await node.loop.settle(step), 2);
    assert.equal(await entryCount(node), left);
  });
}

void test('removing a policy deletes the entries that no other policy needs', async () => {
  const node = await order(await filled(), '');
  await node.run('KV.POLICY', 'SET', 'user:15', 'ORDERED');
  assert.equal(await entryCount(node), KEYS.length + 1);
  await node.run('KV.POLICY', 'DEL', '');
  assert.equal(node.keyspace.order.progressOf('user:15'), 1);
  assert.equal(await entryCount(node), 100);
  await node.run('KV.POLICY', 'SET', 'user:15', 'EVICTABLE');
  assert.equal(await entryCount(node), 0);
});

for (const event of ['is ordered', 'is no longer ordered', 'restarts']) {
  void test(`a SCAN returns every key if its ${event === 'restarts' ? 'node' : 'prefix'} ${event} meanwhile`, async () => {
    const node = await filled();
    if (event !== 'is ordered') await order(node, 'user:');
    const found = new Set<string>();
    let cursor = '0';
    for (let calls = 0; calls === 0 || cursor !== '0'; calls++) {
      assert.ok(calls < 30 && /^\d+$/.test(cursor) && Number.isSafeInteger(Number(cursor)));
      if (calls === 5 && event === 'is ordered') await order(node, 'user:');
      if (calls === 5 && event === 'is no longer ordered') await node.run('KV.POLICY', 'DEL', 'user:');
      if (calls % 5 === 4 && event === 'restarts') await node.restart('kill');
      const reply = (await node.run('SCAN', cursor, 'MATCH', 'user:*', 'COUNT', '100')) as [string, string[]];
      [cursor] = reply;
      for (const key of reply[1]) found.add(key);
    }
    assert.deepEqual([...found].sort(), KEYS);
  });
}

void test('an expired key is not listed while the sweeper reads', async () => {
  const node = await order(await filled(['user:1', 'user:2']), 'user:');
  await node.run('PEXPIRE', 'user:1', '5');
  await node.wait(10);
  const sweep = node.keyspace.sweepExpired(node.nowMs);
  assert.deepEqual(await node.run('KEYS', 'user:*'), ['user:2']);
  await node.loop.settle(sweep);
});

void test('a key that is flushed and written again with the same deadline still expires', async () => {
  const node = await order(await filled([]), 'user:');
  const set = ['SET', 'user:1', 'v', 'PXAT', String(Math.ceil(node.nowMs) + 500)];
  for (const words of [set, ['MULTI'], ['FLUSHALL'], set, ['EXEC']]) await node.run(...words);
  await node.wait(1_000);
  assert.deepEqual(await node.run('KEYS', 'user:*'), []);
  await node.loop.settle(node.keyspace.sweepExpired(node.nowMs));
  assert.equal(await node.run('DBSIZE'), 0);
});

void test('LIMIT counts only the keys that the user may read', async () => {
  const node = await order(await filled(), 'user:');
  await node.run('ACL', 'SETUSER', 'reader', 'on', 'nopass', '+@all', '~user:2?00');
  assert.equal(await node.run('AUTH', 'reader', 'any'), 'OK');
  assert.deepEqual(await node.run('KV.RANGE', '[user:', '(user;', 'LIMIT', '2'), ['user:2000', 'user:2100']);
});

void test('a policy with only ORDERED does not hide that of a shorter prefix', async () => {
  const outer = { prefix: 'a', conflict: 'crdt' } as const;
  const inner = { prefix: 'abc', ordered: true, ttlMs: 5 };
  const policies = [outer, { prefix: 'ab', ordered: true }, inner];
  assert.equal(policyOf(policies, 'abx'), outer);
  assert.equal(policyOf(policies, 'abcx'), inner);
  assert.equal(linkedPolicies(policies), linkedPolicies([outer, inner]));
  const { linkedKeys } = (await filled([])).keyspace;
  linkedKeys.follow(policies, 0);
  assert.ok(linkedKeys.coversKey(bytesOf('abx'), 0, 3));
});
