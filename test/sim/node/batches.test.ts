/** Batches of pipelined commands: how many round trips they take, and how they meet other features. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { ColdCache } from './cold-cache.ts';
import type { ReplyText } from './operation.ts';
import { threeShards } from './pipeline-chains.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { distantNodes, keepBusy, msOf, repliesTo, ROUND_TRIP_MS, tenfold } from './round-trips.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { infoCounter } from '../../support/counters.ts';

const LONG = 'v'.repeat(2_000);
const INCREMENT = "return redis.call('INCR', KEYS[1])";

const MIXED = tenfold(`SET s# ${LONG}`, 'GET s#', 'INCR hot', 'HSET h# f v', 'MGET s# hot', 'SUNION a# b#', [
  'EVAL',
  INCREMENT,
  '1',
  'n#',
]);

const ANY_FORMS = `SET # 1|SET # ${LONG}|APPEND # x|INCR #|GET #|GETDEL #|DEL #|DEL # #|MSET # 2 # 3|MGET # # #|EXISTS # #|RENAME # #|RPUSH # ${LONG}|RPUSH # a|LPOP #|LRANGE # 0 1|SADD # ${LONG}|SINTERCARD 2 # #|PEXPIREAT # 1|SET # 1 BAD`;

/** Draws commands from `forms`, which are separated by `|`. Each `#` becomes one of a few keys. */
function randomCommands(seed: number, forms: string): string[][] {
  const random = new Prng(seed);
  return Array.from({ length: 300 }, () =>
    random
      .pick(forms.split('|'))
      .replaceAll('#', () => `k${random.between(0, 7)}`)
      .split(' '),
  );
}

async function countOf(stage: Stage, field: string): Promise<number> {
  return infoCounter(await stage.ask(0, 'INFO', 'everything'), field);
}

function errorsIn(replies: readonly ReplyText[]): ReplyText[] {
  return replies.filter((reply) => reply.startsWith('-'));
}

