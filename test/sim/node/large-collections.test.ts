/**
 * Collections that are too large to be sent whole: replicas that lack them copy them (src/repl/replica/row-copies.ts).
 */

import assert from 'node:assert/strict';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import type { ReadOutcome } from '../../../src/repl/coordinator/row-tasks.ts';
import { Prng } from '../prng.ts';
import { clusterOf } from './inside-repair.ts';
import { rowOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { infoCounter } from '../../support/counters.ts';

const FIELDS = 3_000;
const FIELDS_AT_ONCE = 100;
const WRITE_BOTH = "redis.call('HSET', KEYS[1], 'n', ARGV[1]) return redis.call('SET', KEYS[2], ARGV[1])";

/** Adds fields to a hash; returns the replies that were not the number of fields added. */
async function fill(
  stage: Stage,
  index: number,
  from: number,
  count: number,
  key = 'hash',
): Promise<(string | undefined)[]> {
  const failed: (string | undefined)[] = [];
  for (let first = from; first < from + count; first += FIELDS_AT_ONCE) {
    const fields = Array.from({ length: FIELDS_AT_ONCE }, (_, i) => [`field:${first + i}`, `value of ${first + i}`]);
    const reply = await stage.ask(index, 'HSET', key, ...fields.flat());
    if (reply !== `:${FIELDS_AT_ONCE}`) failed.push(reply);
  }
  return failed;
}

async function copied(stage: Stage, index: number): Promise<{ rows: number; changes: number; forwarded: number }> {
  const info = (await stage.ask(index, 'INFO', 'everything')) ?? '';
  const count = (name: string): number => infoCounter(info, name);
  return { rows: count('rows_copied'), changes: count('changes_copied'), forwarded: count('forwarded') };
}

/** Lets time pass until this node has this many fields itself. */
async function holdsFields(stage: Stage, index: number, count: number): Promise<void> {
  for (let tries = 0; tries < 200; tries++) {
    if ((await stage.ask(index, 'KV.WITH', 'one', 'HLEN', 'hash')) === `:${count}`) return;
    await stage.loop.advance(20);
  }
  assert.fail(`node ${index} does not get ${count} fields`);
}

for (const [what, missed] of [
  ['a few changes', 100],
  ['many changes', 2_000],
] as const) {
  scenario(
    `an owner that has missed ${what} of a large collection gets them, and nobody waits for it`,
    async (seed) => {
      const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000 });
      assert.deepEqual(await fill(stage, 0, 0, FIELDS), []);
      const late = stage.replicasOf('hash')[0] as number;
      const other = (late + 1) % 3;
      const machine = stage.machines[late] as Machine;
      // What is not on its disk yet would be missing too.
      await stage.loop.advance(1_000);
      machine.end('killed');
      await stage.loop.advance(1_000);
      assert.deepEqual(await fill(stage, other, FIELDS, missed), []);
      machine.start();
      await stage.until(() => machine.node !== undefined, 'it serves again');
      assert.deepEqual(await fill(stage, other, FIELDS + missed, 100), []);
      await holdsFields(stage, late, FIELDS + missed + 100);
      const { rows, changes } = await copied(stage, late);
      assert.equal(rows > 0, missed > 1_000, `${rows} rows and ${changes} changes copied`);
      assert.equal(await stage.ask(late, 'HGET', 'hash', 'field:17'), '$value of 17');
      assert.deepEqual(stage.violations, []);
    },
  );
}

for (const [what, threshold] of [
  ['', '4000'],
  [', though it would take it whole,', '10mb'],
] as const) {
  scenario(`changes wait for a replica that copies the collection${what} while another one is away`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000 });
    const [first, late, away] = stage.replicasOf('hash') as [number, number, number];
    assert.equal(await stage.ask(late, 'CONFIG', 'SET', 'cluster-copy-threshold', threshold), '+OK');
    stage.isolate(late, 'both');
    await stage.loop.advance(1_000);
    assert.deepEqual(await fill(stage, first, 0, 5 * FIELDS), []);
    stage.network.mendAll();
    stage.machines[away]?.end('killed');
    assert.deepEqual(await fill(stage, first, 5 * FIELDS, FIELDS), []);
    assert.equal((await copied(stage, late)).rows, 1);
    assert.deepEqual(stage.violations, []);
  });
}

