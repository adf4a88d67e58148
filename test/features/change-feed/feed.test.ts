/** The change feed on real servers, through `kvorum/client` and `kvorum changes`. */

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { fileURLToPath } from 'node:url';
import { join } from 'node:path';
import { test } from 'node:test';
import { createClient } from 'redis';
import { type KeyWrite, withKvorum } from '../../../src/client/index.ts';
import { ListSession, type Words } from '../../commands/list-sessions.ts';
import { SeededRandom } from '../../crash/seeded-random.ts';
import { startCluster } from '../../support/cluster-process.ts';
import { long } from '../../support/long-tests.ts';
import { kvorum, succeeds } from '../../support/run-tool.ts';
import { scratch } from '../../support/scratch.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { eventually, until } from '../../support/until.ts';
import { connect, consumer, mirrorRandomWrites, serve, summary } from './consumers.ts';
import { contentsOf, differences, Mirror } from './mirror.ts';

void test('the change feed of one node', async (outer) => {
  const server = await serve(outer);
  const client = connect(outer, server);

  await outer.test('it is off until a policy turns it on, and then records only that prefix', async () => {
    await assert.rejects(consumer(client), /change feed is off.*KV.POLICY SET/);
    await client.call('KV.POLICY', 'SET', 'a:', 'CHANGES');
    await assert.rejects(consumer(client), /change feed is off/);
    const read = await consumer(client, { prefix: 'a:1' });
    await client.mset('a:1', 'old', 'a:2', 'x', 'b:1', 'x');
    await client.set('a:1', 'new');
    assert.deepEqual(
      ((await read()) as KeyWrite<string>[]).map(({ key, value }) => [key, value]),
      [['a:1', 'new']],
    );
    await client.call('KV.POLICY', 'DEL', 'a:');
    await client.call('KV.POLICY', 'SET', '', 'CHANGES');
    await assert.rejects(read(), /NOCURSOR/);
  });

  await outer.test('two consumers that share the slots rebuild all types', () =>
    mirrorRandomWrites(
      [connect(outer, server)],
      16,
      (round) => round === 11 && client.multi().flushdb().set('later', 'x').exec(),
    ),
  );

  await outer.test('deletions, expiries, evictions and flushes have their kinds', async () => {
    await client.flushall();
    const read = await consumer(client, { values: false });
    await client
      .pipeline()
      .set('deleted', 'x')
      .del('deleted')
      .set('expired', 'x', 'PX', 1)
      .set('evicted', 'x', 'EX', 900)
      .set('flushed', 'x')
      .exec();
    await eventually(async () => assert.equal(await client.dbsize(), 2));
    await client.config('SET', 'eviction', 'yes', 'maxmemory-policy', 'volatile-lru', 'maxmemory', '1');
    await eventually(async () => assert.equal(await client.dbsize(), 1));
    await client.config('SET', 'eviction', 'no', 'maxmemory', '0');
    await client.flushall();
    assert.deepEqual(summary(await read()), ['flush 0 *', 'del 0 deleted', 'expired 0 expired', 'evicted 0 evicted']);
  });

  await outer.test('a large value comes in parts, and then only its changed elements', async () => {
    const read = (await consumer(client)) as () => Promise<KeyWrite<string>[]>;
    await client.rpush('list', ...Array.from({ length: 2_500 }, (_, i) => i));
    const parts = (await read()).map(({ replace, more, elements }) => [replace, more, elements?.length]);
    assert.deepEqual(parts, [
      [true, true, 1_000],
      [false, true, 1_000],
      [false, false, 500],
    ]);
    await client.pipeline().ltrim('list', 1_000, -1).lset('list', 1, 'x').exec();
    assert.deepEqual(
      (await read()).map(({ first, last, elements }) => [first, last, elements]),
      [['1000', '2499', [['1001', 'x']]]],
    );
    await client.setrange('bits', 2 ** 21, 'ab');
    await read();
    await client.setrange('bits', 2 ** 21 + 1, '\0');
    assert.deepEqual(
      (await read()).map(({ length, elements }) => [length, elements]),
      [[2 ** 21 + 2, [[`${2 ** 21}`, 'a\0']]]],
    );
  });

  await outer.test('a consumer mirrors a list with gaps and fractions', async () => {
    await client.flushall();
    const read = (await consumer(client)) as () => Promise<KeyWrite<string>[]>;
    const mirror = new Mirror();
    const after = async (...commands: readonly Words[]): Promise<KeyWrite<string>[]> => {
      await client.pipeline(commands.map(([name, ...words]) => ['call', name, ...words])).exec();
      const changes = await read();
      for (const change of changes) mirror.apply(change);
      const stored = await contentsOf((_database, [name = '', ...words]) => client.call(name, words), [0]);
      assert.deepEqual(differences(mirror.contents, stored), []);
      return changes;
    };
    const elementsAfter = async (...words: Words): Promise<unknown> =>
      (await after(words)).map((each) => each.elements);
    const numbers = Array.from({ length: 1_500 }, (_, i) => `n${i}`);
    await after(['RPUSH', 'list', ...numbers]);
    assert.deepEqual(await elementsAfter('LREM', 'list', '1', 'n700'), [[['700', null]]]);
    assert.equal((await after(['LINSERT', 'list', 'AFTER', 'n300', 'x']))[0]?.replace, true);
    assert.deepEqual(await elementsAfter('LINSERT', 'list', 'AFTER', 'n400', 'y'), [[[`${400.5 * 65_536}`, 'y']]]);
    await after(['LTRIM', 'list', '600', '-1'], ['LPUSH', 'list', ...numbers]);
    const session = new ListSession(new SeededRandom(1), 1_500);
    for (let i = 0; i < 60; i++) await after(...session.next('list', await client.lrange('list', 0, -1)));
  });

  await outer.test('a read waits for a change, also with node-redis and RESP3', async (t) => {
    const other = withKvorum(
      await createClient({ socket: { host: '127.0.0.1', port: server.port }, RESP: 3 }).connect(),
    );
    t.after(() => other.destroy());
    const pages = other.kv.changes({ values: true });
    const cursor = String((await pages.next()).value?.cursor);
    const blocked = connect(t, server).call('KV.CHANGES', 'READ', cursor, 'BLOCK', 0);
    assert.deepEqual(((await client.call('KV.CHANGES', 'READ', cursor, 'BLOCK', 100)) as unknown[]).at(-1), []);
    await client.call('JSON.SET', 'document', '$', '{"a": 1}');
    assert.match(String(await blocked), /document/);
    assert.match(
      JSON.stringify((await pages.next()).value?.changes),
      /"type":"ReJSON-RL","expires":null,"value":"{\\"a\\":1}"/,
    );
  });

  await outer.test("a user sees only the keys that it may read, even with another's cursor", async (t) => {
    await client.call('ACL', 'SETUSER', 'reader', 'on', '>secret', '%R~open:*', '%W~*', '+@read');
    const reader = connect(t, server);
    await reader.ping();
    await reader.auth('reader', 'secret');
    const cursor = String(await client.call('KV.CHANGES', 'START'));
    await client.sadd(
      'closed',
      Array.from({ length: 1_500 }, (_, i) => i),
    );
    const unfinished = (await client.kv.changes({ cursor, values: true }).next()).value;
    assert.equal(unfinished?.more, true);
    await client.set('open:1', 'x');
    for (const each of [cursor, unfinished.cursor]) {
      const seen: string[] = [];
      for await (const { changes } of reader.kv.changes({ cursor: each, values: true, follow: false }))
        seen.push(...summary([...changes]));
      assert.deepEqual(seen, ['set 0 open:1']);
    }
    assert.deepEqual(summary(await (await consumer(reader, { copy: true }))()), ['copy 0 open:1']);
  });

  await outer.test('bad input gets an error', async () => {
    const cursor = String(await client.call('KV.CHANGES', 'START'));
    for (const wrong of [
      '',
      '0',
      cursor.slice(0, -2),
      `${cursor.slice(0, 20)}${cursor[20] === 'B' ? 'C' : 'B'}${cursor.slice(21)}`,
    ])
      await assert.rejects(client.call('KV.CHANGES', 'READ', wrong), /invalid cursor/);
    await assert.rejects(client.call('KV.CHANGES', 'READ', cursor, 'COUNT', 0), /COUNT/);
    await assert.rejects(client.call('KV.CHANGES', 'START', 'SLOTS', 5, 4), /slot/);
    await assert.rejects(client.call('KV.CHANGEREAD', 'list', 'x'), /syntax/);
    await client.swapdb(2, 3);
    await assert.rejects(client.call('KV.CHANGES', 'READ', cursor), /NOCURSOR/);
  });

  await outer.test('a log is trimmed to its limits, which ends only the cursors that have fallen behind', async () => {
    const logBytes = async (): Promise<number> =>
      Number(/changes_log_bytes:(\d+)/.exec(await client.info('changes'))?.[1]);
    const behind = await consumer(client);
    await client.mset(Array.from({ length: 500 }, (_, i) => [`many:${i}`, 'x']).flat());
    const [near, slow] = [await consumer(client), await consumer(client)];
    await client.set('last', 'x');
    await client.config('SET', 'changes-max-size', '4000');
    await eventually(async () => assert.ok(Math.abs((await logBytes()) - 3_750) < 250));
    await assert.rejects(behind(), /NOCURSOR some changes/);
    assert.deepEqual(summary(await near()), ['set 0 last']);
    await client.config('SET', 'changes-retention', '1');
    await eventually(async () => assert.equal(await logBytes(), 0));
    await assert.rejects(slow(), /NOCURSOR/);
    assert.deepEqual(await near(), []);
  });
});

