import assert from 'node:assert/strict';
import { test } from 'node:test';
import { busMethod } from '../../src/cluster/bus-method.ts';
import { slotOf } from '../../src/schema/slot.ts';
import { AfterPending, PendingReply } from '../../src/dispatch/pending-reply.ts';
import { rowNameOf } from '../../src/keyspace/rows/row-namer.ts';
import { isLockedState } from '../../src/keyspace/state/row-state.ts';
import { OK, PONG, type Reply } from '../../src/commands/reply.ts';
import type { AnyCommand } from '../../src/dispatch/client.ts';
import { show } from '../support/command-runner.ts';
import { renderReply, loadScript } from '../support/command-script.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { MemoryStore } from '../support/memory-store.ts';

/** Scripts whose commands are on single rows, or read several. */
const SCRIPTS = [
  'counter',
  'expiry',
  'lcs',
  'newer',
  'object',
  'range',
  'set',
  'time',
  'key',
  'multi',
  'scan',
  'range-keys',
];

/** What needs whole databases. */
const NOT_YET = /not available in a cluster|not allowed in cluster mode/;

let finished = 0;

for (const name of SCRIPTS) {
  for (const block of loadScript(name)) {
    // A ballot may be older than the change it is used for: seconds since the last change are not exact in a cluster.
    if (block.title.startsWith('the idle time')) continue;
    // Here readers end a row past its deadline; alone a node counts it until its sweeper comes.
    if (block.title.startsWith('a deadline is the first moment')) continue;
    void test(`${name}: ${block.title}, each command at another node`, async () => {
      const cluster = new FakeCluster({ nodes: 4, replicas: 3, delayMs: 0 });
      let at = 0;
      for (const step of block.steps) {
        if (typeof step === 'number') {
          await cluster.loop.advance(step);
          continue;
        }
        const reply = renderReply(await cluster.run((at++ % 4) + 1, ...step.words));
        if (NOT_YET.test(reply)) return;
        assert.equal(reply, step.expected, `line ${step.line}: ${step.words.join(' ')}`);
      }
      finished++;
    });
  }
}

void test('most scripts run to their end', () => {
  assert.ok(finished >= 14, `${finished} blocks`);
});

void test('a write at one node is read at every other; replicas agree', async () => {
  const cluster = new FakeCluster({ nodes: 5, replicas: 3 });
  assert.equal(await cluster.run(1, 'SET', 'key', 'value'), OK);
  for (const id of [1, 2, 3, 4, 5]) assert.equal(show(await cluster.run(id, 'GET', 'key')), 'value');
  const holders = cluster.nodes.filter((node) => node.replica.rows.size > 0);
  assert.equal(holders.length, 3);
});

void test('the slow log has a transaction where it ran, with the time of its work', async () => {
  const cluster = new FakeCluster({ delayMs: 20 });
  const logged = async (): Promise<number> => {
    const lengths = await Promise.all(cluster.nodes.map((_, i) => cluster.run(i + 1, 'SLOWLOG', 'LEN')));
    return lengths.reduce<number>((sum, length) => sum + Number(length), 0);
  };
  const change = (): Promise<Reply> => cluster.run(2, 'MSET', 'a', '1', 'b', '2', 'c', '3');
  assert.equal(await change(), OK);
  assert.equal(await logged(), 0, 'waiting for other nodes is no work');
  for (const { server } of cluster.nodes) server.slowlog.threshold = 0;
  assert.equal(await change(), OK);
  for (const { server } of cluster.nodes) server.slowlog.threshold = 10_000;
  assert.equal(await logged(), 1);
});

void test('changes of a row meet at its first replica and share ACCEPTs; one round trip once the ballot is kept', async () => {
  const cluster = new FakeCluster();
  const total = 300;
  const replies = await cluster.loop.settle(
    Promise.all(
      Array.from({ length: total }, (_, i) => {
        const node = cluster.node((i % 3) + 1);
        return node.reply(['INCR', 'hot'], node.client(i));
      }),
    ),
  );
  assert.deepEqual(
    replies.map(Number).sort((a, b) => a - b),
    Array.from({ length: total }, (_, i) => i + 1),
  );
  const asked = cluster.nodes.reduce((sum, node) => sum + node.replica.asked, 0);
  assert.ok(asked <= 30, `${asked} requests to owners for ${total} changes`);
});

