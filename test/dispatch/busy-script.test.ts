/** Scripts that rest: the Lua host by a clock of the test's own, then a whole server whose script takes long. */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Redis } from 'ioredis';
import { LuaHost, Resting } from '../../src/dispatch/scripts/lua-host.ts';
import { NO_MACHINE } from '../../src/dispatch/machine.ts';
import type { Args } from '../../src/commands/args.ts';
import type { ScriptWorld } from '../../src/dispatch/scripts/lua-redis.ts';
import { ErrorReply, type Reply } from '../../src/commands/reply.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

const LIMIT_MS = 50;

class World implements ScriptWorld {
  mayRest = true;
  isOverdue = false;
  isSlow = false;
  hasWritten = false;
  readonly calls: string[] = [];

  call(args: Args): Reply {
    this.calls.push(Array.from({ length: args.count }, (_, i) => args.text(i)).join(' '));
    return this.calls.length;
  }

  mayCall(): boolean {
    return true;
  }

  log(): void {}
}

class Bench {
  readonly world = new World();
  private nowUs = 0;
  private readonly stepUs: number;
  readonly host = new LuaHost({
    clock: { monotonicUs: () => (this.nowUs += this.stepUs), wallMs: () => 0 },
    version: '7.0.15',
    limitMs: () => LIMIT_MS,
    machine: NO_MACHINE,
    maxStringBytes: () => 1 << 20,
    seed: 1,
  });

  /** Each look at the clock finds it `stepUs` later. */
  constructor(stepUs = 1000) {
    this.stepUs = stepUs;
  }

  start(body: string, world = this.world): Reply | Resting {
    const script = this.host.compile(Buffer.from(body));
    return restingOr(() => this.host.run(script, [Buffer.from('k')], [Buffer.from('a')], world));
  }

  resume(resting: Resting): Reply | Resting {
    return restingOr(() => this.host.resume(resting));
  }

  /** Runs to the end; how often it rested. */
  finish(first: Reply | Resting): { readonly reply: Reply; readonly rests: number } {
    let reply = first;
    let rests = 0;
    for (; reply instanceof Resting; rests++) reply = this.resume(reply);
    return { reply, rests };
  }
}

function restingOr(run: () => Reply): Reply | Resting {
  try {
    return run();
  } catch (thrown) {
    if (thrown instanceof Resting) return thrown;
    throw thrown;
  }
}

function messageOf(reply: Reply): string {
  assert.ok(reply instanceof ErrorReply, 'an error');
  return reply.message;
}

const SPIN = 'local function spin(n) for i = 1, n do end end ';

void test('a script rests and goes on where it was, with its keys, its locals and its calls', () => {
  const bench = new Bench();
  const { reply, rests } = bench.finish(
    bench.start(`${SPIN}
      local seen = {}
      for i = 1, 20 do
        spin(2000)
        seen[#seen + 1] = KEYS[1] .. ARGV[1] .. redis.call('incr', i)
      end
      return table.concat(seen, ',')`),
  );
  assert.ok(rests > 5, `${rests} rests`);
  assert.equal(
    Buffer.from(reply as Uint8Array).toString(),
    Array.from({ length: 20 }, (_, i) => `ka${i + 1}`).join(','),
  );
  assert.deepEqual(
    bench.world.calls,
    Array.from({ length: 20 }, (_, i) => `incr ${i + 1}`),
  );
});

void test('it rests within pcall, metamethods and iterators, and its errors say where they were raised', () => {
  const bench = new Bench();
  const { reply, rests } = bench.finish(
    bench.start(`${SPIN}
      local t = setmetatable({}, { __index = function(_, k) spin(20000) return k * 2 end, __add = function(a, b) spin(20000) return 7 end })
      local ok, why = pcall(function() spin(20000) error('caught') end)
      local sum = t[4] + (t + t)
      for k, v in (function() spin(20000) return nil end) do end
      return { sum, why }`),
  );
  assert.ok(rests > 20, `${rests} rests`);
  const [sum, why] = reply as [number, Uint8Array];
  assert.equal(sum, 15);
  assert.match(Buffer.from(why).toString(), /caught/);
  const failed = bench.finish(bench.start(`${SPIN}\nspin(30000)\nerror('late')`));
  assert.ok(failed.rests > 0);
  assert.match(messageOf(failed.reply), /late.* script: \w+, on @user_script:3\.$/);
  assert.equal(bench.finish(bench.start('return 1')).reply, 1, 'the host goes on after an error');
});

