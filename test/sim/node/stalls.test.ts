/** While all nodes stall in turn, each guess that a node is late soon proves wrong. No client may get an error for that. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { together } from './company.ts';
import { clusterOf, memberOf, transactionsOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { Stalls } from './stalls.ts';

const KEYS = 40;
const ROUNDS = 12;

const indexes = Array.from({ length: KEYS }, (_, i) => String(i));

/** Sends a pipeline, and returns all its replies. */
function pipeline(stage: Stage, node: number, commands: readonly (readonly string[])[]): Promise<string[]> {
  return new Promise((resolve, reject) => {
    const replies: string[] = [];
    const client = stage.connect(node, {
      onOpen: () => client.send(commands),
      onReply: (reply) => {
        if (replies.push(reply) < commands.length) return;
        client.drop();
        resolve(replies);
      },
      onBroken: () => reject(new Error('the connection has ended')),
    });
  });
}

async function work(stage: Stage, node: number): Promise<void> {
  const name = (i: string): string => `h${node}:${i}`;
  const ids = `ids${node}`;
  await pipeline(stage, node, [['RPUSH', ids, ...indexes]]);
  for (let round = 1; round <= ROUNDS; round++) {
    const run = async (commands: readonly (readonly string[])[], expected: RegExp): Promise<void> => {
      for (const reply of await pipeline(stage, node, commands)) assert.match(reply, expected, commands[0]?.join(' '));
    };
    const counts = indexes.map((i) => ['HINCRBY', name(i), 'n', '1']);
    await run(counts, new RegExp(`^:${round}$`));
    await run([['SORT', ids, 'BY', `${name('*')}->n`, 'STORE', `sorted${node}`]], new RegExp(`^:${KEYS}$`));
    await run([['SORT', ids, 'BY', 'nosort', 'GET', `${name('*')}->n`]], new RegExp(`^\\[(\\$${round} ?){${KEYS}}]$`));
    await run([...together(['INCR', 'a'], ['INCR', 'b']), ['INCR', 'hits'], ['MGET', 'a', 'b'], ['DBSIZE']], /^[^-]/);
  }
}

async function calmStage(nodes: number, seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed, requestTimeoutMs: 5_000, appendfsync: 'everysec' });
  await stage.withFastDisks().loop.advance(2_000);
  return stage;
}

scenario('a batch that has left one late replica out waits for the other', async (seed) => {
  const stage = await calmStage(3, seed);
  const [proposer, first, second] = stage.machines as [Machine, Machine, Machine];
  const { keeper } = must(clusterOf(must(proposer.node, 'it serves')), 'it is a member');
  const isLate = ({ node }: Machine): boolean => keeper.isLate(memberOf(must(node, 'it serves')));
  first.pause();
  await stage.ask(0, 'SET', 'k', '1');
  await stage.until(() => isLate(first), 'the first replica is late');
  first.resume();
  await stage.loop.advance(100);
  second.pause();
  const counts = indexes.map((i) => ['INCR', `n${i}`]);
  const replies = pipeline(stage, 0, counts);
  await stage.until(() => isLate(second), 'the second replica is late instead');
  second.resume();
  first.pause();
  await stage.loop.advance(150);
  first.resume();
  assert.deepEqual(new Set(await stage.loop.settle(replies)), new Set([':1']));
});

scenario('SORT with patterns takes no locks unless it stores', async (seed) => {
  const stage = await calmStage(3, seed);
  await stage.ask(0, 'RPUSH', 'ids', 'a', 'b');
  await stage.ask(0, 'MSET', 'weight:a', '2', 'weight:b', '1');
  const steps = stage.machines.map(({ node }) => mock.method(transactionsOf(must(node, 'it serves')), 'change'));
  assert.equal(await stage.ask(1, 'SORT', 'ids', 'BY', 'weight:*', 'GET', '#', 'GET', 'weight:*'), '[$b $1 $a $2]');
  assert.deepEqual(new Set(steps.map((step) => step.mock.callCount())), new Set([0]));
  assert.equal(await stage.ask(1, 'SORT', 'ids', 'BY', 'weight:*', 'STORE', 'sorted'), ':2');
  assert.ok(steps.some((step) => step.mock.callCount() > 0));
});

for (const nodes of [3, 5]) {
  scenario(`${nodes} nodes that stall in turn give no error`, async (seed) => {
    const stage = await calmStage(nodes, seed);
    const stalls = new Stalls(stage, new Prng(seed).split('stalls'));
    await stage.loop.settle(Promise.all(stage.machines.map((_, node) => work(stage, node))));
    stalls.end();
    const total = `$${nodes * ROUNDS}`;
    assert.equal(await stage.ask(0, 'MGET', 'a', 'b', 'hits'), `[${total} ${total} ${total}]`);
  });
}
