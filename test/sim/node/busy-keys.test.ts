/** One key that clients at all nodes read and write without a pause, on a network whose delays vary. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sum } from '../../../src/util/arrays.ts';
import { counterOf } from '../../support/counters.ts';
import { Rig, type RigClient, ROUND_TRIP_MS } from '../cost/rig.ts';
import { clusterOf } from './inside.ts';

const CLIENTS = 8;
const STEPS = 30;
const MEMBERS = 5_000;

/** A node that is no replica reads twice, has a replica read twice, and may then forward the command. Jitter adds half. */
const MAX_ROUND_TRIPS = 12;

const SHAPES = [
  { name: 'three nodes', nodes: 3, replicas: 3, up: 3 },
  { name: 'two of three nodes', nodes: 3, replicas: 3, up: 2 },
  { name: 'five nodes', nodes: 5, replicas: 3, up: 5 },
  { name: 'two shards', nodes: 2, replicas: 1, up: 2 },
];

type Step = (client: RigClient, me: number, i: number) => Promise<unknown>;

for (const shape of SHAPES) {
  void test(`busy keys on ${shape.name}`, async (t) => {
    const rig = await Rig.open(shape);
    const { machines, network, loop } = rig.stage;
    const clients = await rig.run(() =>
      Promise.all(Array.from({ length: CLIENTS }, (_, i) => rig.connect(i % shape.up, 'text'))),
    );
    const [first] = clients as [RigClient];
    await rig.run(() =>
      first.call('ZADD', 'scores', ...Array.from({ length: MEMBERS }, (_, i) => [i, `m${i}`]).flat()),
    );
    machines[shape.up]?.end('killed');
    await loop.advance(2_000);
    network.faults = { ...network.faults, jitterUs: ROUND_TRIP_MS * 250 };
    const total = (name: string): number =>
      sum(machines.map(({ node }) => (node === undefined ? 0 : counterOf(clusterOf(node)?.runner.metrics(), name))));
    const allWrites = (): number => total('changes') + total('soleReplicaWrites');

    async function read(client: RigClient, ...words: (string | number)[]): Promise<unknown> {
      const start = rig.now;
      const reply = await client.call(...words);
      assert.ok(rig.now - start < MAX_ROUND_TRIPS, `${words[0]} took ${rig.now - start} round trips`);
      return reply;
    }

    /** Returns the cost of a step. */
    async function play(step: Step): Promise<{ bytes: number; records: number; writes: number }> {
      const [settles, changes] = [total('settles'), allWrites()];
      const repeat = async (client: RigClient, me: number): Promise<void> => {
        for (let i = 0; i < STEPS; i++) await step(client, me, i);
      };
      const work = await rig.run(() => rig.workOf(() => Promise.all(clients.map(repeat))));
      const steps = CLIENTS * STEPS;
      assert.equal(total('settles'), settles, 'no read ends in a write');
      return {
        bytes: work.bytesSent / steps,
        records: work.recordsRead / steps,
        writes: (allWrites() - changes) / steps,
      };
    }

    await t.test('a read of a counter sees every acknowledged increment', async () => {
      let seen = 0;
      await play(async (client, me) => {
        const before = seen;
        const count = Number(await (me % 2 === 0 ? client.call('INCR', 'n') : read(client, 'GET', 'n')));
        assert.ok(count >= before, `${count} after ${before}`);
        seen = Math.max(seen, count);
      });
    });

    await t.test('a leaderboard costs what its commands touch, and its ranks are those of one version', async () => {
      // In every version, a member's rank grows by the number of members that have been added below all others.
      const script = `local added = redis.call('ZCARD', KEYS[1]) - ${MEMBERS}
        return {redis.call('ZRANK', KEYS[1], 'm2000') - added, redis.call('ZRANGE', KEYS[1], added + 900, added + 900)}`;
      const { bytes, records, writes } = await play(async (client, me, i) => {
        await client.call('ZADD', 'scores', -1, `low${me}:${i}`);
        assert.equal(await read(client, 'ZREVRANK', 'scores', 'm3000'), MEMBERS - 3_001);
        assert.deepEqual(await read(client, 'ZREVRANGE', 'scores', 999, 999), [`m${MEMBERS - 1_000}`]);
      });
      assert.equal(writes, 1);
      assert.ok(bytes < 3_000 && records < 400, `${bytes} bytes and ${records} records`);
      const scripted = await play(async (client, me, i) => {
        await client.call('ZREM', 'scores', `low${me}:${i}`);
        assert.deepEqual(await client.call('EVAL_RO', script, 1, 'scores'), [2_000, ['m900']]);
      });
      assert.ok(scripted.bytes < 4_000 && scripted.records < 400, JSON.stringify(scripted));
    });

    await t.test('pipelines at all nodes write a collection without copying it', async () => {
      for (const size of [200, 500, MEMBERS]) {
        const key = `hash${size}`;
        await rig.run(() =>
          first.call('HSET', key, ...Array.from({ length: size }, (_, i) => [`field:${i}`.repeat(4), 1]).flat()),
        );
        const { bytes } = await play((client, me) =>
          client.pipeline([
            ['HINCRBY', key, me, 1],
            ['HGET', key, me],
            ['SET', `last${me}`, 1],
          ]),
        );
        assert.ok(bytes < 4_000, `${bytes} bytes with ${size} fields`);
      }
    });

    await t.test('a long queue costs what its commands touch', async () => {
      const job = 'x'.repeat(300);
      await rig.run(() => first.call('LPUSH', 'mail', ...Array.from({ length: 1_000 }, () => job)));
      const { bytes } = await play(async (client, me) => {
        await client.pipeline([['MULTI'], ['SADD', 'queues', 'mail'], ['LPUSH', 'mail', job], ['EXEC']]);
        assert.equal(await client.call('BLMOVE', 'mail', `working:${me}`, 'RIGHT', 'LEFT', 1), job);
        assert.equal(await client.call('LREM', `working:${me}`, 1, job), 1);
      });
      assert.ok(bytes < 15_000, `${bytes} bytes`);
    });
    assert.deepEqual(rig.stage.violations, []);
  });
}
