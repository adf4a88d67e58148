/**
 * A replica over a store in memory: what it says, what it writes, when it says it, and what becomes of slots that move.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Found, lookup, type Batch } from '../../../src/engine/store.ts';
import { Head, headFlag, readHead } from '../../../src/keyspace/rows/head.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { indexEntry, rowDeadlines } from '../../../src/keyspace/rows/deadline-index.ts';
import { headKey, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { encodeJournal } from '../../../src/repl/replica/journal-state.ts';
import { journalRowOf, markRowOf } from '../../../src/keyspace/rows/row-name.ts';
import { decodeRowState, deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import {
  ask,
  askNow,
  ballot,
  BENCH_MS,
  benchClock,
  benchReplica,
  BenchView,
  memberOf,
  rowOf,
  stringState,
  threeMembers,
} from '../replica-bench.ts';

const ROW = rowOf('key');
const SLOT = slotOfHead(Buffer.from(ROW, 'latin1'));

/** A store whose writes become durable when it is told so. */
class LazyStore extends MemoryStore {
  private durable = 0;
  override write(batch: Batch): number {
    const before = this.durable;
    const sequence = super.write(batch);
    this.durable = before;
    this.durableSequence = before;
    return sequence;
  }
  sync(): void {
    this.durable = this.lastSequence;
    this.durableSequence = this.lastSequence;
    super.write(this.newBatch());
  }
}

function accept(count: number, value: Uint8Array | undefined, row = ROW) {
  return { kind: 'accept', row, ballot: ballot(count), value, next: ballot(count) } as const;
}

void test('a row that was never written is promised, accepted and read', () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  assert.deepEqual(askNow(replica, { kind: 'read', row: ROW, digest: false }), {
    kind: 'held',
    version: ZERO_VERSION,
    value: undefined,
  });
  const prepare = { kind: 'prepare', row: ROW, ballot: ballot(1), have: ZERO_VERSION } as const;
  assert.deepEqual(askNow(replica, prepare), { kind: 'promised', version: ZERO_VERSION, value: undefined });
  assert.deepEqual(askNow(replica, prepare), { kind: 'conflict', max: ballot(1), held: ZERO_VERSION });
  const state = stringState('value', ballot(1));
  assert.deepEqual(askNow(replica, accept(1, state)), { kind: 'accepted' });
  assert.deepEqual(askNow(replica, accept(1, state)), { kind: 'accepted' });
  assert.deepEqual(askNow(replica, accept(0, state)), { kind: 'conflict', max: ballot(1), held: ballot(1) });
  const read = askNow(replica, { kind: 'read', row: ROW, digest: false });
  assert.deepEqual(read, { kind: 'held', version: ballot(1), value: state });
  assert.deepEqual(askNow(replica, { kind: 'read', row: ROW, digest: true }), {
    kind: 'held',
    version: ballot(1),
    value: undefined,
  });
  assert.deepEqual(replica.held(ROW), { version: ballot(1), value: state });
  const again = { kind: 'prepare', row: ROW, ballot: ballot(5), have: ballot(1) } as const;
  assert.deepEqual(askNow(replica, again), { kind: 'promised', version: ballot(1), value: undefined });
});

void test('while its journal is open a change of a row waits, but not one that will be refused in any case', () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  const state = stringState('value', ballot(5));
  askNow(replica, { kind: 'prepare', row: ROW, ballot: ballot(9), have: ZERO_VERSION });
  const journal = {
    isOpen: true,
    isWide: false,
    id: ballot(20),
    chosen: ZERO_VERSION,
    discarded: [],
    past: [],
    last: undefined,
  };
  const opened = encodeJournal(journal, ballot(20));
  assert.deepEqual(askNow(replica, accept(20, opened, journalRowOf(SLOT))), { kind: 'accepted' });
  assert.equal(askNow(replica, accept(5, state)).kind, 'conflict');
  assert.equal(askNow(replica, accept(25, state)).kind, 'conflict', 'a hint does not end a lease');
  let answer: unknown;
  replica.ask({ ...accept(30, state), next: ballot(31) }, 1_000, (told) => {
    answer = told;
  });
  assert.equal(answer, undefined);
});

