/** Sketches in running nodes: client libraries, what any key can do, imports, and the loss of nodes. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { createClient } from 'redis';
import { type ClusterProcess, startCluster, startNodes } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { needs, PYTHON } from '../support/programs.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { runProgram } from '../support/redis-process.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, type ServerProcess } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { numbered, REDIS_DUMPS } from './redis-dumps.ts';

const REDIS_PY = `
import redis, sys
r = redis.Redis(host='127.0.0.1', port=int(sys.argv[1]))
r.flushall()
r.bf().create('b', 0.001, 500, expansion=4)
assert r.bf().madd('b', 'x', 'y', 'x') == [1, 1, 0]
assert r.bf().info('b').insertedNum == 2
r.cf().create('c', 500, bucket_size=4)
assert r.cf().insert('c', ['x', 'x']) == [1, 1]
assert r.cf().delete('c', 'x') and r.cf().count('c', 'x') == 1 and r.cf().info('c').bucketSize == 4
for key in 'mn': r.cms().initbydim(key, 300, 4)
r.cms().incrby('m', ['x'], [7])
r.cms().merge('n', 1, ['m'], ['3'])
assert r.cms().query('n', 'x') == [21] and r.cms().info('n').count == 21
r.topk().reserve('t', 2, 40, 4, 0.9)
r.topk().incrby('t', ['x', 'y', 'z'], [1, 5, 3])
assert r.topk().list('t', withcount=True) == ['y', 5, 'z', 3]
`;

async function succeeds(program: string, ...words: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runProgram(program, words);
  assert.equal(code, 0, stdout + stderr);
}

async function call({ port }: ServerProcess, ...words: readonly Word[]): Promise<RespValue> {
  const client = await RawClient.connect({ port });
  const reply = await client.call(...words).finally(() => client.close());
  if (reply instanceof RespError) throw new Error(reply.message);
  return reply;
}

for (const nodes of [1, 3]) {
  describe(nodes === 1 ? 'one node' : 'three nodes', nodes === 1 ? {} : long(), () => {
    let running: ClusterProcess;
    let node: ServerProcess;

    before(async () => {
      running = await startNodes({ nodes, flags: ['--appendfsync', 'no'] });
      node = running.node(nodes - 1);
    });

    after(() => running.stop());

    for (const RESP of [2, 3] as const) {
      test(`node-redis in RESP${RESP}`, async (t) => {
        const redis = await createClient({ RESP: RESP as 3, socket: { host: '127.0.0.1', port: node.port } }).connect();
        t.after(() => redis.destroy());
        await redis.flushAll();
        const { bf, cf, cms, topK, tDigest } = redis;
        assert.deepEqual(await bf.insert('b', ['x', 'x'], { CAPACITY: 5_000, ERROR: 0.001 }), [true, false]);
        assert.deepEqual([await bf.exists('b', 'x'), (await bf.info('b')).Capacity], [true, 5_000]);
        assert.deepEqual(await cf.insert('c', ['x', 'y']), [true, true]);
        assert.deepEqual(
          [await cf.addNX('c', 'x'), await cf.del('c', 'x'), await cf.count('c', 'x')],
          [false, true, 0],
        );
        for (const key of ['m', 'n']) await cms.initByProb(key, 0.001, 0.001);
        assert.deepEqual(await cms.incrBy('m', { item: 'x', incrementBy: 4 }), [4]);
        await cms.merge('n', [{ name: 'm', weight: 2 }]);
        assert.deepEqual([await cms.query('n', 'x'), (await cms.info('n')).count], [[8], 8]);
        await topK.reserve('t', 1);
        assert.deepEqual(await topK.add('t', ['x', 'y', 'y']), [null, 'x', null]);
        assert.deepEqual(await topK.listWithCount('t'), [{ item: 'y', count: 2 }]);
        assert.deepEqual([await topK.query('t', 'y'), (await topK.info('t')).decay], [[true], 0.9]);
        await tDigest.create('d');
        assert.equal(await tDigest.min('d'), Number.NaN);
        await tDigest.add('d', [0.1, 2, 3]);
        await tDigest.merge('e', ['d', 'd']);
        assert.deepEqual(await tDigest.byRank('e', [0, 5, 6]), [0.1, 3, Infinity]);
        assert.equal((await tDigest.info('e')).Observations, 6);
        assert.deepEqual(await redis.multi().bf.add('b', 'y').bf.exists('b', 'y').exec(), [true, true]);
      });
    }

    test('redis-py', needs('redis-py'), () => succeeds(PYTHON, '-c', REDIS_PY, String(node.port)));

    test('a filter is a key like any other', async () => {
      await call(node, 'FLUSHALL');
      await call(node, 'BF.RESERVE', 'a', 0.01, 1_000_000);
      await call(node, 'BF.MADD', 'a', ...numbered('item', 300));
      await call(node, 'COPY', 'a', 'b');
      await call(node, 'RENAME', 'b', 'c');
      await call(node, 'PEXPIRE', 'a', 1);
      await eventually(async () => assert.equal(await call(node, 'BF.EXISTS', 'a', 'item1'), 0));
      assert.deepEqual(await call(node, 'EVAL', "return redis.call('BF.MADD', KEYS[1], 'item1', 'x')", 1, 'c'), [0, 1]);
      await call(node, 'KV.POLICY', 'SET', 'linked:', 'CONFLICT', 'crdt');
      await eventually(() =>
        assert.rejects(call(node, 'BF.ADD', 'linked:a', 1), /BF.ADD is not allowed on a linked key/),
      );
      await assert.rejects(call(node, 'RENAME', 'c', 'linked:b'), /a linked key cannot hold a MBbloom--/);
    });

    test('an RDB file carries every type', long(), async (t) => {
      const other = await startNodes({ nodes: 1 });
      t.after(() => other.stop());
      const source = other.node(0);
      for (const { type, hex } of REDIS_DUMPS) await call(source, 'RESTORE', type, 0, Buffer.from(hex, 'hex'));
      for (const key of ['empty', 'large']) await call(source, 'BF.RESERVE', key, 0.01, 1_000_000);
      await call(source, 'BF.MADD', 'large', ...numbered('item', 20_000));
      await call(node, 'FLUSHALL');
      const file = join(source.directory, 'sketches.rdb');
      await succeeds(process.execPath, KVORUM_MAIN, 'export', file, '--server', source.address);
      await succeeds(process.execPath, KVORUM_MAIN, 'import', file, '--server', node.address);
      await succeeds(process.execPath, KVORUM_MAIN, 'compare', source.address, node.address);
    });
  });
}

void test('filters have no false negatives after kill -9, missed writes and moves', long(), async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: ['--appendfsync', 'always'] });
  t.after(() => cluster.stop());
  const filters = ['BF', 'CF'].flatMap((family) => numbered(family, 4).map((key) => ({ family, key })));
  const items: string[] = [];
  const addAndCheck = async (node: ServerProcess): Promise<void> => {
    const added = numbered('item', 500, items.length);
    items.push(...added);
    for (const { family, key } of filters) {
      const insert = family === 'BF' ? 'BF.INSERT' : 'CF.INSERTNX';
      await eventually(() => call(node, insert, key, 'ITEMS', ...added));
      const found = await eventually(() => call(node, `${family}.MEXISTS`, key, ...items));
      assert.deepEqual(found, Array(items.length).fill(1));
    }
  };
  await addAndCheck(cluster.node(0));
  for (const i of [0, 1]) {
    await cluster.node(i).kill();
    await cluster.restart(i, {}, () => addAndCheck(cluster.node(1 - i)));
    await cluster.settleAll();
  }
  const joined = await cluster.add();
  await addAndCheck(cluster.node(1));
  await cluster.settleAll();
  await cluster.node(2).kill();
  await addAndCheck(joined);
});
