/** Time series in running nodes: replies, clients, the model across a crash, and moves between servers. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createClient } from 'redis';
import { Prng } from '../sim/prng.ts';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { needs, PYTHON } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { runProgram } from '../support/redis-process.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { ACROSS_SAFE, HIGHEST } from './axis.ts';
import { type Call, checkByLabels, ModelSeries } from './model.ts';

const FOLDER = fileURLToPath(new URL('../../../test/time-series/', import.meta.url));

function plain(reply: unknown): unknown {
  if (Array.isArray(reply)) return reply.map(plain);
  if (reply instanceof RespError) return `-${reply.message}`;
  return reply instanceof RespSimple ? reply.text : reply;
}

function textOf(reply: unknown): string {
  return Array.isArray(reply) ? `[${reply.map(textOf).join(' ')}]` : String(reply);
}

/** Replies of node-redis contain objects without a prototype. */
function assertJson(actual: unknown, expected: unknown): void {
  assert.deepEqual(JSON.parse(JSON.stringify(actual)), expected);
}

async function run(program: string, ...words: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runProgram(program, words);
  assert.equal(code, 0, stdout + stderr);
}

const SHAPES = [
  { name: 'one node', nodes: 1, flags: [] },
  { name: 'three nodes', nodes: 3, flags: [] },
  { name: 'three nodes with one replica of each key', nodes: 3, flags: ['--replicas', '1'] },
];