void test('a row that is settled without ever having been written keeps no state', () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  askNow(replica, accept(1, undefined));
  assert.deepEqual(replica.held(ROW), { version: ballot(1), value: undefined });
  askNow(replica, accept(2, deletedRowState(ballot(2))));
  assert.deepEqual(replica.held(ROW), { version: ballot(2), value: deletedRowState(ballot(2)) });
});

void test('what a single node wrote reads as a state with that version, and the other way round', () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const hlc = benchClock();
  const keyspace = new Keyspace({ store, state, hlc, actor: 77 });
  const view = keyspace.newView();
  const long = 'x'.repeat(5_000);
  for (const value of ['short', long]) {
    view.begin(0, BENCH_MS);
    view.setString(view.row(Buffer.from('key')), Buffer.from(value), BENCH_MS + 50);
    keyspace.commit(view);
    const replica = benchReplica(store, new BenchView(threeMembers()), state, hlc);
    const held = replica.held(ROW);
    const told = decodeRowState(held?.value as Uint8Array);
    assert.equal(Buffer.from(told.value).toString(), value);
    assert.equal(told.expiresAtMs, BENCH_MS + 50);
    assert.deepEqual(told.modified, held?.version);
    assert.equal(held?.version.actor, 77);
  }
  const replica = benchReplica(store, new BenchView(threeMembers()), state, hlc);
  for (const value of ['again', long, 'short']) {
    const held = replica.held(ROW);
    const next = { stamp: hlc.next(), actor: 3 };
    assert.ok((held?.version.stamp ?? 0) < next.stamp);
    const request = {
      kind: 'accept',
      row: ROW,
      ballot: next,
      value: stringState(value, next, BENCH_MS + 90),
      next,
    } as const;
    assert.deepEqual(askNow(replica, request), { kind: 'accepted' });
    view.begin(0, BENCH_MS);
    const row = view.row(Buffer.from('key'));
    assert.equal(Buffer.from(view.string(row)).toString(), value);
    assert.equal(row.expiresAtMs, BENCH_MS + 90);
    assert.equal(keyspace.size(0), 1);
  }
});

void test('heads carry what was born and died, the expiry index follows, and elements go with their heads', () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const replica = benchReplica(store, new BenchView(threeMembers()), state);
  const flagsAfter = (): number => {
    const found = new Found();
    const key = Buffer.from(ROW, 'latin1');
    assert.equal(store.get(key, key.length, found), lookup.FOUND);
    const head = new Head();
    readHead(head, found.bytes, found.start, found.end);
    return head.flags & (headFlag.BORN | headFlag.DIED);
  };
  const isIndexed = (deadlineMs: number): boolean => {
    const key = indexEntry(rowDeadlines, deadlineMs, Buffer.from(ROW, 'latin1'));
    return store.get(key, key.length, new Found()) === lookup.FOUND;
  };
  const before = store.size;
  askNow(replica, accept(1, stringState('a', ballot(1), 5_000)));
  assert.equal(flagsAfter(), headFlag.BORN);
  assert.ok(isIndexed(5_000));
  askNow(replica, accept(2, stringState('b'.repeat(2_000), ballot(2), 6_000)));
  assert.equal(flagsAfter(), 0);
  assert.ok(!isIndexed(5_000) && isIndexed(6_000));
  assert.equal(state.counts.inSlot(0, SLOT), 1);
  assert.equal(store.size - before, 3);
  askNow(replica, accept(3, deletedRowState(ballot(3))));
  assert.equal(flagsAfter(), headFlag.DIED);
  assert.ok(!isIndexed(6_000));
  assert.equal(state.counts.inSlot(0, SLOT), 0);
  assert.equal(store.size - before, 1);
});

void test('rows on disk are fetched, and the request is taken up again with bytes of its own', async () => {
  const store = new MemoryStore();
  const replica = benchReplica(store, new BenchView(threeMembers()));
  askNow(replica, accept(1, stringState('c'.repeat(3_000), ballot(1))));
  store.chill();
  assert.equal(replica.held(ROW), undefined);
  const read = await ask(replica, { kind: 'read', row: ROW, digest: false });
  assert.equal(read.kind === 'held' && read.value?.length, 3_015);
  store.chill();
  assert.equal(replica.held(rowOf('other'))?.value, undefined);
  const value = stringState('new', ballot(2));
  const answer = ask(replica, accept(2, value));
  value.fill(0);
  assert.deepEqual(await answer, { kind: 'accepted' });
  assert.deepEqual(replica.held(ROW)?.value, stringState('new', ballot(2)));
  assert.ok(replica.counts.fetches >= 3);
});

