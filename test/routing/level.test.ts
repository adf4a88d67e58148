import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OK, type VerbatimReply } from '../../src/commands/reply.ts';
import { LEVEL_NAMES, type LevelName } from '../../src/config/levels.ts';
import { levelOfPolicy } from '../../src/repl/coordinator/level.ts';
import { show } from '../support/command-runner.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** How often replicas were asked, all nodes together. */
function asked(cluster: FakeCluster): number {
  return cluster.nodes.reduce((sum, node) => sum + node.replica.asked, 0);
}

function cut(cluster: FakeCluster, ...ids: number[]): void {
  for (const id of ids) {
    cluster.unreachable.add(id);
    cluster.unhealthy.add(id);
  }
}

function heal(cluster: FakeCluster): void {
  cluster.unreachable.clear();
  cluster.unhealthy.clear();
  for (const node of cluster.nodes) node.coordinator.forgetBallots();
}

void test('every level that can be configured can be asked for', async () => {
  const cluster = new FakeCluster();
  for (const name of LEVEL_NAMES) assert.equal(await cluster.run(1, 'KV.LEVEL', name), OK, name);
});

void test('a read at one asks one replica, at quorum two, at all three', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'value');
  for (const [level, replicas] of [
    ['one', 1],
    ['quorum', 2],
    ['all', 3],
    ['session', 1],
    ['available', 2],
  ] as const) {
    await cluster.loop.advance(100);
    const before = asked(cluster);
    assert.equal(show(await cluster.run(2, 'KV.WITH', level, 'GET', 'key')), 'value');
    await cluster.loop.advance(100);
    assert.equal(asked(cluster) - before, replicas, level);
  }
  assert.equal(show(await cluster.run(2, 'KV.WITH', 'R', '3', 'W', '1', 'GET', 'key')), 'value');
});

void test('with one replica left: one and available go on, quorum and all say NOQUORUM', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  await cluster.run(1, 'SET', 'key', 'before');
  cut(cluster, 2, 3);
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'one', 'GET', 'key')), 'before');
  assert.equal(await cluster.run(1, 'KV.WITH', 'one', 'SET', 'key', 'after'), OK);
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'available', 'GET', 'key')), 'after');
  assert.equal(await cluster.run(1, 'KV.WITH', 'available', 'SET', 'key', 'later', 'EX', '100'), OK);
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'one', 'GET', 'key')), 'later');
  for (const level of ['quorum', 'all']) {
    assert.match(show(await cluster.run(1, 'KV.WITH', level, 'GET', 'key')) as string, /^-NOQUORUM /);
    assert.match(show(await cluster.run(1, 'KV.WITH', level, 'SET', 'key', 'x')) as string, /^-NOQUORUM /);
  }
  // Whatever looks at the old value needs a majority at any level.
  assert.match(show(await cluster.run(1, 'KV.WITH', 'one', 'INCR', 'n')) as string, /^-NOQUORUM /);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'one', 'SET', 'key', 'x', 'NX')) as string, /^-NOQUORUM /);
  const targets = cluster.hints.map(({ target }) => target);
  assert.ok(targets.includes(2) && targets.includes(3), 'the others get it by hints');
  heal(cluster);
  // The hints are not delivered here, so a majority may not know of it yet.
  assert.equal(show(await cluster.run(2, 'KV.WITH', 'all', 'GET', 'key')), 'later');
});

void test('a read of several keys asks for each as many replicas as its level says', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  await cluster.run(1, 'MSET', 'a', '1', 'b', '2');
  await cluster.loop.advance(100);
  const reads = [
    [
      ['MGET', 'a', 'b'],
      ['1', '2'],
    ],
    [['EXISTS', 'a', 'b'], 2],
  ] as const;
  const check = async (level: string, isMet: boolean): Promise<void> => {
    for (const [words, reply] of reads) {
      const shown = show(await cluster.run(1, 'KV.WITH', ...level.split(' '), ...words));
      if (isMet) assert.deepEqual(shown, reply, level);
      else assert.match(JSON.stringify(shown), /^"-NOQUORUM /, level);
    }
  };
  for (const level of ['all', 'R 3']) await check(level, true);
  cut(cluster, 3);
  for (const level of ['all', 'R 3']) await check(level, false);
  await check('quorum', true);
  cut(cluster, 2);
  await check('quorum', false);
  for (const level of ['one', 'available', 'R 1']) await check(level, true);
});

