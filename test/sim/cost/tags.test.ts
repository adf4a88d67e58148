/** A hash tag costs no more than none, and a script that computes its keys no more than one that declares them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { multi, times } from '../../bench/patterns/pattern.ts';
import { useSlots } from '../node/mutant-run.ts';
import { Prng } from '../prng.ts';
import type { Commands, Rig as OpenRig, Shape } from './rig.ts';

useSlots(2_048);
const { Rig, ROUND_TRIP_MS } = await import('./rig.ts');
const { LEASE_LIMITS } = await import('../../../src/repl/lease/lease-limits.ts');

const THREE = { nodes: 3, replicas: 3 };
const CLIENTS = 12;

type Step = (any: (limit: number) => number) => Commands;

/** Returns the messages for one step. Each client pauses for `pauseMs` after each of its steps. */
function play(rig: OpenRig, step: Step, steps: number, pauseMs = 0): Promise<number> {
  const random = new Prng(rig.stage.nowMs);
  return rig.run(async () => {
    const clients = await Promise.all(times(CLIENTS, (i) => rig.connect(i % rig.stage.machines.length, 'text')));
    const playing = async (client: (typeof clients)[number]): Promise<void> => {
      for (let i = 0; i < steps; i++) {
        await client.pipeline(step((limit) => random.below(limit)));
        if (pauseMs > 0) await rig.pause(pauseMs / ROUND_TRIP_MS);
      }
    };
    return (await rig.workOf(() => Promise.all(clients.map(playing)))).messages / (CLIENTS * steps);
  });
}

async function warmCost(shape: Shape, step: Step): Promise<number> {
  const rig = await Rig.open(shape);
  await play(rig, step, 40);
  return play(rig, step, 20);
}

/** Returns the number of leases that each node holds. */
async function leasesOf({ stage }: OpenRig): Promise<number[]> {
  const counts: number[] = [];
  for (const i of stage.machines.keys())
    counts.push(Number(/\njournals:(\d+)/.exec((await stage.ask(i, 'INFO', 'coordination')) ?? '')?.[1]));
  return counts;
}

/** `tags` are the hash tags, or their number. */
function tagged(tags: number | readonly string[]): Step {
  return (any) => {
    const tag = `{${typeof tags === 'number' ? any(tags) : tags[any(tags.length)]}}`;
    return multi(['INCR', `${tag}:a`], ['INCR', `${tag}:b`]);
  };
}

void test('transactions with many hash tags cost as much as those without', async () => {
  const plain = await warmCost(THREE, (any) => multi(['INCR', `a${any(50_000)}`], ['INCR', `b${any(50_000)}`]));
  for (const tags of [60, 50_000]) {
    const cost = await warmCost(THREE, tagged(tags));
    assert.ok(cost <= 1.1 * plain, `${tags} tags take ${cost} messages, and none ${plain}`);
  }
});

void test('idle tags give each replica set a holder of its own', async () => {
  const rig = await Rig.open({ nodes: 6, replicas: 3, shards: 2 });
  await play(rig, tagged(50_000), 40);
  assert.deepEqual(
    (await leasesOf(rig)).filter((count) => count > 0),
    [1, 1],
  );
});

void test('busy slots spread over the members, beside a few idle ones and after many', async () => {
  const rig = await Rig.open(THREE);
  const ledBy = (node: number): string[] => times(200, String).filter((tag) => rig.stage.replicasOf(tag)[0] === node);
  const busy = [0, 1, 2].flatMap((node) => ledBy(node).slice(0, 4));
  const isSpread = async (): Promise<boolean> => (await leasesOf(rig)).every((count) => count > 0);
  await play(rig, (any) => tagged(any(40) === 0 ? 50_000 : busy)(any), 400);
  assert.ok(await isSpread());
  await play(rig, tagged(50_000), 20);
  assert.deepEqual((await leasesOf(rig)).toSorted(), [0, 0, 1]);
  const pauseMs = 100;
  await play(rig, tagged(busy), (LEASE_LIMITS.idleMs + 4 * LEASE_LIMITS.reviewMs) / pauseMs, pauseMs);
  assert.ok(await isSpread());
});

void test('a script that computes its keys from a prefix costs as much as one that declares them', async () => {
  const push = (list: string, count: string): string => `redis.call('lpush', ${list}, 1) redis.call('incr', ${count})`;
  const declaring = push('KEYS[1]', 'KEYS[2]');
  const computing = (from: string): string => push(`${from} .. ':list'`, `${from} .. ':count'`);
  const prefixes = {
    one: () => 'jobs',
    tagged: () => '{jobs}',
    many: (any: Parameters<Step>[0]) => `{${any(50_000)}}`,
  };
  for (const [name, prefixOf] of Object.entries(prefixes)) {
    const declared = await warmCost(THREE, (any) => {
      const prefix = prefixOf(any);
      return [['EVAL', declaring, 2, `${prefix}:list`, `${prefix}:count`]];
    });
    for (const [from, count] of [['KEYS[1]', 1] as const, ['ARGV[1]', 0] as const]) {
      const cost = await warmCost(THREE, (any) => [['EVAL', computing(from), count, prefixOf(any)]]);
      // The clients may fall into one round or two, which changes the count by a quarter. Locks take twenty times as many.
      assert.ok(cost <= 1.5 * declared, `with ${name} prefix in ${from} it takes ${cost} messages, not ${declared}`);
    }
  }
});

void test('four busy keys without a tag are gathered and leased within five seconds', async () => {
  const rig = await Rig.open({ nodes: 5, replicas: 3 });
  const keys = ['a', 'b', 'c', 'd'];
  const step: Step = () => [['EVAL', "for i = 1, 4 do redis.call('incr', KEYS[i]) end", 4, ...keys]];
  const sets = (): number => new Set(keys.map((key) => rig.stage.replicasOf(key).toSorted().join())).size;
  assert.ok(sets() > 1);
  const untilMs = rig.stage.nowMs + 5_000;
  while (sets() > 1 || (await leasesOf(rig)).every((count) => count === 0)) {
    assert.ok(rig.stage.nowMs < untilMs, 'the keys are not under one lease yet');
    await play(rig, step, 5, 10);
  }
});
