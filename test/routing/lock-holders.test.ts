/** When the lock of a late node may be aborted. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Topology } from '../../src/cluster/topology.ts';
import { STAMPS_PER_MS } from '../../src/keyspace/versions/hlc.ts';
import { actorOf } from '../../src/keyspace/versions/version.ts';
import { LOCK_MS } from '../../src/repl/transactions/lock-lifetime.ts';
import { LockHolders } from '../../src/routing/lock-holders.ts';

const IDENTITY = 'ab'.repeat(20);
const LOCKED_MS = 1_000;
const ID = { stamp: LOCKED_MS * STAMPS_PER_MS, actor: actorOf(IDENTITY) };
const LOCK = { id: ID, slot: 0, lane: 0, deadlineMs: LOCKED_MS + LOCK_MS };

function isGone(cause: 'disk' | 'silence', ageMs: number): boolean {
  const view = {
    topology: { members: [{ id: 2, identity: IDENTITY }] } as unknown as Topology,
    isHealthy: () => true,
    isLate: () => true,
    isOnlyBehind: () => false,
    hasLaggingDisk: () => cause === 'disk',
    probe: () => {},
  };
  return new LockHolders(view, { actor: 1, earlierStamp: 0 }, { wallMs: () => LOCKED_MS + ageMs }).isGone(LOCK);
}

void test('the lock of a silent node is aborted at once', () => {
  assert.equal(isGone('silence', 0), true);
});

void test('a node whose disk lags has 100 ms to commit', () => {
  assert.deepEqual([isGone('disk', 99), isGone('disk', 100)], [false, true]);
});