void test(
  'kvorum changes continues from its file after a crash, and when the node has become a cluster',
  long(),
  async (t) => {
    const directory = scratch();
    const file = join(scratch(), 'cursor');
    const line = ({ address }: ServerProcess): string[] => [
      'changes',
      '--server',
      address,
      '--cursor-file',
      file,
      '--copy',
      '--values',
      '--no-follow',
    ];
    const first = await serve(t, { directory });
    assert.equal((await kvorum(...line(first))).code, 1);
    await connect(t, first).pipeline().set('old', Buffer.of(255)).call('KV.POLICY', 'SET', '', 'CHANGES').exec();
    assert.match(await succeeds(...line(first)), /^{"kind":"copy".*"key":"old".*"value":{"base64":"\/w=="}}\s*$/);
    await connect(t, first).set('new', 'text');
    await first.kill();
    const second = await serve(t, { directory, flags: ['--cluster-enabled', 'yes'] });
    assert.match(await succeeds(...line(second)), /^{"kind":"set".*"key":"new".*"value":"text"}\s*$/);
    assert.equal(await succeeds(...line(second)), '');
    assert.equal((await kvorum(...line(second), '--prefix', 'other')).code, 2);
    assert.equal((await kvorum(...line(await serve(t)))).code, 3);
    writeFileSync(file, 'something else');
    assert.match((await kvorum(...line(second))).stderr, /has no cursor/);
    await second.kill();
  },
);

