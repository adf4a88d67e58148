/** A replica undoes a write of a large collection that was not chosen, at the cost of that write (delta-source.ts). */

import assert from 'node:assert/strict';
import { clusterOf } from './inside-repair.ts';
import type { Ending, Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const NUMBERS = Array.from({ length: 3_000 }, (_, i) => String(i));
const PAIRS = NUMBERS.flatMap((number) => [number, number]);
const LIST = ['RPUSH', 'key', ...NUMBERS];

interface Case {
  readonly fill: readonly string[];
  /** The write that only the first replica applies. */
  readonly lost: string;
  readonly chosen: string;
  readonly read: string;
  readonly ending?: Ending;
}

const CASES: readonly Case[] = [
  { fill: LIST, lost: 'RPUSH key a b c', chosen: 'RPUSH key x', read: 'LRANGE key -4 -1' },
  { fill: LIST, lost: 'LPOP key 5', chosen: 'LPOP key', read: 'LRANGE key 0 5', ending: 'killed' },
  { fill: LIST, lost: 'LTRIM key 600 -1', chosen: 'LSET key 3 x', read: 'LRANGE key 0 5' },
  {
    fill: ['HSET', 'key', ...PAIRS],
    lost: 'HSET key 1 a new b',
    chosen: 'HDEL key 2',
    read: 'HMGET key 1 2 new',
    ending: 'power cut after a flush',
  },
  { fill: ['SADD', 'key', ...NUMBERS], lost: 'SREM key 1 2', chosen: 'SREM key 2', read: 'SMISMEMBER key 1 2' },
  { fill: ['ZADD', 'key', ...PAIRS], lost: 'ZADD key 9000 1', chosen: 'ZADD key -1 2000', read: 'ZRANK key 1500' },
];

function sumOf(stage: Stage, count: 'elementsCopied' | 'elementsCorrected'): number {
  return stage.machines.reduce((sum, machine) => sum + clusterOf(machine).copies.counts[count], 0);
}

for (const { fill, lost, chosen, read, ending } of CASES) {
  scenario(`${lost} is undone without a copy${ending ? `, also if the node is ${ending}` : ''}`, async (seed) => {
    const stage = (await Stage.open({ nodes: 3, seed, copyThreshold: 4_000, appendfsync: 'everysec' })).withFastDisks();
    const [first, second] = stage.replicasOf('key') as [number, number];
    const machine = stage.machines[first] as Machine;
    const readAt = (index: number) => stage.ask(index, 'KV.WITH', 'one', ...read.split(' '));
    await stage.ask(first, ...fill);
    await stage.loop.advance(4_000);
    // This write leaves the promise under which the next is accepted at once.
    await stage.ask(first, 'EXPIRE', 'key', '100000');
    const before = await readAt(first);
    const copied = sumOf(stage, 'elementsCopied');
    stage.isolate(first, 'both');
    assert.match((await stage.ask(first, ...lost.split(' '))) ?? '', /^-UNCERTAIN/);
    assert.notEqual(await readAt(first), before);
    assert.match((await stage.ask(second, ...chosen.split(' '))) ?? '', /^[^-]/);
    const expected = await readAt(second);
    if (ending !== undefined) machine.end(ending);
    stage.network.mendAll();
    machine.start();
    await stage.loop.advance(10_000);
    assert.equal(await readAt(first), expected);
    assert.equal(await stage.held(first, 'key'), await stage.held(second, 'key'));
    assert.ok(sumOf(stage, 'elementsCorrected') > 0);
    assert.equal(sumOf(stage, 'elementsCopied'), copied);
    assert.deepEqual(stage.violations, []);
  });
}

/** Each fault is repeated every 500 ms, and hits the list's coordinator. */
const FAULTS = {
  'a link is cut': (stage: Stage, [first, second]: readonly Machine[]) => {
    stage.network.cut(first?.name ?? '', second?.name ?? '');
    stage.network.cut(second?.name ?? '', first?.name ?? '');
  },
  'a node flaps': (stage: Stage, [first]: readonly Machine[]) => {
    stage.isolate(stage.machines.indexOf(first as Machine), 'both');
    stage.loop.post(150_000, () => stage.network.mendAll());
  },
};

for (const [fault, begin] of Object.entries(FAULTS)) {
  for (const takesDetours of [true, false]) {
    scenario(
      `all pushes to a large list succeed while ${fault}, ${takesDetours ? 'with' : 'without'} detours`,
      async (seed) => {
        const stage = (
          await Stage.open({ nodes: 3, seed, takesDetours, copyThreshold: 4_000, requestTimeoutMs: 5_000 })
        ).withFastDisks();
        const replicas = stage.replicasOf('key').map((index) => stage.machines[index] as Machine);
        await stage.ask(0, ...LIST);
        await stage.loop.advance(4_000);
        const copied = sumOf(stage, 'elementsCopied');
        const pushes: Promise<string | undefined>[] = [];
        for (let step = 0; step < 150; step++) {
          for (const index of [0, 1, 2]) pushes.push(stage.begin(index, 'RPUSH', 'key', 'job'));
          if (step % 25 === 5) begin(stage, replicas);
          await stage.loop.advance(20);
        }
        const lengths = pushes.map((_, i) => `:${NUMBERS.length + 1 + i}`);
        assert.deepEqual(new Set(await stage.loop.settle(Promise.all(pushes))), new Set(lengths));
        assert.equal(sumOf(stage, 'elementsCopied'), copied);
        assert.deepEqual(stage.violations, []);
      },
    );
  }
}
