/** A restore waits for a replica that has missed a FLUSHALL, and refuses a cluster with keys at once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { type NodeContents, untilReady, whyNotEmpty } from '../../src/tools/backup/target-readiness.ts';
import { EventLoop } from '../sim/event-loop.ts';

/** Each slot is on three successive nodes. */
function nodesWith(counts: readonly number[]): NodeContents[] {
  return counts.map((keys, node) => ({
    keys,
    state: 'none',
    backup: '',
    connection: { address: `node${node}` },
    slots: Uint8Array.from({ length: SLOT_COUNT }, (_, slot) => Number((slot + node) % counts.length < 3)),
  }));
}

/** The nodes report these numbers of keys in turn, and then the last ones for ever. Returns what the operator reads. */
async function outcomeOf(...rounds: readonly number[][]): Promise<{ lines: string[]; seconds: number }> {
  const loop = new EventLoop();
  const startUs = loop.nowUs;
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  let round = 0;
  const findObstacle = (): Promise<string | undefined> =>
    Promise.resolve(whyNotEmpty(nodesWith(rounds[round++] ?? rounds.at(-1) ?? []), 'backup'));
  const ready = untilReady(findObstacle, { clock: loop.clock, timers: loop.life(), print });
  await loop.settle(ready.catch((error: unknown) => print(String(error))));
  return { lines, seconds: (loop.nowUs - startUs) / 1e6 };
}

const OBSTACLE = 'keys remain on node2, although the other replicas are empty; if they stay, run KV.REPAIR START there';
const WAITING = `waiting for the cluster: ${OBSTACLE}`;
const REFUSAL = 'Error: the cluster has keys, and only an empty cluster can be restored into; FLUSHALL would empty it';

void test('there is no wait if all nodes are empty, or a majority of some slot has keys', async () => {
  assert.deepEqual(await outcomeOf([0, 0, 0]), { lines: [], seconds: 0 });
  assert.deepEqual(await outcomeOf([1, 1, 0]), { lines: [REFUSAL], seconds: 0 });
  assert.deepEqual(await outcomeOf([0, 0, 1, 1, 0, 0, 0]), { lines: [REFUSAL], seconds: 0 });
});

void test('a replica that is behind is awaited', async () => {
  assert.deepEqual(await outcomeOf([0, 0, 9], [0, 0, 4], [0, 0, 0]), { lines: [WAITING], seconds: 1 });
});

void test('a key that spreads from one replica is not overwritten', async () => {
  assert.deepEqual(await outcomeOf([0, 0, 1], [1, 1, 1]), { lines: [WAITING, REFUSAL], seconds: 0.5 });
});

void test('a replica that stays behind is named after two minutes', async () => {
  const lines = [WAITING, `Error: the cluster is not ready: ${OBSTACLE}`];
  assert.deepEqual(await outcomeOf([0, 0, 9]), { lines, seconds: 120.5 });
});
