/** A replica that lacks a large collection copies it from another one, and takes the next change. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EMPTY } from '../../../src/util/bytes.ts';
import { lookup } from '../../../src/engine/store.ts';
import type { Timers } from '../../../src/env/env.ts';
import { cellKey } from '../../../src/keyspace/cells/element-cells.ts';
import { packCollection } from '../../../src/keyspace/cells/element-pack.ts';
import { ELEMENT } from '../../../src/keyspace/cells/elements.ts';
import { decodeOpened, COPY } from '../../../src/repl/replica/copy-source.ts';
import { DELTAS } from '../../../src/repl/replica/delta-source.ts';
import { Replica } from '../../../src/repl/replica/replica.ts';
import { RowCopies } from '../../../src/repl/replica/row-copies.ts';
import { deltaState } from '../../../src/keyspace/state/row-delta.ts';
import { decodeRowState, encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import { ANY_DATABASE } from '../../../src/repl/replica/slot-list.ts';
import { listRows } from '../../../src/repl/replica/slot-walk.ts';
import { elementsOf } from '../../../src/keyspace/state/row-whole.ts';
import { encodeMarks, EVERY_DATABASE, slotMarkKey } from '../../../src/keyspace/state/slot-marks.ts';
import { markRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { createFilter } from '../../../src/keyspace/rows/row-filter.ts';
import { databaseStart, SYSTEM_DATABASE } from '../../../src/keyspace/rows/row-key.ts';
import { rowFilterState } from '../../../src/keyspace/rows/row-filter-state.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { silent } from '../../support/silent-log.ts';
import { askNow, ballot, BENCH_MS, benchClock, BenchView, realTimers, rowOf, threeMembers } from '../replica-bench.ts';
import { scriptedPeers } from '../../support/scripted-peers.ts';
import { Failed } from '../../../src/cluster/rpc.ts';
import { testEnv } from '../../support/test-jobs.ts';

const ROW = rowOf('key');
const SLOT = slotOfRow(ROW);
/** The first member answers for `from`. The second becomes late when it is asked, and never answers. */
const [PROMPT, LATE] = [9, 8];

/** Waits of a second and more, which end when a test says so. */
const longWaits = new Set<() => void>();

const timers: Timers = {
  ...realTimers,
  after(delayMs, callback) {
    if (delayMs < 1_000) return realTimers.after(delayMs, callback);
    longWaits.add(callback);
    return { cancel: () => void longWaits.delete(callback) };
  },
};

function endLongWaits(): void {
  const ended = [...longWaits];
  longWaits.clear();
  for (const end of ended) end();
}

/** A replica that copies from `from`. */
class Copier {
  readonly store = new MemoryStore();
  readonly state = new KeyspaceState();
  readonly view = new BenchView(threeMembers());
  readonly copies: RowCopies;
  readonly replica: Replica;
  readonly keyspace: Keyspace;
  limit = 0;
  sources = [PROMPT];

  constructor(from?: Copier, startMs = BENCH_MS) {
    const { store, state, view } = this;
    const hlc = benchClock(() => startMs);
    const keyspace = new Keyspace({ store, state, hlc, actor: 1 });
    this.keyspace = keyspace;
    const env = testEnv({ timers, log: silent });
    const peers = scriptedPeers((_to, { method, payload }, answered) => {
      if (method === DELTAS.number) {
        const request = DELTAS.request.decode(payload);
        void from?.replica.deltaSource
          .answer(request)
          .then((told) => answered(told instanceof Failed ? undefined : DELTAS.answer.encode(told, request)));
        return;
      }
      void from?.replica.source
        .answer(COPY.request.decode(payload))
        .then((told) => answered(told instanceof Failed ? undefined : told));
    });
    this.copies = new RowCopies({
      env,
      store,
      memory: keyspace.cells,
      limit: () => this.limit,
      sources: () =>
        from === undefined ? [] : this.sources.map((id) => ({ id, isSpared: false, isLate: false, isOutdated: false })),
      peers: {
        ask: (to, method, request, options) => {
          if (to !== LATE) return peers.ask(to, method, request, options);
          return options?.untilLate === true ? Promise.resolve(undefined) : new Promise(() => {});
        },
      },
      cellsAhead: (row, version) => keyspace.cellsAhead(row, version),
      endCellsAhead: (cells) => keyspace.endCellsAhead(cells),
      hasCellsAhead: () => false,
      settle: () => undefined,
    });
    const { copies } = this;
    const { cells } = keyspace;
    this.replica = new Replica({ env, store, state, hlc, promisedBefore: ZERO_VERSION, view, cells, copies });
  }

