/** Streams that are trimmed by the ids in memory lose the entries that they would lose by a walk. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { streamCommands } from '../../../src/commands/streams/stream.ts';
import { KeyQueue } from '../../../src/keyspace/cells/key-queue.ts';
import { CommandRunner } from '../../support/command-runner.ts';

const key = (number: number): Uint8Array => Uint8Array.of(number >>> 8, number);
const numbersOf = (keys: Uint8Array[] | undefined): number[] | undefined =>
  keys?.map(([high = 0, low = 0]) => high * 256 + low);

test('a queue tells the first keys that were stored since it began, however often it has moved them', () => {
  const queue = new KeyQueue(key(10));
  queue.changed(key(3), false);
  for (let number = 10; number < 5_000; number++) {
    queue.changed(key(number), true);
    if (number >= 700) queue.changed(key(number - 690), false);
  }
  assert.deepEqual(numbersOf(queue.first(2, key(4_310))), [4_310, 4_311]);
  assert.deepEqual(numbersOf(queue.first(1, key(4_999))), [4_999]);
  assert.equal(queue.first(2, key(4_999)), undefined, 'there are not so many');
  assert.equal(queue.first(1, key(9)), undefined, 'older keys may be stored');
  queue.changed(key(4_500), false);
  assert.equal(queue.first(1, key(4_310)), undefined, 'it cannot follow a gap');
});

const step = fc.oneof(
  { weight: 8, arbitrary: fc.record({ add: fc.integer({ min: 1, max: 40 }), most: fc.integer({ min: 20, max: 60 }) }) },
  { weight: 1, arbitrary: fc.record({ deleteAt: fc.nat(60) }) },
  { weight: 1, arbitrary: fc.record({ trimTo: fc.nat(30) }) },
);

test('a stream that is added to, trimmed and deleted from has the entries of a plain list', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 20, maxLength: 40 }), async (steps) => {
      const runner = new CommandRunner(streamCommands);
      let ids: string[] = [];
      let last = 0;
      for (const each of steps) {
        if ('add' in each) {
          for (let i = 0; i < each.add; i++) {
            ids = [...ids, `${++last}-0`].slice(-each.most);
            await runner.run('XADD', 's', 'MAXLEN', each.most, `${last}-0`, 'field', 'v'.repeat(50));
          }
        } else if ('trimTo' in each) {
          ids = ids.slice(Math.max(0, ids.length - each.trimTo));
          await runner.run('XTRIM', 's', 'MAXLEN', each.trimTo);
        } else for (const id of ids.splice(each.deleteAt, 1)) await runner.run('XDEL', 's', id);
        const entries = (await runner.run('XRANGE', 's', '-', '+')) as [string][];
        assert.deepEqual([await runner.run('XLEN', 's'), entries.map(([id]) => id)], [ids.length, ids]);
      }
    }),
    { numRuns: 25 },
  );
});
