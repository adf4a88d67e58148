/** A restore waits for a replica that has missed a FLUSHALL, and refuses a cluster with keys at once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Env } from '../../src/env/env.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { becomesEmpty, type StoredKeys } from '../../src/tools/backup/empty-cluster.ts';

/** Each slot is on three successive nodes. */
function nodesWith(counts: readonly number[]): StoredKeys[] {
  return counts.map((keys, node) => ({
    keys,
    connection: { address: `node${node}` },
    slots: Uint8Array.from({ length: SLOT_COUNT }, (_, slot) => Number((slot + node) % counts.length < 3)),
  }));
}

/** The nodes report these numbers of keys in turn, and then the last ones for ever. Each pause takes half a minute. */
async function outcomeOf(...rounds: readonly number[][]): Promise<[boolean, ...string[]]> {
  let round = 0;
  const printed: string[] = [];
  const env: Pick<Env, 'clock' | 'timers'> = {
    clock: { monotonicUs: () => round * 30e6 } as Env['clock'],
    timers: {
      after(_, callback) {
        round++;
        queueMicrotask(callback);
        return { cancel: () => undefined };
      },
    } as Env['timers'],
  };
  const statuses = (): Promise<StoredKeys[]> => Promise.resolve(nodesWith(rounds[round] ?? rounds.at(-1) ?? []));
  return [await becomesEmpty(statuses, { env, print: (line) => printed.push(line) }), ...printed];
}

const WAITING = 'waiting for the cluster: keys remain on node2, although the other replicas are empty';

void test('there is no wait if all nodes are empty, or a majority of some slot has keys', async () => {
  assert.deepEqual(await outcomeOf([0, 0, 0]), [true]);
  assert.deepEqual(await outcomeOf([1, 1, 0]), [false]);
  assert.deepEqual(await outcomeOf([0, 0, 1, 1, 0, 0, 0]), [false]);
});

void test('a replica that is behind is awaited', async () => {
  assert.deepEqual(await outcomeOf([0, 0, 9], [0, 0, 4], [0, 0, 0]), [true, WAITING]);
});

void test('a key that spreads from one replica is not overwritten', async () => {
  assert.deepEqual(await outcomeOf([0, 0, 1], [1, 1, 1]), [false, WAITING]);
});

void test('a replica that stays behind is named', async () => {
  await assert.rejects(outcomeOf([0, 0, 9]), /not ready: keys remain on node2.*KV\.REPAIR START/);
});
