import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { slotOf } from '../../src/schema/slot.ts';
import { AfterPending } from '../../src/dispatch/pending-reply.ts';
import { type Reply } from '../../src/commands/reply.ts';
import { Client } from '../../src/dispatch/client.ts';
import { NO_CONNECTION } from '../../src/dispatch/no-connection.ts';
import { show } from '../support/command-runner.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { SCRIPT_FETCH } from '../../src/dispatch/scripts/script-exchange.ts';

void test('a script returns tables within tables from any node', async () => {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
  const script = "local t = {1} for i = 1, 990 do t = {t} end redis.call('incr', KEYS[1]) return t";
  for (const id of [1, 2, 3, 4]) {
    for (const keys of [['a'], ['{a}1', '{a}2']]) {
      assert.ok(Array.isArray(await cluster.run(id, 'EVAL', script, String(keys.length), ...keys)), keys.join());
    }
  }
});

void test('what a script publishes is told once, whatever rows it comes to', async () => {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
  let told = 0;
  for (const { server } of cluster.nodes) {
    const { pubsub } = server;
    const publish = pubsub.publish.bind(pubsub);
    pubsub.publish = (...message) => {
      told++;
      return publish(...message);
    };
  }
  const publishing = "redis.call('publish', 'c', 'm') redis.call('incr', KEYS[1]) ";
  const scripts: readonly (readonly [title: string, script: string, ...keys: string[]])[] = [
    ['one row', `${publishing} return 1`, '{t}a'],
    ['two rows', `${publishing} return redis.call('incr', KEYS[2])`, '{t}a', '{t}b'],
    ['a row of the slot that was not declared', `${publishing} return redis.call('incr', '{t}b')`, '{t}a'],
    ['a row of another slot', `${publishing} return redis.call('incr', 'other')`, '{t}a'],
    ['the same, and its error is caught', `${publishing} return redis.pcall('incr', 'other')`, '{t}a'],
    ['an error at the end', `${publishing} error('no')`, '{t}a'],
    ['no row', "return redis.call('publish', 'c', 'm')"],
  ];
  for (const [title, script, ...keys] of scripts) {
    for (const id of [1, 2, 3, 4]) {
      told = 0;
      await cluster.run(id, 'EVAL', script, String(keys.length), ...keys);
      assert.equal(told, 1, `${title}, node ${id}`);
    }
  }
  told = 0;
  await cluster.run(1, 'MULTI');
  const computed = "redis.call('publish', 'c', ARGV[1]) return redis.call('incr', KEYS[1] .. ARGV[1])";
  for (const end of ['1', '2']) await cluster.run(1, 'EVAL', computed, '1', '{t}k', end);
  await cluster.run(1, 'EXEC');
  assert.equal(told, 2);
});

void test('a script may compute the names of any number of keys, and that takes no more round trips', async () => {
  const removing = `local n = 0
    for _, id in ipairs(redis.call('lrange', KEYS[1], 0, -1)) do n = n + redis.call('del', ARGV[1] .. id) end
    return n`;
  for (const [replicas, tag] of [
    [3, '{q}'],
    [3, 'q'],
    [4, 'q'],
  ] as const) {
    const cluster = new FakeCluster({ nodes: 4, replicas });
    const tookMs: number[] = [];
    for (const count of [10, 100]) {
      const ids = Array.from({ length: count }, (_, i) => String(i));
      for (const id of [2, 4]) {
        await cluster.run(1, 'DEL', `${tag}:done`);
        await cluster.run(1, 'RPUSH', `${tag}:done`, ...ids);
        await cluster.run(1, 'MSET', ...ids.flatMap((each) => [`${tag}:job:${each}`, 'x']));
        const startUs = cluster.loop.nowUs;
        assert.equal(await cluster.run(id, 'EVAL', removing, '1', `${tag}:done`, `${tag}:job:`), count);
        tookMs.push((cluster.loop.nowUs - startUs) / 1000);
        assert.equal(await cluster.run(3, 'EXISTS', ...ids.map((each) => `${tag}:job:${each}`)), 0);
      }
    }
    const [few, , many, again] = tookMs as [number, number, number, number];
    // Where nodes lack copies, a script on many keys is run again with more guesses.
    const rounds = replicas === 4 || tag === '{q}' ? 0 : 5;
    assert.ok(Math.max(many, again) <= few + rounds, `${tag} at ${replicas} of 4 owners: ${tookMs.join(', ')} ms`);
  }
});