void test('commands of one connection on keys wait in order, and a command without keys waits for them', async () => {
  const cluster = new FakeCluster();
  const node = cluster.node(1);
  const first = node.execute(['SET', 'a', '1']);
  const second = node.execute(['SET', 'b', '2']);
  assert.ok(first instanceof PendingReply && second instanceof PendingReply);
  const reads = [node.reply(['GET', 'a']), node.reply(['MGET', 'a', 'b'])];
  assert.ok(node.execute(['TIME']) instanceof AfterPending);
  assert.equal(node.client().cluster.count, 4);
  assert.deepEqual(show(await cluster.loop.settle(Promise.all(reads))), ['1', ['1', '2']]);
  assert.equal(first.reply, OK);
  assert.equal(second.reply, OK);
  assert.equal(node.client().cluster.count, 0);
  assert.equal(node.execute(['PING']), PONG);
});

void test('with the first replica gone, changes go to the next one', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', '1');
  for (const id of [1, 2, 3]) {
    cluster.unreachable.clear();
    cluster.unhealthy.clear();
    // The nodes find one another again.
    for (const node of cluster.nodes) node.coordinator.forgetBallots();
    cluster.unreachable.add(id);
    cluster.unhealthy.add(id);
    const at = id === 1 ? 2 : 1;
    const before = Number(show(await cluster.run(at, 'GET', 'key')));
    assert.equal(await cluster.run(at, 'INCR', 'key'), before + 1);
  }
});

void test('a replica that is unreachable but was not called so: the change certainly did not begin, the next one takes it', async () => {
  for (const id of [1, 2, 3]) {
    const cluster = new FakeCluster();
    cluster.unreachable.add(id);
    const at = id === 1 ? 2 : 1;
    for (const key of ['a', 'b', 'c', 'd']) assert.equal(await cluster.run(at, 'INCR', key), 1);
  }
});

void test('a read gets its answer although the ballot that was kept is out of date', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', '1');
  cluster.unreachable.add(1);
  cluster.unhealthy.add(1);
  assert.equal(await cluster.run(2, 'INCR', 'key'), 2);
  cluster.unreachable.clear();
  cluster.unhealthy.clear();
  cluster.unreachable.add(2);
  cluster.unhealthy.add(2);
  for (const id of [1, 3]) assert.equal(show(await cluster.run(id, 'GET', 'key')), '2');
});

void test('without a quorum a change is refused, and nothing has happened', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  for (const id of [2, 3]) {
    cluster.unreachable.add(id);
    cluster.unhealthy.add(id);
  }
  assert.match(show(await cluster.run(1, 'SET', 'key', 'lost')) as string, /^-NOQUORUM .* nothing was changed$/);
  for (const words of [
    ['GET', 'key'],
    ['MGET', 'key', 'b'],
    ['KV.WITH', 'all', 'GET', 'key'],
    ['WATCH', 'key'],
  ]) {
    assert.match(show(await cluster.run(1, ...words)) as string, /^-NOQUORUM .* to read it$/, words.join(' '));
  }
  cluster.unreachable.clear();
  cluster.unhealthy.clear();
  assert.equal(await cluster.run(1, 'GET', 'key'), null);
});

void test('a large value has as much time to reach the other replicas as it takes', async () => {
  let wayMs = 0.5;
  const weather = { delayMs: () => wayMs, loses: () => false, skewMs: () => 0 };
  const cluster = new FakeCluster({ weather });
  const [key] = ['a', 'b', 'c', 'd'].filter(
    (name) => cluster.node(1).forwarder.coordinatorOf(slotOf(Buffer.from(name), 0, 1)) === 1,
  );
  assert.ok(key !== undefined);
  assert.equal(await cluster.run(1, 'SET', key, 'x'), OK);
  wayMs = 700;
  assert.equal(await cluster.run(1, 'SET', key, Buffer.alloc(5_000_000, 'x')), OK);
});

void test('a node without space takes writes for those who have some', async () => {
  const cluster = new FakeCluster();
  const { store } = cluster.node(1).server.keyspace;
  assert.ok(store instanceof MemoryStore);
  store.refusal = { code: 'disk-full', message: 'the disk is full' };
  assert.equal(await cluster.run(1, 'SET', 'key', '1'), OK);
  assert.equal(await cluster.run(1, 'INCR', 'key'), 2);
  assert.equal(await cluster.run(1, 'MSET', 'a', '1', 'b', '2'), OK);
});

