/** SCAN where most keys have been deleted, so that the engine lists the live ones (engine/cursor/sparse-range.ts). */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CursorState } from '../../src/engine/cursor/cursor-state.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { SimDisk } from '../sim/disk.ts';
import { openSimEngine } from '../sim/engine-open.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { Prng } from '../sim/prng.ts';
import { TicksRunner } from '../support/ticks-runner.ts';

const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}:${i}`);

test('SCAN with MATCH returns every matching key once, and looks few others up', async (context) => {
  const loop = new EventLoop();
  const random = new Prng(1);
  const life = loop.life();
  const state = new KeyspaceState();
  const disk = new SimDisk({ loop, random }).mount(life);
  // The runner does not turn this loop, so no command may wait for the disk.
  const engine = { fsync: 'no' } as const;
  const store = await loop.settle(openSimEngine({ loop, life, disk, random, engine, hooks: state.hooks }));
  await loop.settle(state.load(store));
  const runner = new TicksRunner({ store, state });
  const run = (...words: string[]): Promise<unknown> => runner.run(0, ...words);
  const wanted = names('wanted', 20);
  await run('MSET', ...[...wanted, ...names('other', 100), ...names('gone', 800)].flatMap((key) => [key, 'v']));
  await run('DEL', ...names('gone', 800));
  const walk = async (count: number): Promise<string[]> => {
    const keys: string[] = [];
    let cursor = '0';
    do {
      const [next, found] = (await run('SCAN', cursor, 'MATCH', 'wanted:*', 'COUNT', `${count}`)) as [string, string[]];
      assert.ok(found.length <= count);
      keys.push(...found);
      cursor = next;
    } while (cursor !== '0');
    return keys.sort();
  };
  for (const count of [1_000, 1, 2, 7]) assert.deepEqual(await walk(count), wanted.toSorted());
  const lookups = context.mock.method(CursorState.prototype, 'get').mock;
  assert.deepEqual(await walk(100), wanted.toSorted());
  assert.ok(lookups.callCount() >= 10 && lookups.callCount() <= 30, `${lookups.callCount()} lookups`);
});
