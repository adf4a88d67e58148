/** A node whose data directory was replaced by an older copy of it, as from a snapshot of its machine. */

import assert from 'node:assert/strict';
import { Prng } from '../prng.ts';
import { SimDisk } from '../disk.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

async function stop(stage: Stage, machine: Machine): Promise<void> {
  await stage.loop.settle(machine.node?.close(0) ?? Promise.reject(new Error('it serves')));
  machine.end('killed');
}

scenario('a replica on an older copy of its directory gets back what it had before it votes', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const [first, second, third] = stage.replicasOf('k') as [number, number, number];
  const [a, b, c] = [first, second, third].map((index) => machines[index]) as [Machine, Machine, Machine];
  assert.equal(await stage.ask(first, 'SET', 'k', 'old'), '+OK');
  await loop.advance(100);
  await stop(stage, b);
  const image = b.disk.image();
  b.start();
  await loop.advance(1_000);
  c.end('killed');
  await loop.advance(500);
  assert.equal(await stage.ask(first, 'SET', 'k', 'new'), '+OK', 'the first two have it');
  await stop(stage, b);
  b.disk = new SimDisk({ loop, random: new Prng(1), image });
  b.start();
  await loop.advance(500);
  a.end('killed');
  c.start();
  await loop.advance(1_500);
  assert.notEqual(await stage.ask(third, 'GET', 'k'), '$old', 'an acknowledged write is lost');
  a.start();
  await loop.advance(15_000);
  assert.equal(stage.recoveringSlots(second), 0);
  a.end('killed');
  await loop.advance(1_000);
  assert.equal(await stage.ask(third, 'GET', 'k'), '$new');
  assert.equal(stage.violations.length, 1, 'it has ended by itself, once');
});

/** Replies of a node that is asked for the key all the time while this goes on. */
async function readsWhile(stage: Stage, index: number, ms: number): Promise<string[]> {
  const replies: string[] = [];
  const go = { on: true };
  const readOn = async (): Promise<void> => {
    while (go.on) replies.push(String(await stage.begin(index, 'GET', 'k')));
  };
  const reading = readOn();
  await stage.loop.advance(ms);
  go.on = false;
  await stage.loop.settle(reading);
  return replies;
}

/**
 * What the second replica has forgotten, only the first one has, which is gone for now; the third one was paused while
 * it was written. `image`: the directory of the second one that is put back.
 */
async function meetPaused(stage: Stage, image: ReturnType<SimDisk['image']>): Promise<void> {
  const { loop, machines } = stage;
  const [first, second, third] = stage.replicasOf('k') as [number, number, number];
  const [a, b, c] = [first, second, third].map((index) => machines[index]) as [Machine, Machine, Machine];
  c.pause();
  await loop.advance(800);
  assert.equal(await stage.ask(first, 'SET', 'k', 'new'), '+OK', 'the first two have it');
  a.end('killed');
  b.end('killed');
  b.disk = new SimDisk({ loop, random: new Prng(1), image });
  c.resume();
  await loop.advance(300);
  b.start();
  const replies = await readsWhile(stage, third, 3_000);
  assert.deepEqual(
    [...new Set(replies)].filter((reply) => reply.startsWith('$')),
    [],
    'nobody knows the newest value',
  );
  a.start();
  await loop.advance(15_000);
  for (const index of [first, second, third]) assert.equal(await stage.ask(index, 'GET', 'k'), '$new');
  assert.equal(stage.violations.length, 1, 'it has ended by itself, once');
}

scenario(
  'an older copy does not vote in its first milliseconds either, with a replica that was paused',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop, machines } = stage;
    const second = stage.replicasOf('k')[1] as number;
    const b = machines[second] as Machine;
    assert.equal(await stage.ask(second, 'SET', 'k', 'old'), '+OK');
    await loop.advance(100);
    await stop(stage, b);
    const image = b.disk.image();
    b.start();
    await loop.advance(4_000);
    await meetPaused(stage, image);
  },
);

scenario('a copy that was taken while the node ran is an older one too', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const second = stage.replicasOf('k')[1] as number;
  assert.equal(await stage.ask(second, 'SET', 'k', 'old'), '+OK');
  await loop.advance(100);
  const image = (machines[second] as Machine).disk.image();
  await loop.advance(25_000);
  await meetPaused(stage, image);
});

scenario(
  'a cluster that was stopped as a whole starts with a majority; a node that is alone serves level one',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop, machines } = stage;
    assert.equal(await stage.ask(0, 'SET', 'k', 'v'), '+OK');
    await loop.advance(1_000);
    for (const machine of machines) machine.end('killed');
    const [a, b] = machines as [Machine, Machine];
    a.start();
    await loop.advance(5_000);
    assert.match(String(await stage.ask(0, 'GET', 'k')), /^-NOQUORUM/);
    assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'GET', 'k'), '$v');
    assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', 'k', 'w'), '+OK');
    b.start();
    await stage.until(() => b.node !== undefined, 'the second one serves', 1);
    await loop.advance(500);
    assert.equal(await stage.ask(1, 'GET', 'k'), '$w');
    assert.deepEqual(stage.violations, []);
  },
);