for (const nodes of [3, 5]) {
  const rounds = nodes === 3 ? 1 : 2;

  scenario(`a pipeline takes a constant number of round trips on ${nodes} nodes`, async (seed) => {
    const stage = await distantNodes(nodes, seed);
    const takes = async (most: number, what: string, commands: readonly string[][]): Promise<void> => {
      const taken = Math.floor((await msOf(stage, commands)) / ROUND_TRIP_MS);
      assert.ok(taken <= most, `${what}: ${taken} round trips`);
    };
    await takes(rounds, 'new keys', MIXED);
    await takes(rounds, 'used keys', MIXED);
    await takes(rounds, 'MGET', [['MGET', 's1', 's2', 's3', 's4']]);
    // This read hears from every replica, so it does not matter which of them the next one asks.
    await takes(2, 'undeclared keys', [['EVAL_RO', "return redis.call('mget', 's2', 's3', 's4')", '0']]);
    await takes(1, 'MGET of keys that have not changed', [['MGET', 's2', 's3', 's4']]);
    for (const { node } of stage.machines) must(node, 'a running node').server.sweepsExpired = false;
    await msOf(stage, tenfold(`ZADD z# 0 ${LONG}`, `RPUSH l# ${LONG}`, 'SET e# v PX 200'));
    await takes(2 * rounds - 1, 'large collections', tenfold('ZINCRBY z# 1 m', 'RPUSH l# x', 'ZRANK z# m', 'RPOP l#'));
    await stage.loop.advance(200);
    await takes(2 * rounds, 'expired keys', tenfold('GET e#', 'MGET e# s#'));
    for (let i = 0; i < nodes; i++) await stage.ask(i, 'CONFIG', 'SET', 'notify-keyspace-events', 'KEA');
    for (const time of ['first', 'next']) await takes(rounds, `${time} notifications`, MIXED);
    await takes(14, 'writes of several keys', tenfold('MSET x# 1 y# 2', 'INCR x#', 'RENAME x# w#', 'DEL w# y#'));
  });

  scenario(`the events of a batch name the fields of small and large hashes, on ${nodes} nodes`, async (seed) => {
    const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
    await repliesTo(stage, 0, tenfold(`HSET large# long ${LONG} old v`));
    for (let i = 0; i < nodes; i++) await stage.ask(i, 'CONFIG', 'SET', 'notify-keyspace-events', 'Sh');
    const heard = stage.machines.map((_, i) => sendPipeline(stage, i, [['PSUBSCRIBE', '__subkeyspace*']]));
    await stage.loop.advance(200);
    await repliesTo(stage, 0, tenfold('HSET small# a 1 b 2', 'HDEL large# none old'));
    await stage.loop.advance(200);
    const count = (message: string): number => heard.flat().filter((each) => each.includes(message)).length;
    assert.deepEqual([count('hset|1:a,1:b'), count('hdel|3:old')], [10, 10]);
  });

  scenario(`batched commands answer as they do alone, and fail independently, on ${nodes} nodes`, async (seed) => {
    const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
    const commands = randomCommands(seed, ANY_FORMS);
    const alone: (ReplyText | undefined)[] = [];
    for (const command of commands) alone.push(await stage.askAll(0, [['SELECT', '1'], command]));
    assert.deepEqual(await repliesTo(stage, 0, commands), alone);
  });

  longScenario(
    `batches and single commands of all nodes share keys without an error, on ${nodes} nodes`,
    async (seed) => {
      const stage = (
        await Stage.open({ nodes, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 })
      ).withFastDisks();
      const random = new Prng(seed);
      const { machines, network } = stage;
      for (const from of machines)
        for (const to of machines) network.lag(from.name, to.name, random.between(0, 15_000));
      await stage.loop.advance(3_000);
      const command = (): string[] =>
        random
          .pick(['INCR #', 'INCR #', 'GET #', `RPUSH list# ${LONG}`])
          .replace('#', `${random.between(1, 30)}`)
          .split(' ');
      const stops = [1, 4, 4, 16].flatMap((length) =>
        machines.map((_, i) => keepBusy(stage, i, () => Array.from({ length }, command))),
      );
      await stage.loop.advance(4_000);
      for (const stop of stops) assert.deepEqual(errorsIn(await stop()), []);
    },
  );

  longScenario(`batches on one key starve nobody, and its events keep their order, on ${nodes} nodes`, async (seed) => {
    const stage = await distantNodes(nodes, seed);
    for (let i = 0; i < nodes; i++) await stage.ask(i, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA');
    const heard = stage.machines.map((_, i) => sendPipeline(stage, i, [['SUBSCRIBE', '__keyspace@0__:hot']]));
    await stage.loop.advance(200);
    const names = ['lpush', 'rpush', 'lpush'];
    const stops = names.map((name, i) =>
      keepBusy(stage, i, () => tenfold(`${name} hot x`, `INCR own${i}`, 'GET read')),
    );
    for (let i = 1; i <= 10; i++) assert.equal(await stage.ask(nodes - 1, 'INCR', 'read'), `:${i}`);
    await stage.loop.advance(1_000);
    const byLength: string[] = [];
    for (const [i, stop] of stops.entries()) {
      const replies = await stop();
      assert.deepEqual(errorsIn(replies), []);
      for (const reply of replies.filter((_, k) => k % 3 === 0))
        byLength[Number(reply.slice(1)) - 1] = names[i] as string;
    }
    await stage.loop.advance(200);
    const events = heard.map((each) => each.flatMap((message) => /[lr]push/.exec(message) ?? []));
    assert.deepEqual(
      events.filter(({ length }) => length > 0),
      [byLength],
    );
  });

  longScenario(
    `batches see no error while a replica dies and all keys are flushed, on ${nodes} nodes`,
    async (seed) => {
      const stage = await distantNodes(nodes, seed);
      const stop = keepBusy(stage, 0, () => MIXED);
      await stage.loop.advance(100 + seed);
      assert.equal(await stage.ask(2, 'FLUSHALL'), '+OK');
      await stage.loop.advance(1_500);
      must(stage.machines[1], 'a machine').end('killed');
      await stage.loop.advance(1_500);
      assert.deepEqual(errorsIn(await stop()), []);
    },
  );
}

for (const nodes of [2, 3]) {
  scenario(`a batch crosses once to each other node, if ${nodes} nodes have one copy of each key`, async (seed) => {
    const stage = await distantNodes(nodes, seed, 1);
    const commands = MIXED.filter(([name]) => name !== 'EVAL');
    // The first pipeline loads what the nodes need from their disks.
    await msOf(stage, commands);
    const before = await countOf(stage, 'chained_batches');
    assert.equal(Math.floor((await msOf(stage, commands)) / ROUND_TRIP_MS), nodes - 1);
    assert.equal(await countOf(stage, 'chained_batches'), before + 1);
  });

  scenario(`chained commands answer as they do alone, on ${nodes} nodes`, async (seed) => {
    const stage = await Stage.open({ nodes, seed, replicas: 1, appendfsync: 'everysec' });
    const growing = `RPUSH l# ${'v'.repeat(400)}|LPOP l#|LLEN l#|EXISTS l# h#|HINCRBY h# f 1|HGETALL h#|DEL h#|INCR n#|MGET n# n# l#|SADD s# #|SREM s# #|SUNION s# s#`;
    const commands = [...randomCommands(seed, growing), ...randomCommands(seed, ANY_FORMS)];
    for (let at = 0; at < commands.length; at += 20) {
      const some = commands.slice(at, at + 20);
      const alone: (ReplyText | undefined)[] = [];
      for (const command of some) alone.push(await stage.askAll(0, [command]));
      assert.deepEqual((await repliesTo(stage, 0, [['SELECT', '1'], ...some])).slice(1), alone);
    }
    assert.ok((await countOf(stage, 'chained_batches')) >= 20);
  });

  longScenario(`chains in opposite directions lose nothing and starve nobody, on ${nodes} nodes`, async (seed) => {
    const stage = await distantNodes(nodes, seed, 1);
    const stops = stage.machines.map((_, i) => keepBusy(stage, i, () => tenfold('INCR n#', 'GET read#')));
    for (let i = 0; i < 10; i++) assert.equal(await stage.ask(0, 'INCR', `read${i}`), ':1');
    await stage.loop.advance(1_000);
    const replies: ReplyText[] = [];
    for (const stop of stops) replies.push(...(await stop()));
    assert.deepEqual(errorsIn(replies), []);
    assert.deepEqual(new Set(await repliesTo(stage, 0, tenfold('GET n#'))), new Set([`$${replies.length / 20}`]));
  });
}

scenario('a chain wakes blocked clients, and a flush waits for it', async (seed) => {
  const { stage, ask, lag, send } = await threeShards(seed);
  const popped = send(2, 'BLPOP {a}jobs 0', 'BLPOP {b}jobs 0');
  await stage.loop.advance(1_100);
  assert.equal(await send(0, 'RPUSH {b}jobs x', 'RPUSH {a}jobs y')(), ':1 :1');
  const pushedUs = stage.loop.nowUs;
  assert.match(await popped(), /\$y.*\$x/);
  assert.ok(stage.loop.nowUs - pushedUs < 50_000);
  lag(2, 1);
  const replies = send(0, 'APPEND b x', 'APPEND a x', 'APPEND c x');
  await stage.loop.advance(10);
  assert.equal(await ask(0, 'FLUSHALL'), '+OK');
  assert.equal(await replies(), ':2 :2 :2');
  assert.equal(await ask(0, 'EXISTS a b c'), ':0');
});

scenario('a prepared write waits for a key that has left memory', async (seed) => {
  const { stage, lag, send } = await threeShards(seed);
  lag(2, 1);
  const replies = send(0, 'INCR b', 'INCR a', 'MGET a b c', 'INCR a', 'INCR c');
  const { loop, machines } = stage;
  await loop.advance(10);
  for (const { node } of machines) {
    const cache = new ColdCache({ loop, life: loop.life(), random: new Prng(seed), misses: () => true });
    cache.cover(must(node, 'a running node').server.keyspace.store);
  }
  assert.equal(await replies(), ':1 :1 [$1 $1 $0] :2 :1');
  assert.equal(await countOf(stage, 'batches'), 1);
});

scenario(
  'writes of a key that other nodes keep writing share their round trips, and fail independently',
  async (seed) => {
    const stage = await distantNodes(3, seed);
    const stops = [1, 1, 2, 2].map((i) => keepBusy(stage, i, () => [['INCR', 'hot']]));
    await stage.loop.advance(500);
    const startUs = stage.loop.nowUs;
    const replies = await repliesTo(stage, 0, tenfold('INCR hot', 'INCR hot', 'LPUSH hot x', 'INCR hot'));
    assert.ok(stage.loop.nowUs - startUs < 10 * ROUND_TRIP_MS * 1_000);
    assert.equal(errorsIn(replies).length, 10);
    for (const stop of stops) replies.push(...(await stop()));
    assert.equal(await stage.ask(0, 'GET', 'hot'), `$${replies.length - 10}`);
    assert.equal(new Set(replies).size, replies.length - 9);
  },
);

scenario('a key that was busy is not written past its coordinator for a while', async (seed) => {
  const stage = await distantNodes(3, seed);
  const key = must(
    ['a', 'b', 'c', 'd', 'e', 'f'].find((each) => stage.replicasOf(each)[0] !== 0),
    'a key of another node',
  );
  const [coordinator = 0] = stage.replicasOf(key);
  await stage.ask(coordinator, 'RPUSH', key, LONG);
  const stops = [1, 1, 1, 2].map((length) =>
    keepBusy(stage, length === 1 ? coordinator : 0, () => Array.from({ length }, () => ['RPUSH', key, 'x'])),
  );
  await stage.loop.advance(500);
  const before = await countOf(stage, 'direct_changes');
  for (const stop of stops) assert.deepEqual(errorsIn(await stop()), []);
  await stage.loop.advance(1_500);
  // Without contention, the second of these batches would be direct.
  for (let i = 0; i < 2; i++) await msOf(stage, tenfold(`RPUSH ${key} x`));
  assert.equal(await countOf(stage, 'direct_changes'), before);
  await stage.loop.advance(10_000);
  await msOf(stage, tenfold(`RPUSH ${key} x`));
  assert.equal(await countOf(stage, 'direct_changes'), before + 1);
});

scenario('no replica has to fetch a long list for which the batches of all nodes compete', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' })).withFastDisks();
  const { machines, network, loop } = stage;
  const random = new Prng(seed);
  for (const from of machines) for (const to of machines) network.lag(from.name, to.name, random.between(0, 3_000));
  await stage.ask(0, 'RPUSH', 'list', LONG.repeat(20));
  await loop.advance(3_000);
  // A collection that is stored whole gets a new generation.
  const generations = (): unknown[] =>
    machines.map(({ node }) => node?.server.keyspace.newView().row(Buffer.from('list')).before.generation);
  const before = generations();
  await msOf(stage, tenfold('RPUSH list x'));
  const stops = [0, 1, 2, 0, 1, 2].map((i) => keepBusy(stage, i, () => tenfold('RPUSH list x')));
  await loop.advance(150);
  for (const stop of stops) assert.deepEqual(errorsIn(await stop()), []);
  assert.deepEqual(generations(), before);
});

