/** KV.DELPREFIX on real servers. test/sim/node/deletions.test.ts has the crashes. */

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import {
  type DeletionList,
  MAX_DELETIONS,
  withCancelled,
  withStarted,
  withTurn,
} from '../../../src/features/deletions/deletion-list.ts';
import { must } from '../../../src/util/assert.ts';
import { runProgram } from '../../support/redis-process.ts';
import { KVORUM_MAIN, startKvorum } from '../../support/server-process.ts';

async function serve(t: TestContext, ...flags: string[]): Promise<Redis> {
  const server = await startKvorum({ flags });
  const client = new Redis({ host: '127.0.0.1', port: server.port });
  t.after(async () => {
    client.disconnect();
    await server.stop();
  });
  return client;
}

const start = (client: Redis, prefix: string | Buffer): Promise<unknown> =>
  client.call('KV.DELPREFIX', 'START', prefix);
const status = async (client: Redis): Promise<string> => String(await client.call('KV.DELPREFIX', 'STATUS'));

async function until(isSo: () => Promise<boolean>): Promise<void> {
  for (let polls = 0; !(await isSo()); polls++) {
    assert.ok(polls < 1_500, String(isSo));
    await sleep(20);
  }
}

const untilDone = (client: Redis): Promise<void> => until(async () => !(await status(client)).includes('running'));
const pairs = (count: number): string[] => Array.from({ length: count }, (_, i) => [`p:${i}`, 'v']).flat();

for (const flags of [[], ['--shards', '2']]) {
  void test(`a prefix is literal, and its keys go as by DEL [${flags.join(' ')}]`, async (t) => {
    const client = await serve(t, '--notify-keyspace-events', 'Eg', ...flags);
    const listener = client.duplicate();
    t.after(() => listener.disconnect());
    let events = 0;
    await listener.on('message', () => events++).subscribe('__keyevent@0__:del');
    const key = (rest: string): Buffer => Buffer.from(`a*[b]?\\\xff\0${rest}`, 'latin1');
    await client.call('FT.CREATE', 'index', 'SCHEMA', 'n', 'NUMERIC');
    await client.mset(key(''), 'x'.repeat(200_000), 'a*', 'v', Buffer.from('axby\xff\0', 'latin1'), 'v');
    await client.hset(key('hash'), 'n', 1);
    await client.sadd(key('set'), pairs(2_000));
    await client.set(key('expiring'), 'v', 'EX', 1_000);
    assert.equal(await client.call('KV.WITH', 'quorum', 'KV.DELPREFIX', 'START', key('')), 'OK');
    await untilDone(client);
    assert.match(await status(client), /state,done,deleted,4,percent,100/);
    assert.equal(await client.dbsize(), 2);
    assert.match(String(await client.call('FT.SEARCH', 'index', '*')), /total_results,0/);
    await until(async () => events === 4);
  });
}

void test('it is refused without the permission for the whole prefix, and where it cannot keep its promise', async (t) => {
  const client = await serve(t, '--preserve-downgrade', 'yes', '--acl-keyspace-commands', 'allkeys');
  await assert.rejects(start(client, 'a:'), /preserve-downgrade is set/);
  await client.config('SET', 'preserve-downgrade', 'no');
  await assert.rejects(start(client, ''), /the prefix is empty/);
  await assert.rejects(start(client, 'x'.repeat(257)), /longer than 256/);
  await assert.rejects(client.multi().call('KV.DELPREFIX', 'START', 'a:').exec(), /EXECABORT/);
  await assert.rejects(client.eval("redis.call('KV.DELPREFIX', 'START', 'a:')", 0), /not allowed from script/);
  assert.equal(await status(client), '');
  await start(client, 'secret:');
  await client.acl('SETUSER', 'app', 'on', 'nopass', '+@all', '~a:*', '%R~r:*', '~exact', '(+get ~g:*)');
  await client.acl('SETUSER', 'careful', 'on', 'nopass', '+@all', '-@dangerous', '~*');
  await client.auth('app', 'any');
  for (const prefix of ['a', 'r:', 'exact', 'g:', 'secret:']) {
    await assert.rejects(start(client, prefix), /NOPERM/);
    await assert.rejects(client.call('KV.WITH', 'one', 'KV.DELPREFIX', 'START', prefix), /NOPERM/);
    await assert.rejects(client.call('KV.DELPREFIX', 'CANCEL', prefix), /NOPERM/);
  }
  await start(client, 'a:1');
  assert.match(await status(client), /^prefix,a:1,/);
  await client.auth('careful', 'any');
  await assert.rejects(start(client, 'a:'), /NOPERM/);
});

void test('it follows SWAPDB, rests during a pause, and shows in kvorum status', async (t) => {
  const client = await serve(t, '--rename-command', 'SCAN', 'HIDDEN');
  await client.pipeline().select(1).mset(pairs(20_000)).select(0).mset(pairs(20_000)).exec();
  await client
    .pipeline()
    .call('KV.DELPREFIX', 'START', 'p:')
    .swapdb(0, 1)
    .call('CLIENT', 'PAUSE', 60_000, 'WRITE')
    .exec();
  const { stdout } = await runProgram(process.execPath, [
    KVORUM_MAIN,
    'status',
    '--server',
    `127.0.0.1:${client.options.port}`,
  ]);
  assert.match(stdout, /1 deletion by prefix/);
  assert.match(await status(client), /database,1,state,running/);
  await client.call('CLIENT', 'UNPAUSE');
  await untilDone(client);
  assert.deepEqual((await client.info('keyspace')).match(/db\d:keys=\d+/g), ['db0:keys=20000']);
});

void test('linked keys are deleted in the other centre too', async (t) => {
  const centre = (name: string): Promise<Redis> => serve(t, '--data-centre', name, '--link-secret', 'shared');
  const [east, west] = await Promise.all([centre('east'), centre('west')]);
  for (const each of [east, west]) await each.call('KV.POLICY', 'SET', 'p:', 'CONFLICT', 'CRDT');
  await east.call('KV.LINK', 'ADD', 'west', `127.0.0.1:${west.options.port}`);
  await Promise.all([east.incr('p:east'), west.sadd('p:west', 'a')]);
  await until(async () => (await east.dbsize()) + (await west.dbsize()) === 4);
  await start(east, 'p:');
  await west.set('p:later', 'v');
  for (const each of [east, west]) await until(async () => String(await each.keys('*')) === 'p:later');
});

void test('the list is bounded, and a repeated or outdated change does nothing', () => {
  const target = (i: number): { database: number; prefix: string } => ({ database: 0, prefix: `p${i}` });
  let list: DeletionList = [];
  for (let i = 0; i < MAX_DELETIONS; i++) list = withStarted(list, target(i), 10);
  assert.throws(() => withStarted(list, target(-1), 11), /TRYAGAIN/);
  const first = must(list[0], 'it has been started');
  const done = { state: 'done', cursor: 0, deleted: 3, error: null } as const;
  const replaced = withStarted(list, target(0), 11);
  assert.equal(withTurn(replaced, first, done), replaced);
  list = withTurn(withCancelled(list, first), first, done);
  assert.deepEqual([list[0]?.state, list[0]?.deleted], ['cancelled', 3]);
  assert.equal(withTurn(list, first, done), list);
  assert.equal(withStarted(list, target(0), 10), list);
  assert.equal(withStarted(list, target(-1), 11)[0]?.prefix, 'p1');
});