void test('a read of several keys finds a write that one replica has, at level all and in its session', async () => {
  for (const level of ['all', 'session']) {
    const cluster = new FakeCluster();
    await cluster.run(1, 'MSET', 'a', 'old', 'b', 'old');
    await cluster.loop.advance(100);
    assert.equal(await cluster.run(3, 'KV.LEVEL', 'session'), OK);
    cut(cluster, 1, 2);
    assert.equal(await cluster.run(3, 'SET', 'a', 'new'), OK);
    const token = show(await cluster.run(3, 'KV.TOKEN')) as string;
    heal(cluster);
    assert.equal(await cluster.run(1, 'KV.TOKEN', token), OK);
    assert.deepEqual(show(await cluster.run(1, 'KV.WITH', level, 'MGET', 'a', 'b')), ['new', 'old'], level);
  }
});

void test('a node that has just come back waits with writes at one until its stamps are taken', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 50;
  const { hlc } = cluster.node(1);
  assert.ok(hlc.observe((cluster.loop.clock.wallMs() + 450) * 2048), 'its clock counts on from where it was');
  assert.match(show(await cluster.run(1, 'KV.WITH', 'one', 'SET', 'key', 'early')) as string, /^-NOQUORUM /);
  cluster.requestTimeoutMs = 1_000;
  assert.equal(await cluster.run(1, 'KV.WITH', 'one', 'SET', 'key', 'value'), OK);
  assert.ok(cluster.loop.nowUs >= 190_000);
  assert.equal(show(await cluster.run(2, 'GET', 'key')), 'value');
});

void test('a write at one loses to a newer version, and stands in the ledger', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'first');
  await cluster.run(1, 'SET', 'key', 'newest');
  // The clock of node 2 is behind: its stamps are below those that are there.
  const { hlc } = cluster.node(2);
  const next = hlc.next.bind(hlc);
  let behind = true;
  hlc.next = () => (behind ? 1_000 : next());
  assert.equal(await cluster.run(2, 'KV.WITH', 'one', 'SET', 'key', 'old'), OK);
  behind = false;
  assert.equal(show(await cluster.run(3, 'GET', 'key')), 'newest');
  const ledger = show(await cluster.run(2, 'KV.LEDGER')) as [string, unknown][][];
  assert.equal(ledger.length, 1);
  const entry = Object.fromEntries(ledger[0] as [string, unknown][]);
  assert.equal(entry['key'], 'key');
  assert.equal(entry['value'], 'old');
  assert.equal(entry['level'], 'one');
  assert.equal(await cluster.run(2, 'KV.LEDGER', 'RESET'), OK);
  assert.deepEqual(await cluster.run(2, 'KV.LEDGER', 'COUNT', '5'), []);
});

void test('all waits for every replica; when one does not get it, it says so and the change stands', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  assert.equal(await cluster.run(1, 'KV.WITH', 'all', 'SET', 'key', '1'), OK);
  for (const node of cluster.nodes) assert.equal(node.replica.rows.size, 1);
  cut(cluster, 3);
  assert.match(
    show(await cluster.run(1, 'KV.WITH', 'all', 'SET', 'key', '2')) as string,
    /^-NOQUORUM the write was applied on a majority/,
  );
  assert.equal(show(await cluster.run(1, 'GET', 'key')), '2');
  assert.equal(await cluster.run(1, 'KV.WITH', 'W', '2', 'SET', 'key', '3'), OK);
});

