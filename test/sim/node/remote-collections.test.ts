/** Transactions on two large collections that no node has both of. A standalone node says what they must reply. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Word } from '../../support/raw-client.ts';
import { type Commands, Rig } from '../cost/rig.ts';

const SIZE = 3_000;
const PAD = '-'.repeat(60);

/** Each collection has over 200 kB. */
const MAX_BYTES = 40_000;
const MAX_ROUND_TRIPS = 16;

const times = (count: number, wordsOf: (i: number) => Word[]): Word[] =>
  Array.from({ length: count }, (_, i) => wordsOf(i)).flat();

interface Kind {
  readonly fill: Commands;
  /** Each is one MULTI, which runs the commands once as they are and once with the keys A and B swapped. `~` is PAD. */
  readonly cheap: readonly string[];
  /** These read all elements. */
  readonly costly?: readonly string[];
  /** These come last, and only the size of their replies is compared. */
  readonly random?: readonly string[];
}

const KINDS: Record<string, Kind> = {
  hash: {
    fill: [['HSET', 'A', ...times(SIZE, (i) => [i, PAD])]],
    cheap: [
      'HSET A 7 x new y; HDEL A 8 none; HGET A 7; HLEN A',
      `HMGET A ${times(50, (i) => [i * 70]).join(' ')}`,
      'HINCRBY A n 2; HEXPIRE A 900 FIELDS 1 9',
    ],
    costly: ['HSET A 1 z; HGETALL A'],
    random: ['HRANDFIELD A; HRANDFIELD A 5'],
  },
  list: {
    fill: [['RPUSH', 'A', ...times(SIZE, (i) => [i + PAD])]],
    cheap: [
      'LMOVE A B LEFT RIGHT; LMOVE A B LEFT LEFT',
      'RPOP A 20; LSET A 1500 x; LRANGE A 1490 1510',
      'LTRIM A 1600 -1; LINDEX A 0',
    ],
    costly: ['LINSERT A BEFORE 2500~ y; LRANGE A 0 -1', 'LTRIM A 0 1', 'LRANGE A 0 -1'],
  },
  set: {
    fill: [['SADD', 'A', ...times(SIZE, (i) => [i + PAD])]],
    cheap: ['SMOVE A B 5~; SADD A 6~ new; SREM A 7~; SCARD A', 'SMISMEMBER A 5~ 7~ new'],
    costly: ['SREM A 9~; SINTERCARD 2 A B', 'COPY A B REPLACE; SCARD B'],
    random: ['SPOP A; SPOP A; SPOP A 5; SRANDMEMBER A -3'],
  },
  zset: {
    fill: [['ZADD', 'A', ...times(SIZE, (i) => [i, i + PAD])]],
    cheap: [
      'ZINCRBY A 1000 5~; ZRANK A 5~; ZCOUNT A 100 2000',
      'ZPOPMIN A 3; ZPOPMAX A; ZADD A 0 new; ZRANGE A 1500 1502; ZREVRANGE A 700 702',
      "EVAL return(redis.call('ZRANK',KEYS[2],redis.call('ZPOPMAX',KEYS[1])[1])) 2 A B",
    ],
    costly: ['ZUNIONSTORE A 2 A B', 'ZRANGE A 0 -1 WITHSCORES'],
  },
  stream: {
    fill: [
      ...Array.from({ length: SIZE / 2 }, (_, i) => ['XADD', 'A', i + 1, PAD, PAD]),
      ['XGROUP', 'CREATE', 'A', 'g', 0],
    ],
    cheap: [
      'XADD A 9000 f v; XREADGROUP GROUP g c COUNT 3 STREAMS A >; XACK A g 2',
      'XDEL A 700; XRANGE A 699 701; XPENDING A g',
    ],
    costly: ['XTRIM A MAXLEN 200', 'XRANGE A - +'],
  },
  filter: {
    fill: [
      ['BF.RESERVE', 'A', '0.001', 200_000],
      ['BF.MADD', 'A', ...times(SIZE, (i) => [i])],
    ],
    cheap: ['BF.ADD A new; BF.ADD A 5', 'BF.MEXISTS A new 6 none; BF.ADD A 7'],
  },
  string: {
    fill: [
      ['SETRANGE', 'A', 0, PAD.repeat(5_000)],
      ['APPEND', 'A', PAD.repeat(5_000)],
    ],
    cheap: ['SETRANGE A 300000 abc; GETRANGE A 299998 300005; STRLEN A'],
    costly: ['BITCOUNT A; GET A'],
  },
};

async function open(nodes: number) {
  const rig = await Rig.open({ nodes, replicas: 1 });
  const client = await rig.run(() => rig.connect(0, 'text'));
  const send = (commands: Commands) =>
    rig.run(async () => {
      const start = rig.now;
      let reply: unknown;
      const { bytesSent } = await rig.workOf(async () => (reply = (await client.pipeline(commands)).at(-1)));
      return { reply, bytesSent, roundTrips: rig.now - start };
    });
  return { stage: rig.stage, send };
}

const sizesOf = (reply: unknown): unknown => (Array.isArray(reply) ? reply.map(sizesOf) : typeof reply);

void test('a transaction fetches only the elements that it reads', async (t) => {
  const [alone, shards] = [await open(1), await open(2)];
  for (const [name, { fill, cheap, costly = [], random = [] }] of Object.entries(KINDS)) {
    const keys = times(50, (i) => [name + i]) as string[];
    const [a, b] = [0, 1].map((node) => keys.find((key) => shards.stage.replicasOf(key)[0] === node)) as [
      string,
      string,
    ];
    const on = (commands: Commands, A: string, B: string): Commands =>
      commands.map((words) => words.map((word) => (word === 'A' ? A : word === 'B' ? B : word)));
    const onBoth = (commands: Commands): Commands => [...on(commands, a, b), ...on(commands, b, a)];
    await t.test(name, async () => {
      for (const { send } of [alone, shards]) await send(onBoth(fill));
      for (const text of [...cheap, ...costly, ...random]) {
        const commands = text
          .replaceAll('~', PAD)
          .split('; ')
          .map((line) => line.split(' '));
        const multi = [['MULTI'], ...onBoth(commands), ['EXEC']];
        const expected = (await alone.send(multi)).reply;
        const { reply, bytesSent, roundTrips } = await shards.send(multi);
        if (random.includes(text)) assert.deepEqual(sizesOf(reply), sizesOf(expected), text);
        else assert.deepEqual(reply, expected, text);
        assert.ok(roundTrips < MAX_ROUND_TRIPS, `${text}: ${roundTrips} round trips`);
        if (!costly.includes(text)) assert.ok(bytesSent < MAX_BYTES, `${text}: ${bytesSent} bytes`);
      }
    });
  }
  assert.deepEqual(shards.stage.violations, []);
});
