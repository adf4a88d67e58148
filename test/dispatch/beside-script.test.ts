/** Other clients beside a script that takes long: who is served, who waits, and that it is as if the script ran after them all. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Redis } from 'ioredis';
import { Prng } from '../sim/prng.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

let server: ServerProcess;
const clients: Redis[] = [];

async function connect(): Promise<Redis> {
  const client = new Redis(server.port, { retryStrategy: () => null });
  clients.push(client);
  await client.ping();
  return client;
}

before(async () => {
  server = await startKvorum({ flags: ['--busy-reply-threshold', '60000', '--memtable-size', '1mb'] });
});

after(async () => {
  for (const client of clients) client.disconnect();
  await server.stop();
});

const SPIN = `local function spin(ms)
  local function us() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end
  local from = us() while us() - from < ms * 1000 do for i = 1, 1000 do end end
end `;

/** Runs `first`, and then a loop without end; resolves with what ends it. */
async function endless(first: string): Promise<() => Promise<void>> {
  const [runner, killer] = [await connect(), await connect()];
  const ended = assert.rejects(runner.eval(`${first} while true do end`, 0), /killed by user with KV.KILL/);
  await sleep(200);
  return async () => {
    assert.equal(await killer.call('KV.KILL'), 'OK');
    await ended;
  };
}

/** Sends each command on a connection of its own, and sees that none is answered yet. Resolves with a way to await them. */
async function waiting(...commands: (readonly [string, ...string[]])[]): Promise<() => Promise<unknown[]>> {
  const answered: string[] = [];
  const replies: Promise<unknown>[] = [];
  for (const [name, ...words] of commands) {
    const client = await connect();
    replies.push(client.call(name, ...words).finally(() => answered.push(name)));
  }
  await sleep(150);
  assert.deepEqual(answered, []);
  return () => Promise.all(replies);
}

void test('readers, and writers of other rows, are served; writers of its rows wait; killed it leaves nothing', async () => {
  const other = await connect();
  await other.mset('written', 'old', 'read', '1');
  const popped = (await connect()).blpop('jobs', 0);
  const kill = await endless("redis.call('SET', 'written', 'new') redis.call('MGET', 'read', 'absent')");
  assert.deepEqual(await other.mget('written', 'read', 'absent'), ['old', '1', null]);
  assert.equal(await other.eval("return redis.call('INCR', 'free')", 0), 1);
  assert.deepEqual(await other.multi().incr('free').rpush('jobs', 'a').exec(), [
    [null, 2],
    [null, 1],
  ]);
  assert.deepEqual(await popped, ['jobs', 'a']);
  const replies = await waiting(
    ['EVAL', "redis.call('INCR', 'free') return redis.call('INCR', 'read')", '0'],
    ['SETNX', 'absent', 'x'],
    ['EVAL', `${SPIN} spin(50) return 7`, '0'],
    ['SWAPDB', '1', '2'],
    ['CONFIG', 'SET', 'timeout', '0'],
    ['APPEND', 'written', '!'],
  );
  assert.deepEqual([await other.get('never'), await other.get('free')], [null, '2']);
  await kill();
  assert.deepEqual(await replies(), [2, 1, 7, 'OK', 'OK', 4]);
  assert.deepEqual(await other.mget('written', 'free'), ['old!', '3']);
  await assert.rejects(other.call('KV.KILL'), /NOTBUSY/);
});

void test('beside one that has counted a database nobody writes', async () => {
  const kill = await endless("redis.call('DBSIZE')");
  const replies = await waiting(['SET', 'any', '1']);
  await kill();
  assert.deepEqual(await replies(), ['OK']);
});

void test('nobody finds a row past its deadline that the script may still keep', async () => {
  const other = await connect();
  await other.set('brief', 'there', 'PX', 300);
  const done = (await connect()).eval(`${SPIN} redis.call('PERSIST', 'brief') spin(900)`, 0);
  await sleep(450);
  assert.equal(await other.get('brief'), 'there');
  await done;
});

void test('nor one that it has not looked at yet, nor a field', async () => {
  const [other, third] = [await connect(), await connect()];
  await other.set('unseen', 'there', 'PX', 300);
  await other.call('HSETEX', 'fields', 'PX', 300, 'FIELDS', 1, 'f', 'there');
  const keep = "redis.call('PERSIST', 'unseen') redis.call('HPERSIST', 'fields', 'FIELDS', 1, 'f')";
  const done = (await connect()).eval(`${SPIN} spin(900) ${keep}`, 0);
  await sleep(450);
  const seen = await Promise.all([other.multi().get('unseen').exec(), third.hget('fields', 'f')]);
  assert.deepEqual(seen, [[[null, 'there']], 'there']);
  await done;
});

