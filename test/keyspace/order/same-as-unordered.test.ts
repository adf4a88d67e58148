/**
 * Ordered and unordered prefixes give the same answers on a standalone node, under random writes, policies, flushes and
 * crashes. KVORUM_SEEDS sets the number of seeds.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../../sim/prng.ts';
import { IndexedNode } from '../../search/index/indexed-node.ts';
import { withoutOrder, wrongEntries } from './order-checks.ts';
import { RandomCommands } from './random-commands.ts';

const SEEDS = Number(process.env['KVORUM_SEEDS'] ?? 3);
const STEPS = 500;

/** The bytes that are escaped, that end a range, and that make a hash tag. */
const LETTERS = ['a', 'b', '\0', '\xff', '{t}'];

function normalised([name]: readonly string[], reply: unknown): unknown {
  assert.ok(Array.isArray(reply), String(reply));
  if (name === 'KV.RANGE') return reply;
  return ((name === 'SCAN' ? reply[1] : reply) as string[]).toSorted();
}

async function assertSame(node: IndexedNode, words: readonly string[], reply: unknown): Promise<void> {
  const expected = await withoutOrder(node.keyspace, () => node.run(...words));
  assert.deepEqual(normalised(words, reply), normalised(words, expected), JSON.stringify(words));
}

async function listInTransaction(node: IndexedNode, commands: RandomCommands, flushes: boolean): Promise<void> {
  const words = commands.listing();
  await node.run('MULTI');
  if (flushes) await node.run('FLUSHDB');
  for (let i = 0; i < 4; i++) await node.run(...commands.write());
  await node.run(...words);
  await assertSame(node, words, ((await node.run('EXEC')) as unknown[]).at(-1));
}

async function scanInSteps(node: IndexedNode, pattern: string): Promise<void> {
  const keys: string[] = [];
  let cursor = '0';
  do {
    const reply = (await node.run('SCAN', cursor, 'MATCH', pattern, 'COUNT', '7')) as [string, string[]];
    [cursor] = reply;
    keys.push(...reply[1]);
  } while (cursor !== '0');
  await assertSame(node, ['KEYS', pattern], keys);
}

for (let seed = 1; seed <= SEEDS; seed++) {
  void test(`ordered and unordered prefixes give the same answers (seed ${seed})`, async () => {
    const random = new Prng(seed);
    const commands = new RandomCommands(random, LETTERS);
    const node = await IndexedNode.start(seed);
    node.keysPerSecond = random.pick([5_000, 1_000_000]);
    for (let step = 0; step < STEPS; step++) {
      const dice = random.below(200);
      if (dice < 10) assert.equal(await node.run('KV.POLICY', 'SET', commands.prefix(), 'ORDERED'), 'OK');
      else if (dice < 18) await node.run('KV.POLICY', 'DEL', commands.prefix());
      else if (dice < 19) await node.run(random.pick(['FLUSHDB', 'FLUSHALL']));
      else if (dice < 21) await node.run('SWAPDB', '0', '1');
      else if (dice < 25) await node.loop.settle(node.engine.flush());
      else if (dice < 29) await node.restart(random.pick(['stop', 'kill', 'power cut']));
      else if (dice < 35) await node.run('SET', commands.key(), 'v', 'PX', '1').then(() => node.wait(2));
      else if (dice < 47) await node.loop.settle(node.keyspace.sweepExpired(node.nowMs));
      else if (dice < 62) await listInTransaction(node, commands, random.chance(0.02));
      else if (dice < 67) await scanInSteps(node, `${commands.prefix()}*`);
      else if (dice < 80) await node.wait(random.pick([1, 20]));
      else await node.run(...commands.write());
      const words = commands.listing();
      await assertSame(node, words, await node.run(...words));
      if (dice < 29) assert.deepEqual(await node.loop.settle(wrongEntries(node.keyspace)), []);
    }
  });
}
