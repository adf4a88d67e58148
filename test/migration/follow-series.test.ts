/** A follower has the same series as its source, also where the stream does not say everything. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startNodes } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { bytes, moduleId, moduleParts } from '../support/redis-modules.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { commands, mockSource } from './mock-source.ts';
import { ask, type At, follow, infoOf, owned, untilField } from './replication-support.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/wide-timestamps cannot be switched on/);

const fileOf = (...keys: Buffer[]): Buffer => bytes('REDIS0009', ...keys, [0xff], Buffer.alloc(8));

const CONFIG = commands(
  'ts-duplicate-policy last ts-compaction-policy MAX:1000m:0 ts-ignore-max-val-diff 0.000000 bf-initial-size 7 ts-num-threads 9',
);
const SET_ALIKE = 'CONFIG SET ts-duplicate-policy last ts-compaction-policy max:1s:0d';

async function say(server: At, line: string): Promise<string> {
  return JSON.stringify(await ask(server, ...line.split(' ')));
}

const untilSays = (server: At, line: string, expected: RegExp): Promise<void> =>
  eventually(async () => assert.match(await say(server, line), expected));

for (const nodes of [1, 3]) {
  void test(`series are followed by ${nodes === 1 ? 'one node' : 'three nodes'}`, long(nodes === 1), async (t) => {
    const cluster = await startNodes({ nodes, flags: ['--request-timeout', '20000', '--replicas', '1'] });
    t.after(() => cluster.stop());
    const node = cluster.node(0);
    let copies = 0;
    const replies = { CONFIG, 'TS.INFO': commands('firstTimestamp 1 lastTimestamp 9000 retentionTime 0') };
    const source = await mockSource(t, () => (copies++, fileOf()), replies);

    await t.test('REPLICAOF changes nothing until every member has the directives of the source', async () => {
      for (const each of cluster.nodes) {
        const where = each === node ? 'here' : 'at the member';
        assert.match(
          await say(node, `REPLICAOF 127.0.0.1 ${source.port}`),
          new RegExp(`ts-duplicate-policy is ..last.. there and ..block.. ${where}`),
        );
        assert.deepEqual([(await infoOf(node))['role'], copies], ['master', 0]);
        await say(each, SET_ALIKE);
      }
      await follow(node, source);
      source.send(commands('SELECT 0', 'TS.ADD load 1 7', 'TS.ADD load 1 8', 'TS.ADD load 5000 1'));
      await untilSays(node, 'TS.GET load_MAX_1000', /^\[0,.*"8"/);
    });

    await t.test('the time that the source appends to TS.INCRBY is no label', async () => {
      source.send(commands('TS.INCRBY hits 1 LABELS page a TIMESTAMP 77'));
      await untilSays(node, 'TS.MGET WITHLABELS FILTER page=a aggregation=', /"hits",\[\["page","a"\]\],\[77,/);
    });

    await t.test('a raised retention leads to a new copy only if it brings back other samples', async () => {
      const raise = (key: string, retention: number): string[] => [
        `TS.CREATE ${key} RETENTION ${retention}`,
        `TS.MADD ${Array.from({ length: 3_000 }, (_, i) => `${key} ${i + 1} 1`).join(' ')}`,
        `TS.ALTER ${key} RETENTION 0`,
      ];
      source.send(commands(...['a', 'b', 'c'].flatMap((key) => raise(key, 2_900)), 'SET done yes'));
      await untilSays(node, 'GET done', /yes/);
      assert.equal(copies, 1);
      source.send(commands(...raise('trimmed', 10)));
      await eventually(async () => assert.equal(copies, 2));
    });
  });
}

void test('a follower that has lost its directives in a restart waits for them', async (t) => {
  const directory = scratch();
  const source = await mockSource(t, fileOf(), { CONFIG });
  const first = await owned(t, startKvorum({ directory }));
  await say(first, SET_ALIKE);
  await follow(first, source);
  await first.stop();
  const second = await owned(t, startKvorum({ directory }));
  await untilField(second, 'master_link_error', /ts-duplicate-policy/);
  await say(second, SET_ALIKE);
  await untilField(second, 'master_link_status', /up/);
});

void test('a source is followed if it hides its directives', async (t) => {
  const node = await owned(t, startKvorum());
  for (const reply of ['-NOPERM no permissions\r\n', '*0\r\n', null])
    await follow(node, await mockSource(t, fileOf(), { CONFIG: reply }));
});

const T = 1_700_000_000_000_000_001n;

void test('nanoseconds are followed exactly', async (t) => {
  const node = await owned(t, startKvorum());
  const chunk = Buffer.alloc(48);
  chunk.writeBigUInt64LE(T);
  const parts = [bytes('s'), 1, 48, 1, T, { double: 0 }, 1, 0, 0, 0, 0, 1, T, 1, 48, chunk];
  const file = fileOf(bytes([7, 1], 's', moduleId('TSDB-TYPE', 7), moduleParts(parts), [0]));
  const info = `*6 +firstTimestamp :${T} +lastTimestamp :${T + 5n} +retentionTime :0 `.replaceAll(' ', '\r\n');
  let copies = 0;
  const source = await mockSource(t, () => (copies++, file), { 'TS.INFO': info });
  await follow(node, source);
  source.send(commands('SELECT 0', `TS.ADD s ${T + 5n} 1`, 'TS.ALTER s RETENTION 0', 'SET done yes'));
  await untilSays(node, 'GET done', /yes/);
  const samples = (await ask(node, 'TS.RANGE', 's', '-', '+')) as unknown[][];
  assert.deepEqual([copies, ...samples.map(([time]) => time)], [1, T, T + 5n]);
  // This series begins one nanosecond later than the source says.
  source.send(commands(`TS.ADD u ${T + 1n} 1 RETENTION 1`, `TS.ADD u ${T + 5n} 1`, 'TS.ALTER u RETENTION 0'));
  await eventually(async () => assert.equal(copies, 2));
});

void test('a follower with preserve-downgrade does not skip nanoseconds', async (t) => {
  const node = await owned(t, startKvorum());
  await say(node, 'TS.CREATE s');
  await say(node, 'CONFIG SET preserve-downgrade yes');
  const source = await mockSource(t, fileOf());
  await follow(node, source);
  source.send(commands('SELECT 0', 'MULTI', 'TS.CREATE s', `TS.MADD s ${T} 1`, 'EXEC'));
  await untilField(node, 'master_link_error', /wide-timestamps.*preserve-downgrade/);
});