void test('nothing that shows a version leaves before the version is durable', () => {
  const store = new LazyStore();
  const replica = benchReplica(store, new BenchView(threeMembers()));
  store.sync();
  const told: string[] = [];
  const say = (name: string) => (answer: { kind: string }) => told.push(`${name} ${answer.kind}`);
  replica.ask(accept(1, stringState('a', ballot(1))), 1_000, say('accept'));
  replica.ask({ kind: 'read', row: ROW, digest: true }, 1_000, say('read'));
  replica.ask({ kind: 'prepare', row: ROW, ballot: ballot(2), have: ZERO_VERSION }, 1_000, say('prepare'));
  replica.ask({ kind: 'read', row: rowOf('other'), digest: true }, 1_000, say('other'));
  replica.ask({ kind: 'prepare', row: ROW, ballot: ballot(1), have: ZERO_VERSION }, 1_000, say('late'));
  assert.deepEqual(told, ['other held', 'late conflict']);
  assert.equal(replica.waiting, 3);
  store.sync();
  assert.deepEqual(told.slice(2), ['accept accepted', 'read held', 'prepare promised']);
  assert.equal(replica.waiting, 0);
});

void test('what is not to be answered here is refused', async () => {
  const store = new MemoryStore();
  const view = new BenchView(undefined);
  const replica = benchReplica(store, view);
  const read = { kind: 'read', row: ROW, digest: true } as const;
  assert.deepEqual(askNow(replica, read), { kind: 'unable', reason: 'refused' });
  view.set(threeMembers());
  assert.equal(askNow(replica, read, 1).kind, 'held');
  view.change({ kind: 'start-moves', moves: [{ slot: SLOT, to: [2, 3] }] });
  assert.deepEqual(askNow(replica, read, 2), { kind: 'stale', epoch: 3 });
  assert.equal(askNow(replica, read, 3).kind, 'held');
  view.change({ kind: 'finish-moves', slots: [SLOT] });
  assert.deepEqual(askNow(replica, read, 4), { kind: 'unable', reason: 'refused' });
  assert.equal(replica.held(ROW), undefined);
  await replica.close();
});

void test('a full disk refuses what writes, and what would lead to a write', () => {
  const store = new MemoryStore();
  const replica = benchReplica(store, new BenchView(threeMembers()));
  store.refusal = { code: 'disk-full', message: 'the disk is full' };
  const refused = { kind: 'unable', reason: 'refused' };
  assert.deepEqual(askNow(replica, accept(1, stringState('a', ballot(1)))), refused);
  assert.deepEqual(askNow(replica, { kind: 'prepare', row: ROW, ballot: ballot(2), have: ZERO_VERSION }), refused);
  assert.equal(askNow(replica, { kind: 'read', row: ROW, digest: false }).kind, 'held');
});

void test('what is no state is refused before anything is decided', () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  assert.deepEqual(askNow(replica, accept(3, Buffer.from('nonsense'))), { kind: 'unable', reason: 'refused' });
  assert.equal(askNow(replica, { kind: 'prepare', row: ROW, ballot: ballot(1), have: ZERO_VERSION }).kind, 'promised');
});

void test('own versions from before the cluster are below what counts as promised in it', () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const hlc = benchClock();
  const keyspace = new Keyspace({ store, state, hlc, actor: 9 });
  const view = keyspace.newView();
  view.begin(0, BENCH_MS);
  view.setString(view.row(Buffer.from('key')), Buffer.from('v'), 0);
  keyspace.commit(view);
  const replica = benchReplica(store, new BenchView(threeMembers()), state, hlc);
  const held = replica.held(ROW)?.version;
  const low = { stamp: (held?.stamp ?? 0) - 1, actor: 5 };
  const answer = askNow(replica, { kind: 'prepare', row: rowOf('never'), ballot: low, have: ZERO_VERSION });
  assert.equal(answer.kind, 'conflict');
});

