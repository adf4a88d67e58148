/** What becomes of the replicas' copies of a row when a cluster is restored from a backup. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EMPTY } from '../../src/util/bytes.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { lookup } from '../../src/engine/store.ts';
import { packCollection, PackedElements, readCollectionHead } from '../../src/keyspace/cells/element-pack.ts';
import { ELEMENT } from '../../src/keyspace/cells/elements.ts';
import { HINT_PREFIX } from '../../src/repl/handoff/hints.ts';
import { UndeliveredWrites } from '../../src/repl/handoff/undelivered.ts';
import { HeldRows } from '../../src/repl/replica/held-rows.ts';
import { ReplicaRows } from '../../src/repl/replica/replica-rows.ts';
import { deltaState } from '../../src/keyspace/state/row-delta.ts';
import { decodeRowState, deletedRowState, encodeRowState, isLockedState } from '../../src/keyspace/state/row-state.ts';
import { elementsOf, wholeState } from '../../src/keyspace/state/row-whole.ts';
import { encodeMarkRecord, EVERY_DATABASE, slotMarkKey } from '../../src/keyspace/state/slot-marks.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../src/keyspace/rows/row-name.ts';
import { PromiseTable } from '../../src/repl/register/promise-table.ts';
import { type Version, ZERO_VERSION } from '../../src/keyspace/versions/version.ts';
import { rowType } from '../../src/keyspace/rows/head.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { headKey, slotOfHead } from '../../src/keyspace/rows/row-key.ts';
import { applyRowOp, type Decision, type RowOp } from '../../src/repl/transactions/row-op.ts';
import { transactionRecordRow, type RowLock } from '../../src/keyspace/state/row-lock.ts';
import { mergeRows } from '../../src/tools/backup/merge-rows.ts';
import { entriesWithin, pendingEntriesIn } from '../../src/tools/backup/pending-entries.ts';
import { encodeEntry, encodeJournal } from '../../src/repl/replica/journal-state.ts';
import { RestoredRows } from '../../src/tools/backup/restored-rows.ts';
import { RowSource } from '../../src/tools/backup/row-source.ts';
import { ByteWriter } from '../../src/util/byte-cursor.ts';
import { CellsAhead } from '../../src/keyspace/cells/cells-ahead.ts';
import { uploadedState } from '../../src/keyspace/state/row-upload.ts';
import { putElement, putPart } from '../../src/repl/replica/upload-message.ts';
import { Uploads } from '../../src/repl/replica/uploads.ts';
import { LockEnding } from '../../src/tools/backup/settle-locks.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { testEnv } from '../support/test-jobs.ts';

const timers = {
  after: (ms: number, callback: () => void) => {
    const timer = setTimeout(callback, ms);
    return { cancel: () => clearTimeout(timer) };
  },
  every: () => assert.fail('nothing is periodic'),
  atTickEnd: (callback: () => void) => void setImmediate(callback),
};

function rowOf(key: string): RowName {
  return Buffer.from(headKey(0, Buffer.from(key))).toString('latin1');
}

function at(stamp: number): Version {
  return { stamp, actor: 7 };
}

function text(value: string, stamp: number): Uint8Array {
  return encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: at(stamp), value: Buffer.from(value) });
}

function hash(size: number, stamp: number): Uint8Array {
  const elements = Array.from({ length: size }, (_, i) => ({
    tag: ELEMENT,
    key: Buffer.from(`field${i + 1_000}`),
    value: Buffer.from(`value${i}`),
  }));
  const value = packCollection(size, EMPTY, elements);
  return encodeRowState({ type: rowType.HASH, expiresAtMs: 0, modified: at(stamp), value });
}

/** The rows of one replica. */
class Copy {
  readonly store = new MemoryStore();
  readonly state = new KeyspaceState();
  readonly rows: ReplicaRows;
  private generation = 0;

  /** `first`: its generations begin here, since each node numbers its own. */
  constructor(first = 1) {
    const { store, state } = this;
    this.generation = first;
    const remembered = new HeldRows(store, new PromiseTable({ promisedBefore: ZERO_VERSION }).rows);
    this.rows = new ReplicaRows({ store, state, remembered, newGeneration: () => this.generation++ });
  }

  put(row: RowName, stamp: number, state: Uint8Array | undefined): void {
    this.read(row);
    this.rows.apply(at(stamp), state === undefined ? undefined : decodeRowState(state));
  }

