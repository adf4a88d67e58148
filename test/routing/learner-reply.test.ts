import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { DamagedError } from '../../src/util/byte-cursor.ts';
import { OK } from '../../src/commands/reply.ts';
import {
  IS_CHOSEN,
  decodeLearnerReply,
  decodeQuestion,
  encodeLearnerReply,
  encodeQuestion,
  isLearnerReply,
  NotChosen,
  UNCERTAIN,
} from '../../src/repl/coordinator/learner-reply.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { journalRowOf, slotOfRow } from '../../src/keyspace/rows/row-name.ts';
import { copyOf } from '../../src/util/bytes.ts';
import { ZERO_VERSION } from '../../src/keyspace/versions/version.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

const ONE_WAY_MS = 0.5;

/** Three replicas of `key` among four nodes: who coordinates it, who owns it too, and who does not; with its row. */
async function scene() {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3 });
  await cluster.run(1, 'SET', 'key', '0');
  const row = [1, 2, 3, 4].flatMap((id) => [...cluster.node(id).replica.rows.keys()])[0] as string;
  const slot = slotOfRow(row);
  const { forwarder, view } = cluster.node(1);
  const coordinator = forwarder.coordinatorOf(slot);
  const [replica, third] = view.replicas(slot).current.filter((id) => id !== coordinator) as [number, number];
  const stranger = [1, 2, 3, 4].find((id) => !view.replicas(slot).current.includes(id)) as number;
  // Its ballot is kept by now.
  await cluster.run(coordinator, 'SET', 'key', '1');
  for (const node of cluster.nodes) node.forwarder.counts.forwardsForetold = 0;
  return { cluster, row, coordinator, replica, third, stranger };
}

async function timed(cluster: FakeCluster, run: () => Promise<unknown>): Promise<number> {
  const before = cluster.loop.nowUs;
  assert.equal(await run(), OK);
  return (cluster.loop.nowUs - before) / 1000;
}

void test('a forwarded change takes one round trip at a replica, two at another node', async () => {
  const { cluster, replica, stranger } = await scene();
  assert.equal(await timed(cluster, () => cluster.run(replica, 'SET', 'key', '2')), 2 * ONE_WAY_MS);
  assert.equal(await timed(cluster, () => cluster.run(stranger, 'SET', 'key', '3')), 4 * ONE_WAY_MS);
  assert.equal(cluster.node(replica).forwarder.counts.forwardsForetold, 1);
  assert.equal(cluster.node(replica).forwarder.counts.forwardsAsked, 0);
  assert.equal(cluster.node(stranger).forwarder.counts.forwardsForetold, 0);
});

void test('a transaction over rows of several coordinators takes three round trips and a half at most, not five', async () => {
  const cluster = new FakeCluster();
  const keys = Array.from({ length: 8 }, (_, i) => `key${i}`);
  const set = (): Promise<unknown> => cluster.run(1, 'MSET', ...keys.flatMap((key) => [key, 'value']));
  for (let i = 0; i < 3; i++) await set();
  assert.ok((await timed(cluster, set)) <= 7 * ONE_WAY_MS);
});

void test('a replica whose own copy refuses the change asks what became of it, and wants no learner replies for a while', async () => {
  const { cluster, row, replica, third } = await scene();
  const ahead = { stamp: cluster.node(replica).hlc.next() + 1_000, actor: 9 };
  cluster.node(replica).replica.answer({ kind: 'prepare', row, ballot: ahead, have: ZERO_VERSION });
  assert.equal(await cluster.run(replica, 'SET', 'key', '2'), OK);
  const { forwarder } = cluster.node(replica);
  assert.equal(forwarder.counts.forwardsAsked, 1);
  assert.equal(forwarder.learnerFor(slotOfRow(row)), 0);
  assert.notEqual(cluster.node(third).forwarder.learnerFor(slotOfRow(row)), 0);
  assert.equal(await cluster.run(replica, 'SET', 'key', '3'), OK);
  assert.equal(forwarder.counts.forwardsForetold, 1);
  await cluster.loop.advance(1_100);
  assert.equal(forwarder.learnerFor(slotOfRow(row)), replica);
});

void test('without its coordinator nobody can tell what became of a change that the own copy has refused', async () => {
  const { cluster, row, coordinator, replica } = await scene();
  const ahead = { stamp: cluster.node(replica).hlc.next() + 1_000, actor: 9 };
  cluster.node(replica).replica.answer({ kind: 'prepare', row, ballot: ahead, have: ZERO_VERSION });
  const reply = cluster.node(replica).reply(['SET', 'key', '2']);
  await cluster.loop.advance(2 * ONE_WAY_MS);
  cluster.unreachable.add(coordinator);
  const { message } = (await cluster.loop.settle(reply)) as { message: string };
  assert.match(message, /^UNCERTAIN /);
});

void test('without a quorum nothing is borne out: a change that one replica has is not acknowledged', async () => {
  const { cluster, replica, third } = await scene();
  cluster.unhealthy.add(third);
  cluster.unreachable.add(third);
  // Its disk is full.
  cluster.node(replica).replica.answer = () => ({ kind: 'unable', reason: 'refused' });
  const { message } = (await cluster.run(replica, 'SET', 'key', '2')) as { message: string };
  assert.match(message, /^UNCERTAIN /);
  assert.equal(cluster.node(replica).forwarder.counts.forwardsAsked, 1);
});

void test('what a learner is told and asks comes back as it was; anything else is damage', () => {
  const version = fc.record({ stamp: fc.maxSafeNat(), actor: fc.nat(0xffff_ffff) }, { noNullPrototype: true });
  const home = fc.option(fc.nat(SLOT_COUNT - 1), { nil: undefined });
  const row = '\u0001\u0002\u0000key';
  fc.assert(
    fc.property(version, fc.uint8Array({ minLength: 1, maxLength: 40 }), home, (given, answer, slot) => {
      const told = encodeLearnerReply(given, answer, slot);
      assert.ok(isLearnerReply(told));
      const notice = decodeLearnerReply(told, row);
      assert.deepEqual([notice?.row, notice?.version], [slot === undefined ? row : journalRowOf(slot), given]);
      assert.deepEqual(copyOf(told.subarray(notice?.start)), answer);
      assert.equal(decodeLearnerReply(told.subarray(0, notice?.start), row), undefined);
      assert.deepEqual(decodeQuestion(encodeQuestion(row, given)), { row, version: given });
    }),
  );
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 30 }), (bytes) => {
      try {
        decodeQuestion(bytes);
      } catch (thrown) {
        assert.ok(thrown instanceof DamagedError, String(thrown));
      }
    }),
  );
});

void test('of what was told otherwise the oldest is forgotten first, and is uncertain then', () => {
  const otherwise = new NotChosen(0, 2);
  for (const stamp of [10, 20, 30]) otherwise.add(stamp);
  assert.equal(otherwise.answerOf(30), UNCERTAIN);
  assert.equal(otherwise.answerOf(25), IS_CHOSEN);
  assert.equal(otherwise.answerOf(10), UNCERTAIN);
  assert.equal(otherwise.answerOf(5), UNCERTAIN);
});

void test('what an earlier process of the node has told learners is uncertain', () => {
  const otherwise = new NotChosen(100);
  assert.equal(otherwise.answerOf(100), UNCERTAIN);
  assert.equal(otherwise.answerOf(101), IS_CHOSEN);
});