scenario('replicas that lack different rows of a slot do not send changes to and fro all the time', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000 });
  const [first, second, third] = stage.replicasOf('hash') as [number, number, number];
  stage.isolate(first, 'both');
  await stage.loop.advance(1_000);
  assert.deepEqual(await fill(stage, second, 0, 5 * FIELDS), []);
  stage.network.mendAll();
  stage.isolate(second, 'both');
  await stage.loop.advance(500);
  assert.deepEqual(await fill(stage, third, 0, 5 * FIELDS, '{hash}'), []);
  stage.machines[third]?.end('killed');
  stage.network.mendAll();
  const replies: Promise<string | undefined>[] = [];
  for (let i = 0; i < 5; i++) {
    replies.push(
      stage.begin(first, 'HSET', 'hash', `new${i}`, ''),
      stage.begin(second, 'HSET', '{hash}', `new${i}`, ''),
    );
    await stage.loop.advance(15);
  }
  await stage.loop.settle(Promise.all(replies));
  for (const index of [first, second]) {
    const { rows, forwarded } = await copied(stage, index);
    assert.equal(rows, 1);
    assert.ok(forwarded < 100, `${forwarded} changes forwarded`);
  }
});

scenario(
  'replicas that all die while one has more than the others go on with a large collection at once',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000 });
    assert.deepEqual(await fill(stage, 0, 0, FIELDS), []);
    const [first, second] = stage.replicasOf('hash') as [number, number];
    stage.isolate(second, 'both');
    await stage.loop.advance(1_000);
    assert.deepEqual(await fill(stage, first, FIELDS, 200), []);
    stage.network.mendAll();
    for (const machine of stage.machines) machine.end('killed');
    for (const machine of stage.machines) machine.start();
    await stage.settled([0, 1, 2], 3);
    // Nobody coordinates before the clock has passed the ceiling of the last life.
    await stage.loop.advance(1_500);
    assert.deepEqual(await fill(stage, second, FIELDS + 200, 100), []);
    for (const index of [0, 1, 2]) {
      await holdsFields(stage, index, FIELDS + 300);
      // The logs of deltas died with the processes. So a replica that has missed a write, if only the last one, may
      // copy the collection once.
      assert.ok((await copied(stage, index)).rows <= 1, `copies at node ${index}`);
    }
  },
);

scenario('a node that joins copies large collections, also those from when the cluster was one node', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000, later: 1 });
  assert.deepEqual(await fill(stage, 0, 0, FIELDS), []);
  const machine = stage.machines[3] as Machine;
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves');
  await stage.settled([0, 1, 2, 3], 4);
  for (let index = 0; index < 4; index++) assert.equal(await stage.ask(index, 'HLEN', 'hash'), `:${FIELDS}`);
  for (const index of stage.replicasOf('hash')) await holdsFields(stage, index, FIELDS);
});

/** Some commands on collections of every type, the `i`-th ones; a few of them end a row's life. */
function changesOf(i: number, random: Prng): string[][] {
  const value = (): string => `${i} ${random.between(0, 999)} ${'v'.repeat(40)}`;
  const field = (): string => `field${random.between(0, 999)}`;
  const many = <T>(make: (at: number) => T): T[] => Array.from({ length: 20 }, (_, at) => make(at));
  return [
    [random.pick(['RPUSH', 'RPUSH', 'LPUSH']), 'list', ...many(value)],
    random.pick([
      ['LPOP', 'list', '5'],
      ['LSET', 'list', '7', value()],
      ['LTRIM', 'list', '3', '-3'],
    ]),
    ...many((at) => ['XADD', 'stream', `${i}-${at + 1}`, 'field', value()]),
    ['XREADGROUP', 'GROUP', 'group', `consumer${i % 3}`, 'COUNT', '15', 'STREAMS', 'stream', '>'],
    random.pick([
      ['XACK', 'stream', 'group', `${i}-1`, `${i - 1}-2`],
      ['XDEL', 'stream', `${i - 1}-3`],
    ]),
    ['HSET', 'hash', ...many(() => [field(), value()]).flat()],
    ['HPEXPIRE', 'hash', String(random.between(50, 5_000)), 'FIELDS', '2', field(), field()],
    ['ZADD', 'scores', ...many(() => [String(random.between(0, 99)), field()]).flat()],
    random.pick([
      ['ZREMRANGEBYSCORE', 'scores', '40', '42'],
      ['ZPOPMIN', 'scores', '3'],
    ]),
    ...random.pick([
      [],
      [],
      [],
      [['DEL', 'mixed']],
      [
        ['SET', 'mixed', value()],
        ['DEL', 'mixed'],
      ],
    ]),
    [random.pick(['SADD', 'RPUSH']), 'mixed', ...many(value), ...many(value), ...many(value), ...many(value)],
  ];
}

