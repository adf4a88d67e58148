/** Eviction on whole nodes: what is counted, what is chosen, who is told, and what faults must not make it delete. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { together } from './company.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { infoCounter } from '../../support/counters.ts';

type Commands = (readonly string[])[];

const VALUE = 'v'.repeat(1_000);
const LIMIT = 100_000;
const OOM = "-OOM command not allowed when used memory > 'maxmemory'.";

function open(nodes: number, seed: number, policy: string, limit = LIMIT): Promise<Stage> {
  const flags = ['--eviction', 'yes', '--maxmemory', String(limit), '--maxmemory-policy', policy];
  return Stage.open({ nodes, seed, appendfsync: 'everysec', flags: [...flags, '--notify-keyspace-events', 'Ee'] });
}

function named(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}${i}`);
}

function sets(keys: readonly string[], ...options: string[]): Commands {
  return keys.map((key) => ['SET', key, VALUE, ...options]);
}

async function info(stage: Stage, index: number, field: string): Promise<number> {
  const text = (await stage.ask(index, 'INFO', 'memory', 'stats')) ?? '';
  return infoCounter(text, field);
}

async function existing(stage: Stage, keys: readonly string[]): Promise<number> {
  return Number((await stage.ask(0, 'EXISTS', ...keys))?.slice(1));
}

async function setEverywhere(stage: Stage, ...pairs: string[]): Promise<void> {
  for (const index of stage.machines.keys()) assert.equal(await stage.ask(index, 'CONFIG', 'SET', ...pairs), '+OK');
}

/** Subscribes at every node, and returns the list to which the evicted keys are added. */
async function evictedKeys(stage: Stage): Promise<string[]> {
  const keys: string[] = [];
  for (const index of stage.machines.keys()) {
    const client = stage.connect(index, {
      onOpen: () => client.send([['SUBSCRIBE', '__keyevent@0__:evicted']]),
      onReply: (_, raw) => {
        const [kind, , key = ''] = raw as string[];
        if (kind === 'message') keys.push(key);
      },
      onBroken: () => {},
    });
  }
  await stage.loop.advance(10);
  return keys;
}

/** Opens a connection that sends `first`, and returns it with the list of its replies. */
async function session(stage: Stage, first: Commands): Promise<{ send(commands: Commands): void; replies: string[] }> {
  const replies: string[] = [];
  const client = stage.connect(0, {
    onOpen: () => client.send(first),
    onReply: (reply) => void replies.push(reply),
    onBroken: () => {},
  });
  await stage.until(() => replies.length === first.length, 'the first commands are answered', 1);
  return { send: (commands) => client.send(commands), replies };
}

const EVERY_KIND: Commands = [
  ['SET', 'short', 'a'],
  ['SET', 'short', 'a longer value'],
  ['SET', 'zero\0byte', VALUE.repeat(3), 'EX', '1000'],
  ['SETRANGE', 'pieces', '0', VALUE.repeat(5)],
  ['APPEND', 'pieces', VALUE],
  ['SADD', 'small', 'a', 'b'],
  ...named('field', 20).map((field) => ['HSET', 'hash', field, VALUE]),
  ['HSET', 'hash', 'field1', 'shorter'],
  ['HDEL', 'hash', 'field2'],
  ...named('member', 10).map((member) => ['ZADD', 'ranks', '1', member + VALUE]),
  ['ZPOPMIN', 'ranks'],
  ...named('', 10).map(() => ['RPUSH', 'queue', VALUE]),
  ['LPOP', 'queue', '3'],
  ['COPY', 'hash', 'copy'],
  ['RENAME', 'copy', 'renamed'],
  ['DEL', 'small'],
  ['SELECT', '1'],
  ['SET', 'flushed', VALUE],
  ...together(['FLUSHDB'], ['SET', 'after the flush', VALUE]),
];

for (const nodes of [1, 3]) {
  (nodes === 1 ? scenario : longScenario)(
    `the count of bytes equals a recount after a crash: ${nodes} nodes`,
    async (seed) => {
      const stage = await open(nodes, seed, 'noeviction', 0);
      await stage.askAll(0, EVERY_KIND);
      await stage.loop.advance(500);
      const counted = await info(stage, 0, 'used_memory');
      assert.ok(counted > 70_000 && counted < 76_000, `${counted} bytes for 71 kB of values`);
      const machine = must(stage.machines[0], 'a machine');
      machine.end('killed');
      machine.start();
      await stage.until(() => machine.node !== undefined, 'it serves again', 10);
      assert.equal(await info(stage, 0, 'used_memory'), counted);

      await stage.loop.advance(3_000);
      // Collections that were written without the directive are measured.
      await setEverywhere(stage, 'eviction', 'no');
      await stage.askAll(nodes - 1, [['FLUSHALL'], ...EVERY_KIND]);
      await stage.loop.advance(500);
      await setEverywhere(stage, 'eviction', 'yes');
      assert.equal(await info(stage, 0, 'used_memory'), counted);
      assert.equal(
        await stage.ask(0, 'DEL', 'hash', 'renamed', 'ranks', 'queue', 'pieces', 'short', 'zero\0byte'),
        ':7',
      );
      await stage.askAll(nodes - 1, [['SELECT', '1'], ['FLUSHDB']]);
      await stage.loop.advance(500);
      assert.equal(await info(stage, 0, 'used_memory'), 0);
    },
  );
}