  accept(version: Version, value: Uint8Array | undefined, row = ROW): string {
    return askNow(this.replica, { kind: 'accept', row, ballot: version, value, next: version }).kind;
  }

  /** Sets a field by a change against this replica's copy. */
  changed(version: Version, field: string, row = ROW): Uint8Array {
    const state = this.replica.held(row)?.value as Uint8Array;
    const elements = elementsOf(this.store, row, decodeRowState(state));
    elements.set(ELEMENT, Buffer.from(field), Buffer.from('new'));
    const delta = deltaState(state, elements, { type: rowType.HASH, expiresAtMs: 0, modified: version });
    assert.equal(this.accept(version, delta, row), 'accepted');
    return delta;
  }

  /** The cell of a field is gone, as after a repair. */
  lose(field: string): void {
    const head = Buffer.from(ROW, 'latin1');
    const generation = decodeRowState(this.replica.held(ROW)?.value as Uint8Array).cells?.generation as number;
    const batch = this.store.newBatch();
    batch.delete(cellKey(head, head.length, generation, ELEMENT, Buffer.from(field)));
    this.store.write(batch);
  }

  whole(): Uint8Array | undefined {
    const told = askNow(this.replica, { kind: 'read', row: ROW, digest: false });
    assert.ok(told.kind === 'held', JSON.stringify(told));
    return told.value;
  }
}

function collection(modified: Version): Uint8Array {
  const elements = Array.from({ length: 1_200 }, (_, i) => ({
    tag: ELEMENT,
    key: Buffer.from(`field${i + 1_000}`),
    value: Buffer.alloc(20, 'v'),
  }));
  const value = packCollection(elements.length, EMPTY, elements);
  return encodeRowState({ type: rowType.HASH, expiresAtMs: 0, modified, value });
}

async function turns(count = 50): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve));
}

void test('a replica that never had a collection copies it, and takes the next change', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const target = new Copier(source);
  assert.equal(target.accept(ballot(2), source.changed(ballot(2), 'second')), 'need');
  await turns();
  assert.equal(target.copies.counts.rowsCopied, 1);
  assert.equal(target.accept(ballot(3), source.changed(ballot(3), 'third')), 'accepted');
  assert.deepEqual(target.whole(), source.whole());
  assert.equal(source.store.openCursors, 0);
});

void test('a copy does not wait for a source that has become late, if another replica has the collection', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const target = new Copier(source);
  target.sources = [LATE, PROMPT];
  assert.equal(target.accept(ballot(2), source.changed(ballot(2), 'second')), 'need');
  await turns();
  assert.equal(target.copies.counts.rowsCopied, 1);
});

void test('a replica leaves its slot to another coordinator only for a collection above the threshold', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const delta = source.changed(ballot(2), 'second');
  for (const limit of [0, 1 << 20]) {
    const target = new Copier(source);
    target.limit = limit;
    assert.equal(target.accept(ballot(2), delta), 'need');
    assert.deepEqual([target.copies.isBehind(SLOT), target.copies.isFarBehind(SLOT)], [true, limit === 0]);
    await turns();
    assert.equal(target.accept(ballot(2), delta), 'accepted');
    assert.equal(target.copies.isFarBehind(SLOT), false);
  }
});

