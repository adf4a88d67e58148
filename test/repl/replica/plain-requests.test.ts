/** What is answered from a request's bytes is what the rule and the records of a replica say. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lookup } from '../../../src/engine/store.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { localKey } from '../../../src/keyspace/rows/row-key.ts';
import { encodeAnswer, encodeRequest } from '../../../src/repl/register/replica-codec.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../../../src/repl/register/replica-message.ts';
import type { Replica } from '../../../src/repl/replica/replica.ts';
import { encodeRowState, type RowState } from '../../../src/keyspace/state/row-state.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { Prng } from '../../sim/prng.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { askNow, ballot, BENCH_MS, benchReplica, BenchView, rowOf, threeMembers } from '../replica-bench.ts';

const EPOCH = 1_000;
const STEPS = 2_000;
const ROWS = ['a', 'b', 'a key of some length', 'd'].map((key) => rowOf(key));

type Told = Exclude<ReplicaAnswer<Uint8Array>, { kind: 'unsent' }>;

class Side {
  readonly store = new MemoryStore();
  readonly state = new KeyspaceState();
  readonly replica: Replica = benchReplica(this.store, new BenchView(threeMembers()), this.state);
  plain = 0;

  /** The answer's bytes, by the way of requests from the bus. */
  tell(request: ReplicaRequest<Uint8Array>, mayBePlain: boolean): string {
    const bytes = encodeRequest(request);
    const padded = new Uint8Array(bytes.length + 7).fill(0xee);
    padded.set(bytes, 3);
    const group = { sequence: 0 };
    const plain = mayBePlain ? this.replica.answerPlain(padded, 3, 3 + bytes.length, EPOCH, group) : undefined;
    if (plain === undefined) return hex(encodeAnswer(askNow(this.replica, request, EPOCH) as Told));
    this.plain++;
    return hex(plain);
  }

  records(): string[] {
    const cursor = this.store.cursor({});
    const records: string[] = [];
    while (cursor.next() === lookup.FOUND) records.push(`${hex(cursor.key)} ${hex(cursor.value)}`);
    cursor.close();
    return records;
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

function randomState(random: Prng): Uint8Array | undefined {
  const modified = ballot(random.below(60));
  const state = (parts: Partial<RowState>): Uint8Array =>
    encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified, value: Buffer.from('value'), ...parts });
  switch (random.below(12)) {
    case 0:
      return undefined;
    case 1:
      return state({ type: rowType.DELETED, value: new Uint8Array(0) });
    case 2:
      return state({ expiresAtMs: BENCH_MS + 1_000 });
    case 3:
      return state({ lock: new Uint8Array(24).fill(1) });
    case 4:
      return state({ value: new Uint8Array(2_000).fill(7) });
    default:
      return state({ value: new Uint8Array(random.below(300)).fill(random.below(256)) });
  }
}

function randomRequest(random: Prng, near: number): ReplicaRequest<Uint8Array> {
  // Some rows are new when their request comes.
  const row = random.chance(0.2) ? rowOf(`new ${near >> 3}`) : random.pick(ROWS);
  const at = Math.max(0, near + random.below(12) - 4);
  const own = ballot(at, 1 + random.below(2));
  if (random.below(8) === 0) return { kind: 'prepare', row, ballot: own, have: ballot(at) };
  if (random.below(4) === 0) return { kind: 'read', row, digest: random.below(3) > 0 };
  return {
    kind: 'accept',
    row,
    ballot: own,
    value: randomState(random),
    ...(random.chance(0.3)
      ? { next: own, builtOn: ballot(Math.max(0, at - random.below(8))) }
      : { next: ballot(at + random.below(3), own.actor) }),
  };
}

for (const seed of [1, 2, 3, 4, 5]) {
  void test(`plain requests are answered, and leave the same records, as all others: seed ${seed}`, () => {
    const random = new Prng(seed);
    const one = new Side();
    const other = new Side();
    for (let step = 0; step < STEPS; step++) {
      const request = randomRequest(random, step);
      assert.equal(one.tell(request, true), other.tell(request, false), `step ${step}: ${request.kind}`);
      // After a write that is not the replica's, nothing is remembered.
      if (random.below(20) === 0) {
        for (const { store } of [one, other]) {
          const batch = store.newBatch();
          batch.put(localKey('other'), Uint8Array.of(1));
          store.write(batch);
        }
      }
      if (random.below(200) === 0) {
        const slot = slotOfRow(random.pick(ROWS));
        for (const { state } of [one, other]) state.slotMarks.raise(slot, [{ database: 0, mark: ballot(step) }]);
      }
    }
    assert.deepEqual(one.records(), other.records());
    assert.equal(one.state.counts.total(0), other.state.counts.total(0));
    for (const row of ROWS) {
      const slot = slotOfRow(row);
      assert.equal(one.state.counts.inSlot(0, slot), other.state.counts.inSlot(0, slot));
    }
    assert.ok(one.plain > STEPS / 10, `${one.plain} requests were plain`);
  });
}

void test('the write of a claimed row leaves the same records as an ACCEPT', () => {
  const random = new Prng(1);
  const [one, other] = [new Side(), new Side()];
  for (let step = 0; step < STEPS; step++) {
    const request = randomRequest(random, step);
    if (request.kind !== 'accept' || request.value === undefined) {
      assert.equal(one.tell(request, false), other.tell(request, false));
      continue;
    }
    const { row, ballot: own, value } = request;
    const group = { sequence: 0 };
    const { writeCount } = other.store;
    other.tell({ kind: 'accept', row, ballot: own, value, next: own }, false);
    const isWritten = other.store.writeCount > writeCount;
    assert.equal(one.replica.acceptClaimed(row, own, value, group), isWritten, `step ${step}`);
    assert.equal(group.sequence, isWritten ? one.store.lastSequence : 0);
  }
  assert.deepEqual(one.records(), other.records());
  assert.equal(one.state.counts.total(0), other.state.counts.total(0));
});

void test('the first string of a row is plain', () => {
  const side = new Side();
  const value = encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: ballot(1), value: Buffer.from('v') });
  // The first request about a slot finds out whether it has a journal.
  side.tell({ kind: 'read', row: rowOf('first'), digest: true }, false);
  side.tell({ kind: 'accept', row: rowOf('first'), ballot: ballot(1), value, next: ballot(1) }, true);
  assert.deepEqual([side.plain, side.state.counts.total(0)], [1, 1]);
});