const LOOKS = [
  ['LRANGE', 'list', '0', '-1'],
  ['XRANGE', 'stream', '-', '+'],
  ['XINFO', 'STREAM', 'stream', 'FULL', 'COUNT', '0'],
  ['HGETALL', 'hash'],
  ['ZRANGE', 'scores', '0', '-1', 'WITHSCORES'],
  ['SORT', 'mixed', 'ALPHA'],
] as const;

scenario('collections of every type are the same at all replicas after some have copied them', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000 });
  const random = new Prng(36);
  let count = 0;
  const work = async (index: number, times: number): Promise<void> => {
    for (let i = 0; i < times; i++) for (const words of changesOf(++count, random)) await stage.begin(index, ...words);
  };
  await stage.ask(0, 'XGROUP', 'CREATE', 'stream', 'group', '0', 'MKSTREAM');
  await stage.loop.settle(work(0, 20));
  for (const [late, missed] of [
    [0, 15],
    [1, 3],
    [2, 15],
  ] as const) {
    stage.isolate(late, 'both');
    await stage.loop.advance(700);
    await stage.loop.settle(work((late + 1) % 3, missed));
    stage.network.mendAll();
    await stage.loop.settle(work((late + 2) % 3, 10));
    // Until the fields with deadlines are gone.
    await stage.loop.advance(6_000);
    for (const [command, ...words] of LOOKS) {
      const replies = new Set<string | undefined>();
      for (const index of [0, 1, 2]) replies.add(await stage.ask(index, 'KV.WITH', 'one', command, ...words));
      assert.equal(replies.size, 1, `${command} after node ${late} was away`);
    }
  }
  let rows = 0;
  for (const index of [0, 1, 2]) rows += (await copied(stage, index)).rows;
  assert.ok(rows > 3, `${rows} rows copied`);
});

scenario('changes of large collections find the new replicas when slots move', async (seed) => {
  const stage = await Stage.open({ nodes: 2, seed, copyThreshold: 4_000, later: 1 });
  const { loop, machines } = stage;
  const keys = Array.from({ length: 6 }, (_, i) => `h${i}`);
  for (const key of keys) assert.deepEqual(await fill(stage, 1, 0, FIELDS, key), []);
  machines[2]?.start();
  await stage.until(() => machines[2]?.node !== undefined, 'it serves');
  const untilUs = loop.nowUs + 3_000_000;
  const failed: string[] = [];
  const write = async (key: string): Promise<void> => {
    for (let i = 0; loop.nowUs < untilUs; i++) {
      const reply = (await stage.begin(i % 2, 'HSET', key, `new${i}`, '')) ?? 'no answer';
      // Two coordinators may meet during a move.
      if (reply !== ':1' && !reply.startsWith('-UNCERTAIN')) failed.push(reply);
    }
  };
  await loop.settle(Promise.all(keys.map(write)));
  assert.deepEqual(failed, []);
});

/** Fills a hash with more than 31 MiB. */
async function fillWithMore(stage: Stage, key: string): Promise<void> {
  const value = 'v'.repeat(200 * 1024);
  for (let i = 0; i < 160; i++) {
    await stage.ask(0, 'HSET', key, `field${i}`, value);
    await stage.loop.advance(20);
  }
}

scenario('a node without the collection gives a reply that is too large for a message', async (seed) => {
  const stage = await Stage.open({ nodes: 4, seed });
  await fillWithMore(stage, 'large');
  const replicas = stage.replicasOf('large');
  const stranger = [0, 1, 2, 3].find((index) => !replicas.includes(index)) as number;
  const big = 'w'.repeat(2 ** 20);
  assert.equal(await stage.ask(0, 'HSET', 'large', 'a', big, 'b', big), ':2');
  const reply = await stage.ask(stranger, 'HGETALL', 'large');
  assert.ok(reply !== undefined && reply.length > 33 * 2 ** 20, reply?.slice(0, 100));
  assert.ok(reply === (await stage.ask(replicas[0] as number, 'HGETALL', 'large')));
  assert.deepEqual(stage.violations, []);
});

