/** The pure parts of eviction. test/sim/node/eviction.test.ts runs whole nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { headKey } from '../../../src/keyspace/rows/row-key.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { Evictable, scope, type Scope } from '../../../src/features/eviction/evictable.ts';
import { hashOfHead, hashOfKey, KeyUses } from '../../../src/features/eviction/key-uses.ts';
import { LEASE_MS, MemberStatuses } from '../../../src/features/eviction/member-statuses.ts';
import { Pressure, room } from '../../../src/features/eviction/pressure.ts';
import { type Candidate, VictimChoice } from '../../../src/features/eviction/victims.ts';
import { Prng } from '../../sim/prng.ts';

function hashOf(text: string, database = 0): number {
  return hashOfKey(database, Buffer.from(text), 0, text.length);
}

void test('a key has a frequency like that of Redis, which falls when it is not used', () => {
  const uses = new KeyUses(2 ** 20, { isLfu: true, logFactor: 10, decayMinutes: 1 }, new Prng(1));
  const of = (key: string, nowMs = 0): number => uses.frequency(hashOf(key), nowMs, nowMs);
  const use = (key: string, times: number): void => {
    for (let i = 0; i < times; i++) uses.use(hashOf(key), 0);
  };
  use('a', 1);
  assert.equal(of('a'), 5);
  use('a', 1);
  assert.equal(of('a'), 6);
  assert.equal(uses.frequency(hashOf('a', 3), 0, 0), 5, 'another database');
  use('warm', 100);
  use('hot', 100_000);
  // These are more keys than the table holds.
  for (let i = 0; i < 200_000; i++) use(`cold:${i}`, 1);
  const [warm, hot] = [of('warm'), of('hot')];
  // With the defaults of Redis a hundred uses come to some 10, and a hundred thousand to some 140.
  assert.ok(warm >= 7 && warm <= 14, `warm ${warm}`);
  assert.ok(hot >= 120 && hot <= 170, `hot ${hot}`);
  assert.equal(of('cold:17'), 5);
  assert.deepEqual([of('hot', 180_000), of('cold:17', 180_000)], [hot - 3, 2]);
  uses.forget(hashOf('hot'));
  assert.equal(of('hot'), 5);
});

void test('a full table keeps the recent uses, and other keys count as idle since they were written', () => {
  const uses = new KeyUses(9_000, { isLfu: false, logFactor: 10, decayMinutes: 1 }, new Prng(1));
  for (let i = 0; i < 10_000; i++) uses.use(hashOf(`key:${i}`), 10 * i);
  assert.equal(uses.idleMs(hashOf('key:9900'), 500_000, 100_000), 1_000);
  assert.equal(uses.idleMs(hashOf('key:1'), 500_000, 100_000), 500_000);
});

void test('a key has the same hash in a request and in its row', () => {
  for (const key of ['', 'plain', 'zero\0byte', '\0']) {
    const head = headKey(2, Buffer.from(key));
    assert.equal(hashOfHead(Buffer.concat([Buffer.of(0), head, Buffer.of(0)]), 1, 1 + head.length), hashOf(key, 2));
  }
});

void test('locked keys, and keys whose writes are merged, are never evictable', () => {
  const rule = new Evictable(
    scope.ALL,
    [
      { prefix: 'cart:', conflict: 'siblings' },
      { prefix: 'likes:', conflict: 'crdt' },
    ],
    false,
  );
  const allows = (key: string, lock?: Uint8Array): boolean =>
    rule.allows(headKey(0, Buffer.from(key)), { type: rowType.STRING, expiresAtMs: 0, lock });
  assert.ok(!rule.allows(headKey(0, Buffer.from('page')), { type: rowType.LINKED_STRING, expiresAtMs: 0 }));
  assert.deepEqual(
    [allows('page'), allows('page', Uint8Array.of(1)), allows('cart:1'), allows('likes:1')],
    [true, false, false, false],
  );
});

void test('a sample of hot neighbours yields no victim', () => {
  const sample = (lowest: number): Candidate[] =>
    Array.from({ length: 10 }, (_, i) => ({ row: '', modified: ZERO_VERSION, bytes: 1, hash: 1, rank: lowest + i }));
  const choice = new VictimChoice();
  const chosen = (lowest: number): number[] => choice.choose(sample(lowest), 5).map(({ rank }) => rank);
  assert.deepEqual([chosen(100), chosen(100), chosen(0)], [[108, 109], [108, 109], []]);
});

void test('writes go on while a lowered limit is reached, and fail if eviction frees nothing', () => {
  const pressure = new Pressure();
  const step = (nowMs: number, storedBytes: number, freedBytes: number): void =>
    pressure.step({ nowMs, storedBytes, freedBytes, hasVictims: true, patienceMs: 1_000 });
  pressure.setLimit(1_000, 5_000);
  step(0, 5_000, 0);
  assert.deepEqual([pressure.roomAt(5_000), pressure.roomAt(5_020)], [room.FREE, room.WAIT]);
  step(10, 4_980, 40);
  assert.deepEqual([pressure.roomAt(4_990), pressure.roomAt(5_000)], [room.FREE, room.WAIT]);
  step(20, 5_000, 0);
  step(9_000, 5_000, 0);
  assert.equal(pressure.roomAt(5_000), room.WAIT, 'the process was frozen');
  step(9_500, 5_000, 0);
  assert.deepEqual([pressure.roomAt(1_000), pressure.roomAt(1_001)], [room.FREE, room.FULL]);
  step(9_510, 900, 4_100);
  assert.deepEqual([pressure.roomAt(1_001), pressure.totalExceededMs(10_000)], [room.WAIT, 9_510]);
});

void test('a lease needs answers from a majority that knows no newer topology', () => {
  const statuses = new MemberStatuses();
  const others = ['b', 'c', 'd', 'e'];
  const status = { scope: scope.ALL, room: room.FREE, epoch: 7, evictingEpoch: 7, heardScope: scope.ALL };
  const leaseEnd = (epoch: number): number => statuses.verdict(others, epoch, 300).leaseEndsAtMs;
  statuses.note('e', status, 0);
  statuses.note('b', status, 110, 100);
  statuses.note('c', status, 120);
  assert.equal(leaseEnd(7), -Infinity, 'a request may have been delayed for any time');
  statuses.note('d', { ...status, epoch: 8 }, 210, 200);
  assert.deepEqual([leaseEnd(7), leaseEnd(8)], [-Infinity, 100 + LEASE_MS]);
});

void test('a member that is down counts with its last scope, and nothing is evicted while that is unknown', () => {
  const status = { scope: scope.ALL, room: room.FREE, epoch: 7, evictingEpoch: 7, heardScope: scope.ALL };
  const verdictOf = (statuses: MemberStatuses, heardScope: Scope): unknown[] => {
    statuses.note('up', { ...status, heardScope }, 110, 100);
    const verdict = statuses.verdict(['up', 'down'], 7, 120);
    return [verdict.scope, verdict.leaseEndsAtMs > 120];
  };
  assert.deepEqual(verdictOf(new MemberStatuses(), scope.ALL), [scope.ALL, false]);
  assert.deepEqual(verdictOf(new MemberStatuses([['down', scope.ALL]]), scope.ALL), [scope.ALL, true]);
  assert.deepEqual(verdictOf(new MemberStatuses([['down', scope.VOLATILE]]), scope.ALL), [scope.VOLATILE, true]);
  assert.deepEqual(verdictOf(new MemberStatuses([['down', scope.ALL]]), scope.NONE), [scope.NONE, true], 'hearsay');
});
