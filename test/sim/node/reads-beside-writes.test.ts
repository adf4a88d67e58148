/** Reads of several keys that others keep writing: they take no lock, and neither side starves. */

import assert from 'node:assert/strict';
import { sum } from '../../../src/util/arrays.ts';
import { infoCounter } from '../../support/counters.ts';
import type { ReplyText } from './operation.ts';
import { distantNodes, ROUND_TRIP_MS } from './round-trips.ts';
import { scenario } from './scenario.ts';
import type { Stage } from './stage.ts';

const KEYS = Array.from({ length: 8 }, (_, i) => `price:${i}`);
const READERS = 8;
const ROUND_TRIPS = 100;

/** A failed look and a batch with claims that queues behind a write take about six. With locks it is 50 or more. */
const MAX_ROUND_TRIPS = 12;

/** Sends one command after another. Resolves to each reply, with the round trips that it took. */
function repeat(stage: Stage, index: number, commandOf: (i: number) => string[]) {
  const endMs = stage.nowMs + ROUND_TRIPS * ROUND_TRIP_MS;
  const answers: { reply: ReplyText; roundTrips: number }[] = [];
  return new Promise<typeof answers>((resolve, reject) => {
    let sentMs = 0;
    const send = (): void => {
      sentMs = stage.nowMs;
      if (sentMs < endMs) client.send([commandOf(answers.length)]);
      else resolve(answers);
    };
    const onReply = (reply: ReplyText): void => {
      answers.push({ reply, roundTrips: (stage.nowMs - sentMs) / ROUND_TRIP_MS });
      send();
    };
    const client = stage.connect(index, { onOpen: send, onReply, onBroken: () => reject(new Error('disconnected')) });
  });
}

async function transactionsOf(stage: Stage): Promise<number> {
  const counts = [];
  for (const i of stage.machines.keys())
    counts.push(infoCounter(await stage.ask(i, 'INFO', 'everything'), 'transactions'));
  return sum(counts);
}

for (const nodes of [3, 5]) {
  scenario(`MGET beside a writer is atomic, and takes no lock, on ${nodes} nodes`, async (seed) => {
    const stage = await distantNodes(nodes, seed);
    await stage.ask(0, 'MSET', ...KEYS.flatMap((key, i) => [key, `${i}`]));
    const before = await transactionsOf(stage);
    assert.ok(before > 0, 'the counter sees transactions');
    const writer = repeat(stage, 0, (i) => ['SET', KEYS[i % KEYS.length] as string, `${KEYS.length + i}`]);
    const readers = Array.from({ length: READERS }, (_, i) => repeat(stage, i % nodes, () => ['MGET', ...KEYS]));
    const [writes, ...reads] = await stage.loop.settle(Promise.all([writer, ...readers]));
    for (const { reply } of writes) assert.equal(reply, '+OK');
    for (const { reply } of reads.flat()) {
      // At any moment, the keys hold the writer's last numbers.
      const numbers = (reply.match(/\d+/g) ?? []).map(Number).sort((a, b) => a - b);
      assert.deepEqual(
        numbers,
        KEYS.map((_, i) => (numbers[0] ?? 0) + i),
        reply,
      );
    }
    assert.equal(await transactionsOf(stage), before);
    for (const { roundTrips } of [writes, ...reads].flat())
      assert.ok(roundTrips < MAX_ROUND_TRIPS, `${roundTrips} round trips`);
  });
}