void test('EVALSHA finds at every node what any has run or loaded', async () => {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
  const asked = (): number => cluster.methods.filter((method) => method === SCRIPT_FETCH.number).length / 3;
  const sha = (script: string): string => createHash('sha1').update(script).digest('hex');
  const first = "return redis.call('incr', KEYS[1])";
  assert.match(String(show(await cluster.run(2, 'EVALSHA', sha(first), '1', 'a'))), /^-NOSCRIPT/);
  assert.equal(await cluster.run(1, 'EVAL', first, '1', 'a'), 1);
  assert.equal(await cluster.run(2, 'EVALSHA', sha(first).toUpperCase(), '1', 'a'), 2);
  const before = asked();
  assert.equal(await cluster.run(2, 'EVALSHA', sha(first), '1', 'b'), 1);
  assert.equal(asked(), before, 'it is kept');
  await cluster.run(4, 'MULTI');
  await cluster.run(4, 'EVALSHA', sha(first), '1', 'a');
  assert.deepEqual(await cluster.run(4, 'EXEC'), [3]);

  const second = "return redis.call('get', KEYS[1])";
  assert.equal(show(await cluster.run(1, 'SCRIPT', 'LOAD', second)), sha(second));
  cluster.unreachable.add(1);
  cluster.unhealthy.add(1);
  assert.equal(
    show(await cluster.run(3, 'EVALSHA_RO', sha(second), '1', 'a')),
    '3',
    'it outlives the node that took it',
  );
  cluster.unreachable.clear();
  cluster.unhealthy.clear();

  const third = 'return 3';
  await cluster.run(3, 'EVAL', third, '0');
  const names = [sha(first), sha(third), sha('none'), 'no name'];
  assert.deepEqual(await cluster.run(1, 'SCRIPT', 'EXISTS', ...names), [1, 1, 0, 0]);
  assert.equal(show(await cluster.run(2, 'SCRIPT', 'FLUSH')), 'OK');
  for (const id of [1, 3]) {
    assert.deepEqual(await cluster.run(id, 'SCRIPT', 'EXISTS', ...names), [0, 0, 0, 0]);
    assert.match(String(show(await cluster.run(id, 'EVALSHA', sha(third), '0'))), /^-NOSCRIPT/);
  }
});

void test('MONITOR shows a script at the node of its client, and what it runs at the node that runs it', async () => {
  const cluster = new FakeCluster({ nodes: 3, replicas: 3 });
  const seen: string[] = [];
  for (const node of cluster.nodes) {
    const push = (line: Reply): void => {
      seen.push(`${node.id} ${String(show(line)).replace(/^\S+ /, '')}`);
    };
    const watcher = new Client({
      id: 99,
      server: node.server,
      connection: { ...NO_CONNECTION, push },
      nowMs: 0,
      authenticated: true,
    });
    node.server.monitors.add(watcher);
  }
  const at = cluster.node(1).forwarder.coordinatorOf(slotOf(Buffer.from('k'), 0, 1));
  const other = (at % 3) + 1;
  const client = new Client({
    id: 5,
    server: cluster.node(other).server,
    connection: { ...NO_CONNECTION, peer: 'here' },
    nowMs: 0,
    authenticated: true,
  });
  const script = "return redis.call('set', KEYS[1], 1)";
  await cluster.loop.settle(cluster.node(other).reply(['EVAL', script, '1', 'k'], client));
  await cluster.loop.advance(10);
  assert.deepEqual(seen, [`${other} [0 here] "EVAL" "${script}" "1" "k"`, `${at} [0 lua] "set" "k" "1"`]);
});

void test('scripts that a client pipelines run in order and together, and commands after them wait', async () => {
  const script = `redis.call('append', KEYS[1], ARGV[1]); redis.call('set', KEYS[2], ARGV[1])
    if ARGV[1] == 'c' then error('on purpose') end
    return redis.call('get', KEYS[1])`;
  for (const tag of ['{t}', '']) {
    const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
    const [one, other] = [`${tag}a`, `${tag}b`];
    const node = cluster.node(1);
    const client = node.client();
    const digest = show(await cluster.run(1, 'SCRIPT', 'LOAD', script)) as string;
    const replies = ['a', 'b', 'c', 'd', 'e'].map((text) =>
      node.reply(['EVALSHA', digest, '2', one, other, text], client),
    );
    const read = node.reply(['GET', one], client);
    assert.ok(node.execute(['TIME'], client) instanceof AfterPending);
    const shown = (await cluster.loop.settle(Promise.all(replies))).map((reply) => String(show(reply)));
    assert.match(shown[2] as string, /on purpose/);
    assert.deepEqual(shown.toSpliced(2, 1), ['a', 'ab', 'abcd', 'abcde']);
    assert.equal(show(await cluster.loop.settle(read)), 'abcde');
    const ran = cluster.nodes.map(({ commands }) => commands.transactions.protocol.counts.transactions);
    assert.equal(Math.max(...ran), 2, 'the first, and all others together');
    assert.equal(show(await cluster.run(2, 'GET', other)), 'e');
    // What asks about whole databases sees what those before it have done.
    const keys = [
      "redis.call('set', KEYS[1], 1); return 0",
      "redis.call('get', KEYS[1]); return #redis.call('keys', '*')",
    ];
    const counted = [...keys.slice(0, 1), ...keys].map((body, i) =>
      node.reply(['EVAL', body, '2', `${tag}k${Math.min(i, 1)}`, one], client),
    );
    assert.equal((await cluster.loop.settle(Promise.all(counted))).at(-1), 4);
  }
});
