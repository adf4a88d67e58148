/**
 * Who is asked by a replica that has forgotten something, the bytes of the questions, what is brought after a repair;
 * the rest: sim/node/forgetting.
 */

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { EMPTY } from '../../../src/util/bytes.ts';
import { lookup } from '../../../src/engine/store.ts';
import { packCollection } from '../../../src/keyspace/cells/element-pack.ts';
import { ELEMENT, keyPastPrefix } from '../../../src/keyspace/cells/elements.ts';
import { ELEMENT_HEADER, rowType } from '../../../src/keyspace/rows/head.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { answerMove } from '../../../src/repl/replica/move-message.ts';
import { decodeRecall, encodeRecall } from '../../../src/repl/replica/recall-message.ts';
import { isEnough, SlotRecovery } from '../../../src/repl/recovery/slot-recovery.ts';
import { Replica } from '../../../src/repl/replica/replica.ts';
import { markRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import { encodeMarks, slotMarkKey } from '../../../src/keyspace/state/slot-marks.ts';
import { type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { Prng } from '../../sim/prng.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { TestCluster, type TestNode } from '../replica-cluster.ts';
import {
  ask,
  askNow,
  ballot,
  benchClock,
  BenchView,
  memberOf,
  realTimers,
  rowOf,
  stringState,
  threeMembers,
} from '../replica-bench.ts';
import { silent } from '../../support/silent-log.ts';
import { testEnv } from '../../support/test-jobs.ts';
import type { Topology } from '../../../src/cluster/topology.ts';

void test('each quorum that the replica was part of must have somebody who answers', () => {
  const told = (answers: Readonly<Record<number, boolean>>) => (id: number) => answers[id];
  assert.ok(isEnough([1], 1, told({})));
  assert.ok(!isEnough([1, 2, 3], 1, told({ 2: true })));
  assert.ok(isEnough([1, 2, 3], 1, told({ 2: true, 3: true })));
  assert.ok(isEnough([1, 2, 3], 1, told({ 2: false, 3: false })), 'nobody else is left to be asked');
  assert.ok(!isEnough([1, 2, 3, 4, 5], 1, told({ 2: true, 3: true })));
  assert.ok(isEnough([1, 2, 3, 4, 5], 1, told({ 2: true, 3: true, 4: true })));
  assert.ok(
    !isEnough([1, 2, 3, 4, 5], 1, told({ 2: true, 3: true, 4: false })),
    'who is suspect itself does not count',
  );
  assert.ok(isEnough([1, 2, 3, 4, 5], 1, told({ 2: true, 3: true, 4: false, 5: false })));
});

void test('the bytes of RECALL', () => {
  const slots = [{ from: 3, end: 9 }];
  const raise = { kind: 'raise', floors: false, version: { stamp: 77, actor: 5 }, slots } as const;
  assert.deepEqual(decodeRecall(encodeRecall(raise)), raise);
  const read = { kind: 'read', row: rowOf('key') } as const;
  assert.deepEqual(decodeRecall(encodeRecall(read)), read);
  const request = Uint8Array.of(1, 2, 3);
  assert.deepEqual(decodeRecall(encodeRecall({ kind: 'list', request })), { kind: 'list', request });
  for (const bytes of [[], [4], [1, 0]]) {
    assert.throws(() => decodeRecall(Uint8Array.from(bytes)), { name: 'DamagedError' });
  }
});

void test('a suspect replica votes on nothing, moves nothing, takes what others hold, and then votes again', async () => {
  const store = new MemoryStore();
  const view = new BenchView(threeMembers());
  const env = testEnv({ timers: realTimers, log: silent });
  const parts = { env, store, state: new KeyspaceState(), hlc: benchClock(), view, mayHaveLostWrites: true };
  const replica = new Replica({ ...parts, promisedBefore: { stamp: ballot(50).stamp, actor: 9 } });
  const row = rowOf('key');
  const amnesia = { kind: 'unable', reason: 'amnesia' } as const;
  assert.equal(replica.recall.recoveringSlots, 16_384);
  assert.deepEqual(askNow(replica, { kind: 'read', row, digest: false }), amnesia);
  assert.deepEqual(askNow(replica, { kind: 'prepare', row, ballot: ballot(99), have: ZERO_VERSION }), amnesia);
  const late = {
    kind: 'accept',
    row,
    ballot: ballot(99),
    value: stringState('late', ballot(99)),
    next: ballot(99),
  } as const;
  assert.deepEqual(askNow(replica, late), amnesia);
  assert.equal(replica.held(row), undefined);
  const fence = { kind: 'fence', slots: [{ from: 0, end: 16_384 }] } as const;
  assert.deepEqual([...(await answerMove(fence, 1, 9, replica))], [0]);
  // Below what it promised, as what others took from coordinators of before.
  const state = stringState('value', ballot(7));
  assert.ok(await replica.recall.restore(row, ballot(7), state));
  assert.ok(await replica.recall.restore(row, ballot(3), stringState('older', ballot(3))));
  assert.deepEqual((await replica.recall.held(row))?.version, ballot(7));
  replica.recall.markRecovered(Array.from({ length: 16_384 }, (_, slot) => slot));
  assert.equal(replica.recall.recoveringSlots, 0);
  const held = askNow(replica, { kind: 'read', row, digest: false });
  assert.ok(held.kind === 'held');
  assert.deepEqual(held.version, ballot(7));
  assert.equal(Buffer.compare(held.value ?? new Uint8Array(), state), 0);
  const conflict = askNow(replica, { kind: 'prepare', row, ballot: ballot(40), have: ZERO_VERSION });
  assert.equal(conflict.kind, 'conflict', 'it promised that no more');
  assert.notDeepEqual([...(await answerMove(fence, 1, 9, replica))], [0]);
});

function collection(count: number, modified: Version): Uint8Array {
  const elements = Array.from({ length: count }, (_, i) => ({
    tag: ELEMENT,
    key: Buffer.from(`field${i + 1_000}`),
    value: Buffer.alloc(20, 'v'),
  }));
  const value = packCollection(count, EMPTY, elements);
  return encodeRowState({ type: rowType.HASH, expiresAtMs: 0, modified, value });
}

/** A node that owns all slots with two others, started anew on its store after a repair that has lost records. */
class Repaired {
  readonly cluster: TestCluster;
  readonly replica: Replica;
  readonly recovery: SlotRecovery;
  private isOver = false;

  constructor(cluster: TestCluster) {
    this.cluster = cluster;
    const { env, store, view, hlc } = cluster.node(1);
    const promisedBefore = { stamp: ballot(50).stamp, actor: 9 };
    const parts = { env, store, state: new KeyspaceState(), hlc, view, promisedBefore };
    this.replica = new Replica({ ...parts, mayHaveLostWrites: true });
    this.recovery = new SlotRecovery({
      env,
      view,
      replica: this.replica,
      promisedBefore,
      hasLostRecords: true,
      peers: cluster.node(1).peers,
    });
    void this.recovery.run().then(() => (this.isOver = true));
  }

  async run(): Promise<void> {
    await this.cluster.run(20_000, () => this.isOver);
    assert.ok(this.isOver && this.replica.recall.recoveringSlots === 0);
  }
}

function newCluster(): TestCluster {
  const topology = threeMembers();
  const replicas = { current: [1, 2, 3], incoming: [] };
  const slots = topology.slots.map(({ since }) => ({ replicas, since }));
  return new TestCluster({ members: 3, topology: { ...topology, slots }, random: new Prng(1) });
}

/** Changes a record of a row at a node as a lossy repair may: value undefined: it is gone. */
function damage({ store }: TestNode, row: string, suffix: RegExp, value: Uint8Array | undefined): void {
  const head = Buffer.from(row, 'latin1');
  const cursor = store.cursor({ lower: Buffer.concat([head, Buffer.of(0)]), upper: keyPastPrefix(head) as Uint8Array });
  const batch = store.newBatch();
  for (let step = cursor.next(); step === lookup.FOUND; step = cursor.next()) {
    const key = Buffer.from(cursor.key);
    if (!suffix.test(key.subarray(head.length).toString('latin1'))) continue;
    if (value === undefined) batch.delete(key);
    else batch.put(key, Buffer.concat([cursor.value.subarray(0, ELEMENT_HEADER), value]));
  }
  cursor.close();
  assert.ok(batch.count > 0);
  store.write(batch);
}

void test('after a repair what stands apart from its head is brought anew: it may be gone, or older, and nothing tells', async () => {
  const cluster = newCluster();
  const [first, second] = [cluster.node(1), cluster.node(2)];
  const [gone, older, string] = [rowOf('gone'), rowOf('older'), rowOf('string')];
  const long = stringState('v'.repeat(5_000), ballot(1));
  for (const { replica } of cluster.nodes) {
    const accept = (row: string, value: Uint8Array): void =>
      assert.equal(
        askNow(replica, { kind: 'accept', row, ballot: ballot(1), value, next: ballot(1) }).kind,
        'accepted',
      );
    for (const row of [gone, older]) accept(row, collection(100, ballot(1)));
    accept(string, long);
  }
  damage(first, gone, /field101\d$/, undefined);
  // The second one has lost some too: it cannot tell, the third one can.
  damage(second, gone, /field1000$/, undefined);
  damage(first, older, /field1001$/, Buffer.alloc(20, 'o'));
  damage(first, string, /^.$/s, Buffer.alloc(5_000, 'o'));
  const repaired = new Repaired(cluster);
  const { replica } = repaired;
  assert.equal(replica.held(gone), undefined, 'it runs no handler on its own copy');
  const byReference = askNow(replica, { kind: 'read', row: gone, digest: false, byReference: true });
  assert.deepEqual(byReference, { kind: 'unable', reason: 'amnesia' });
  await repaired.run();
  for (const row of [gone, older, string]) {
    const told = askNow(replica, { kind: 'read', row, digest: false });
    assert.ok(told.kind === 'held');
    assert.deepEqual(told.version, ballot(1));
    assert.deepEqual(told.value, row === string ? long : collection(100, ballot(1)));
  }
  cluster.close();
});

void test('after a repair a version that no other replica has is forgotten if a part of it is gone, and kept if not', async () => {
  const cluster = newCluster();
  const [damaged, whole] = [rowOf('damaged'), rowOf('whole')];
  const acceptBoth = ({ replica }: TestNode, version: Version): void => {
    const request = { kind: 'accept', ballot: version, value: collection(100, version), next: version } as const;
    for (const row of [damaged, whole]) assert.equal(askNow(replica, { ...request, row }).kind, 'accepted');
  };
  for (const node of cluster.nodes) acceptBoth(node, ballot(1));
  acceptBoth(cluster.node(1), ballot(2));
  damage(cluster.node(1), damaged, /field1000$/, undefined);
  const repaired = new Repaired(cluster);
  await repaired.run();
  for (const row of [damaged, whole]) {
    const version = ballot(row === damaged ? 1 : 2);
    const told = askNow(repaired.replica, { kind: 'read', row, digest: false });
    assert.ok(told.kind === 'held');
    assert.deepEqual([told.version, told.value], [version, collection(100, version)]);
  }
  cluster.close();
});

void test('a row that nobody has whole any more does not keep the others from being got back', async () => {
  const cluster = newCluster();
  const row = rowOf('key');
  for (const node of cluster.nodes) {
    const request = { kind: 'accept', row, ballot: ballot(1), next: ballot(1) } as const;
    askNow(node.replica, { ...request, value: collection(100, ballot(1)) });
    damage(node, row, /field1000$/, undefined);
  }
  await new Repaired(cluster).run();
  cluster.close();
});

void test('after a repair a flush mark is set anew where its row is there and what was derived from it is not', async () => {
  const cluster = newCluster();
  const row = rowOf('key');
  const mark = markRowOf(slotOfRow(row));
  for (const { replica } of cluster.nodes) {
    const key = {
      kind: 'accept',
      row,
      ballot: ballot(1),
      value: stringState('v', ballot(1)),
      next: ballot(1),
    } as const;
    assert.equal(askNow(replica, key).kind, 'accepted');
    const value = encodeRowState({
      type: rowType.STRING,
      expiresAtMs: 0,
      modified: ballot(2),
      value: encodeMarks([{ database: 0, mark: ballot(2) }]),
    });
    assert.equal(
      (await ask(replica, { kind: 'accept', row: mark, ballot: ballot(2), value, next: ballot(2) })).kind,
      'accepted',
    );
  }
  const { store } = cluster.node(1);
  const batch = store.newBatch();
  batch.delete(slotMarkKey(slotOfRow(row)));
  store.write(batch);
  const repaired = new Repaired(cluster);
  await repaired.run();
  const told = askNow(repaired.replica, { kind: 'read', row, digest: true });
  assert.deepEqual(told, { kind: 'held', version: ballot(2), value: undefined });
  cluster.close();
});

void test('a slot that begins to move during a recovery is also recovered from its incoming replicas', async () => {
  const topology = newCluster().node(1).view.topology as Topology;
  const cluster = new TestCluster({ members: 4, topology, random: new Prng(1) });
  const { peers } = cluster.node(1);
  const ask = mock.method(peers, 'ask');
  const repaired = new Repaired(cluster);
  const epoch = topology.epoch + 1;
  const slots = topology.slots.with(16_383, { replicas: { current: [1, 2, 3], incoming: [1, 2, 4] }, since: epoch });
  await cluster.run(1_000, () => repaired.replica.recall.recoveringSlots < 14_000);
  for (const { view } of cluster.nodes)
    view.set({ ...topology, epoch, slots, members: [...topology.members, { ...memberOf(4), id: 4 }] });
  await repaired.run();
  assert.ok(ask.mock.calls.some(({ arguments: [to] }) => to === 4));
});
