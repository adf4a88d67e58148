import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../../sim/prng.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { TicksRunner } from '../../support/ticks-runner.ts';

void test('a range by rank is the same inside a transaction that has changed the set as after it', async () => {
  const random = new Prng(1);
  const runner = new TicksRunner({ store: new MemoryStore() });
  const run = (line: string): Promise<unknown> => runner.run(0, ...line.split(' '));
  await run(`ZADD z ${Array.from({ length: 1_200 }, (_, i) => `${i} ${i}`).join(' ')}`);
  for (let round = 0; round < 60; round++) {
    const start = random.below(1_200);
    const reads = ['ZRANGE', 'ZREVRANGE'].map((name) => `${name} z ${start} ${start + 2}`);
    await run('MULTI');
    for (let left = random.between(1, 40); left > 0; left--) {
      await run(`${random.chance(0.2) ? 'ZREM z' : `ZADD z ${random.below(1_400) - 100}`} ${random.below(1_500)}`);
    }
    for (const line of reads) await run(line);
    const inside = ((await run('EXEC')) as unknown[]).slice(-reads.length);
    for (const [i, line] of reads.entries()) assert.deepEqual(inside[i], await run(line));
  }
});
