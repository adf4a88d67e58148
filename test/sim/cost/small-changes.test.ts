/** A small change of a large key writes and sends little, also where the command may search the key. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { times } from '../../bench/patterns/pattern.ts';
import type { Word } from '../../support/raw-client.ts';
import { takeLargestBatch, type Work } from './meter.ts';
import { Rig, type RigClient, ROUND_TRIP_MS } from './rig.ts';

const SIZE = 4_000;

const item = (i: number): string => `item:${i}`.padEnd(60, '.');

interface Bench {
  readonly rig: Rig;
  call(...words: readonly Word[]): Promise<unknown>;
  /** Checks the reply, and returns the work of all nodes. */
  workOf(reply: unknown, ...words: readonly Word[]): Promise<Work>;
}

async function open(nodes: number): Promise<Bench> {
  const replicas = Math.min(nodes, 3);
  const rig = await Rig.open({ nodes, replicas });
  const client: RigClient = await rig.run(() => rig.connect(nodes - 1, 'text'));
  return {
    rig,
    call: (...words) => rig.run(() => client.call(...words).finally(() => rig.rest())),
    workOf: (reply, ...words) =>
      rig.run(() => rig.workOf(async () => assert.deepEqual(await client.call(...words), reply))),
  };
}

function assertSmall({ bytesWritten, bytesSent }: Work, mostBytes = 3_000): void {
  assert.ok(bytesWritten > 0 && bytesWritten < mostBytes, `${bytesWritten} bytes were written`);
  assert.ok(bytesSent < mostBytes, `${bytesSent} bytes were sent`);
}

for (const nodes of [1, 3, 5]) {
  void test(`small changes on ${nodes} nodes`, async (t) => {
    const { rig, call, workOf } = await open(nodes);

    await t.test('LREM and LINSERT write what they change', async () => {
      await call('RPUSH', 'list', ...times(SIZE, item));
      // This one switches the feature on.
      await call('LREM', 'list', 1, item(1_000));
      assertSmall(await workOf(1, 'LREM', 'list', 1, item(3_000)));
      assertSmall(await workOf(SIZE - 1, 'LINSERT', 'list', 'BEFORE', item(2_000), 'new'));
      await call('LINDEX', 'list', 1_500);
      const { recordsRead } = await workOf(item(2_500), 'LINDEX', 'list', 2_500);
      assert.ok(recordsRead < 150, `LINDEX has read ${recordsRead} records`);
    });

    await t.test('insertions at one place move few elements on average', async () => {
      let written = 0;
      const count = nodes === 1 ? 1_000 : 50;
      await call('RPUSH', 'crowded', ...times(400, item));
      for (let i = 0; i < count; i++)
        written += (await workOf(401 + i, 'LINSERT', 'crowded', 'AFTER', item(200), i)).recordsWritten;
      assert.ok(written / count < 30 * Math.min(nodes, 3), `${written / count} records for each`);
    });

    await t.test('a script with many LREMs reads the list a few times', async () => {
      await call('RPUSH', 'queue', ...times(SIZE, item));
      const script = `local n = 0
        for i, job in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do
          if i % 40 == 0 then n = n + redis.call('LREM', KEYS[1], 1, job) end
        end
        return n`;
      const work = await workOf(100, 'EVAL', script, 1, 'queue');
      assertSmall(work, 50_000);
      assert.ok(work.recordsRead < 2.5 * SIZE, `${work.recordsRead} records were read`);
    });

    await t.test('a deadline changes only the head of the first large string', async () => {
      await call('SET', 'page', 'x'.repeat(600_000));
      assertSmall(await workOf(1, 'EXPIRE', 'page', 600));
      assertSmall(await workOf(1, 'PERSIST', 'page'));
      const { bytesWritten } = await workOf('x'.repeat(600_000), 'GETEX', 'page', 'EX', 700);
      assert.ok(bytesWritten < 3_000, `${bytesWritten} bytes were written`);
    });

    await t.test('and that of a string in one record, once it has been renewed', async () => {
      const value = 'session\0'.repeat(10_000);
      await call('SET', 'session', value, 'EX', 600);
      assert.equal(await call('GETEX', 'session', 'EX', 700), value);
      assertSmall(await workOf(1, 'EXPIRE', 'session', 800));
      assert.deepEqual([await call('GET', 'session'), await call('TTL', 'session')], [value, 800]);
    });

    await t.test('an expiring field costs the same in a large hash', async () => {
      await call('HSET', 'hash', ...times(SIZE, (i) => [item(i), i]).flat());
      await call('HPEXPIRE', 'hash', 300, 'FIELDS', 1, item(7));
      const work = await rig.run(() => rig.workOf(() => rig.pause(500 / ROUND_TRIP_MS)));
      assertSmall(work, 5_000);
      assert.ok(work.recordsRead < 200, `${work.recordsRead} records were read`);
      assert.equal(await call('HLEN', 'hash'), SIZE - 1);
    });

    await t.test('fields with one deadline go in slices, without waiting for further sweeps', async () => {
      await call('HPEXPIRE', 'hash', 1_000, 'FIELDS', SIZE - 100, ...times(SIZE - 100, (i) => item(100 + i)));
      takeLargestBatch();
      await rig.run(() => rig.pause(1_500 / ROUND_TRIP_MS));
      const largest = takeLargestBatch();
      assert.ok(largest > 0 && largest < 700, `one batch has ${largest} records`);
      assert.equal(await call('HLEN', 'hash'), 99);
    });

    await t.test('a script with many LREMs does not read the list again if it has to run again', async () => {
      await call('RPUSH', 'again', ...times(SIZE, item));
      // In a cluster, the undeclared key ends the first run.
      const script = `for _, job in ipairs(ARGV) do redis.call('LREM', KEYS[1], 1, job) end
        return redis.call('INCR', 'runs')`;
      const { recordsRead } = await workOf(1, 'EVAL', script, 1, 'again', ...times(20, (i) => item(100 + 40 * i)));
      assert.ok(recordsRead < 1.5 * SIZE, `${recordsRead} records were read`);
    });

    await t.test('and finds a value that was written after the last such script', async () => {
      await call('RPUSH', 'edited', ...times(SIZE, item));
      const script = `local n = 0
        for _, job in ipairs(ARGV) do n = n + redis.call('LREM', KEYS[1], 1, job) end
        return n`;
      const jobs = (first: number): string[] => times(20, (i) => item(first + 40 * i));
      assert.equal(await call('EVAL', script, 1, 'edited', ...jobs(100)), 20);
      await call('LSET', 'edited', 3_000, 'new');
      assert.equal(await call('EVAL', script, 1, 'edited', ...jobs(101), item(100), 'new'), 21);
    });
  });
}