  /** The state, with a large collection as an empty delta. */
  read(row: RowName): Uint8Array | undefined {
    assert.notEqual(this.rows.lookUpWhole(row), lookup.MISS);
    assert.ok(this.rows.readHere());
    return this.rows.stateRead;
  }

  whole(row: RowName): Uint8Array | undefined {
    assert.notEqual(this.rows.lookUpWhole(row), lookup.MISS);
    assert.ok(this.rows.readState());
    return this.rows.stateRead;
  }

  op(row: RowName, stamp: number, op: RowOp): void {
    const whole = (state: Uint8Array): Uint8Array => wholeState(this.store, row, state);
    const { state } = applyRowOp(op, this.read(row), at(stamp), 0, whole);
    this.put(row, stamp, state);
  }

  valueOf(row: RowName): string | undefined {
    const state = this.whole(row);
    return state === undefined ? undefined : Buffer.from(decodeRowState(state).value).toString();
  }

  /** Marks everything in the row's slot up to this stamp as flushed. */
  flush(row: RowName, stamp: number): void {
    const batch = this.store.newBatch();
    const marks = [{ database: EVERY_DATABASE, mark: at(stamp) }];
    batch.put(slotMarkKey(slotOfHead(Buffer.from(row, 'latin1'))), encodeMarkRecord(marks, []));
    this.store.write(batch);
  }
}

async function restored(
  copies: readonly Copy[],
  owns = (_copy: number, _slot: number) => true,
  databases?: Uint8Array,
): Promise<Copy> {
  const target = new Copy(1_000_000);
  for (const { store } of copies) store.chill();
  const sources = await Promise.all(copies.map(({ store }, i) => RowSource.open(store, (slot) => owns(i, slot))));
  const rows = new RestoredRows(target.store, target.state, timers, () => databases);
  const slots: number[] = [];
  const locked = await mergeRows(sources, rows, (slot) => slots.push(slot));
  assert.deepEqual(
    slots,
    [...new Set(slots)].sort((a, b) => a - b),
  );
  const locks = new LockEnding({
    sources,
    store: target.store,
    state: target.state,
    stamp: 1_000_000,
    rest: () => rows.rest(),
  });
  for (const row of locked) await locks.end(row);
  for (const source of sources) source.close();
  for (const { store } of copies) assert.equal(store.openCursors, 0);
  return target;
}

const A = rowOf('a{1}');
const B = rowOf('b{1}');
const C = rowOf('c{1}');

void test('the newest version of each row counts, whichever owner has it; deleted and flushed rows are gone', async () => {
  const copies = [new Copy(), new Copy(100), new Copy(200)];
  const [first, second, third] = copies as [Copy, Copy, Copy];
  for (const copy of copies) for (const row of [A, B, C]) copy.put(row, 10, text('old', 10));
  second.put(A, 20, text('new', 20));
  third.put(B, 20, deletedRowState(at(20)));
  const target = await restored(copies);
  assert.equal(target.valueOf(A), 'new');
  assert.equal(target.read(B), undefined);
  assert.equal(target.valueOf(C), 'old');
  assert.equal(target.state.counts.total(0), 2);
  first.flush(A, 15);
  const flushed = await restored(copies);
  assert.equal(flushed.valueOf(A), 'new');
  assert.equal(flushed.read(C), undefined, 'one owner knows of the flush');
  assert.equal(flushed.state.counts.total(0), 1);
});

void test('what a node has left of slots that are no longer its own does not count', async () => {
  const copies = [new Copy(), new Copy(100)];
  const [former, replica] = copies as [Copy, Copy];
  former.put(A, 10, text('left behind', 10));
  replica.put(B, 10, text('there', 10));
  const target = await restored(copies, (copy, slot) => copy === 1 && slot < SLOT_COUNT);
  assert.equal(target.read(A), undefined);
  assert.equal(target.valueOf(B), 'there');
});

void test('long strings and large collections come whole, from the owner with the newest version', async () => {
  const copies = [new Copy(), new Copy(100)];
  const long = 'x'.repeat(5_000);
  for (const copy of copies) {
    copy.put(A, 10, text(long, 10));
    copy.put(B, 10, hash(900, 10));
  }
  copies[1]?.put(B, 20, hash(1_100, 20));
  const target = await restored(copies);
  assert.equal(target.valueOf(A), long);
  assert.deepEqual(target.whole(B), hash(1_100, 20));
});