void test('a script goes on though it is forgotten meanwhile', async () => {
  const [runner, other] = [await connect(), await connect()];
  const sha = await other.script('LOAD', `${SPIN} redis.call('SET', 'a', 1) spin(400) return redis.call('INCR', 'a')`);
  const done = runner
    .multi()
    .evalsha(sha as string, 0)
    .eval("return redis.call('INCR', 'a')", 0)
    .exec();
  await sleep(150);
  await other.script('FLUSH');
  assert.deepEqual(await done, [
    [null, 2],
    [null, 3],
  ]);
});

void test('a long change that began before a script does not change what that has seen', async () => {
  const [copier, runner] = [await connect(), await connect()];
  await runner.eval("for i = 1, 100000 do redis.call('SADD', 'large', i) end", 0);
  const copied = copier.copy('large', 'copy');
  await sleep(10);
  const sizes = await runner.eval(
    `${SPIN} local n = redis.call('DBSIZE') spin(1500) return redis.call('DBSIZE') - n`,
    0,
  );
  assert.deepEqual([sizes, await copied, await runner.scard('copy')], [0, 1, 100_000]);
});

void test('what has to wait takes effect once, and not before', async () => {
  const [other, watcher, listener] = [await connect(), await connect(), await connect()];
  const library =
    "local n = 0 redis.register_function('count', function() n = n + 1 redis.call('SET', 's', n) return n end)";
  await other.function('LOAD', `#!lua name=counter\n${library}`);
  await other.config('RESETSTAT');
  const messages: string[] = [];
  await listener.on('message', (_channel, message: string) => messages.push(message)).subscribe('news');
  const [caller, counter] = [await connect(), await connect()];
  await watcher.watch('w');
  const done = other.eval(`${SPIN} redis.call('GET', 's') spin(600) redis.call('SET', 'w', 'script')`, 0);
  await sleep(100);
  const replies = await Promise.all([
    watcher.multi().publish('news', 'early').unwatch().set('s', 1).exec(),
    caller.fcall('count', 0),
    counter.multi().decrby('once', 1).set('s', 2).exec(),
  ]);
  await done;
  assert.deepEqual([replies[0], replies[1], messages], [null, 1, []]);
  assert.match(await other.info('commandstats'), /cmdstat_decrby:calls=1,/);
});

void test('whoever waits is told BUSY at the threshold', async () => {
  const other = await connect();
  await other.multi().rpush('order', 1).set('weight:1', 1).exec();
  await other.config('SET', 'busy-reply-threshold', 600);
  const kill = await endless("redis.call('GET', 'weight:1')");
  await assert.rejects(other.sort('order', 'BY', 'weight:*', 'STORE', 'sorted'), /BUSY/);
  await kill();
  await other.config('SET', 'busy-reply-threshold', 60_000);
});

void test('a list that others keep changing is theirs only until the script has looked at it', async () => {
  const other = await connect();
  await other.rpush('long', ...Array.from({ length: 500 }, () => 'element'));
  const done = (await connect()).eval(
    `${SPIN} spin(300) local n = redis.call('LLEN', 'long') spin(500) redis.call('RPUSH', 'long', 'script') return n`,
    0,
  );
  await sleep(100);
  await other.rpush('long', 'first');
  await sleep(400);
  await other.rpush('long', 'second');
  const seen = (await done) as number;
  const list = await other.lrange('long', 0, -1);
  assert.deepEqual([list.length, list[seen]], [503, 'script']);
});

void test('transfers by long and short scripts and by transactions lose nothing, while memtables come and go', async () => {
  const accounts = Array.from({ length: 12 }, (_, i) => `account:${i}`);
  const auditor = await connect();
  await auditor.mset(...accounts.flatMap((account) => [account, '100']));
  const transfer = `${SPIN} local from = redis.call('GET', KEYS[1]) spin(ARGV[1]) local to = redis.call('GET', KEYS[2]) spin(ARGV[1])
    redis.call('SET', KEYS[1], from - 1) redis.call('SET', KEYS[2], to + 1)`;
  const balances = accounts.map(() => 100);
  const work = async (seed: number): Promise<void> => {
    const [client, random] = [await connect(), new Prng(seed)];
    for (let i = 0; i < 150; i++) {
      const from = random.below(12);
      const to = (from + 1 + random.below(11)) % 12;
      const keys = [accounts[from] as string, accounts[to] as string] as const;
      const how = random.below(20);
      if (how < 10) await client.eval(transfer, 2, ...keys, how === 0 ? 15 : 0);
      else await client.multi().decr(keys[0]).incr(keys[1]).set(`pad:${seed}`, 'p'.repeat(20_000)).exec();
      balances[from] = (balances[from] as number) - 1;
      balances[to] = (balances[to] as number) + 1;
      const sum = (await client.mget(accounts)).reduce((all, balance) => all + Number(balance), 0);
      assert.equal(sum, 1200, `seed ${seed}, step ${i}`);
    }
  };
  await Promise.all([1, 2, 3, 4, 5, 6].map(work));
  assert.deepEqual((await auditor.mget(accounts)).map(Number), balances);
});