void test('consumers rebuild the data of five nodes, across a flush and a killed node', long(), async (t) => {
  const cluster = await startCluster({ nodes: 5, flags: ['--request-timeout', '20000'] });
  t.after(() => cluster.stop());
  const client = connect(t, cluster.node(0));
  await eventually(() => client.call('KV.POLICY', 'SET', '', 'CHANGES'));
  const clients = cluster.nodes.slice(0, 4).map((node) => connect(t, node));
  await mirrorRandomWrites(clients, 8, async (round) => {
    if (round === 2) await client.flushall();
    if (round !== 5) return;
    await cluster.node(4).kill();
    for (const each of clients) await eventually(() => each.dbsize());
  });
});

void test(
  "the manual's example keeps SQLite in step",
  isBuiltin('node:sqlite') ? long() : { skip: 'it needs Node.js 22.13' },
  async (t) => {
    const root = fileURLToPath(new URL('../../../../', import.meta.url));
    const file = JSON.stringify(join(scratch(), 'users.db'));
    const [, example = ''] = /^```js\n(.*?)^```/ms.exec(readFileSync(`${root}docs/changes.md`, 'utf8')) ?? [];
    const server = await serve(t);
    const client = connect(t, server);
    await client.pipeline().mset('user:1', 'a', 'user:2', 'b').call('KV.POLICY', 'SET', 'user:', 'CHANGES').exec();
    const options = {
      cwd: root,
      env: { ...process.env, REDIS_URL: `redis://${server.address}` },
      stdio: 'ignore',
    } as const;
    const child = spawn(
      process.execPath,
      ['--input-type=module', '--eval', example.replace("'users.db'", file)],
      options,
    );
    t.after(() => child.kill());
    const query = `new (require('node:sqlite').DatabaseSync)(${file}).prepare('SELECT value FROM users ORDER BY key').all().map((row) => row.value).join()`;
    const untilValues = (values: string): Promise<void> =>
      until(
        `the table has ${values}`,
        () => String(spawnSync(process.execPath, ['-p', query]).stdout).trim() === values,
      );
    await untilValues('a,b');
    await client.pipeline().del('user:1').set('user:3', 'c').exec();
    await untilValues('b,c');
    await client.multi().flushall().set('user:4', 'd').exec();
    await untilValues('d');
  },
);