void test('what SWAPDB has moved is where clients saw it', async () => {
  const copy = new Copy();
  const long = 'x'.repeat(5_000);
  copy.put(A, 10, text(long, 10));
  copy.put(B, 10, hash(900, 10));
  const databases = Uint8Array.from({ length: 256 }, (_, i) => (i < 2 ? 1 - i : i));
  const target = await restored([copy], undefined, databases);
  const moved = (row: RowName): RowName => `${row.slice(0, 2)}\u0001${row.slice(3)}`;
  assert.equal(target.read(A), undefined);
  assert.equal(target.valueOf(moved(A)), long);
  assert.deepEqual(target.whole(moved(B)), hash(900, 10));
  assert.deepEqual([target.state.counts.total(0), target.state.counts.total(1)], [0, 2]);
});

/** Locks the rows at every replica and decides; the last replica has applied what it did to B. */
async function endedAs(decision: (copy: Copy) => Decision | undefined): Promise<Copy> {
  const copies = [new Copy(), new Copy(100)];
  const [first, last] = copies as [Copy, Copy];
  const lock: RowLock = { id: at(50), slot: slotOfHead(Buffer.from(A, 'latin1')), lane: 3, deadlineMs: 1 };
  for (const copy of copies) {
    copy.put(A, 10, text('a', 10));
    copy.put(B, 10, hash(900, 10));
    for (const row of [A, B, C]) copy.op(row, 60, { kind: 'lock', lock, marks: [], waits: false });
    assert.ok(isLockedState(copy.read(C)), 'a row that is not there can be locked');
  }
  const decided = decision(first);
  if (decided !== undefined) {
    for (const copy of copies) copy.op(transactionRecordRow(lock), 70, { kind: 'decide', lock, decision: decided });
    const write = decided.kind === 'committed' ? { state: decided.writes.get(A) } : undefined;
    last.op(A, 80, { kind: 'apply', lock, write });
  }
  const target = await restored(copies);
  for (const row of [A, B, C]) assert.ok(!isLockedState(target.read(row)));
  assert.equal(target.read(transactionRecordRow(lock)), undefined, 'lanes belong to the former cluster');
  return target;
}

void test('a committed transaction is there as a whole, though only one row was written', async () => {
  const target = await endedAs((copy) => {
    const before = copy.read(B) as Uint8Array;
    const elements = elementsOf(copy.store, B, decodeRowState(before));
    elements.set(ELEMENT, Buffer.from('field1500'), Buffer.from('changed'));
    const changed = deltaState(before, elements, { type: rowType.HASH, expiresAtMs: 0, modified: ZERO_VERSION });
    const writes = new Map([
      [A, text('A', 0)],
      [B, changed],
      [C, text('C', 0)],
    ]);
    return { kind: 'committed', writes };
  });
  assert.equal(target.valueOf(A), 'A');
  assert.equal(target.valueOf(C), 'C');
  const value = target.valueOf(B) ?? '';
  assert.match(value, /field1500.*changed.*field1501.*value501/s);
  assert.equal(target.state.counts.total(0), 3);
});

void test('a value that a committed transaction has uploaded is there, though only one replica has the upload', async () => {
  const copies = [new Copy(), new Copy(100)];
  const lock: RowLock = { id: at(50), slot: slotOfHead(Buffer.from(A, 'latin1')), lane: 3, deadlineMs: 1 };
  const { value } = decodeRowState(hash(900, 10));
  const { count, end } = readCollectionHead(value);
  const front = { type: rowType.HASH, expiresAtMs: 0, modified: ZERO_VERSION, value: value.subarray(0, end) };
  const state = uploadedState(encodeRowState(front), lock.id, value.length - end);
  const { store } = copies[1] as Copy;
  const uploads = new Uploads({
    env: testEnv({ timers: { ...timers, every: () => ({ cancel: () => {} }) } }),
    store,
    keyspace: {
      cellsAhead: ({ head }) => new CellsAhead({ store, head, generation: 500, actor: 7 }),
      endCellsAhead: () => {},
      spareCells: () => {},
    },
    votesOn: () => true,
    isUnlocked: () => Promise.resolve(false),
  });
  for (const last of [undefined, state]) {
    const part = new ByteWriter();
    putPart(part, { row: B, id: lock.id, lockedAt: at(60) }, last === undefined ? 0 : 1, last);
    if (last === undefined) for (const element of new PackedElements(value, end).all()) putElement(part, element);
    assert.equal(await uploads.answer(part.finish(), 1), EMPTY);
  }
  for (const copy of copies) {
    copy.put(B, 10, hash(count / 2, 10));
    copy.op(B, 60, { kind: 'lock', lock, marks: [], waits: false });
    const decision = { kind: 'committed', writes: new Map([[B, state]]) } as const;
    copy.op(transactionRecordRow(lock), 70, { kind: 'decide', lock, decision });
  }
  const whole = (await restored(copies)).whole(B) as Uint8Array;
  assert.equal(decodeRowState(whole).lock, undefined);
  assert.deepEqual(decodeRowState(whole).value, value);
  await assert.rejects(restored(copies.slice(0, 1)), /is missing from the backup/);
});

