/** Linked keys keep acknowledged writes across the end of a key, and across changes of their policy. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PART_ELEMENTS } from '../../../src/links/crdt/parts.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { must } from '../../../src/util/assert.ts';
import type { Word } from '../../support/command-runner.ts';
import { advance, exchange, makeCentres, rowOf, settle, type TestCentre, twoCentres } from './centres.ts';

const members = (count: number): string[] => Array.from({ length: count }, (_, i) => `m${i}`);

/** Lets the set `k` expire in all centres, and raises their floors above its deadline. */
async function expireSet(centres: readonly TestCentre[]): Promise<void> {
  const first = must(centres[0], 'a centre');
  await first.together(['sadd', 'k', 'old'], ['pexpire', 'k', 100]);
  await exchange(centres);
  advance(centres, 200);
  for (const centre of centres) {
    await centre.keyspace.sweepExpired(centre.nowMs);
    centre.setFloor((centre.nowMs - 1) * STAMPS_PER_MS);
  }
}

/** What a centre may do while it has only some changes of a key that has expired there. */
const MEANWHILE: Readonly<Record<string, (centre: TestCentre) => Promise<unknown>>> = {
  'the sweeper runs': (centre) => centre.tidy(),
  'a client writes': (centre) => centre.run('sadd', 'k', 'm0'),
};

for (const [what, meanwhile] of Object.entries(MEANWHILE)) {
  void test(`an expired set that is refilled keeps all members if ${what} between two parts`, async () => {
    const centres = twoCentres();
    const [here, there] = centres;
    await expireSet(centres);
    await here.run('sadd', 'k', ...members(PART_ELEMENTS + 10));
    const { payload, receipt } = must(await here.read('k', there), 'a part');
    await there.rows.merge(rowOf('k'), payload, { from: here.id, agreed: here.nowMs * STAMPS_PER_MS });
    await here.rows.clear(rowOf('k'), there.id, receipt);
    await meanwhile(there);
    await settle(centres);
    for (const centre of centres) assert.equal(await centre.run('scard', 'k'), PART_ELEMENTS + 10);
  });

  void test(`a member that overtakes the refill of its set stays if ${what}`, async () => {
    const centres = makeCentres(3);
    const [refiller, follower, late] = centres as [TestCentre, TestCentre, TestCentre];
    await expireSet(centres);
    await refiller.run('sadd', 'k', 'm0');
    await refiller.sendTo(follower);
    await follower.run('sadd', 'k', 'm1');
    await follower.sendTo(late);
    await meanwhile(late);
    await settle(centres);
    for (const centre of centres) assert.deepEqual(await centre.content('k'), { set: ['m0', 'm1'] });
  });
}

void test('the sweeper leaves an expired key alone until the floor has passed all its stamps', async () => {
  const centres = twoCentres();
  const [here, there] = centres;
  await here.together(['sadd', 'k', 'a'], ['pexpire', 'k', 100]);
  const deadline = (here.nowMs + 100) * STAMPS_PER_MS;
  await exchange(centres);
  // A centre of release 9acbb08 sends entries without their deadline. A slow clock has the same effect on the stamps.
  here.nowMs += 50;
  await here.run('sadd', 'k', 'b');
  const { payload } = must(await here.read('k', there), 'a part');
  Buffer.from(payload.buffer, payload.byteOffset).writeBigUInt64BE(BigInt(deadline + 10), 1);
  await there.rows.merge(rowOf('k'), payload, { from: here.id, agreed: 0 });
  there.nowMs += 200;
  for (const [floor, isKept] of [
    [deadline + 9, true],
    [deadline + 10, false],
  ] as const) {
    there.setFloor(floor);
    await there.tidy();
    assert.equal((await there.header('k'))?.digest !== 0, isKept);
  }
});