void test('a killed script ends, whatever it catches', () => {
  const bench = new Bench();
  const resting = bench.start('while true do pcall(function() while true do end end) end');
  assert.ok(resting instanceof Resting);
  resting.isKilled = true;
  const reply = bench.resume(resting);
  assert.match(
    messageOf(reply as Reply),
    /^ERR Script killed by user with SCRIPT KILL\.\.\. script: \w+, on @user_script:1\.$/,
  );
});

void test('it rests within what libraries call: comparisons, replacements, coroutines', () => {
  const bench = new Bench();
  const { reply, rests } = bench.finish(
    bench.start(`${SPIN}
      local t = {}
      for i = 1, 50 do t[i] = (i * 7) % 51 end
      table.sort(t, function(a, b) spin(1000) return a < b end)
      local co = coroutine.wrap(function() spin(30000) coroutine.yield('y') end)
      local z = ('z'):gsub('z', function(c) spin(30000) return c .. c end)
      return t[1] .. t[50] .. co() .. z`),
  );
  assert.ok(rests > 10, `${rests} rests`);
  assert.equal(Buffer.from(reply as Uint8Array).toString(), '150yzz');
});

void test('where it cannot rest for ever it is ended', () => {
  const stuck = 'tostring(setmetatable({}, { __tostring = function() while true do pcall(error) end end }))';
  const bench = new Bench(20_000);
  const first = bench.start(stuck);
  assert.ok(first instanceof Resting, 'it changes its form first');
  assert.throws(() => bench.resume(first), /ran for longer than busy-reply-threshold and was aborted/);
  bench.world.mayRest = false;
  assert.throws(() => bench.start('while true do end'), /was aborted/);
});

void test('a chunk or a reply without end is ended too', () => {
  const bench = new Bench(20_000);
  const reader = bench.start('return load(function() return 5 end)');
  assert.ok(reader instanceof Resting, 'it changes its form first');
  assert.throws(() => bench.resume(reader), /was aborted/);
  const doubled = 'local t = {1} for i = 1, 40 do t = {t, t} end return t';
  assert.throws(() => bench.finish(bench.start(doubled)), /was aborted/);
  const map = 'local t = {1} for i = 1, 40 do t = {map = {[1] = t, [2] = t}} end return t';
  assert.throws(() => bench.finish(bench.start(map)), /was aborted/);
});

void test('scripts that rest do not mind one another', () => {
  const bench = new Bench();
  const other = new World();
  const body = `${SPIN} for i = 1, 5 do spin(5000) redis.call(KEYS[1] .. i) end return ARGV[1] .. #KEYS`;
  let one = bench.start(body);
  let two = bench.start(body, other);
  while (one instanceof Resting || two instanceof Resting) {
    if (one instanceof Resting) one = bench.resume(one);
    assert.equal(bench.start('return 5'), 5);
    if (two instanceof Resting) two = bench.resume(two);
  }
  for (const reply of [one, two]) assert.equal(Buffer.from(reply as Uint8Array).toString(), 'a1');
  for (const { calls } of [bench.world, other]) assert.deepEqual(calls, ['k1', 'k2', 'k3', 'k4', 'k5']);
});