scenario(
  'a transaction at a node without a collection that is too large to be sent runs at one that has it',
  async (seed) => {
    const stage = await Stage.open({ nodes: 4, seed });
    await fillWithMore(stage, 'large');
    const replicas = stage.replicasOf('large');
    const stranger = [0, 1, 2, 3].find((index) => !replicas.includes(index)) as number;
    assert.equal(await stage.ask(stranger, 'EVAL', WRITE_BOTH, '2', 'large', 'other', 'new'), '+OK');
    assert.equal(await stage.ask(stranger, 'HGET', 'large', 'n'), '$new');
    assert.equal(await stage.ask(replicas[0] as number, 'GET', 'other'), '$new');
    // A user who may not do everything is no reason to run it here, unless it is a script.
    await stage.ask(stranger, 'ACL', 'SETUSER', 'app', 'on', '>password', '~*', '+@all', '-flushall');
    const login = ['AUTH', 'app', 'password'];
    const change = [['MULTI'], ['HDEL', 'large', 'n'], ['DEL', 'other'], ['EXEC']];
    assert.equal(await stage.askAll(stranger, [login, ['EXISTS', 'large', 'other']]), ':2');
    assert.equal(await stage.askAll(stranger, [login, ...change]), '[:1 :1]');
    assert.deepEqual(stage.violations, []);
  },
);

scenario(
  'a collection that is too large to be sent is read while transactions lock it, and others change it',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop } = stage;
    await fillWithMore(stage, 'large');
    const writing = { isOver: false };
    const write = async (): Promise<void> => {
      for (let i = 0; i < 10; i++) {
        assert.equal(await stage.begin(i % 3, 'EVAL', WRITE_BOTH, '2', 'large', 'other', String(i)), '+OK');
      }
      writing.isOver = true;
    };
    const replies = new Set<string | undefined>();
    const read = async (index: number): Promise<void> => {
      while (!writing.isOver) replies.add(await stage.begin(index, 'HEXISTS', 'large', 'field3'));
    };
    await loop.settle(Promise.all([write(), ...[0, 1, 2].map(read)]));
    assert.deepEqual([...replies], [':1']);
    const untilUs = loop.nowUs + 500_000;
    const both = new Set<string | undefined>();
    const change = async (i: number): Promise<void> => {
      while (loop.nowUs < untilUs) await stage.begin(i % 3, 'HSET', 'large', 'n', 'changed');
    };
    const readBoth = async (index: number): Promise<void> => {
      while (loop.nowUs < untilUs) both.add(await stage.begin(index, 'EXISTS', 'large', 'other'));
    };
    await loop.settle(Promise.all([...[0, 1, 2, 3, 4, 5].map(change), ...[0, 1, 2].map(readBoth)]));
    assert.deepEqual([...both], [':2']);
    assert.deepEqual(stage.violations, []);
  },
);

scenario(
  'what is read of a large collection is of one version, while transactions lock it and others change it',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop } = stage;
    const turn = "redis.call('RPUSH', KEYS[1], redis.call('LPOP', KEYS[1]))";
    const turnLocked = `${turn} return redis.call('SET', KEYS[2], ARGV[1])`;
    await stage.ask(0, 'RPUSH', 'large', ...Array.from({ length: 800 }, (_, i) => `member:${i}`));
    const [first, second] = stage.replicasOf('large') as [number, number];
    const untilUs = loop.nowUs + 2_000_000;
    const replies = new Set<string | undefined>();
    const repeat = async (index: number, ...commands: string[][]): Promise<void> => {
      while (loop.nowUs < untilUs) {
        for (const words of commands) {
          const reply = await stage.begin(index, ...words);
          if (words[0] === 'LINDEX') replies.add(reply?.slice(0, 8));
        }
      }
    };
    const locking = ['EVAL', turnLocked, '2', 'large', 'other', '1'];
    const changing = ['EVAL', `return ${turn}`, '1', 'large'];
    const reading = [
      ['LINDEX', 'large', '0'],
      ['LINDEX', 'large', '-1'],
    ];
    const writers = [first, first, second].map((index) => repeat(index, locking));
    const changers = Array.from({ length: 4 }, () => repeat(first, changing));
    const readers = Array.from({ length: 8 }, () => repeat(first, ...reading));
    await loop.settle(Promise.all([...writers, ...changers, ...readers]));
    assert.deepEqual([...replies], ['$member:']);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('a node without large collections has their replicas read and change them', async (seed) => {
  const stage = await Stage.open({ nodes: 4, seed, copyThreshold: 4_000 });
  const fields = Array.from({ length: 400 }, (_, i) => `member:${i}`);
  for (const key of ['set:1', 'set:2', 'set:3']) assert.equal(await stage.ask(0, 'SADD', key, ...fields), ':400');
  await stage.loop.advance(100);
  for (const key of ['set:1', 'set:2', 'set:3']) {
    const replicas = stage.replicasOf(key);
    const stranger = [0, 1, 2, 3].find((index) => !replicas.includes(index)) as number;
    for (const level of ['one', 'available', 'quorum']) {
      assert.equal(await stage.ask(stranger, 'KV.WITH', level, 'SCARD', key), ':400', level);
      assert.equal(await stage.ask(stranger, 'KV.WITH', level, 'SISMEMBER', key, 'member:7'), ':1', level);
    }
    assert.equal(await stage.ask(stranger, 'SORT', key, 'ALPHA', 'LIMIT', '0', '1'), '[$member:0]');
    assert.equal(await stage.ask(stranger, 'SINTERCARD', '3', 'set:1', 'set:2', 'set:3'), ':400');
    assert.equal(await stage.ask(stranger, 'SMOVE', key, 'other', 'member:7'), ':1');
    assert.equal(await stage.ask(stranger, 'SMOVE', 'other', key, 'member:7'), ':1');
    assert.equal(await stage.ask(stranger, 'SMOVE', key, 'set:2', 'nobody'), ':0');
  }
  assert.deepEqual(stage.violations, []);
});