void test('nothing is there of a transaction that was aborted or not decided', async () => {
  for (const decision of [{ kind: 'aborted' } as const, undefined]) {
    const target = await endedAs(() => decision);
    assert.equal(target.valueOf(A), 'a');
    assert.deepEqual(target.whole(B), hash(900, 10));
    assert.equal(target.read(C), undefined);
    assert.equal(target.state.counts.total(0), 2);
  }
});

void test('the hint of an eventual write is merged, unless the row has a later write or has been flushed', async () => {
  const [holder, target] = [new Copy(), new Copy()];
  const [absent, later, flushed] = [A, B, C];
  const older = rowOf('d{1}');
  const stateAt = (stamp: number, value: string): Uint8Array =>
    encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: at(stamp), value: Buffer.from(value) });
  // A repair has given the older value a newer version, which does not make it a later write.
  target.put(older, 90, stateAt(10, 'older'));
  target.put(later, 60, stateAt(60, 'later'));
  const batch = holder.store.newBatch();
  for (const row of [absent, older, later, flushed]) {
    const key = Buffer.concat([HINT_PREFIX, Uint8Array.of(0, 0, 0, 2), Buffer.from(row, 'latin1')]);
    const hasStateAndIsLoose = 3;
    batch.put(key, Buffer.concat([Buffer.alloc(12), Uint8Array.of(hasStateAndIsLoose), stateAt(50, 'hinted')]));
  }
  holder.store.write(batch);
  const writes = new UndeliveredWrites();
  await writes.read(holder.store);
  const merging = {
    rows: target.rows,
    nowMs: 0,
    newVersion: () => at(100),
    isFlushed: (row: RowName) => row === flushed,
  };
  for (const row of writes.rows) assert.ok(await writes.merge(row, merging));
  assert.deepEqual(
    [absent, older, later, flushed].map((row) => target.valueOf(row)),
    ['hinted', 'hinted', 'later', undefined],
  );
});

void test('a chosen entry counts although the replica with the newest journal has missed it', async () => {
  const row = rowOf('leased');
  const slots = { from: slotOfRow(row), end: slotOfRow(row) + 1 };
  const accepted = (stamp: number, chosen: number): Copy => {
    const copy = new Copy();
    const last = encodeEntry({ version: at(stamp), was: [], writes: new Map([[row, text('value', stamp)]]) });
    const journal = { isOpen: true, isWide: false, id: at(1), chosen: at(chosen), discarded: [], past: [], last };
    copy.put(journalRowOf(slots.from), stamp, encodeJournal(journal, at(stamp)));
    return copy;
  };
  const applied = async (...copies: Copy[]): Promise<number[]> => {
    const sources = await Promise.all(copies.map(({ store }) => RowSource.open(store, () => true)));
    const entries = entriesWithin(await pendingEntriesIn(sources, slots), slots);
    return entries.filter(({ writes }) => writes.has(row)).map(({ version }) => version.stamp);
  };
  const newest = accepted(30, 20);
  assert.deepEqual(await applied(accepted(20, 10), newest), [20, 30]);
  assert.deepEqual(await applied(accepted(20, 10), accepted(30, 10)), [30]);
  newest.flush(row, 25);
  assert.deepEqual(await applied(accepted(20, 10), newest), [30]);
});