const COUNTERS: readonly { add(amount: number): Word[]; readonly read: Word[] }[] = [
  { add: (amount) => ['incrby', 'k', amount], read: ['get', 'k'] },
  { add: (amount) => ['hincrby', 'k', 'n', amount], read: ['hget', 'k', 'n'] },
  { add: (amount) => ['zincrby', 'k', amount, 'n'], read: ['zscore', 'k', 'n'] },
];

/** The amounts that three centres add before the policy is removed, and what is added afterwards, in this order. */
const RELINKINGS = [
  { before: [400, 600, 0], unlinked: [0, 1, 2], added: [[0, 1]], total: 1_001 },
  { before: [0, 600, 400], unlinked: [0], added: [[0, 1]], total: 1_001 },
  {
    before: [400, 500, 100],
    unlinked: [0],
    added: [
      [0, 1],
      [1, 5],
    ],
    total: 1_005,
  },
  {
    before: [400, 500, 100],
    unlinked: [0, 1],
    added: [
      [1, 5],
      [0, 1],
    ],
    total: 1_001,
  },
] as const;

void test('when a policy is set again, the later value of a counter wins, and no addition counts twice', async () => {
  for (const counter of COUNTERS) {
    for (const { before, unlinked, added, total } of RELINKINGS) {
      const centres = makeCentres(3);
      const at = (index: number): TestCentre => must(centres[index], 'a centre');
      for (const [i, amount] of before.entries()) if (amount > 0) await at(i).run(...counter.add(amount));
      await settle(centres);
      for (const i of unlinked) at(i).unlink();
      for (const [i, amount] of added) {
        advance(centres, 10);
        await at(i).run(...counter.add(amount));
      }
      for (const centre of centres) centre.link();
      for (const from of centres) for (const to of centres) if (from !== to) await from.rows.mark(rowOf('k'), to.id);
      await settle(centres);
      for (const centre of centres) assert.equal(Number(await centre.run(...counter.read)), total, String(before));
    }
  }
});

void test('no addition counts twice if a converted counter meets its own additions, and then another converted one', async () => {
  for (const counter of COUNTERS) {
    const centres = makeCentres(3);
    const [linked, later, earlier] = centres as [TestCentre, TestCentre, TestCentre];
    await linked.run(...counter.add(100));
    await settle(centres);
    for (const [centre, amount] of [
      [earlier, 1],
      [later, 10],
    ] as const) {
      advance(centres, 10);
      centre.unlink();
      await centre.run(...counter.add(amount));
      centre.link();
    }
    for (const from of centres) for (const to of centres) if (from !== to) await from.rows.mark(rowOf('k'), to.id);
    for (const from of [linked, earlier]) {
      const { payload } = must(await from.read('k', later), 'a part');
      await later.rows.merge(rowOf('k'), payload, { from: from.id, agreed: from.nowMs * STAMPS_PER_MS });
    }
    await settle(centres);
    for (const centre of centres) assert.equal(Number(await centre.run(...counter.read)), 110);
  }
});

void test('additions to a key that is older than its policy count, also before the key has arrived', async () => {
  const centres = twoCentres();
  const [here, there] = centres;
  here.unlink();
  await here.run('set', 'k', 10);
  here.link();
  advance(centres, 10);
  await there.run('incr', 'k');
  await settle(centres);
  for (const centre of centres) assert.equal(await centre.run('get', 'k'), '11');
});

void test('a large collection that is older than its policy is unsent until the peer has all of it', async () => {
  const [here, there] = twoCentres();
  here.unlink();
  await here.together(['sadd', 'k', ...members(2 * PART_ELEMENTS + 300)], ['expire', 'k', 100]);
  here.link();
  await here.rows.mark(rowOf('k'), there.id);
  await here.sendTo(there);
  assert.deepEqual(await here.unsent(), []);
  assert.deepEqual([await there.run('scard', 'k'), await there.run('ttl', 'k')], [2 * PART_ELEMENTS + 300, 100]);
});