/** Changes of every kind, which succeed again and again. */
const CHANGES: readonly (readonly string[])[] = [
  ['INCR', 'n'],
  ['LPUSH', 'list', 'x'],
  ['SET', 'key', '1', 'XX', 'GET'],
  ['DEL', 'gone'],
  ['MSET', 'a', '1', 'b', '2'],
  ['LMOVE', 'list', 'other', 'LEFT', 'LEFT'],
  ['BLPOP', 'list', '1'],
  ['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'n'],
  ['EVAL', "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])", '2', 'n', 'm'],
];

void test('a change of any kind at a level above a majority is confirmed, or it is said that it is not', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  await cluster.run(1, 'RPUSH', 'list', ...Array<string>(16).fill('x'));
  await cluster.run(1, 'SET', 'key', '0');
  for (const level of [['all'], ['W', '3']]) {
    for (const words of CHANGES) {
      await cluster.run(1, 'SET', 'gone', '1');
      const what = `${level.join(' ')} ${words.join(' ')}`;
      assert.doesNotMatch(String(show(await cluster.run(1, 'KV.WITH', ...level, ...words))), /^-/, what);
      await cluster.run(1, 'SET', 'gone', '1');
      cut(cluster, 3);
      for (const node of [1, 2]) {
        const reply = show(await cluster.run(node, 'KV.WITH', ...level, ...words));
        assert.match(String(reply), /^-NOQUORUM the write was applied on a majority/, what);
        await cluster.run(1, 'SET', 'gone', '1');
      }
      // A majority is enough for whoever asks for no more, and for what is no change.
      assert.doesNotMatch(String(show(await cluster.run(1, 'KV.WITH', 'W', '2', ...words))), /^-/, what);
      heal(cluster);
    }
  }
});

void test('EXEC at a level above a majority: every row that it wrote is confirmed', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  const exec = async (...keys: string[]): Promise<unknown> => {
    await cluster.run(1, 'MULTI');
    for (const key of keys) await cluster.run(1, 'INCR', key);
    return show(await cluster.run(1, 'KV.WITH', 'all', 'EXEC'));
  };
  assert.deepEqual(await exec('a'), [1]);
  assert.deepEqual(await exec('a', 'b'), [2, 1]);
  cut(cluster, 3);
  assert.match(String(await exec('a')), /^-NOQUORUM the write was applied on a majority/);
  assert.match(String(await exec('a', 'b')), /^-NOQUORUM the write was applied on a majority/);
  assert.deepEqual(show(await cluster.run(1, 'MGET', 'a', 'b')), ['4', '2']);
  await cluster.run(1, 'MULTI');
  await cluster.run(1, 'GET', 'a');
  assert.deepEqual(show(await cluster.run(1, 'KV.WITH', 'all', 'EXEC')), ['4']);
});

void test('what cannot be confirmed beyond a majority is refused before anything is done', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', '1');
  for (const words of [['FLUSHALL'], ['FLUSHDB']]) {
    assert.match(show(await cluster.run(1, 'KV.WITH', 'all', ...words)) as string, /^-ERR FLUSHALL and FLUSHDB are/);
  }
  await cluster.run(1, 'MULTI');
  assert.match(show(await cluster.run(1, 'KV.WITH', 'all', 'INCR', 'key')) as string, /^-ERR .* KV.WITH all EXEC/);
  assert.match(show(await cluster.run(1, 'EXEC')) as string, /^-EXECABORT/);
  await cluster.run(1, 'MULTI');
  await cluster.run(1, 'FLUSHALL');
  assert.match(show(await cluster.run(1, 'KV.WITH', 'all', 'EXEC')) as string, /^-ERR FLUSHALL and FLUSHDB are/);
  assert.equal(show(await cluster.run(1, 'GET', 'key')), '1');
  assert.equal(await cluster.run(1, 'KV.WITH', 'quorum', 'FLUSHALL'), OK);
});