/** Changes rows of every kind, among them large ones, with seconds of work in between. */
const LONG = `
  local function spin(ms)
    local from = redis.call('TIME')
    repeat
      for i = 1, 100000 do end
      local now = redis.call('TIME')
    until (now[1] - from[1]) * 1000 + (now[2] - from[2]) / 1000 > ms
  end
  local sum = 0
  for round = 1, 10 do
    spin(100)
    redis.call('INCR', 'n')
    redis.call('APPEND', 'text', string.rep('x', 200))
    for i = 1, 100 do redis.call('HSET', 'hash', 'f' .. round .. '.' .. i, string.rep('v', 50)) end
    for i = 1, 30 do redis.call('RPUSH', 'list', round .. ':' .. i) end
    redis.call('RPOPLPUSH', 'list', 'moved')
    redis.call('ZADD', 'sorted', round, 'm' .. round)
    redis.call('RENAME', 'a' .. round, 'a' .. (round + 1))
    sum = sum + redis.call('HLEN', 'hash') + redis.call('LLEN', 'list')
  end
  return { sum, redis.call('GET', 'short'), redis.call('GET', 'a11'), redis.call('LRANGE', 'moved', 0, -1) }
`;

/** The same without the work. */
const SHORT = LONG.replace('repeat', 'do return end repeat');

