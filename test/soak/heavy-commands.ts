/** A cleanup job: one command on a large collection. */

import assert from 'node:assert/strict';
import { type Request, times } from '../bench/patterns/pattern.ts';
import type { Prng } from '../sim/prng.ts';
import { type Client, insist, unavailable } from './client.ts';
import type { Timeline } from './timeline.ts';

/** Half of this is still a long write. */
const SIZE = 30_000;
const HALF = SIZE / 2;
const PART = 500;

const item = (i: number): string => `item:${String(i).padStart(8, '0')}`;

/** Each adds the elements with these numbers. */
const FILLS = {
  list: (key, ids) => ['RPUSH', key, ...ids.map(item)],
  hash: (key, ids) => ['HSET', key, ...ids.flatMap((i) => [item(i), i])],
  set: (key, ids) => ['SADD', key, ...ids.map(item)],
  zset: (key, ids) => ['ZADD', key, ...ids.flatMap((i) => [i, item(i)])],
} satisfies Record<string, (key: string, ids: readonly number[]) => Request>;

/** In the commands, `K` stands for the large key and `T` for a target. A number also stands for an array of that length. */
const JOBS: readonly (readonly [keyof typeof FILLS, string, reply: number])[] = [
  ['list', `LREM K 1 ${item(HALF)}`, 1],
  ['list', `LPOP K ${HALF}`, HALF],
  ['list', 'SORT K ALPHA DESC STORE T', SIZE],
  ['hash', 'HGETALL K', 2 * SIZE],
  ['hash', 'RENAMENX K T', 1],
  ['set', 'SUNIONSTORE T K', SIZE],
  ['zset', `ZREMRANGEBYSCORE K 0 ${HALF - 1}`, HALF],
  ['zset', 'ZUNIONSTORE K 1 K WEIGHTS 2', SIZE],
];

/** Each call has its own keys, which an uncertain write may still change later. */
export async function runHeavyCommand(client: Client, random: Prng, timeline: Timeline): Promise<void> {
  const [type, line, expected] = random.pick(JOBS);
  const name = `heavy:${random.word()}`;
  const keys = new Map([
    ['K', name],
    ['T', `${name}:target`],
  ]);
  try {
    for (let from = 0; from < SIZE; from += PART) {
      const ids = times(PART, (i) => from + i);
      await client.call(...FILLS[type](name, ids));
    }
    timeline.note(`  ${line}`);
    const reply = await client.call(...line.split(' ').map((word) => keys.get(word) ?? word));
    assert.equal(Array.isArray(reply) ? reply.length : reply, expected, line);
    timeline.count('checks: heavy commands');
  } catch (error) {
    unavailable(error);
  } finally {
    await insist(() => client.call('DEL', ...keys.values()));
    client.close();
  }
}