void test('more replicas than a key has cannot be asked for', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', '1');
  for (const level of [
    ['W', '9'],
    ['R', '4'],
    ['R', '1', 'W', '4'],
  ]) {
    for (const words of [
      ['SET', 'key', '2'],
      ['INCR', 'key'],
      ['GET', 'key'],
      ['MSET', 'key', '3', 'b', '1'],
      ['MGET', 'key', 'b'],
      ['BLPOP', 'list', '1'],
    ]) {
      const reply = show(await cluster.run(1, 'KV.WITH', ...level, ...words)) as string;
      assert.match(reply, /^-ERR level '(r \d )?[rw] \d' asks for more replicas than the 3 /, words.join(' '));
    }
    await cluster.run(1, 'MULTI');
    await cluster.run(1, 'INCR', 'key');
    assert.match(show(await cluster.run(1, 'KV.WITH', ...level, 'EXEC')) as string, /^-ERR level/);
  }
  await cluster.run(1, 'KV.POLICY', 'SET', 'p:', 'W', '4');
  assert.match(show(await cluster.run(1, 'SET', 'p:1', '1')) as string, /^-ERR level 'w 4' asks/);
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'R', '3', 'W', '3', 'GET', 'key')), '1');
});

void test('session: reads show what the connection has written and read, wherever it is connected', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'old');
  cut(cluster, 3);
  const client = cluster.node(1).client();
  await cluster.run(1, 'SET', 'key', 'new');
  const token = show(await cluster.run(1, 'KV.TOKEN')) as string;
  heal(cluster);
  // Replica 3 is behind: at one it shows the old value, in the session it does not.
  assert.equal(show(await cluster.run(3, 'KV.WITH', 'one', 'GET', 'key')), 'old');
  assert.equal(show(await cluster.run(3, 'KV.TOKEN', token)), 'OK');
  assert.equal(await cluster.run(3, 'KV.LEVEL', 'session'), OK);
  assert.equal(show(await cluster.run(3, 'KV.LEVEL')), 'session');
  assert.equal(show(await cluster.run(3, 'GET', 'key')), 'new');
  assert.match(show(await cluster.run(3, 'KV.TOKEN', `${token}x`)) as string, /^-ERR invalid session token/);
  assert.ok(client.cluster.lastWrites().size > 0);
  assert.equal(await cluster.run(3, 'KV.LEVEL', 'default'), OK);
  assert.equal(show(await cluster.run(3, 'KV.LEVEL')), 'quorum');
});

void test('session: what is older than the session is shown when a majority has nothing newer', async () => {
  const cluster = new FakeCluster();
  await cluster.run(2, 'SET', 'old', '1');
  await cluster.loop.advance(1_000);
  await cluster.run(1, 'SET', 'new', '1');
  assert.equal(await cluster.run(1, 'KV.LEVEL', 'session'), OK);
  assert.equal(show(await cluster.run(1, 'GET', 'old')), '1');
  cut(cluster, 3);
  assert.equal(show(await cluster.run(1, 'GET', 'old')), '1');
  assert.equal(show(await cluster.run(1, 'GET', 'nothing')), null);
});

void test('session: reads show what a transaction over several rows has written', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'MSET', 'a', 'old', 'b', 'old');
  cut(cluster, 3);
  await cluster.run(1, 'MSET', 'a', 'new', 'b', 'new');
  const token = show(await cluster.run(1, 'KV.TOKEN')) as string;
  heal(cluster);
  assert.equal(show(await cluster.run(3, 'KV.WITH', 'one', 'GET', 'a')), 'old');
  assert.equal(show(await cluster.run(3, 'KV.TOKEN', token)), 'OK');
  assert.equal(await cluster.run(3, 'KV.LEVEL', 'session'), OK);
  assert.equal(show(await cluster.run(3, 'GET', 'a')), 'new');
  assert.equal(show(await cluster.run(3, 'GET', 'b')), 'new');
});

void test('READONLY reads at one; RESET takes levels back', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'value');
  await cluster.run(2, 'READONLY');
  await cluster.loop.advance(100);
  const before = asked(cluster);
  assert.equal(show(await cluster.run(2, 'GET', 'key')), 'value');
  await cluster.loop.advance(100);
  assert.equal(asked(cluster) - before, 1);
  assert.equal(show(await cluster.run(2, 'KV.LEVEL')), 'one for reads, quorum for changes');
  await cluster.run(2, 'KV.LEVEL', 'all');
  assert.equal(show(await cluster.run(2, 'KV.LEVEL')), 'all');
  await cluster.run(2, 'RESET');
  assert.equal(show(await cluster.run(2, 'KV.LEVEL')), 'quorum');
});