scenario('without the directive, maxmemory deletes and refuses nothing', async (seed) => {
  const stage = await Stage.open({ nodes: 1, seed, flags: ['--maxmemory', '1', '--maxmemory-policy', 'allkeys-lru'] });
  assert.equal(await stage.askAll(0, sets(named('key', 5))), '+OK');
  await stage.loop.advance(1_000);
  assert.equal(await stage.ask(0, 'DBSIZE'), ':5');
});

/** For each policy, a command after which a key should outlast those that nobody touches. */
const PROTECTIONS: Readonly<Record<string, (key: string) => readonly string[]>> = {
  lru: (key) => ['GET', key],
  lfu: (key) => ['EVAL', "return redis.call('strlen', ARGV[1])", '0', key],
  lrm: (key) => ['SETRANGE', key, '0', 'w'],
  ttl: (key) => ['EXPIRE', key, '9000'],
};

for (const [nodes, policy] of [
  [1, 'allkeys-lfu'],
  [1, 'allkeys-lrm'],
  [1, 'volatile-lru'],
  [1, 'volatile-ttl'],
  [5, 'allkeys-lru'],
] as const) {
  (nodes === 1 ? scenario : longScenario)(
    `${policy} keeps the keys that it should, and reports the others once: ${nodes} nodes`,
    async (seed) => {
      const stage = await open(nodes, seed, policy);
      const evicted = await evictedKeys(stage);
      const kept = named('kept', 10);
      const lasting = policy.startsWith('volatile') ? named('lasting', 10) : [];
      await stage.askAll(0, [...sets(lasting), ...sets([...kept, 'watched'], 'EX', '1000')]);
      const watcher = await session(stage, [['WATCH', 'watched']]);
      const protection = must(PROTECTIONS[policy.slice(-3)], 'a protection');
      for (let round = 0; round < 12; round++) {
        await stage.loop.advance(50);
        await stage.askAll(nodes - 1, kept.map(protection));
        await stage.loop.advance(50);
        assert.equal(await stage.askAll(round % nodes, sets(named(`cold${round}:`, 25), 'EX', '1000')), '+OK');
      }
      await stage.loop.advance(500);
      assert.equal(await existing(stage, [...kept, ...lasting]), kept.length + lasting.length);
      await stage.loop.advance(1_000);
      await stage.ask(0, 'GET', 'kept0');
      await stage.loop.advance(50);
      const shown = policy.endsWith('lfu')
        ? { field: 'FREQ', reply: /^:([6-9]|1\d)$/ }
        : { field: 'IDLETIME', reply: /^:0$/ };
      for (const index of stage.machines.keys()) {
        assert.match((await stage.ask(index, 'OBJECT', shown.field, 'kept0')) ?? '', shown.reply);
      }
      let counted = 0;
      let fullest = 0;
      for (const index of stage.machines.keys()) {
        counted += await info(stage, index, 'evicted_keys');
        fullest = Math.max(fullest, await info(stage, index, 'used_memory'));
      }
      assert.ok(fullest > 0.93 * LIMIT && fullest <= LIMIT, `${fullest} bytes are stored`);
      assert.equal(await stage.ask(0, 'DBSIZE'), `:${311 + lasting.length - evicted.length}`);
      assert.deepEqual([new Set(evicted).size, counted], [evicted.length, evicted.length]);
      assert.ok(evicted.includes('watched'));
      watcher.send(together(['PING']));
      await stage.until(() => watcher.replies.length === 4, 'EXEC is answered', 1);
      assert.equal(watcher.replies.at(-1), 'nil');
    },
  );
}

