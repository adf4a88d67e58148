/** The module `kvorum/client` on a real cluster, through each library and protocol version. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis-5';
import { createClient, createCluster } from 'redis';
import { type KvCommands, withKvorum } from '../../src/client/index.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
let cluster: ClusterProcess;
let url: string;

before(async () => {
  cluster = await startCluster({ nodes: 2 });
  url = `redis://127.0.0.1:${cluster.node(0).port}`;
});
after(() => cluster.stop());

interface Connection {
  readonly kv: KvCommands;
  quit(): Promise<unknown>;
}

const LIBRARIES: Record<string, () => Connection | Promise<Connection>> = {
  'ioredis 5': () => withKvorum(new Redis5(url)),
  'ioredis 6': () => withKvorum(new Redis(url)),
  'ioredis 6 with RESP3 maps': () => withKvorum(new Redis(url, { replyMapping: 'resp3' })),
  'node-redis with RESP2': async () => withKvorum(await createClient({ url, RESP: 2 }).connect()),
  'node-redis with RESP3': async () => withKvorum(await createClient({ url, RESP: 3 }).connect()),
};

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

for (const [name, connect] of Object.entries(LIBRARIES)) {
  void describe(name, () => {
    let connection: Connection;
    let kv: KvCommands;
    before(async () => {
      connection = await connect();
      kv = connection.kv;
      await kv.call('KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'SIBLINGS');
    });
    after(() => connection.quit());

    void test('a level applies to the commands of its own object only', async () => {
      await kv.at('all').set(name, 'é', { ttlMs: 60_000 });
      assert.equal(await kv.at({ r: 1 }).get(name), 'é');
      assert.ok(Number(await kv.call('PTTL', name)) > 0);
      await assert.rejects(kv.at({ w: 4 }).binary().set(name, 'x'), /ERR/);
      assert.deepEqual(await kv.call('MGET', name, 'absent'), ['é', null]);
      await kv.setLevel({ r: 1, w: 2 });
      assert.equal(await kv.call('KV.LEVEL'), 'r 1 w 2');
      await kv.setLevel('default');
      await kv.resume(await kv.token());
      await assert.rejects(kv.resume('no token'), /ERR/);
    });

    void test('compare-and-set changes only the expected value', async () => {
      const key = `lock:${name}`;
      assert.deepEqual([await kv.compareAndSet(key, null, 'a'), await kv.compareAndSet(key, null, 'b')], [true, false]);
      assert.deepEqual([await kv.compareAndSet(key, 'b', 'c'), await kv.compareAndSet(key, 'a', 'c')], [false, true]);
      assert.deepEqual([await kv.compareAndDelete(key, 'a'), await kv.compareAndDelete(key, 'c')], [false, true]);
      assert.equal(await kv.get(key), null);
    });

    void test('a range pages through binary keys in both directions', async () => {
      const prefix = Buffer.concat([Buffer.from(`{${name}}`), Buffer.of(0xff)]);
      const keys = [0x00, 0x80, 0xfe, 0xff].map((byte) => Buffer.concat([prefix, Buffer.of(byte)]));
      for (const key of keys) await kv.set(key, key);
      await kv.call('SADD', `{${name}}a`, 'member');
      await kv.set(`{${name}}b`, 'text');
      const pairs = keys.map((key) => [key, key]);
      for (const pageSize of [1, 3, 4]) {
        assert.deepEqual(await collect(kv.binary().entries({ prefix, pageSize })), pairs);
        assert.deepEqual(await collect(kv.binary().keys({ prefix, pageSize, reverse: true })), keys.toReversed());
      }
      assert.equal((await collect(kv.keys({ prefix, pageSize: 1 }))).length, keys.length);
      assert.deepEqual(await collect(kv.entries({ from: `{${name}}a`, before: `{${name}}c` })), [
        [`{${name}}a`, null],
        [`{${name}}b`, 'text'],
      ]);
    });

    void test('an update replaces the siblings that it has read, and keeps a concurrent write', async () => {
      const key = `cart:${name}`;
      await kv.put(key, 'apples');
      await kv.put(key, 'pears');
      await kv.update(key, async (values) => {
        await kv.put(key, 'plums');
        return values.sort().join();
      });
      assert.deepEqual((await kv.siblings(key)).values.sort(), ['apples,pears', 'plums']);
      await kv.update(key, () => null);
      assert.deepEqual((await kv.siblings(key)).values, []);
    });
  });
}

void test('clients whose keys would go astray are refused', () => {
  assert.throws(() => withKvorum(new Redis(url, { keyPrefix: 'app:', lazyConnect: true })), /keyPrefix/);
  assert.throws(() => withKvorum(createCluster({ rootNodes: [{ url }] }) as never), /createCluster/);
});

void test('the example of the manual prints what it says', async () => {
  const [, code = ''] = /^```js\n(.*?)^```/ms.exec(readFileSync(`${root}docs/client.md`, 'utf8')) ?? [];
  const options = { cwd: root, env: { ...process.env, REDIS_URL: url } };
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', code], options);
  const expected = [...code.matchAll(/\/\/ => (.*)/g)].map((match) => match[1]);
  assert.deepEqual(stdout.trimEnd().split('\n'), expected);
});
