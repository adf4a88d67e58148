/** Reads of several keys that others keep writing: they take no lock, and neither side starves. */

import assert from 'node:assert/strict';
import { infoCounter } from '../../support/counters.ts';
import type { ReplyText } from './operation.ts';
import { distantNodes, ROUND_TRIP_MS } from './round-trips.ts';
import { scenario } from './scenario.ts';
import type { Stage } from './stage.ts';

const READERS = 6;
const ROUND_TRIPS = 80;

/** A failed look takes three. A batch with claims takes up to five, and waits for such batches here and at the others. */
const MAX_READ_ROUND_TRIPS = 3 + 3 * 5;

/** A transaction waits for readers when it locks and when it applies. */
const MAX_WRITE_ROUND_TRIPS = 24;

/** Sends one pipeline after another. Resolves to the last reply of each, with the round trips that it took. */
function repeat(stage: Stage, index: number, commandsOf: (i: number) => string[][]) {
  const endMs = stage.nowMs + ROUND_TRIPS * ROUND_TRIP_MS;
  const answers: { reply: ReplyText; roundTrips: number }[] = [];
  return new Promise<typeof answers>((resolve, reject) => {
    let sentMs = 0;
    let left = 0;
    const send = (): void => {
      const commands = commandsOf(answers.length);
      sentMs = stage.nowMs;
      left = commands.length;
      if (sentMs < endMs) client.send(commands);
      else resolve(answers);
    };
    const onReply = (reply: ReplyText): void => {
      if (--left > 0) return;
      answers.push({ reply, roundTrips: (stage.nowMs - sentMs) / ROUND_TRIP_MS });
      // A command whose keys are all at its node takes no time.
      stage.loop.post(stage.nowMs - sentMs < 1 ? ROUND_TRIP_MS * 500 : 0, send);
    };
    const client = stage.connect(index, { onOpen: send, onReply, onBroken: () => reject(new Error('disconnected')) });
  });
}

/** Every read includes this key, and nobody writes it. A lock would give it a new version. */
const UNWRITTEN = 'unwritten';

const READS: readonly ((keys: string[]) => string[][])[] = [
  (keys) => [['MGET', ...keys]],
  (keys) => [['MULTI'], ...keys.map((key) => ['GET', key]), ['EXEC']],
  (keys) => [['EVAL', "return redis.call('mget', unpack(KEYS))", `${keys.length}`, ...keys]],
  (keys) => [['EVAL_RO', "return redis.call('mget', unpack(ARGV))", '0', ...keys]],
];

interface Writers {
  readonly keys: string[];
  readonly count: number;
  /** At every moment, no key is above the one before it, and none is more than `spread` below the first. */
  readonly spread: number;
  commandsOf(keys: string[], i: number): string[][];
}

const APART = ['a', 'b', 'c', 'd'];
const increments = (keys: string[]): string[][] => keys.map((key) => ['INCR', key]);
const inTurn = (keys: string[], i: number): string[][] => [['INCR', keys[i % keys.length] as string]];
const together = (keys: string[]): string[][] => [['MULTI'], ...increments(keys), ['EXEC']];

const WRITERS: Readonly<Record<string, Writers>> = {
  'single writes': { keys: APART, count: 1, spread: 1, commandsOf: inTurn },
  'a hot key': { keys: ['a'], count: 4, spread: 0, commandsOf: inTurn },
  pipelines: { keys: ['a', 'b'], count: 1, spread: 1, commandsOf: increments },
  transactions: { keys: APART, count: 1, spread: 0, commandsOf: together },
  'a lease': { keys: ['{a}1', '{a}2'], count: 4, spread: 0, commandsOf: together },
};

