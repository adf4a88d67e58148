/** The driver's side of a bulk copy: which slots it trusts, and which members it talks to. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DamagedError } from '../../../src/util/byte-cursor.ts';
import type { Replicas } from '../../../src/cluster/replicas.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { silentLog } from '../../../src/env/env.ts';
import { BulkCopy, judgeSlot } from '../../../src/repl/moves/bulk-copy.ts';
import {
  type BulkRequest,
  decodeBulkRequest,
  encodeBulkRequest,
  encodeDigests,
  encodeOpenedSnapshot,
  encodeSendReport,
  type SlotDigest,
} from '../../../src/repl/moves/bulk-message.ts';
import { MovePace } from '../../../src/repl/moves/move-pace.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { scriptedPeers } from '../../support/scripted-peers.ts';
import { testEnv } from '../../support/test-jobs.ts';

const X = { high: 1, low: 2 };
const Y = { high: 1, low: 3 };

/** Member 3 leaves, and member 4 is new. */
const REPLACED: Replicas = { current: [1, 2, 3], incoming: [1, 2, 4] };

/** `digests` are those of members 1, 2 and so on. Member 1 is the source. */
function verdictOf(replicas: Replicas, ...digests: (SlotDigest | undefined)[]): string {
  return judgeSlot(replicas, 1, new Map(digests.map((digest, i) => [i + 1, digest])));
}

void test('a slot is verified only by a majority, and not against a replica that leaves', () => {
  assert.equal(verdictOf(REPLACED, X, X, X), 'verified');
  assert.equal(verdictOf(REPLACED, X, X, undefined), 'verified');
  assert.equal(verdictOf(REPLACED, X, Y, X), 'verified', 'member 2 stays, so repair reconciles it');
  assert.equal(verdictOf(REPLACED, X, X, Y), 'different');
  assert.equal(verdictOf(REPLACED, X, X, 'unbuilt'), 'unknown');
  assert.equal(verdictOf(REPLACED, X, Y, undefined), 'different');
  assert.equal(verdictOf(REPLACED, X, 'ineligible', undefined), 'different');
  assert.equal(verdictOf(REPLACED, X, undefined, undefined), 'unknown');
  assert.equal(verdictOf(REPLACED, 'unbuilt', 'unbuilt', 'unbuilt'), 'unknown');
  assert.equal(verdictOf(REPLACED, 'ineligible', X, X), 'ineligible');
  assert.equal(verdictOf({ current: [1], incoming: [2, 3] }, X), 'verified');
});

void test('the verified rows must end up at a majority of the incoming replicas', () => {
  const shrinking = { current: [1, 2, 3, 4, 5], incoming: [4, 5, 6] };
  assert.equal(verdictOf(shrinking, X, X, X, Y, Y), 'different');
  assert.equal(verdictOf(shrinking, X, X, X, X, Y), 'verified');
});

/** Copies slots 1 to 3 to member 4 while member 3 is dead. Members 1 and 2 never agree on slot 2. */
async function copy(options: {
  released?: number;
  failing?: number;
}): Promise<{ left: readonly number[]; asked: string[] }> {
  const loop = new EventLoop();
  const env = testEnv({ clock: loop.clock, timers: loop.life(), log: silentLog });
  const asked: string[] = [];
  const answer = (to: number, request: BulkRequest): Uint8Array | undefined => {
    if (request.kind === 'close') return undefined;
    const digests = request.slots.map((slot) => (slot === 2 && to === 2 ? Y : X));
    if (request.kind === 'digests') return encodeDigests(digests);
    if (request.kind === 'open') return encodeOpenedSnapshot({ id: 9, digests });
    asked.push(`${to} sends ${request.slots.join()}`);
    return to === options.failing ? undefined : encodeSendReport({ nextSlot: SLOT_COUNT, sent: new Map() });
  };
  const bulk = new BulkCopy({
    env,
    view: { topology: undefined, isHealthy: (id) => id !== 3, supports: (id) => id !== 3 && id !== options.released },
    pace: new MovePace(env),
    peers: scriptedPeers((to, { payload }, answered) => answered(answer(to, decodeBulkRequest(payload)))),
    copied: () => undefined,
  });
  const job = { slots: [1, 2, 3], replicas: REPLACED, epoch: 5, fenced: new Set([1, 2]), isCancelled: () => false };
  return { left: await loop.settle(bulk.run(job)), asked };
}

void test('a slot that keeps differing is left to the lists, and another source follows one that fails', async () => {
  assert.deepEqual(await copy({}), { left: [2], asked: ['1 sends 1,3'] });
  assert.deepEqual(await copy({ failing: 1 }), { left: [2], asked: ['1 sends 1,3', '2 sends 1,3'] });
});

void test('nothing is copied in bulk if a replica runs an earlier release', async () => {
  for (const released of [1, 4]) assert.deepEqual(await copy({ released }), { left: [1, 2, 3], asked: [] });
});

void test('a malformed BULK_COPY request is refused', () => {
  const send = encodeBulkRequest({ kind: 'send', id: 2 ** 50, target: 4, bytes: 100, slots: [1, 2, 7] });
  assert.deepEqual(decodeBulkRequest(send), { kind: 'send', id: 2 ** 50, target: 4, bytes: 100, slots: [1, 2, 7] });
  for (const bytes of [[], [9], [...send, 0], [...send.subarray(0, -1)]]) {
    assert.throws(() => decodeBulkRequest(Uint8Array.from(bytes)), DamagedError);
  }
});
