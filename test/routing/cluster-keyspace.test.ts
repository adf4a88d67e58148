import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OK } from '../../src/commands/reply.ts';
import { show } from '../support/command-runner.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** A cluster of five with some keys in two databases, and the keys of the first. */
async function withKeys(count: number): Promise<{ cluster: FakeCluster; keys: string[] }> {
  const cluster = new FakeCluster({ nodes: 5, replicas: 3 });
  const keys = Array.from({ length: count }, (_, i) => `key:${i}`);
  const writes = keys.map((key, i) => cluster.node(1).reply(['SET', key, String(i)], cluster.node(1).client(i + 1)));
  await cluster.loop.settle(Promise.all(writes));
  await cluster.run(2, 'SELECT', '1');
  await cluster.run(2, 'SET', 'elsewhere', '1');
  await cluster.run(1, 'SET', 'gone', '1');
  await cluster.run(1, 'DEL', 'gone');
  return { cluster, keys: keys.sort() };
}

async function scanAll(cluster: FakeCluster, node: number, ...options: string[]): Promise<string[]> {
  const found: string[] = [];
  let cursor = '0';
  for (let calls = 0; calls < 2_000; calls++) {
    const [next, keys] = show(await cluster.run(node, 'SCAN', cursor, ...options)) as [string, string[]];
    found.push(...keys);
    cursor = next;
    if (cursor === '0') return found.sort();
  }
  throw new Error('the walk does not end');
}

void test('SCAN, KEYS, DBSIZE and KV.RANGE speak for all nodes, with a replica gone too', async () => {
  const { cluster, keys } = await withKeys(120);
  for (const gone of [undefined, 3]) {
    if (gone !== undefined) cluster.unreachable.add(gone);
    for (const node of [1, 4, 5]) {
      assert.equal(await cluster.run(node, 'DBSIZE'), keys.length);
      assert.deepEqual(await scanAll(cluster, node), keys);
      assert.deepEqual((show(await cluster.run(node, 'KEYS', '*')) as string[]).sort(), keys);
    }
    assert.deepEqual(
      await scanAll(cluster, 1, 'COUNT', '7', 'MATCH', 'key:1*'),
      keys.filter((key) => key.startsWith('key:1')),
    );
    assert.deepEqual(await scanAll(cluster, 1, 'COUNT', '1000', 'TYPE', 'hash'), []);
    const range = show(await cluster.run(5, 'KV.RANGE', '[key:10', '(key:12', 'WITHVALUES')) as string[];
    assert.deepEqual(range.slice(0, 4), ['key:10', '10', 'key:100', '100']);
    assert.deepEqual(show(await cluster.run(1, 'KV.RANGE', '-', '+', 'LIMIT', '2', 'REV')), keys.slice(-2).reverse());
  }
  assert.equal(await cluster.run(2, 'DBSIZE'), 1, 'the other database');
  for (const id of [1, 2, 4]) cluster.unreachable.add(id);
  for (const words of [['DBSIZE'], ['SCAN', '0'], ['KEYS', '*'], ['FLUSHALL']]) {
    assert.match(show(await cluster.run(5, ...words)) as string, /^-NOQUORUM .* list their keys$/, words.join(' '));
  }
});

void test('a flush that does not reach all slots says that some keys may be gone', async () => {
  const { cluster } = await withKeys(20);
  cluster.requestTimeoutMs = 300;
  const flushed = cluster.node(5).reply(['FLUSHALL']);
  // The counts have come, the marks have not.
  cluster.loop.post(1_500, () => [1, 2, 4].forEach((id) => cluster.unreachable.add(id)));
  const reply = show(await cluster.loop.settle(flushed)) as string;
  assert.match(reply, /^-UNCERTAIN .* may have been removed$/);
});

void test('RANDOMKEY returns keys of the database, more than one of them', async () => {
  const { cluster, keys } = await withKeys(10);
  const seen = new Set<string>();
  for (let i = 0; i < 25; i++) seen.add(show(await cluster.run(1, 'RANDOMKEY')) as string);
  assert.ok(seen.size >= 5 && [...seen].every((key) => keys.includes(key)));
  assert.equal(await new FakeCluster().run(1, 'RANDOMKEY'), null);
});

void test('RANDOMKEY draws from all keys of a full slot', async () => {
  const cluster = new FakeCluster();
  const names = Array.from({ length: 1_200 }, (_, i) => `{slot}${String(i).padStart(4, '0')}`);
  await cluster.run(1, 'MSET', ...names.flatMap((name) => [name, '']));
  const drawn = new Set<string>();
  for (let i = 0; i < 40; i++) drawn.add(show(await cluster.run(2, 'RANDOMKEY')) as string);
  assert.ok(drawn.size > 30 && [...drawn].some((name) => name >= '{slot}1000'));
});

void test('FLUSHDB empties one database, FLUSHALL all, on every replica', async () => {
  const { cluster } = await withKeys(40);
  assert.equal(await cluster.run(4, 'FLUSHDB'), OK);
  for (const node of [1, 3, 5]) {
    assert.equal(await cluster.run(node, 'DBSIZE'), 0);
    assert.equal(await cluster.run(node, 'GET', 'key:1'), null);
  }
  assert.equal(await cluster.run(2, 'DBSIZE'), 1);
  assert.equal(await cluster.run(1, 'SET', 'key:1', 'again'), OK);
  assert.equal(show(await cluster.run(3, 'GET', 'key:1')), 'again');
  assert.equal(await cluster.run(1, 'FLUSHALL'), OK);
  assert.equal(await cluster.run(2, 'DBSIZE'), 0);
  assert.equal(await cluster.run(1, 'DBSIZE'), 0);
});

/** Runs a command at node 2, of which a replica hears nothing. */
async function without(cluster: FakeCluster, absent: number, ...words: string[]): Promise<void> {
  cluster.unreachable.add(absent);
  cluster.unhealthy.add(absent);
  await cluster.run(2, ...words);
  await cluster.loop.advance(100);
  cluster.unreachable.clear();
  cluster.unhealthy.clear();
}

void test('DBSIZE does not count what a replica that is behind still has, nor miss what two have between them', async () => {
  const cluster = new FakeCluster();
  for (const key of ['gone', 'stays']) await cluster.run(1, 'SET', key, '1');
  await cluster.loop.advance(100);
  await without(cluster, 3, 'DEL', 'gone');
  assert.equal(await cluster.run(3, 'DBSIZE'), 1);
  await without(cluster, 3, 'SET', '{a}1', '1');
  await without(cluster, 3, 'SET', '{a}2', '1');
  await without(cluster, 1, 'SET', '{a}3', '1');
  assert.equal(await cluster.run(3, 'DBSIZE'), 4);
});

for (const flush of ['FLUSHALL', 'FLUSHDB']) {
  void test(`a replica that has missed ${flush} brings no key back into a list`, async () => {
    const cluster = new FakeCluster();
    for (const key of ['{a}old', 'other']) await cluster.run(1, 'SET', key, '1');
    await cluster.loop.advance(100);
    await without(cluster, 3, flush);
    await without(cluster, 3, 'SET', '{a}new', '1');
    assert.deepEqual(show(await cluster.run(3, 'KEYS', '*')), ['{a}new']);
    assert.deepEqual(await scanAll(cluster, 3), ['{a}new']);
    assert.equal(await cluster.run(3, 'DBSIZE'), 1);
  });
}