void test('policies: the longest prefix decides the level, and rows without a deadline get one', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  assert.equal(await cluster.run(1, 'KV.POLICY', 'SET', 'a:', 'LEVEL', 'one'), OK);
  assert.equal(await cluster.run(1, 'KV.POLICY', 'SET', 'a:b:', 'R', '3', 'TTL', '5000'), OK);
  assert.equal(show(await cluster.run(2, 'KV.POLICY', 'GET', 'none')), null);
  assert.deepEqual(show(await cluster.run(2, 'KV.POLICY', 'GET', 'a:')), [
    ['prefix', 'a:'],
    ['level', 'one'],
  ]);
  assert.equal((show(await cluster.run(2, 'KV.POLICY', 'LIST')) as unknown[]).length, 2);
  await cluster.run(1, 'SET', 'a:b:x', '1');
  const ttl = Number(await cluster.run(2, 'PTTL', 'a:b:x'));
  assert.ok(ttl > 4_000 && ttl <= 5_000, String(ttl));
  assert.equal(await cluster.run(2, 'PTTL', 'a:b'), -2);
  await cluster.run(1, 'SET', 'a:x', '1');
  await cluster.loop.advance(50);
  assert.equal(await cluster.run(2, 'PTTL', 'a:x'), -1);
  cut(cluster, 2, 3);
  assert.equal(show(await cluster.run(1, 'GET', 'a:x')), '1');
  assert.match(show(await cluster.run(1, 'GET', 'x')) as string, /^-NOQUORUM /);
  heal(cluster);
  assert.equal(await cluster.run(1, 'KV.POLICY', 'DEL', 'a:'), 1);
  assert.equal(await cluster.run(1, 'KV.POLICY', 'DEL', 'a:'), 0);
  assert.match(show(await cluster.run(1, 'KV.POLICY', 'SET', 'a:', 'LEVEL', 'none')) as string, /^-ERR no such level/);
});

void test('WAIT counts the replicas besides one that have the last writes', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'a', '1');
  await cluster.run(1, 'INCR', 'b');
  assert.equal(await cluster.run(1, 'WAIT', '2', '100'), 2);
  cut(cluster, 3);
  await cluster.run(1, 'SET', 'a', '2');
  const startUs = cluster.loop.nowUs;
  assert.equal(await cluster.run(1, 'WAIT', '2', '100'), 1);
  assert.ok(cluster.loop.nowUs - startUs >= 100_000, 'it waits as long as it may');
  assert.equal(await cluster.run(1, 'WAIT', '1', '0'), 1);
});

void test('MSET of several keys is as many writes at one, and a transaction above', async () => {
  const cluster = new FakeCluster();
  assert.equal(await cluster.run(1, 'KV.WITH', 'one', 'MSET', 'a', '1', 'b', '2'), OK);
  await cluster.loop.advance(50);
  assert.deepEqual(show(await cluster.run(2, 'MGET', 'a', 'b')), ['1', '2']);
  assert.equal(await cluster.run(1, 'MSET', 'a', '3', 'b', '4'), OK);
  assert.deepEqual(show(await cluster.run(2, 'MGET', 'a', 'b')), ['3', '4']);
});

void test('MSET is a transaction if any of its keys needs a majority', async () => {
  for (const keys of [
    ['cache:a', 'b'],
    ['b', 'cache:a'],
  ] as const) {
    const cluster = new FakeCluster();
    cluster.requestTimeoutMs = 300;
    await cluster.run(1, 'KV.POLICY', 'SET', 'cache:', 'LEVEL', 'one');
    assert.equal(await cluster.run(1, 'MSET', keys[0], 'old', keys[1], 'old'), OK);
    await cluster.loop.advance(100);
    cut(cluster, 2, 3);
    assert.match(show(await cluster.run(1, 'MSET', keys[0], 'new', keys[1], 'new')) as string, /^-NOQUORUM /);
    assert.equal(show(await cluster.run(1, 'GET', 'cache:a')), 'old');
  }
});