void test('replicas that are brought together by one node leave the changes at another one certain', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', '0');
  const row = rowNameOf(0, Buffer.from('key'), 0, 3);
  for (let count = 1; count <= 12; count++) {
    for (const { coordinator } of cluster.nodes)
      cluster.loop.post(count * 200, () => coordinator.repairByNoOpWrite(row));
    assert.equal(await cluster.run(1, 'INCR', 'key'), count);
    await cluster.loop.advance(20);
  }
});

void test('a change forwarded to a node that hangs ends soon after that is known, as uncertain', async () => {
  const cluster = new FakeCluster();
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const key of keys) await cluster.run(1, 'SET', key, '0');
  cluster.silent.add(2);
  const pending = keys.map((key) => cluster.node(1).reply(['INCR', key]));
  cluster.loop.post(400_000, () => cluster.unhealthy.add(2));
  const startUs = cluster.loop.nowUs;
  const replies = (await cluster.loop.settle(Promise.all(pending))).map(show);
  const tookMs = (cluster.loop.nowUs - startUs) / 1000;
  assert.ok(tookMs < 1_000, `${tookMs} ms`);
  const uncertain = replies.filter((reply) => typeof reply === 'string' && reply.startsWith('-UNCERTAIN '));
  assert.ok(uncertain.length > 0 && uncertain.length < keys.length, String(replies));
  for (const key of keys) assert.ok(Number(await cluster.run(1, 'INCR', key)) >= 1);
});

void test('a row past its deadline is ended by whoever reads it', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'value', 'PX', '100');
  await cluster.loop.advance(200);
  assert.equal(await cluster.run(2, 'GET', 'key'), null);
  const states = cluster.nodes.map((node) => [...node.replica.rows.values()].map((held) => held.value?.[1]));
  assert.ok(states.filter((types) => types[0] === 0).length >= 2, 'a majority has the tombstone');
  await cluster.run(1, 'SET', 'a', '1', 'PX', '100');
  await cluster.run(1, 'SET', 'b', '2');
  await cluster.loop.advance(200);
  assert.deepEqual(show(await cluster.run(3, 'MGET', 'a', 'b')), [null, '2']);
});

void test('DEL counts each row once; EXISTS counts words', async () => {
  const cluster = new FakeCluster();
  for (const key of ['a', 'b', 'c']) await cluster.run(1, 'SET', key, key);
  assert.equal(await cluster.run(2, 'EXISTS', 'a', 'a', 'b', 'none'), 3);
  assert.equal(await cluster.run(2, 'DEL', 'a', 'a', 'b', 'none'), 2);
  assert.equal(await cluster.run(3, 'UNLINK', 'c', 'a'), 1);
});

void test('commands that change several rows are transactions: from any node, seen by every other', async () => {
  const cluster = new FakeCluster({ nodes: 5, replicas: 3 });
  assert.equal(await cluster.run(1, 'MSET', 'a', '1', 'b', '2'), OK);
  assert.deepEqual(show(await cluster.run(2, 'MGET', 'a', 'b')), ['1', '2']);
  assert.equal(show(await cluster.run(3, 'MSETNX', 'b', '3', 'c', '3')), 0);
  assert.equal(show(await cluster.run(3, 'EXISTS', 'c')), 0);
  assert.equal(await cluster.run(4, 'RENAME', 'a', 'c'), OK);
  assert.deepEqual(show(await cluster.run(5, 'MGET', 'a', 'b', 'c')), [null, '2', '1']);
  assert.equal(show(await cluster.run(1, 'COPY', 'c', 'd')), 1);
  assert.equal(show(await cluster.run(2, 'MOVE', 'd', '1')), 1);
  assert.equal(show(await cluster.run(2, 'RENAME', 'none', 'x')), '-ERR no such key');
  assert.equal(show(await cluster.run(2, 'DEL', 'b', 'c', 'none')), 2);
  await cluster.loop.advance(1000);
  for (const node of cluster.nodes) {
    for (const { value } of node.replica.rows.values()) assert.ok(!isLockedState(value), 'no lock is left');
  }
});