for (const { name, nodes, flags } of SHAPES) {
  describe(name, long(nodes === 1), () => {
    let cluster: ClusterProcess;
    let client: RawClient;
    const call: Call = async (...words) => plain(await client.call(...words));
    const connect = (RESP: 2 | 3) =>
      createClient({ RESP: RESP as 3, socket: { host: '127.0.0.1', port: cluster.node(nodes - 1).port } }).connect();

    before(async () => {
      cluster = await startNodes({ nodes, flags: [...flags, '--request-timeout', '20000'] });
      client = await RawClient.connect({ port: cluster.node(0).port });
    });

    after(() => client.close().then(() => cluster.stop()));

    void test('the replies are as listed', async () => {
      for (const line of readFileSync(join(FOLDER, 'replies.txt'), 'utf8').trimEnd().split('\n')) {
        const [command = ''] = line.split(' => ');
        assert.equal(`${command} => ${textOf(await call(...command.split(' ')))}`, line);
      }
    });

    for (const RESP of [2, 3] as const) {
      void test(`node-redis in RESP${RESP}`, async (t) => {
        const redis = await connect(RESP);
        t.after(() => redis.destroy());
        const { ts } = redis;
        const [labels, sample] = [{ by: 'js' }, { timestamp: 5, value: 0.5 }];
        await redis.del(['js', 'js:avg']);
        await ts.create('js', { LABELS: labels, DUPLICATE_POLICY: 'MAX' });
        await ts.create('js:avg');
        await ts.createRule('js', 'js:avg', 'AVG', 10);
        assert.equal(await ts.add('js', 5, 0.5), 5);
        assertJson(await ts.get('js:avg', { LATEST: true }), { timestamp: 0, value: 0.5 });
        assertJson(await ts.range('js', '-', '+'), [sample]);
        assertJson(await ts.queryIndex('by=js'), ['js']);
        assertJson(await ts.mGetWithLabels('by=js'), { js: { labels, sample } });
        assertJson(await ts.mRangeWithLabels('-', '+', 'by=js'), { js: { labels, samples: [sample] } });
        assertJson(await ts.mRevRangeWithLabelsGroupBy('-', '+', 'by=js', { label: 'by', REDUCE: 'SUM' }), {
          'by=js': { labels, sources: ['js'], samples: [sample] },
        });
        const { totalSamples, duplicatePolicy, rules, chunks } = await ts.infoDebug('js');
        assertJson([totalSamples, duplicatePolicy, rules[0]?.key, chunks.length], [1, 'max', 'js:avg', 1]);
        const waiting = ts.read('js:avg', 0, { BLOCK: { milliseconds: 0, minCount: 2 } });
        for (const time of [10, 20]) await call('TS.ADD', 'js', time, 7);
        assertJson(
          (await waiting).map(({ value }) => value),
          [0.5, 7],
        );
      });
    }

    void test('redis-py', needs('redis-py'), () =>
      run(PYTHON, join(FOLDER, 'client.py'), String(cluster.node(0).port)),
    );

    void test('pipelined writers and a reader see a source and its compaction change together', async (t) => {
      const redis = await connect(2);
      t.after(() => redis.destroy());
      for (const key of ['raw', 'sums']) await call('TS.CREATE', key);
      await call('TS.CREATERULE', 'raw', 'sums', 'AGGREGATION', 'sum', 10);
      const writes = client.pipeline(Array.from({ length: 200 }, (_, i) => ['TS.ADD', 'raw', 2 * i, Math.sin(i)]));
      for (let i = 0; i < 20; i++) {
        await redis.ts.add('raw', 20 * i + 1, 1);
        const AGGREGATION = { type: 'SUM', timeBucket: 10 } as const;
        const reads = redis.multi().ts.range('raw', '-', '+', { AGGREGATION }).ts.range('sums', '-', '+');
        const [computed, stored] = await reads.execTyped();
        assert.deepEqual(stored, computed.slice(0, -1));
      }
      assert.deepEqual(
        await writes,
        Array.from({ length: 200 }, (_, i) => 2 * i),
      );
    });

    void test('nanoseconds are exact in settings, joins, scripts and waits', async (t) => {
      const [at, year] = [1_700_000_000_000_000_001n, 31_536_000_000_000_001n];
      const say = async (line: string): Promise<string> => textOf(await call(...line.split(' ')));
      await say(`TS.CREATE n1 RETENTION ${year} DUPLICATE_POLICY last IGNORE ${year} 0 LABELS u ns`);
      await say('TS.ADD n2 5 1 LABELS u ns');
      for (const [line, expected] of Object.entries({
        [`TS.MADD n1 ${at} 1 n1 ${at + year} 1 n2 ${at + 1n} 2`]: `[${at} ${at} ${at + 1n}]`,
        [`TS.ADD n1 ${at - year - 1n} 3`]: '-ERR TSDB: Timestamp is older than retention',
        [`TS.ADD n1 ${at - year} 3`]: `${at - year}`,
        'TS.NREVRANGE 2 n1 n2 - +': `[[${at + 1n} [NaN 2]] [${at} [1 NaN]] [${at - year} [3 NaN]] [5 [NaN 1]]]`,
        [`EVAL redis.call('TS.ADD',KEYS[1],ARGV[1],4) 1 n1 ${at + 1n}`]: 'null',
        'TS.MRANGE - + FILTER u=ns GROUPBY u REDUCE sum': `[[u=ns [] [[5 1] [${at} 1] [${at + 1n} 6]]]]`,
      }))
        assert.equal(await say(line), expected);
      assert.match(
        await say('TS.INFO n1'),
        new RegExp(`${at} lastTimestamp ${at + 1n} retentionTime ${year} .*Diff ${year}`),
      );
      assert.equal(await say('TS.READ n2 $ BLOCK 50 1'), '[]');
      const reader = await RawClient.connect({ port: cluster.node(0).port });
      t.after(() => reader.close());
      const waiting = reader.call('TS.READ', 'n2', String(at + 2n), 'BLOCK', 0, 1);
      await say(`TS.ADD n2 ${HIGHEST} 7`);
      assert.equal(textOf(plain(await waiting)), `[[${HIGHEST} 7]]`);
      assert.equal(await say('TS.READ n2 $ BLOCK 50 1'), '[]');
      if (nodes > 1) return;
      t.after(() => call('CONFIG', 'SET', 'ts-retention-policy', 0, 'ts-compaction-policy', ''));
      await say(`CONFIG SET ts-retention-policy ${year} ts-compaction-policy max:${year}m:0:${at}m`);
      await say(`TS.ADD n3 ${at - 1n} 1`);
      assert.match(await say('TS.INFO n3'), new RegExp(`retentionTime ${year} .* ${year} MAX ${at}`));
      assert.equal(await say(`TS.GET n3_MAX_${year}_${at} LATEST`), `[${at - year} 1]`);
    });

    void test('queries equal the model, also after kill -9', long(), async () => {
      const random = new Prng(nodes);
      const all = Array.from({ length: 4 }, (_, i) => new ModelSeries(`m${i}`, call, random, ACROSS_SAFE));
      for (const [i, series] of all.entries())
        await series.create('set', 'model', 'n', i, ...(i % 2 === 1 ? ['odd', 'yes'] : []));
      for (let step = 0; step < 160; step++) {
        if (step === 120) {
          await client.close();
          await cluster.node(0).kill();
          client = await RawClient.connect({ port: (await cluster.restart(0)).port });
          if (nodes > 1) await cluster.settle(nodes);
        }
        const series = random.pick(all);
        await series.write();
        await series.check();
        if (step % 4 === 0) await checkByLabels(call, random, all);
      }
    });

    void test('RESTORE brings a rule back only with both of its keys', async (t) => {
      const binary = await RawClient.connect({ port: cluster.node(0).port, bulk: 'buffer' });
      t.after(() => binary.close());
      // The longer source is restored in slices.
      for (const samples of [1, 1_000]) {
        for (const restored of [['sales'], ['sums'], ['sales', 'sums'], ['sums', 'sales']]) {
          await call('DEL', 'sales', 'sums');
          await call('TS.CREATE', 'sales', 'ENCODING', 'UNCOMPRESSED');
          await call('TS.MADD', ...Array.from({ length: samples }, (_, i) => ['sales', i, 0]).flat());
          await call('TS.CREATE', 'sums');
          const rule = ['TS.CREATERULE', 'sales', 'sums', 'AGGREGATION', 'sum', 1e6];
          await call(...rule);
          await call('TS.ADD', 'sales', 1e6, 2);
          const payloads = (await binary.pipeline(restored.map((key) => ['DUMP', key]))) as Buffer[];
          const restores = restored.map((key, i) => ['RESTORE', key, 0, payloads[i] as Buffer, 'REPLACE']);
          await call('TS.MADD', 'sales', 1e6 + 1, 100, 'sales', 2e6, 1);
          await call('DEL', restored[0] as string);
          // An import may repeat a command.
          for (const reply of await binary.pipeline([...restores, ...restores])) assert.equal(plain(reply), 'OK');
          await call('TS.ADD', 'sales', 3e6, 1);
          const sums = { sales: '[[1000000 102]]', sums: '[]' }[restored.join()] ?? '[[1000000 2]]';
          assert.equal(textOf(await call('TS.RANGE', 'sums', '-', '+')), sums);
          // A restored rule that has written is like a created one.
          if (restored.length === 2) await binary.pipeline(restores.slice(1));
          assert.equal(await call(...rule), 'OK');
        }
      }
    });

    void test('long series are queried, renamed, exported and imported with their rules', long(), async (t) => {
      const target = await startKvorum();
      const other = await RawClient.connect({ port: target.port });
      t.after(() => other.close().then(() => target.stop()));
      await call('TS.CREATE', 'long', 'CHUNK_SIZE', 48, 'LABELS', 'size', 'long', 'text', 'x'.repeat(2_000));
      await call('TS.CREATE', 'long:by', 'LABELS', 'size', 'long');
      await call('TS.CREATERULE', 'long', 'long:by', 'AGGREGATION', 'avg', 5);
      for (let at = 0; at < 20_000; at += 2_000)
        await call('TS.MADD', ...Array.from({ length: 2_000 }, (_, i) => ['long', at + i, Math.sin(at + i)]).flat());
      assert.equal(await call('RENAME', 'long', 'moved'), 'OK');
      assert.equal(await call('TS.ADD', 'moved', 20_000, 1), 20_000);
      const query = ['TS.MRANGE', '-', '+', 'LATEST', 'AGGREGATION', 'count', 1e6, 'FILTER', 'size=long'];
      const counts = '[[long:by [] [[0 4001]]] [moved [] [[0 20001]]]]';
      assert.equal(textOf(await call(...query)), counts);
      assert.deepEqual(await call('TS.QUERYINDEX', `text=${'x'.repeat(2_000)}`), ['moved']);
      assert.match(textOf(await call('TS.INFO', 'moved')), /totalSamples 20001 .* rules \[\[long:by 5 AVG 0/);
      const samples = (await call('TS.RANGE', 'moved', '-', '+')) as unknown[];
      assert.deepEqual([samples.length, samples.at(-1)], [20_001, [20_000, '1']]);
      assert.deepEqual(await call('TS.MRANGE', '-', '+', 'FILTER', 'size=long', 'text!='), [['moved', [], samples]]);
      const file = join(target.directory, 'series.rdb');
      const [from, to] = [`127.0.0.1:${cluster.node(0).port}`, `127.0.0.1:${target.port}`];
      await run(process.execPath, KVORUM_MAIN, 'export', file, '--server', from);
      await run(process.execPath, KVORUM_MAIN, 'import', file, '--server', to);
      await run(process.execPath, KVORUM_MAIN, 'compare', from, to);
      assert.equal(textOf(plain(await other.call(...query))), counts);
      assert.deepEqual([await call('COPY', 'moved', 'spare'), await call('COPY', 'spare', 'moved', 'REPLACE')], [1, 1]);
      assert.match(textOf(await call('TS.INFO', 'moved')), /totalSamples 20001 .* rules \[\]/);
    });

    if (nodes > 1) return;

    void test('series expire, publish keyspace events, and cannot be linked', async (t) => {
      const redis = await connect(3);
      t.after(() => redis.destroy());
      const events: string[] = [];
      await redis.configSet('notify-keyspace-events', 'KA');
      await redis.pSubscribe('__keyspace@0__:e?', (event, channel) => events.push(`${channel.slice(-2)} ${event}`));
      const lines = 'TS.CREATE e1 LABELS e e;TS.CREATE e2;TS.CREATERULE e1 e2 AGGREGATION sum 1;TS.MADD e1 1 1 e1 2 2';
      for (const line of `${lines};RENAME e1 e3;PEXPIRE e3 50`.split(';')) await call(...line.split(' '));
      await eventually(async () => assert.deepEqual(await call('TS.QUERYINDEX', 'e=e'), []));
      const expected =
        'e1 ts.createrule:src,e2 ts.createrule:dest,e2 ts.add:dest,e1 ts.add,e1 rename_from,e3 rename_to,e3 expire';
      await eventually(async () => assert.equal(events.slice(2, 9).join(), expected));
      await call('KV.POLICY', 'SET', 'linked:', 'CONFLICT', 'crdt');
      assert.match(String(await call('TS.ADD', 'linked:s', 1, 1)), /TS.ADD is not allowed on a linked key/);
    });
  });
}