void test('MSET at one does not say that nothing was changed when some keys were', async () => {
  const cluster = new FakeCluster({ nodes: 5 });
  cluster.requestTimeoutMs = 300;
  const pairs = Array.from({ length: 40 }, (_, i) => [`key${i}`, 'new']);
  cut(cluster, 2, 3, 4, 5);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'one', 'MSET', ...pairs.flat())) as string, /^-UNCERTAIN /);
  heal(cluster);
  const found = show(await cluster.run(1, 'KV.WITH', 'all', 'MGET', ...pairs.map(([key]) => key as string)));
  assert.deepEqual(new Set(found as unknown[]), new Set(['new', null]));
});

void test('a policy with a level of a later release asks for all replicas', () => {
  assert.equal(levelOfPolicy({ prefix: 'a:', level: 'later' as LevelName })?.name, 'all');
});

void test('each-quorum needs a majority in every data centre, local-quorum in this one', async () => {
  const cluster = new FakeCluster({ nodes: 5, replicas: 5 });
  cluster.requestTimeoutMs = 300;
  for (const id of [1, 2, 3]) cluster.centres[id] = 'here';
  for (const id of [4, 5]) cluster.centres[id] = 'there';
  await cluster.run(1, 'SET', 'key', '1');
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'each-quorum', 'GET', 'key')), '1');
  assert.equal(await cluster.run(1, 'KV.WITH', 'each-quorum', 'SET', 'key', '2'), OK);
  cut(cluster, 3, 4, 5);
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'local-quorum', 'GET', 'key')), '2');
  assert.equal(await cluster.run(1, 'KV.WITH', 'local-quorum', 'SET', 'key', '3'), OK);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'each-quorum', 'GET', 'key')) as string, /^-NOQUORUM /);
  assert.match(show(await cluster.run(1, 'GET', 'key')) as string, /^-NOQUORUM /);
});

void test('KV.WITH: wrong words are errors, inside MULTI the command is queued', async () => {
  const cluster = new FakeCluster();
  assert.match(show(await cluster.run(1, 'KV.WITH', 'no', 'GET', 'a')) as string, /^-ERR no such level/);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'R', '1')) as string, /^-ERR wrong number of arguments/);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'R', '0', 'GET', 'a')) as string, /^-ERR the number of replicas/);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'one', 'NONE', 'a')) as string, /^-ERR unknown command/);
  assert.match(show(await cluster.run(1, 'KV.WITH', 'one', 'SET', 'a', '1', 'BAD')) as string, /^-ERR syntax/);
  await cluster.run(1, 'MULTI');
  assert.equal(show(await cluster.run(1, 'KV.WITH', 'one', 'SET', 'a', '1')), 'QUEUED');
  assert.deepEqual(show(await cluster.run(1, 'EXEC')), ['OK']);
});

void test('KV.EXPLAIN tells the way, the level and what each replica holds', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'value');
  const told = Object.fromEntries(show(await cluster.run(2, 'KV.EXPLAIN', 'GET', 'key')) as [string, unknown][]);
  assert.equal(told['path'], 'read');
  assert.equal(told['level'], 'quorum');
  assert.equal(told['reply'], 'value');
  const released = ['command', 'path', 'level', 'slot', 'coordinator', 'microseconds', 'owners', 'reply'];
  assert.deepEqual(Object.keys(told), [...released, 'route', 'shortcuts']);
  assert.equal(told['route'], null);
  const replicas = (told['owners'] as [string, unknown][][]).map((each) => Object.fromEntries(each));
  assert.equal(replicas.length, 3);
  assert.equal(new Set(replicas.map((replica) => replica['version'])).size, 1);
  const change = Object.fromEntries(show(await cluster.run(2, 'KV.EXPLAIN', 'INCR', 'n')) as [string, unknown][]);
  assert.equal(change['path'], 'change');
  assert.equal(change['reply'], 1);
  const local = Object.fromEntries(show(await cluster.run(2, 'KV.EXPLAIN', 'PING')) as [string, unknown][]);
  assert.equal(local['path'], 'this node');
});