void test('MULTI and EXEC on one row; replies of other commands stand in their places', async () => {
  const cluster = new FakeCluster();
  for (const id of [1, 2, 3]) {
    await cluster.run(id, 'DEL', 'key');
    await cluster.run(id, 'MULTI');
    for (const words of [
      ['SET', 'key', '5'],
      ['PING'],
      ['INCRBY', 'key', '10'],
      ['GET', 'key'],
      ['LPOS'],
      ['INCR', 'key', 'x'],
    ])
      await cluster.run(id, ...words);
    assert.match(show(await cluster.run(id, 'EXEC')) as string, /^-EXECABORT/);
    await cluster.run(id, 'MULTI');
    for (const words of [
      ['SET', 'key', '5'],
      ['PING'],
      ['INCRBY', 'key', '10'],
      ['GETRANGE', 'key', '0', 'x'],
      ['GET', 'key'],
    ])
      await cluster.run(id, ...words);
    const replies = show(await cluster.run(id, 'EXEC')) as unknown[];
    assert.deepEqual(replies.slice(0, 3), ['OK', 'PONG', 15]);
    assert.match(replies[3] as string, /^-ERR value is not an integer/);
    assert.equal(replies[4], '15');
    assert.equal(show(await cluster.run((id % 3) + 1, 'GET', 'key')), '15');
  }
});

void test('WATCH: EXEC changes nothing when the row was changed from another node', async () => {
  const cluster = new FakeCluster();
  for (const id of [1, 2, 3]) {
    await cluster.run(id, 'SET', 'key', '1');
    await cluster.run(id, 'WATCH', 'key');
    await cluster.run((id % 3) + 1, 'SET', 'key', '2');
    await cluster.run(id, 'MULTI');
    await cluster.run(id, 'SET', 'key', '3');
    assert.equal(show(await cluster.run(id, 'EXEC')), null);
    assert.equal(show(await cluster.run(id, 'GET', 'key')), '2');
    await cluster.run(id, 'WATCH', 'key');
    await cluster.run(id, 'MULTI');
    await cluster.run(id, 'SET', 'key', '3');
    assert.deepEqual(show(await cluster.run(id, 'EXEC')), ['OK']);
  }
});

void test('WATCH of keys that could not be read: EXEC would go unguarded, so it is refused', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 300;
  for (const id of [2, 3]) cluster.unreachable.add(id);
  assert.match(show(await cluster.run(1, 'WATCH', 'key')) as string, /^-NOQUORUM /);
  cluster.unreachable.clear();
  const exec = async (): Promise<unknown> => {
    await cluster.run(1, 'MULTI');
    await cluster.run(1, 'SET', 'key', '3');
    return show(await cluster.run(1, 'EXEC'));
  };
  assert.match((await exec()) as string, /^-EXECABORT .* WATCH /);
  assert.equal(await cluster.run(1, 'GET', 'key'), null);
  assert.deepEqual(await exec(), ['OK'], 'the next one is a new one');
});

void test('EXEC on several rows: all or nothing, with WATCH on any of them', async () => {
  const cluster = new FakeCluster({ nodes: 5, replicas: 3 });
  const exec = async (): Promise<unknown> => {
    await cluster.run(1, 'MULTI');
    for (const words of [['SET', 'a', '1'], ['INCR', 'b'], ['PING'], ['GET', 'a']]) await cluster.run(1, ...words);
    return show(await cluster.run(1, 'EXEC'));
  };
  assert.deepEqual(await exec(), ['OK', 1, 'PONG', '1']);
  await cluster.run(1, 'WATCH', 'c', 'b');
  await cluster.run(2, 'INCR', 'b');
  assert.equal(await exec(), null);
  assert.deepEqual(show(await cluster.run(3, 'MGET', 'a', 'b')), ['1', '2']);
  await cluster.run(1, 'WATCH', 'c', 'b');
  assert.deepEqual(await exec(), ['OK', 3, 'PONG', '1']);
  assert.equal(show(await cluster.run(1, 'EXEC')), '-ERR EXEC without MULTI');
});

