/** What the clients of three nodes notice while a fourth joins. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { SlotMove } from '../../../src/repl/moves/slot-move.ts';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { LeaseLoad, MAX_WAIT_MS } from './lease-load.ts';
import { distantNodes, keepBusy, repliesTo, ROUND_TRIP_MS, tenfold } from './round-trips.ts';
import { scenario } from './scenario.ts';
import type { Stage } from './stage.ts';
import { runScene } from './scene.ts';

const NEW = 3;
const ALL = [0, 1, 2, NEW];
const COUNTS = tenfold('INCR a#', 'HINCRBY b# n 1', 'INCR c#');

async function join(stage: Stage): Promise<void> {
  must(stage.machines[NEW], 'a machine').start();
  stage.withFastDisks();
  await stage.until(() => stage.movingSlots(0) > 0, 'slots move', 5);
}

/** Returns a cluster in which the slots of most keys keep moving, because their moves never begin to copy. */
async function stuckMove(seed: number): Promise<Stage> {
  const stage = await distantNodes(3, seed, 3, 1);
  await repliesTo(stage, 0, COUNTS);
  const held = mock.method(SlotMove.prototype, 'start', () => undefined);
  try {
    await join(stage);
    await stage.loop.advance(3_000);
  } finally {
    held.mock.restore();
  }
  return stage;
}

scenario('a pipeline on moving slots takes a constant number of round trips at every node', async (seed) => {
  const stage = await stuckMove(seed);
  const takes = async (node: number, commands: string[][], reply: string): Promise<void> => {
    const startMs = stage.nowMs;
    assert.deepEqual(new Set(await repliesTo(stage, node, commands)), new Set([reply]));
    assert.ok(stage.nowMs - startMs < 3 * ROUND_TRIP_MS, `${stage.nowMs - startMs} ms at node ${node}`);
  };
  // The new node goes first, while it has none of the keys.
  for (const [i, node] of ALL.toReversed().entries()) {
    await takes(node, tenfold('MGET a# c#'), `[$${i + 1} $${i + 1}]`);
    await takes(node, COUNTS, `:${i + 2}`);
  }
  assert.ok(stage.movingSlots(0) > 0);
});

scenario('a read on a moving slot takes one round trip, although the new replica lacks the key', async (seed) => {
  const stage = await stuckMove(seed);
  for (const node of ALL) {
    for (const command of tenfold('GET a#')) {
      const startMs = stage.nowMs;
      assert.deepEqual(await repliesTo(stage, node, [command]), ['$1']);
      assert.ok(stage.nowMs - startMs < 1.5 * ROUND_TRIP_MS, `${stage.nowMs - startMs} ms at node ${node}`);
    }
  }
});

/** Keeps counting at the first node, until the result is called. That checks the replies, and returns the count. */
function keepCounting(stage: Stage, from: number): () => Promise<number> {
  const stop = keepBusy(stage, 0, () => COUNTS);
  return async () => {
    const replies = await stop();
    const wrong = replies.filter((reply, i) => reply !== `:${from + 1 + Math.floor(i / COUNTS.length)}`);
    assert.deepEqual(wrong.slice(0, 3), []);
    return from + replies.length / COUNTS.length;
  };
}

for (const [role, victim] of Object.entries({ 'a current': 1, 'the new': NEW })) {
  scenario(`a pipeline on moving slots survives the death of ${role} replica`, async (seed) => {
    const stage = await stuckMove(seed);
    const stop = keepCounting(stage, 1);
    await stage.loop.advance(new Prng(seed).between(1, 4 * ROUND_TRIP_MS));
    must(stage.machines[victim], 'a machine').end('killed');
    await stage.loop.advance(1_000);
    await stop();
  });
}

scenario(
  'slots move although batches claim their keys all the time, and the new node has every write',
  async (seed) => {
    const stage = await distantNodes(3, seed, 3, 1);
    const stop = keepCounting(stage, 0);
    await join(stage);
    await stage.settled(ALL, ALL.length);
    const count = await stop();
    must(stage.machines[0], 'a machine').end('killed');
    await stage.loop.advance(1_000);
    assert.deepEqual(new Set(await repliesTo(stage, NEW, COUNTS)), new Set([`:${count + 1}`]));
  },
);

scenario('transactions go from a wide lease to locks without an error or a long wait', async (seed) => {
  const load = await LeaseLoad.open(seed, 1);
  await load.lease(1);
  load.addClients(1, 2, 1, 2);
  await join(load.stage);
  await load.stage.settled(ALL, ALL.length);
  await load.caughtUp(NEW);
  await load.finish();
  assert.ok(load.longestMs <= MAX_WAIT_MS, `a client has waited for ${load.longestMs} ms`);
});

scenario(
  'pipelines keep their order while a node joins under random faults',
  async (seed) => {
    const { violations } = await runScene({ seed, nodes: 4, swarm: { joins: true, companies: ['pipelines'] } });
    assert.deepEqual(violations, []);
  },
  3,
);