void test('KV.EXPLAIN runs nothing that the client may not run by itself', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'secret', 'top');
  await cluster.run(1, 'ACL', 'SETUSER', 'ann', 'on', 'nopass', '~app:*', '+@connection', '+get', '+set');
  await cluster.run(1, 'AUTH', 'ann', '');
  for (const words of [['GET', 'secret'], ['SET', 'secret', 'x'], ['DEL', 'app:1'], ['GET'], ['NONE', 'a']]) {
    const answer = show(await cluster.run(1, 'KV.EXPLAIN', ...words)) as string;
    assert.match(answer, /^-(NOPERM|ERR wrong number|ERR unknown command)/, words.join(' '));
  }
  assert.equal(show(await cluster.run(2, 'GET', 'secret')), 'top');
});

void test('values of keys that nobody named are shown to who may read all keys', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'secret', 'top');
  const rights = ['on', 'nopass', '~app:*', '+@connection', '+kv.range'];
  await cluster.run(1, 'ACL', 'SETUSER', 'ann', ...rights);
  await cluster.run(1, 'ACL', 'SETUSER', 'bob', ...rights, '%R~*');
  await cluster.run(1, 'AUTH', 'ann', '');
  assert.deepEqual(show(await cluster.run(1, 'KV.RANGE', '-', '+', 'LIMIT', '5')), []);
  const range = ['KV.RANGE', '-', '+', 'LIMIT', '5', 'WITHVALUES'];
  for (const words of [range, ['KV.LEDGER']]) {
    assert.match(show(await cluster.run(1, ...words)) as string, /^-NOPERM .* to read all keys/);
  }
  await cluster.run(1, 'AUTH', 'bob', '');
  assert.deepEqual(show(await cluster.run(1, ...range)), ['secret', 'top']);
  assert.deepEqual(show(await cluster.run(1, 'KV.LEDGER')), []);
});

void test('KV.RANGE lists only the keys that the user may read, and LIMIT counts only those', async () => {
  const cluster = new FakeCluster();
  for (const key of ['a', 'app:1', 'app:2', 'log:1', 'mail:1', 'z']) await cluster.run(1, 'SET', key, 'x');
  const rights = [
    'on',
    'nopass',
    '~app:*',
    '%W~log:*',
    '+@connection',
    '+kv.range',
    '(+get ~z)',
    '(+kv.range %R~mail:*)',
  ];
  await cluster.run(1, 'ACL', 'SETUSER', 'ann', ...rights);
  await cluster.run(1, 'AUTH', 'ann', '');
  assert.deepEqual(show(await cluster.run(1, 'KV.RANGE', '-', '+')), ['app:1', 'app:2', 'mail:1']);
  assert.deepEqual(show(await cluster.run(1, 'KV.RANGE', '-', '+', 'LIMIT', '1')), ['app:1']);
  assert.deepEqual(show(await cluster.run(1, 'KV.RANGE', '-', '+', 'LIMIT', '1', 'REV')), ['mail:1']);
});

void test('INFO counts what commands did in the cluster', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', '1');
  await cluster.run(1, 'GET', 'key');
  await cluster.run(1, 'KV.WITH', 'one', 'GET', 'key');
  const info = (await cluster.run(1, 'INFO', 'coordination')) as VerbatimReply;
  const fields = Object.fromEntries(info.text.split('\r\n').map((line) => line.split(':') as [string, string]));
  assert.equal(fields['reads'], '1');
  assert.equal(fields['level_reads'], '1');
  assert.equal(fields['discarded_writes'], '0');
  assert.ok(Number(fields['changes']) + Number(fields['forwarded']) === 1);
});