void test('a transaction on rows of one slot is one message to the node that coordinates it', async () => {
  const cluster = new FakeCluster({ nodes: 5, replicas: 3 });
  const run = async (id: number, ...words: string[]): Promise<unknown> => show(await cluster.run(id, ...words));
  const script = "redis.call('append', KEYS[1], ARGV[1]) return redis.call('incr', '{t}n')";
  const forwards = (): number => cluster.methods.filter((method) => method === busMethod.FORWARD).length;
  const alone: number[] = [];
  for (const id of [1, 2, 3, 4, 5]) {
    cluster.methods.length = 0;
    assert.equal(await run(id, 'MSET', '{t}a', '1', '{t}b', 'x', '{t}n', '1'), 'OK');
    if (forwards() === 0) alone.push(id);
    assert.ok(forwards() <= 1, `${forwards()} messages`);
    await run(id, 'WATCH', '{t}a', '{t}c');
    await run(id, 'MULTI');
    for (const words of [['INCR', '{t}a'], ['PING'], ['APPEND', '{t}b', 'y']]) await run(id, ...words);
    cluster.methods.length = 0;
    assert.deepEqual(await run(id, 'EXEC'), [2, 'PONG', 2]);
    assert.ok(forwards() <= 1, `${forwards()} messages`);
    // Known here alone by its digest; it asks for a row that it does not name.
    const digest = (await run(id, 'SCRIPT', 'LOAD', `${script} -- ${id}`)) as string;
    assert.equal(await run(id, 'EVALSHA', digest, '1', '{t}b', 'z'), 2);
    assert.deepEqual(await run((id % 5) + 1, 'MGET', '{t}a', '{t}b', '{t}n'), ['2', 'xyz', '2']);
    const reads = (await run(id, 'SCRIPT', 'LOAD', `return redis.call('get', '{t}b') -- ${id}`)) as string;
    assert.equal(await run(id, 'EVALSHA_RO', reads, '2', '{t}a', '{t}n'), 'xyz');
    for (const also of [[], ['GET', '{t}n']]) {
      await run(id, 'MULTI');
      await run(id, 'EVALSHA', reads, '1', '{t}b');
      if (also.length > 0) await run(id, ...also);
      assert.deepEqual(await run(id, 'EXEC'), ['xyz', '2'].slice(0, also.length > 0 ? 2 : 1));
    }
    await run(id, 'WATCH', '{t}c');
    await run((id % 5) + 1, 'SET', '{t}c', String(id));
    await run(id, 'MULTI');
    await run(id, 'SET', '{t}a', '9');
    await run(id, 'SET', '{t}b', '9');
    assert.equal(await run(id, 'EXEC'), null);
    assert.match((await run(id, 'SMOVE', '{t}a', '{t}s', 'x')) as string, /^-WRONGTYPE/);
  }
  assert.equal(alone.length, 1);
  // That node takes nothing any more: the next replica runs it, or it is refused, but never half done.
  cluster.unreachable.add(alone[0] as number);
  const other = ((alone[0] as number) % 5) + 1;
  assert.equal(await run(other, 'MSET', '{t}a', '7', '{t}b', '7'), 'OK');
  assert.deepEqual(await run(other, 'MGET', '{t}a', '{t}b'), ['7', '7']);
});

void test('a node that dies with its locks holds their rows for as long as they last, and nothing half done stays', async () => {
  const cluster = new FakeCluster({ nodes: 5, replicas: 3 });
  await cluster.run(1, 'MSET', 'a', '0', 'b', '0', 'c', '0');
  for (let cutAfterMs = 0; cutAfterMs < 20; cutAfterMs++) {
    const node = cluster.node(1);
    const mark = String(cutAfterMs + 1);
    void node.reply(['MSET', 'a', mark, 'b', mark, 'c', mark], node.client(cutAfterMs + 1));
    await cluster.loop.advance(cutAfterMs / 2);
    cluster.unreachable.add(1);
    cluster.unhealthy.add(1);
    const seen = show(await cluster.run(2, 'MGET', 'a', 'b', 'c')) as string[];
    assert.equal(
      await cluster.run(3, 'MSET', 'a', 'x', 'b', 'x', 'c', 'x'),
      OK,
      `cut after ${cutAfterMs / 2} ms, seen ${seen.join()}`,
    );
    assert.deepEqual(show(await cluster.run(4, 'MGET', 'a', 'b', 'c')), ['x', 'x', 'x']);
    cluster.unreachable.clear();
    cluster.unhealthy.clear();
    for (const each of cluster.nodes) each.coordinator.forgetBallots();
    await cluster.loop.advance(4000);
  }
});