scenario('a batch wakes a client that is blocked at another node', async (seed) => {
  const stage = await distantNodes(5, seed);
  const [writer, waiter] = [0, 1, 2, 3, 4].filter((i) => !stage.replicasOf('jobs').includes(i)) as [number, number];
  const popped = sendPipeline(stage, waiter, [['BLPOP', 'jobs', '0']]);
  await stage.loop.advance(1_100);
  await repliesTo(stage, writer, [
    ['SET', 'job', 'data'],
    ['RPUSH', 'jobs', 'job'],
  ]);
  await stage.loop.advance(6 * ROUND_TRIP_MS);
  assert.match(popped.join(), /jobs.*job/);
});

scenario('under a lease a pipeline shares a round, and does not keep the lease open', async (seed) => {
  const stage = await distantNodes(3, seed);
  while (stage.openJournals(0) === 0) await stage.ask(1, 'MSET', 'a', '1', 'b', '2');
  await stage.loop.advance(500);
  const commands = tenfold('GET key#', 'INCR key#');
  assert.ok((await msOf(stage, commands)) < 3 * ROUND_TRIP_MS);
  const stop = keepBusy(stage, 0, () => commands);
  await stage.until(() => stage.openJournals(0) === 0, 'the lease has ended');
  assert.deepEqual(errorsIn(await stop()), []);
});