void test('a flush from before the cluster keeps new versions above it', () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const hlc = benchClock();
  const keyspace = new Keyspace({ store, state, hlc, actor: 9 });
  const view = keyspace.newView();
  view.begin(0, BENCH_MS);
  view.setString(view.row(Buffer.from('key')), Buffer.from('v'), 0);
  view.setString(view.row(Buffer.from('k2'), 1), Buffer.from('v'), 0);
  keyspace.commit(view);
  view.begin(0, BENCH_MS);
  view.flush(0);
  keyspace.commit(view);
  const mark = state.flushMarks[0] as number;
  const replica = benchReplica(store, new BenchView(threeMembers()), state, hlc);
  assert.deepEqual(replica.held(ROW), { version: ZERO_VERSION, value: undefined });
  const low = { stamp: mark, actor: 1 };
  const answer = askNow(replica, { kind: 'accept', row: ROW, ballot: low, value: undefined, next: low });
  assert.equal(answer.kind, 'conflict');
});

void test('a slot that comes back is emptied before it is spoken for', async () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const view = new BenchView(threeMembers());
  const replica = benchReplica(store, view, state);
  for (let i = 0; i < 200; i++) {
    askNow(replica, accept(10 + i, stringState('v', ballot(10 + i)), rowOf(`{key}${i}`)));
  }
  askNow(replica, accept(500, stringState('v', ballot(500)), rowOf('other')));
  assert.equal(state.counts.inSlot(0, SLOT), 200);
  view.change({ kind: 'start-moves', moves: [{ slot: SLOT, to: [2] }] });
  view.change({ kind: 'finish-moves', slots: [SLOT] });
  view.change({ kind: 'start-moves', moves: [{ slot: SLOT, to: [1] }] });
  const row = rowOf('{key}1');
  assert.deepEqual(askNow(replica, { kind: 'read', row, digest: true }), { kind: 'unable', reason: 'refused' });
  await replica.whenIdle();
  assert.deepEqual(askNow(replica, { kind: 'read', row, digest: true }), {
    kind: 'held',
    version: ZERO_VERSION,
    value: undefined,
  });
  assert.equal(state.counts.inSlot(0, SLOT), 0);
  assert.equal(state.counts.total(0), 1);
  // What it takes now survives a restart in the middle of the move.
  askNow(replica, accept(600, stringState('copied', ballot(600)), row));
  const restarted = benchReplica(store, view, state);
  assert.deepEqual(restarted.held(row)?.version, ballot(600));
});

void test('a node that joins a cluster brings nothing along, not even its tombstones and flush marks', async () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const own = new BenchView(threeMembers());
  const before = benchReplica(store, own, state);
  askNow(before, accept(1, deletedRowState(ballot(1))));
  state.flushMarks[0] = 5;
  await before.close();
  const joined = threeMembers();
  const view = new BenchView({ ...joined, clusterId: 'd'.repeat(32) }, 4);
  view.change({ kind: 'add-member', member: memberOf(4) });
  const replica = benchReplica(store, view, state);
  view.change({ kind: 'start-moves', moves: [{ slot: SLOT, to: [4] }] });
  await replica.whenIdle();
  assert.deepEqual(replica.held(ROW), { version: ZERO_VERSION, value: undefined });
  assert.equal(state.flushMarks[0], 0);
  const key = headKey(0, Buffer.from('key'));
  assert.equal(store.get(key, key.length, new Found()), lookup.ABSENT);
});

void test("a PREPARE waits for this node's own proposal, and is answered when that is decided", () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  const answers: string[] = [];
  replica.proposals.promise(ROW, ballot(1, 1));
  replica.ask({ kind: 'prepare', row: ROW, ballot: ballot(2), have: ZERO_VERSION }, 1_000, ({ kind }) =>
    answers.push(kind),
  );
  assert.equal(answers.length, 0);
  replica.proposals.conclude(SLOT);
  assert.deepEqual(answers, ['promised']);
});

void test("writes wait for their slot's flush marker only until it is stored", () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  const mark = markRowOf(SLOT);
  const answers: string[] = [];
  askNow(replica, { kind: 'prepare', row: mark, ballot: ballot(1), have: ZERO_VERSION });
  replica.ask({ kind: 'prepare', row: ROW, ballot: ballot(2), have: ZERO_VERSION }, 1_000, ({ kind }) =>
    answers.push(kind),
  );
  assert.equal(answers.length, 0);
  assert.equal(askNow(replica, accept(1, deletedRowState(ballot(1)), mark)).kind, 'accepted');
  assert.deepEqual(answers, ['promised']);
});