void test('the node of the client counts commands, hits and misses', async () => {
  const cluster = new FakeCluster();
  const { server } = cluster.node(1);
  for (const key of ['a', 'b', 'c', 'd']) await cluster.run(1, 'SET', key, 'v');
  await cluster.run(1, 'GET', 'a');
  await cluster.run(1, 'MGET', 'a', 'none');
  await cluster.run(1, 'INCR', 'a');
  assert.equal(server.stats.keyspaceHits, 2);
  assert.equal(server.stats.keyspaceMisses, 1);
  assert.equal(server.stats.commandsRun, 7);
  assert.equal(cluster.node(2).server.stats.commandsRun, 0);
  const incr = server.stats.commands.of(server.findCommand('incr') as AnyCommand);
  assert.deepEqual([incr.calls, incr.failed], [1, 1]);
});

void test('before it has joined a node answers CLUSTERDOWN; alone it answers by itself', async () => {
  const cluster = new FakeCluster();
  const { view } = cluster.node(1);
  view.hasJoined = false;
  view.isShared = false;
  assert.match(show(await cluster.run(1, 'GET', 'a')) as string, /^-CLUSTERDOWN /);
  assert.equal(await cluster.run(1, 'PING'), PONG);
  view.hasJoined = true;
  assert.equal(await cluster.run(1, 'SET', 'a', '1'), OK);
  assert.equal(show(await cluster.run(1, 'GET', 'a')), '1');
  assert.deepEqual(cluster.methods, []);
});

void test('a write that a replica missed becomes a hint, with a version that was chosen', async () => {
  for (const how of ['unhealthy', 'unreachable', 'silent'] as const) {
    const cluster = new FakeCluster();
    await cluster.run(1, 'SET', 'key', '1');
    cluster[how].add(3);
    assert.equal(await cluster.run(1, 'SET', 'key', '2'), OK);
    await cluster.loop.advance(3_000);
    assert.deepEqual(
      cluster.hints.map(({ target }) => target),
      [3],
      how,
    );
    const [hint] = cluster.hints;
    const held = cluster.node(1).replica.held(hint?.row as string);
    assert.deepEqual(hint?.version, held.version);
    assert.deepEqual(hint?.state, held.value);
  }
});

void test('a replica that refuses a write, since it has promised a higher ballot to somebody who is gone, gets it too', async () => {
  const cluster = new FakeCluster();
  assert.equal(await cluster.run(1, 'SET', 'key', '1'), OK);
  const { replica, hlc } = cluster.node(3);
  const row = rowNameOf(0, Buffer.from('key'), 0, 3);
  const ballot = { stamp: hlc.next() + 1_000, actor: 9 };
  assert.equal(replica.answer({ kind: 'prepare', row, ballot, have: ballot }).kind, 'promised');
  assert.equal(await cluster.run(1, 'SET', 'key', '2'), OK);
  await cluster.loop.advance(100);
  const { version, value } = cluster.node(1).replica.held(row);
  assert.notDeepEqual(replica.held(row).version, version);
  assert.deepEqual(cluster.hints, [{ target: 3, row, version, state: value }]);
});

void test('what had no quorum never becomes a hint', async () => {
  const cluster = new FakeCluster();
  cluster.requestTimeoutMs = 400;
  await cluster.run(1, 'SET', 'key', '1');
  cluster.silent.add(2);
  cluster.silent.add(3);
  for (const id of [2, 3]) cluster.unhealthy.add(id);
  assert.match(show(await cluster.run(1, 'SET', 'key', '2')) as string, /^-(?:UNCERTAIN|NOQUORUM) /);
  await cluster.loop.advance(10_000);
  assert.deepEqual(cluster.hints, []);
});

void test('nothing changes shared rows at one node alone', async () => {
  const cluster = new FakeCluster();
  const { server } = cluster.node(1);
  const get = server.config.get.bind(server.config);
  // As if enable-debug-command had been given at the start.
  server.config.get = ((name: Parameters<typeof get>[0]) =>
    name === 'enable-debug-command' ? 'yes' : get(name)) as typeof get;
  for (const words of [
    ['DEBUG', 'POPULATE', '10'],
    ['DEBUG', 'FLUSHALL'],
  ]) {
    assert.match(
      show(await cluster.run(1, ...words)) as string,
      /^-ERR .* would change replicated keys on this node only/,
    );
  }
  assert.match(show(await cluster.run(1, 'SWAPDB', '0', '1')) as string, /^-ERR SWAPDB is not allowed in cluster mode/);
  assert.equal(await cluster.run(1, 'DBSIZE'), 0);
});