scenario('only a write that finds nothing to evict is refused, and clients hear of an eviction', async (seed) => {
  const stage = await open(3, seed, 'volatile-random');
  const tracker = await session(stage, [
    ['CLIENT', 'ID'],
    ['SUBSCRIBE', '__redis__:invalidate'],
  ]);
  for (let round = 0; round < 12; round++)
    await stage.askAll(0, sets(named('key', 120).slice(10 * round, 10 * round + 10)));
  await stage.loop.advance(100);
  const stored = await existing(stage, named('key', 120));
  assert.ok(stored < 120);
  for (const index of stage.machines.keys()) assert.equal(await stage.ask(index, 'SET', 'more', 'v'), OOM);
  await setEverywhere(stage, 'maxmemory', '0');
  await stage.ask(0, 'EXPIRE', 'key0', '1000');
  await session(stage, [
    ['CLIENT', 'TRACKING', 'ON', 'REDIRECT', must(tracker.replies[0], 'an id').slice(1)],
    ['GET', 'key0'],
  ]);
  await stage.loop.advance(100);
  assert.equal(await stage.ask(2, 'CONFIG', 'SET', 'maxmemory', String(LIMIT / 2)), '+OK');
  await stage.loop.advance(100);
  assert.equal(await existing(stage, named('key', 120)), stored - 1);
  assert.match(must(tracker.replies.at(-1), 'a message'), /\[\$key0\]/);
  assert.equal(await stage.ask(0, 'SET', 'more', 'v'), OOM, 'another member is full');
});

longScenario('a node evicts only what the configuration of every member allows', async (seed) => {
  const stage = await open(3, seed, 'allkeys-lru', 0);
  const [lasting, expiring] = [named('lasting', 20), named('expiring', 20)];
  await stage.askAll(0, [...sets(lasting), ...sets(expiring, 'EX', '1000')]);
  await stage.ask(1, 'CONFIG', 'SET', 'eviction', 'no');
  await stage.ask(0, 'CONFIG', 'SET', 'maxmemory', '1');
  must(stage.machines[1], 'a machine').pause();
  await stage.loop.advance(3_000);
  assert.equal(await stage.ask(0, 'SET', 'more', 'v'), OOM);
  must(stage.machines[1], 'a machine').resume();
  await stage.loop.advance(1_000);
  assert.equal(await stage.ask(0, 'DBSIZE'), ':40');
  await stage.ask(1, 'CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru', 'eviction', 'yes');
  await stage.loop.advance(3_000);
  assert.deepEqual([await existing(stage, lasting), await existing(stage, expiring)], [20, 0]);
});

longScenario('keys of a leased slot are evicted, and its lease stays', async (seed) => {
  const stage = (await open(3, seed, 'allkeys-lru', LIMIT / 5)).withFastDisks();
  const evicted = await evictedKeys(stage);
  // By then the lease has moved to the node that sends the transactions.
  for (let i = 0; i < 40; i++) await stage.askAll(0, together(['GET', '{one}absent'], ['INCR', '{one}total']));
  for (const key of named('{one}key', 60)) await stage.askAll(0, together(['SET', key, VALUE], ['INCR', '{one}total']));
  await stage.loop.advance(50);
  assert.ok(stage.openJournals(0) > 0 && evicted.length >= 40);
  assert.deepEqual(
    [await stage.ask(1, 'GET', '{one}total'), await stage.ask(1, 'DBSIZE')],
    ['$100', `:${61 - evicted.length}`],
  );
});

scenario('a standalone node evicts only marked prefixes, also after a restart', async (seed) => {
  const stage = await open(1, seed, 'allkeys-lru', 0);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'b:', 'EVICTABLE'), '+OK');
  await stage.askAll(0, sets(['{t}a', 'a{t}', 'b{t}', 'b:{t}1', 'b:{t}2', 'b;{t}', 'c{t}']));
  const machine = must(stage.machines[0], 'a machine');
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 10);
  await stage.ask(0, 'CONFIG', 'SET', 'maxmemory', '1');
  await stage.loop.advance(500);
  assert.deepEqual([await existing(stage, ['b:{t}1', 'b:{t}2']), await stage.ask(0, 'DBSIZE')], [0, ':5']);
});

scenario('a standalone node obeys and keeps the policies of a restored cluster', async (seed) => {
  const stage = await open(1, seed, 'allkeys-lru', 0);
  const machine = must(stage.machines[0], 'a machine');
  const restart = async (): Promise<void> => {
    machine.end('killed');
    machine.start();
    await stage.until(() => machine.node !== undefined, 'it serves again', 10);
  };
  // Like `kvorum restore`, this stores the policy and switches no feature on.
  const { localPolicies } = must(machine.node, 'it serves').server;
  await stage.loop.settle(localPolicies.change(() => [{ prefix: 'cart:', conflict: 'siblings' }]));
  await restart();
  await stage.askAll(0, sets(['cart:{t}', 'page:{t}']));
  await stage.ask(0, 'CONFIG', 'SET', 'maxmemory', '1');
  await stage.loop.advance(500);
  assert.deepEqual([await existing(stage, ['cart:{t}']), await existing(stage, ['page:{t}'])], [1, 0]);
  assert.doesNotMatch((await stage.ask(0, 'INFO')) ?? '', /stored_features:.*linked/);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'DEL', 'other:'), ':0');
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'page:', 'EVICTABLE'), '+OK');
  await restart();
  assert.match((await stage.ask(0, 'KV.POLICY', 'LIST')) ?? '', /cart:.*siblings.*page:/);
});