scenario('a session that has read a large collection at one replica goes on without another one', async (seed) => {
  const stage = await Stage.open({ nodes: 4, seed, copyThreshold: 4_000 });
  const others = Array.from({ length: 8 }, (_, i) => `other${i}`);
  for (const key of others) await stage.ask(0, 'SET', key, 'old');
  await stage.ask(0, 'SADD', 'large', ...Array.from({ length: 400 }, (_, i) => `member:${i}`));
  const replicas = stage.replicasOf('large');
  const stranger = [0, 1, 2, 3].find((index) => !replicas.includes(index)) as number;
  stage.machines[replicas[2] as number]?.end('killed');
  await stage.loop.advance(1_000);
  for (const key of others) {
    const read = [['KV.TOKEN'], ['KV.WITH', 'one', 'SCARD', 'large'], ['PING']];
    assert.equal(await stage.askAll(stranger, [...read, ['KV.WITH', 'session', 'GET', key]]), '$old');
  }
});

scenario('WATCH notes large collections for its own client at every node', async (seed) => {
  const stage = await Stage.open({ nodes: 4, seed, copyThreshold: 4_000 });
  const fields = Array.from({ length: 400 }, (_, i) => `member:${i}`);
  for (const key of ['set:1', 'set:2']) assert.equal(await stage.ask(0, 'SADD', key, ...fields), ':400');
  for (const index of [0, 1, 2, 3]) {
    const watch = ['WATCH', 'set:1', 'set:2'];
    const exec = [['MULTI'], ['SREM', 'set:1', 'member:1'], ['SADD', 'set:1', 'member:1'], ['EXEC']];
    assert.equal(await stage.askAll(index, [watch, ...exec]), '[:1 :1]');
    assert.equal(await stage.askAll(index, [watch, ['SADD', 'set:2', `new:${index}`], ...exec]), 'nil');
  }
  assert.deepEqual(stage.violations, []);
});

scenario('with long round trips, a replica copies two parts of a collection in each', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' })).withFastDisks();
  const [roundTripMs, parts] = [10, 20];
  await stage.ask(0, 'RPUSH', 'list', ...Array.from({ length: 1_000 * parts }, (_, i) => `${i}`));
  await stage.loop.advance(1_000);
  stage.network.faults.baseUs = 500 * roundTripMs;
  const { copies } = clusterOf(stage.machines[1] as Machine);
  const sinceMs = stage.nowMs;
  assert.equal(typeof (await stage.loop.settle(copies.bring(rowOf('list'), ZERO_VERSION))), 'object');
  const roundTrips = (stage.nowMs - sinceMs) / roundTripMs;
  assert.ok(roundTrips < 0.75 * parts, `it took ${roundTrips} round trips`);
});

scenario('a read gets all of a collection although the coordinator has sent only a reference', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 1_000 });
  assert.deepEqual(await fill(stage, 0, 0, FIELDS), []);
  const { coordinator } = clusterOf(stage.machines[stage.replicasOf('hash')[1] as number] as Machine);
  // That is its answer while it installs an upload.
  const options = coordinator['reads']['options'];
  const look = options.lookElsewhere;
  Object.assign(options, { lookElsewhere: ((row, _, ...rest) => look(row, 'none', ...rest)) satisfies typeof look });
  const outcome = await stage.loop.settle(
    new Promise<ReadOutcome>((done) =>
      coordinator['reads'].settle(rowOf('hash'), { elements: 'whole', done }, coordinator.nowMs() + 1_000),
    ),
  );
  assert.ok(outcome.kind === 'done', outcome.kind);
  assert.ok(Buffer.from(outcome.state ?? []).includes(`value of ${FIELDS - 1}`));
});