void test('a state that is damaged is an error to whoever meets it', async () => {
  const cluster = new FakeCluster();
  await cluster.run(1, 'SET', 'key', 'value');
  for (const node of cluster.nodes) {
    for (const [row, held] of node.replica.rows) node.replica.rows.set(row, { ...held, value: Buffer.from([9, 9, 9]) });
  }
  assert.match(show(await cluster.run(2, 'GET', 'key')) as string, /^-ERR the row cannot be read/);
  assert.match(show(await cluster.run(2, 'INCR', 'key')) as string, /^-ERR the row cannot be read/);
});

void test('a value that nodes could not send one another is refused, in EXEC too, and nothing is changed', async () => {
  const cluster = new FakeCluster();
  const client = cluster.node(1).client(1);
  const reply = async (...words: string[]) => cluster.loop.settle(cluster.node(1).reply(words, client));
  const half = 'x'.repeat(16 * 1024 * 1024);
  assert.equal(await reply('HSET', 'key', 'a', 'before'), 1);
  assert.match(String(show(await reply('HSET', 'key', 'a', half, 'b', half))), /larger than 31 MiB/);
  await reply('MULTI');
  await reply('HSET', 'key', 'a', half);
  await reply('HSET', 'key', 'b', half);
  assert.match(String(show(await reply('EXEC'))), /larger than 31 MiB/);
  assert.equal(show(await reply('HGET', 'key', 'a')), 'before');
  assert.equal(await reply('HLEN', 'key'), 1);
});

void test('without pieces, an offset beyond what nodes send one another is refused before anything is made of it', async () => {
  const cluster = new FakeCluster();
  const agreement = {
    has: () => false,
    obstacle: () => 'a member runs an earlier release',
    add: () => Promise.resolve(),
  };
  for (const id of [1, 2, 3]) Object.assign(cluster.node(id).agreement, agreement);
  const far = String(32 * 1024 * 1024);
  const farBit = String(8 * 32 * 1024 * 1024);
  assert.equal(await cluster.run(1, 'SET', 'key', 'before'), OK);
  for (const words of [
    ['SETRANGE', 'key', far, 'x'],
    ['SETBIT', 'key', farBit, '1'],
    ['BITFIELD', 'key', 'SET', 'u8', farBit, '1'],
    ['BITFIELD', 'key', 'INCRBY', 'u8', farBit, '1'],
  ]) {
    assert.match(String(show(await cluster.run(2, ...words))), /larger than 31 MiB/, words.join(' '));
  }
  // As with any error of one command: those beside it are done.
  const client = cluster.node(1).client(1);
  const reply = async (...words: string[]) => cluster.loop.settle(cluster.node(1).reply(words, client));
  await reply('MULTI');
  await reply('SETRANGE', 'key', far, 'x');
  await reply('APPEND', 'key', '!');
  assert.match(JSON.stringify(show(await reply('EXEC'))), /larger than 31 MiB.*7/);
  // Reading there is as good as anywhere.
  assert.equal(await cluster.run(3, 'GETBIT', 'key', farBit), 0);
  assert.deepEqual(await cluster.run(3, 'BITFIELD_RO', 'key', 'GET', 'u8', farBit), [0]);
  assert.equal(show(await cluster.run(3, 'GET', 'key')), 'before!');
});

void test('a transaction whose reply is longer than an answer between nodes is run by the node of its client, once', async () => {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
  const run = async (id: number, ...words: string[]): Promise<unknown> => cluster.run(id, ...words);
  for (const key of ['{t}a', '{t}b']) await run(1, 'SETRANGE', key, String(17 * 1024 * 1024), 'x');
  for (const id of [1, 2, 3, 4]) {
    await run(id, 'MULTI');
    for (const words of [
      ['GET', '{t}a'],
      ['GET', '{t}b'],
      ['INCR', '{t}n'],
    ])
      await run(id, ...words);
    const replies = (await run(id, 'EXEC')) as (Uint8Array | number)[];
    assert.ok(Array.isArray(replies), String(show(replies)));
    assert.equal(replies[2], id);
    assert.equal((replies[1] as Uint8Array).length, 17 * 1024 * 1024 + 1);
  }
});