describe('a server whose script takes long', () => {
  let server: ServerProcess;
  let busy: Redis;
  let other: Redis;

  const connect = (): Redis => {
    const client = new Redis(server.port, { retryStrategy: () => null });
    client.on('error', () => {});
    return client;
  };

  before(async () => {
    server = await startKvorum({ flags: ['--busy-reply-threshold', '50', '--appendfsync', 'always'] });
    [busy, other] = [connect(), connect()];
  });

  after(async () => {
    busy.disconnect();
    other.disconnect();
    await server.stop();
  });

  const fill = async (): Promise<void> => {
    await other.flushall();
    await other.set('a1', 'x'.repeat(3000));
    const fields = Array.from({ length: 3000 }, (_, i) => [`old${i}`, 'w'.repeat(20)]).flat();
    await other.call('HSET', 'hash', ...fields);
  };

  const dump = async (): Promise<unknown> => {
    const keys = (await other.keys('*')).sort();
    const values = keys.map(async (key) => {
      switch (await other.type(key)) {
        case 'hash':
          return Object.entries(await other.hgetall(key)).sort(([a], [b]) => (a < b ? -1 : 1));
        case 'list':
          return other.lrange(key, 0, -1);
        case 'zset':
          return other.call('ZRANGE', key, '0', '-1', 'WITHSCORES');
        default:
          return other.get(key);
      }
    });
    return [keys, await Promise.all(values)];
  };

  void test('it changes what it would have changed in one turn, all at once, and sees nothing of others', async () => {
    await fill();
    await other.set('short', 'there');
    const wanted = await busy.eval(SHORT, 0);
    const rows = await dump();
    await fill();
    const waits = connect();
    await waits.ping();
    const popped = waits.blpop('list', 0);
    while (!(await other.info('clients')).includes('blocked_clients:1')) await sleep(10);
    await other.psetex('short', 900, 'there');
    const done = busy.eval(LONG, 0);
    await sleep(150);
    const look = (): Promise<unknown> => other.get('n').catch((error: unknown) => String(error));
    let refused = 0;
    for (let reply = await look(); reply !== '10'; reply = await look()) {
      if (String(reply).includes('BUSY')) refused++;
      else assert.equal(reply, null, 'nothing is seen before the end');
      await sleep(10);
    }
    assert.ok(refused > 10, `${refused} were told BUSY`);
    // `short` was past its deadline long before the script looked at it, but not when the script began.
    assert.deepEqual(await done, wanted);
    assert.deepEqual(await popped, ['list', '1:1']);
    await other.lpush('list', '1:1');
    await other.set('short', 'there');
    assert.deepEqual(await dump(), rows);
    waits.disconnect();
  });

  void test('one that reads more than the cache holds comes to its end', async () => {
    const small = await startKvorum({ flags: ['--block-cache-size', '1mb', '--memtable-size', '1mb'] });
    const client = new Redis(small.port);
    const second = new Redis(small.port);
    const count = 15_000;
    for (let from = 0; from < count; from += 1000) {
      const pipeline = client.pipeline();
      for (let i = from; i < from + 1000; i++) pipeline.set(`k${i}`, `${i}${'v'.repeat(200)}`);
      await pipeline.exec();
    }
    const body = `
      local right = 0
      for i = 0, ARGV[1] - 1 do
        local n = (i * 7919) % ARGV[1]
        if redis.call('GET', 'k' .. n):sub(1, #tostring(n)) == tostring(n) then right = right + 1 end
        if i % 100 == 0 then redis.call('APPEND', 'k' .. n, '!') redis.call('INCR', 'n') end
      end
      return { right, redis.call('GET', 'n') }`;
    try {
      assert.deepEqual(await client.eval(body, 0, String(count)), [count, '150']);
      assert.equal((await second.get('k0'))?.at(-1), '!');
    } finally {
      client.disconnect();
      second.disconnect();
      await small.stop();
    }
  });

  void test('killed it leaves nothing, and the next one is not killed', async () => {
    await fill();
    const spin = "local from = redis.call('TIME')[1] while redis.call('TIME')[1] - from < 2 do end return 1";
    const killed = assert.rejects(busy.eval(`redis.call('GET', 'n') while true do end`, 0), /Script killed by user/);
    await sleep(200);
    await assert.rejects(other.set('n', 1), /^ReplyError: BUSY/);
    assert.equal(await other.script('KILL'), 'OK');
    await killed;
    assert.equal(await busy.eval(spin, 0), 1);
  });

  /** Runs `work` with another `busy-reply-threshold`. */
  const withLimit = async (limitMs: number, work: () => Promise<void>): Promise<void> => {
    const [, usual] = await other.config('GET', 'busy-reply-threshold');
    await other.config('SET', 'busy-reply-threshold', limitMs);
    await work();
    await other.config('SET', 'busy-reply-threshold', usual as string);
  };

  void test('who has been waiting for it is told BUSY too, and can then kill it', { timeout: 30_000 }, () =>
    withLimit(1000, async () => {
      const killed = assert.rejects(busy.eval("redis.call('GET', 'n') while true do end", 0), /Script killed by user/);
      await sleep(100);
      await assert.rejects(other.incr('n'), /^ReplyError: BUSY/);
      assert.equal(await other.script('KILL'), 'OK');
      await killed;
    }),
  );

  void test('of those who have waited for it, none runs within the long script of another', { timeout: 30_000 }, () =>
    withLimit(20_000, async () => {
      const slowIncr = `
        local function us() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end
        local n, from = redis.call('GET', 'n'), us()
        while us() - from < 300000 do end
        redis.call('SET', 'n', n + 1)`;
      const clients = [connect(), connect(), connect()] as const;
      await Promise.all(clients.map((client) => client.set('n', 0)));
      const first = busy.eval(slowIncr, 0);
      await sleep(50);
      const second = clients[0].eval(slowIncr, 0);
      await sleep(20);
      await Promise.all([first, second, clients[1].incr('n'), clients[2].eval(slowIncr, 0)]);
      for (const client of clients) client.disconnect();
      assert.equal(await other.get('n'), '4');
    }),
  );

  void test('SHUTDOWN NOSAVE ends the server, and nothing stays of what the script has written', async () => {
    await fill();
    await other.set('n', 'before');
    const gone = busy.eval("redis.call('SET', 'n', 'half') while true do end", 0).catch(() => undefined);
    await sleep(200);
    await assert.rejects(other.script('KILL'), /UNKILLABLE/);
    const startMs = performance.now();
    await other.call('SHUTDOWN', 'NOSAVE').catch(() => undefined);
    await server.exited;
    assert.ok(performance.now() - startMs < 10_000);
    await gone;
    busy.disconnect();
    other.disconnect();
    server = await startKvorum({ directory: server.directory, ownsDirectory: true });
    other = connect();
    assert.equal(await other.get('n'), 'before');
  });
});