void test('a copy may be of the very version that a replica is asked to accept again', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const target = new Copier(source);
  const second = source.changed(ballot(2), 'second');
  assert.equal(target.accept(ballot(2), second), 'need');
  await turns();
  assert.equal(target.accept(ballot(2), second), 'accepted');
  assert.deepEqual(target.whole(), source.whole());
  assert.equal(target.copies.isBehind(SLOT), false);
});

void test('a copy goes with its slot: the cells are deleted, and may be back before anybody asks for them', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const target = new Copier(source);
  assert.equal(target.accept(ballot(2), source.changed(ballot(2), 'second')), 'need');
  await turns();
  const { view, replica } = target;
  view.change({ kind: 'start-moves', moves: [{ slot: SLOT, to: [2] }] });
  view.change({ kind: 'finish-moves', slots: [SLOT] });
  view.change({ kind: 'start-moves', moves: [{ slot: SLOT, to: [1] }] });
  await replica.whenIdle();
  assert.equal(target.accept(ballot(3), source.changed(ballot(3), 'third')), 'need');
  await turns();
  assert.equal(target.accept(ballot(4), source.changed(ballot(4), 'fourth')), 'accepted');
  assert.deepEqual(target.whole(), source.whole());
});

/** All databases of slots around the row's, flushed at this version. */
function flushAround(target: Copier, mark: Version): void {
  const value = encodeMarks([{ database: EVERY_DATABASE, mark }]);
  const state = encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: mark, value });
  for (let slot = SLOT - 40; slot <= SLOT + 40; slot++) target.accept(mark, state, markRowOf(slot));
}

void test('flushed slots are not emptied while a newer collection is copied there', async () => {
  const source = new Copier();
  source.accept(ballot(5_000), collection(ballot(5_000)));
  const target = new Copier(source);
  flushAround(target, ballot(4_000));
  assert.equal(target.accept(ballot(5_001), source.changed(ballot(5_001), 'second')), 'need');
  await turns();
  endLongWaits();
  await turns();
  assert.equal(target.accept(ballot(5_002), source.changed(ballot(5_002), 'third')), 'accepted');
  assert.deepEqual(target.whole(), source.whole());
});

void test('compaction drops no cells of a newer collection that was copied before the flush mark came', async () => {
  const source = new Copier();
  source.accept(ballot(5_000), collection(ballot(5_000)));
  const target = new Copier(source);
  await target.state.load(target.store);
  assert.equal(target.accept(ballot(5_001), source.changed(ballot(5_001), 'second')), 'need');
  await turns();
  flushAround(target, ballot(4_000));
  // As if the marks were in tables.
  target.store.chill((key) => Buffer.compare(key, slotMarkKey(SLOT)) === 0);
  const filter = createFilter(rowFilterState(target.state, true));
  const cursor = target.store.cursor({ lower: databaseStart(SLOT, 0), upper: databaseStart(SLOT, SYSTEM_DATABASE) });
  let kept = 0;
  for (; cursor.next() === lookup.FOUND; kept++) assert.equal(filter(cursor.key, cursor.value, false), 'keep');
  cursor.close();
  assert.equal(kept, 1_201);
});

void test('a collection that has lost elements is not copied: others would take the rest for the state of its version', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  source.lose('field1100');
  const target = new Copier(source);
  assert.equal(target.accept(ballot(2), source.changed(ballot(2), 'second')), 'need');
  await turns();
  assert.equal(target.copies.counts.rowsCopied, 0);
  assert.equal(target.accept(ballot(3), source.changed(ballot(3), 'third')), 'need');
});

void test('a replica that has forgotten something keeps what is left of a collection that nobody has whole', async () => {
  const source = new Copier();
  const target = new Copier(source);
  for (const copier of [source, target]) {
    copier.accept(ballot(1), collection(ballot(1)));
    copier.lose('field1100');
  }
  const told = source.replica.held(ROW)?.value;
  assert.equal(await target.replica.recall.restore(ROW, ballot(1), told, true), true);
  assert.deepEqual(target.replica.held(ROW)?.version, ballot(1));
});