for (const [nodes, up, replicas] of [
  [3, 3, 3],
  [5, 5, 3],
  [3, 2, 3],
  [2, 2, 1],
] as const) {
  for (const [name, writers] of Object.entries(WRITERS)) {
    scenario(`reads beside ${name} are atomic and take no lock, on ${up} of ${nodes} nodes`, async (seed) => {
      const { keys, count, spread } = writers;
      const stage = await distantNodes(nodes, seed, replicas);
      const holder = stage.replicasOf(UNWRITTEN).find((index) => index < up) as number;
      for (const key of keys) await stage.ask(0, 'SET', key, '0');
      stage.machines[up]?.stop();
      await stage.loop.advance(up < nodes ? 2_000 : 0);
      const before = await stage.versionAt(holder, UNWRITTEN);
      const writing = Array.from({ length: count }, (_, i) =>
        repeat(stage, i % up, (n) => writers.commandsOf(keys, n)),
      );
      const reading = Array.from({ length: READERS }, (_, i) =>
        repeat(stage, i % up, () => READS[i % READS.length]?.([...keys, UNWRITTEN]) ?? []),
      );
      const writes = (await stage.loop.settle(Promise.all(writing))).flat();
      const reads = (await stage.loop.settle(Promise.all(reading))).flat();
      for (const { reply, roundTrips } of reads) {
        const numbers = (reply.match(/\d+/g) ?? []).map(Number);
        assert.equal(numbers.length, keys.length, reply);
        assert.ok(
          numbers.every((n, i) => n <= (numbers[i - 1] ?? n) && n >= (numbers[0] ?? 0) - spread),
          reply,
        );
        assert.ok(roundTrips < MAX_READ_ROUND_TRIPS, `a read took ${roundTrips} round trips`);
      }
      for (const { reply, roundTrips } of writes) {
        assert.doesNotMatch(reply, /-[A-Z]/);
        assert.ok(roundTrips < MAX_WRITE_ROUND_TRIPS, `a write took ${roundTrips} round trips`);
      }
      assert.equal(await stage.versionAt(holder, UNWRITTEN), before);
    });
  }
}

for (const [nodes, replicas] of [
  [3, 3],
  [2, 1],
] as const) {
  scenario(
    `reads of large sets see each move between them whole, and take no lock, on ${nodes} nodes`,
    async (seed) => {
      const stage = await distantNodes(nodes, seed, replicas);
      const holderOf = (key: string): number => stage.replicasOf(key)[0] as number;
      const other = Array.from({ length: 30 }, (_, i) => `b${i}`).find(
        (key) => holderOf(key) !== holderOf('a'),
      ) as string;
      const members = Array.from({ length: 6_000 }, (_, i) => `member${i}`);
      await stage.askAll(0, [
        ['SADD', 'a', ...members.slice(0, 3_000)],
        ['SADD', other, ...members.slice(3_000)],
      ]);
      const before = await stage.versionAt(holderOf(UNWRITTEN), UNWRITTEN);
      const counts = [
        "local n = redis.call('exists', ARGV[3]) for i = 1, 2 do",
        "for _, has in ipairs(redis.call('smismember', ARGV[i], unpack(ARGV, 4))) do n = n + has end end return n",
      ].join(' ');
      const rest = ['a', other, UNWRITTEN];
      const [moves, unions, ...scripts] = await stage.loop.settle(
        Promise.all([
          repeat(stage, 0, (i) => [['SMOVE', 'a', other, `member${i}`]]),
          repeat(stage, 1, () => [['SUNION', ...rest]]),
          repeat(stage, 0, () => [['EVAL', counts, '0', ...rest, ...members.slice(0, 30)]]),
          repeat(stage, 1, () => [['EVAL', counts, '3', ...rest, ...rest, ...members.slice(0, 30)]]),
        ]),
      );
      assert.ok(moves.length > 3 && moves.every(({ reply }) => reply === ':1'));
      for (const { reply } of unions) assert.equal(reply.split(' ').length, members.length);
      for (const { reply } of scripts.flat()) assert.equal(reply, ':30');
      assert.equal(await stage.versionAt(holderOf(UNWRITTEN), UNWRITTEN), before);
    },
  );
}

scenario('a read joins a batch that is claiming its keys, and sees the writes that preceded it', async (seed) => {
  const stage = await distantNodes(5, seed, 3);
  let acknowledged = 0;
  const writing = repeat(stage, 1, (i) => {
    acknowledged = i;
    return together(APART);
  });
  const floors: number[][] = [[], [], []];
  const reading = [];
  const batches = async (): Promise<number> => infoCounter(await stage.ask(0, 'INFO', 'everything'), 'batches');
  const before = await batches();
  for (const floor of floors) {
    await stage.loop.advance(3);
    reading.push(
      repeat(stage, 0, () => {
        floor.push(acknowledged);
        return [['MGET', ...APART]];
      }),
    );
  }
  const [, ...reads] = await stage.loop.settle(Promise.all([writing, ...reading]));
  for (const [reader, answers] of reads.entries()) {
    for (const [i, { reply }] of answers.entries())
      assert.ok(Number(/\d+/.exec(reply) ?? 0) >= (floors[reader]?.[i] as number), reply);
  }
  const perRead = ((await batches()) - before) / reads.flat().length;
  assert.ok(perRead < 0.7, `${perRead} batches for each read`);
});