longScenario('eviction goes on while a member is shut down', async (seed) => {
  const stage = await open(3, seed, 'allkeys-random', LIMIT / 5);
  await stage.loop.advance(500);
  must(stage.machines[2], 'a machine').stop();
  await stage.loop.advance(2_000);
  for (const set of sets(named('key', 30))) assert.equal(await stage.askAll(0, [set]), '+OK');
});

scenario(
  'a node that missed a new policy evicts no durable key, and neither does removing the policy',
  async (seed) => {
    const stage = await open(3, seed, 'allkeys-random', 0);
    await stage.loop.advance(500);
    stage.isolate(2, 'both');
    assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cache:', 'EVICTABLE'), '+OK');
    assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cache:pinned:', 'LEVEL', 'quorum'), '+OK');
    const durable = [...named('account:', 10), ...named('cache:pinned:', 5), ...named('order:', 10)];
    assert.equal(await stage.askAll(0, sets([...durable, ...named('cache:', 10)])), '+OK');
    await stage.ask(2, 'CONFIG', 'SET', 'maxmemory', '1');
    stage.network.mendAll();
    await stage.loop.advance(6_000);
    assert.deepEqual([await existing(stage, durable), await stage.ask(0, 'DBSIZE')], [25, ':25']);
    assert.equal(await stage.ask(0, 'KV.POLICY', 'DEL', 'cache:pinned:'), ':1');
    assert.equal(await stage.ask(0, 'KV.POLICY', 'DEL', 'cache:'), ':1');
    await stage.loop.advance(2_000);
    assert.equal(await existing(stage, [...named('account:', 10), ...named('order:', 10)]), 20);
    assert.equal(await stage.ask(2, 'SET', 'more', 'v'), OOM);
  },
);

scenario('crashes and partitions make eviction delete no durable key, and report none twice', async (seed) => {
  const random = new Prng(seed).split('faults');
  const nodes = seed % 2 === 0 ? 5 : 3;
  const stage = await open(nodes, seed, 'volatile-lru');
  await stage.loop.advance(500);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cache:', 'EVICTABLE'), '+OK');
  const evicted = await evictedKeys(stage);
  /** Keys outside the prefix, and keys in it that have lost their expiry time. */
  const durable: string[] = [];
  const persist = async (index: number, key: string): Promise<void> => {
    const reply = await stage.askAll(index, together(['PERSIST', key], ['INCR', 'total']));
    if (reply?.startsWith('[:1 ') === true) durable.push(key);
  };
  for (let round = 0; round < 5; round++) {
    const victim = random.below(nodes);
    const machine = must(stage.machines[victim], 'a machine');
    const other = (): number => (victim + 1 + random.below(nodes - 1)) % nodes;
    const fill = stage.begin(
      other(),
      'MSETEX',
      '20',
      ...named(`cache:${round}:a`, 20).flatMap((key) => [key, VALUE]),
      'EX',
      '900',
    );
    await stage.loop.advance(random.between(0, 10));
    const fault = random.pick(['kill', 'pause', 'both', 'in', 'out'] as const);
    if (fault === 'kill') machine.end('killed');
    else if (fault === 'pause') machine.pause();
    else stage.isolate(victim, fault);
    await stage.loop.settle(fill);
    await stage.askAll(other(), sets(named(`cache:${round}:b`, 20), 'EX', '900'));
    // The oldest keys are the next victims.
    for (const key of named(`cache:${Math.max(0, round - 2)}:b`, 3)) await persist(other(), key);
    if ((await stage.ask(other(), 'SET', `order:${round}`, VALUE, 'EX', '900')) === '+OK')
      durable.push(`order:${round}`);
    if (fault === 'kill') machine.start();
    else if (fault === 'pause') machine.resume();
    else stage.network.mendAll();
    await stage.loop.advance(2_000);
  }
  await stage.loop.advance(4_000);
  assert.ok(evicted.length > 0 && durable.length > 0, 'the run has evicted keys, and written durable ones');
  assert.equal(await existing(stage, durable), durable.length);
  assert.equal(new Set(evicted).size, evicted.length);
  for (const index of stage.machines.keys()) assert.ok((await info(stage, index, 'used_memory')) <= LIMIT);
  assert.deepEqual(stage.violations, []);
});