void test('a copy that was given up while the disk was slow is not shown', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const { store, replica } = source;
  store.durableSequence = 0;
  const request = { kind: 'open', row: ROW, version: ballot(1), have: ZERO_VERSION } as const;
  const answer = replica.source.answer(request);
  await turns(1);
  endLongWaits();
  store.write(store.newBatch());
  assert.deepEqual(await answer, new Failed('the copy was cancelled'));
  assert.equal(store.openCursors, 0);
});

void test('a replica that has a small collection in its head copies what has become of it in cells elsewhere', async () => {
  const source = new Copier();
  const target = new Copier(source);
  source.accept(ballot(1), collection(ballot(1)));
  const state = source.replica.held(ROW)?.value as Uint8Array;
  const elements = elementsOf(source.store, ROW, decodeRowState(state));
  for (let i = 0; i < 1_175; i++) elements.delete(ELEMENT, Buffer.from(`field${i + 1_000}`));
  source.accept(ballot(2), deltaState(state, elements, { type: rowType.HASH, expiresAtMs: 0, modified: ballot(2) }));
  assert.equal(target.accept(ballot(2), source.whole()), 'accepted');
  source.changed(ballot(3), 'third');
  assert.equal(target.accept(ballot(4), source.changed(ballot(4), 'fourth')), 'need');
  await turns();
  assert.equal(target.accept(ballot(5), source.changed(ballot(5), 'fifth')), 'accepted');
  assert.deepEqual(target.whole(), source.whole());
});

void test('a copy that a former process began is not continued with another one', async () => {
  const version = ballot(300_000);
  const numbers: number[] = [];
  for (const startMs of [BENCH_MS, BENCH_MS + 100]) {
    const source = new Copier(undefined, startMs);
    source.accept(version, collection(version));
    const request = { kind: 'open', row: ROW, version, have: ZERO_VERSION } as const;
    const opened = decodeOpened((await source.replica.source.answer(request)) as Uint8Array);
    assert.ok('copy' in opened);
    numbers.push(opened.copy);
    source.replica.source.close();
  }
  assert.notEqual(numbers[0], numbers[1]);
});

void test('a copy that nobody uses is not listed, not counted, and collected in the end', async () => {
  const source = new Copier();
  source.accept(ballot(1), collection(ballot(1)));
  const target = new Copier(source);
  const { store, state, keyspace, copies } = target;
  const before = store.size;
  assert.equal(target.accept(ballot(2), source.changed(ballot(2), 'second')), 'need');
  await turns();
  const slots = [{ from: SLOT, end: SLOT + 1 }];
  const request = { slots, database: ANY_DATABASE, deleted: true, limit: 10, after: undefined };
  assert.deepEqual(await listRows({ store, state, timers }, request), { rows: [], complete: true });
  assert.equal(state.counts.total(0), 0);
  while (await keyspace.collectGarbage());
  assert.ok(store.size > before + 1_200);
  copies.leave(() => true);
  while (await keyspace.collectGarbage());
  assert.equal(store.size, before);
});

void test('a replica that lacks many collections copies a few at a time, and leaves the slots of all to others', async () => {
  const source = new Copier();
  const target = new Copier(source);
  const rows = Array.from({ length: 10 }, (_, i) => rowOf(`key${i}`));
  for (const row of rows) {
    source.accept(ballot(1), collection(ballot(1)), row);
    assert.equal(target.accept(ballot(2), source.changed(ballot(2), 'second', row), row), 'need');
  }
  for (const row of rows) assert.equal(target.copies.isBehind(slotOfRow(row)), true);
  await turns(500);
  for (const row of rows) {
    assert.equal(target.accept(ballot(3), source.changed(ballot(3), 'third', row), row), 'accepted');
    assert.equal(target.copies.isBehind(slotOfRow(row)), false);
  }
});
