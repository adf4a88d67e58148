/** The parts of the links that need no node: the floor, the roster, the history and the seals. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DamagedError } from '../../src/util/byte-cursor.ts';
import { type CentreRecord, decodeRecord, encodeRecord, newRecord } from '../../src/links/centre-record.ts';
import { afterGreetings, afterRound, fenceFor, type NodeReport } from '../../src/links/floor-core.ts';
import { hasLost, lastBeat, withBeat } from '../../src/links/history.ts';
import type { Greeting } from '../../src/links/messages.ts';
import { forget, linkedPolicies, meet, objection } from '../../src/links/roster.ts';
import { SessionKey } from '../../src/links/session-key.ts';
import { textOf, utf8 } from '../../src/util/bytes.ts';

function linked(...ids: number[]): CentreRecord[] {
  const lone = ids.map((id) => newRecord(id, `c${id}`));
  return lone.map((record) => lone.reduce((sum, other) => meet(sum, other), record));
}

/** Every centre leads a round at this time, and then hears the others. `trouble` changes the first centre's report. */
function rounds(records: CentreRecord[], now: number, trouble: Partial<NodeReport> = {}): CentreRecord[] {
  let all = records;
  for (let round = 0; round < 10; round++) {
    all = all.map((base, i) => {
      const calm = { stamp: now, oldestLock: Infinity, oldestUnsent: new Map(), compared: base.progress.generation };
      const reports = [calm, { ...calm, ...(i === 0 ? trouble : {}) }];
      return afterRound(base, { base, fence: fenceFor(base, now), reports });
    });
    const heard = new Map(all.map((record) => [record.id, record]));
    all = all.map((record) => afterGreetings(record, heard));
  }
  return all;
}

function floors(records: readonly CentreRecord[]): number[] {
  return records.map(({ progress }) => progress.garbage);
}

function greetingOf(record: CentreRecord): Greeting {
  return { record, policies: '', hasSwapped: false, isFollowing: false, nodes: [], addresses: [], local: '' };
}

void test('one node holds the floor of all centres with an unsent change, a lock or an unfinished comparison', () => {
  const centres = rounds(linked(1, 2, 3), 100);
  assert.deepEqual(floors(centres), [100, 100, 100]);
  assert.deepEqual(floors(rounds(centres, 200, { oldestUnsent: new Map([[2, 150]]) })), [149, 149, 149]);
  assert.deepEqual(floors(rounds(centres, 200, { oldestLock: 120 })), [119, 119, 119]);
  assert.deepEqual(floors(rounds(linked(1, 2), 200, { compared: 0 })), [0, 0]);
});

void test('an absent centre holds the floor until all others have forgotten it', () => {
  const [a, b] = rounds(linked(1, 2, 3), 100) as [CentreRecord, CentreRecord];
  assert.deepEqual(floors(rounds([a, b], 200)), [100, 100]);
  const without = forget(a, 3);
  assert.deepEqual(floors(rounds([without, b], 200)), [100, 100]);
  assert.deepEqual(floors(rounds([without, meet(b, without)], 200)), [200, 200]);
});

void test('a joining centre gives up its own floor, and adopts that of the others', () => {
  const group = rounds(linked(1, 2), 100);
  const [lone] = rounds([newRecord(3, 'c3')], 500) as [CentreRecord];
  const joiner = meet(lone, meet(group[0] as CentreRecord, lone));
  assert.deepEqual([lone.progress.floor, joiner.progress.floor], [500, 0]);
  const after = rounds([joiner, ...group.map((record) => meet(record, joiner))], 600, { compared: 0 });
  assert.deepEqual(
    after.map(({ progress }) => progress.agreed),
    [100, 100, 100],
  );
});

void test('a new peer is ready only when the transactions from before the link have ended', () => {
  const isReady = (oldestLock: number): boolean | undefined =>
    rounds(linked(1, 2), 100, { oldestLock })[0]?.peers[0]?.isReady;
  assert.deepEqual([isReady(100), isReady(101)], [false, true]);
});

void test('two groups of centres cannot be joined, and nobody brings a forgotten centre back', () => {
  const [[a, b], [c]] = [linked(1, 2), linked(3, 4)] as [[CentreRecord, CentreRecord], [CentreRecord]];
  assert.match(objection(greetingOf(a), greetingOf(c)) ?? '', /both centres are already linked/);
  const friendOfB = meet(newRecord(5, 'c5'), b);
  assert.equal(objection(greetingOf(a), greetingOf(friendOfB)), undefined);
  assert.match(objection(greetingOf(forget(a, 2)), greetingOf(friendOfB)) ?? '', /the other has forgotten/);
});

void test('policies count if they link keys, or take keys out of a linked prefix', () => {
  const text = linkedPolicies([
    { prefix: 'cart:local:', level: 'one' },
    { prefix: 'other:', level: 'one' },
    { prefix: 'cart:', conflict: 'crdt', ttlMs: 5 },
  ]);
  assert.equal(text, '"cart:" crdt, "cart:local:" register');
});

void test('a restored record lacks the beats after its backup, however long it runs', () => {
  const backup = withBeat(withBeat(newRecord(1, ''), 7), 7);
  const told = lastBeat(withBeat(backup, 7));
  let [restarted, restored] = [withBeat(backup, 7), backup];
  for (let run = 10; run < 30; run++) [restarted, restored] = [withBeat(restarted, run), withBeat(restored, run)];
  assert.deepEqual([hasLost(restarted, told), hasLost(restored, told)], [false, true]);
  for (let run = 30; run < 300; run++) restarted = withBeat(restarted, run);
  assert.equal(hasLost(restarted, told), false);
  assert.deepEqual(decodeRecord(encodeRecord(restarted)), restarted);
});

void test('a seal breaks if the message is changed, replayed or reflected, or the secret differs', () => {
  const keyOf = (isCaller: boolean, secret = 'secret'): SessionKey =>
    new SessionKey({ secret, callerNonce: utf8('one'), calledNonce: utf8('two'), isCaller });
  const sealed = keyOf(true).seal(utf8('message'));
  const called = keyOf(false);
  assert.equal(textOf(called.open(sealed)), 'message');
  for (const key of [called, keyOf(true), keyOf(false, 'other')]) assert.throws(() => key.open(sealed), DamagedError);
  assert.throws(() => keyOf(false).open(sealed.with(sealed.length - 1, 0)), DamagedError);
  assert.throws(() => keyOf(false).open(sealed.subarray(0, 5)), DamagedError);
});
