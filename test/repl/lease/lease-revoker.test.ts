/** A node closes a journal whose register it finds open, though the other replicas refuse what it proposes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { LeaseRevoker, type RevokerDeps } from '../../../src/repl/lease/lease-revoker.ts';
import { decodeJournal, encodeEntry, encodeJournal } from '../../../src/repl/replica/journal-state.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';

const ID = { stamp: 5, actor: 1 };
const LEASE = { isWide: true, id: ID, chosen: ZERO_VERSION, discarded: [], past: [] };

function idleDeps(healthy: readonly number[]): Omit<RevokerDeps, 'change'> {
  return {
    view: {
      self: 1,
      replicas: () => ({ current: [1, 2, 3], incoming: [] }),
      isLate: () => false,
      isHealthy: (id) => id === 1 || healthy.includes(id),
    },
    abstaining: new Set(),
    nowMs: () => 0,
    isOwn: () => false,
    isHeld: () => false,
    isReplaced: () => false,
    revoking: () => {},
    revoked: () => {},
  };
}

/**
 * For each step whether it went without this node's promise. Its own state is open, and refused; that of the others is
 * closed.
 */
async function steps(healthy: readonly number[], replacedAfter = Number.POSITIVE_INFINITY): Promise<boolean[]> {
  const abstaining = new Set<number>();
  const made: boolean[] = [];
  const last = encodeEntry({ version: ID, was: [], writes: new Map() });
  new LeaseRevoker({
    ...idleDeps(healthy),
    abstaining,
    isReplaced: () => made.length >= replacedAfter,
    change: (home, change) => {
      const isOpen = !abstaining.has(home);
      const version = { stamp: 10 + made.push(!isOpen), actor: 1 };
      change(encodeJournal({ ...LEASE, isOpen, last: isOpen ? last : undefined }, ID), version);
      return Promise.resolve(isOpen ? { kind: 'uncertain' } : { kind: 'done', reply: undefined, version });
    },
  }).revoke(0, ID);
  await turn();
  assert.equal(abstaining.size, 0);
  return made;
}

void test('after some steps in vain it asks a majority without itself', async () => {
  assert.deepEqual(await steps([2, 3]), [false, false, false, true]);
});

void test('it gives up once its own replica has accepted the journal of a new lease', async () => {
  assert.deepEqual(await steps([2, 3], 1), [false]);
});

void test('not while that is out of reach', async () => {
  assert.deepEqual(new Set(await steps([2])), new Set([false]));
});

void test('a node that reaches no majority does not begin', async () => {
  assert.deepEqual(await steps([]), []);
});

void test('it makes no further write once its closing of the journal is chosen', async () => {
  const last = encodeEntry({ version: ID, was: [], writes: new Map() });
  let state: Uint8Array | undefined = encodeJournal({ ...LEASE, isOpen: true, last }, ID);
  const wasOpen: (boolean | undefined)[] = [];
  new LeaseRevoker({
    ...idleDeps([2, 3]),
    change: (_home, change) => {
      const version = { stamp: 10 + wasOpen.length, actor: 1 };
      state = change(state, version);
      wasOpen.push(decodeJournal(state)?.isOpen);
      return Promise.resolve({ kind: 'done', reply: undefined, version });
    },
  }).revoke(0, ID);
  await turn();
  assert.deepEqual(wasOpen, [true, false]);
});

void test('it yields to a holder that is prompt again, unless that was prompt all along or an entry is proposed', async () => {
  const last = encodeEntry({ version: ID, was: [], writes: new Map() });
  const yields = async (wasHeld: boolean, proposes: boolean): Promise<boolean[]> => {
    const answers: boolean[] = [];
    let isHeld = wasHeld;
    new LeaseRevoker({
      ...idleDeps([2]),
      isHeld: () => isHeld,
      change: (_home, change, _failed, mayYield) => {
        isHeld = true;
        if (proposes) change(encodeJournal({ ...LEASE, isOpen: true, last }, ID), { stamp: 10, actor: 1 });
        answers.push(mayYield());
        return Promise.resolve({ kind: 'no-quorum' });
      },
    }).revoke(0, ID);
    await turn();
    return answers.slice(0, 2);
  };
  assert.deepEqual(await yields(false, false), [true]);
  assert.deepEqual(await yields(true, false), [false, false]);
  assert.deepEqual(await yields(false, true), [false, false]);
});
