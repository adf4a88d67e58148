/** What a replica does with entries of a journal that it cannot, or must not, write to its rows. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import { EngineError } from '../../../src/engine/engine-error.ts';
import {
  decodeEntry,
  encodeEntry,
  encodeJournal,
  type Entry,
  type Journal,
  MAX_PAST,
  nextRevocationState,
} from '../../../src/repl/replica/journal-state.ts';
import { Replica } from '../../../src/repl/replica/replica.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { ask, askNow, ballot, benchReplica, BenchView, rowOf, stringState, threeMembers } from '../replica-bench.ts';
import { JOURNAL_WATCHER } from '../../../src/repl/replica/replica-journals.ts';
import { Hooks } from '../../../src/util/hooks.ts';

const ROW = rowOf('key');
const SLOT = slotOfRow(ROW);
const ENTRY: Entry = { version: ballot(2), was: [], writes: new Map([[ROW, stringState('entry', ballot(2))]]) };
const OPEN: Journal = {
  isOpen: true,
  isWide: false,
  id: ballot(1),
  chosen: ZERO_VERSION,
  discarded: [],
  past: [],
  last: encodeEntry(ENTRY),
};

function accept(replica: Replica, row: RowName, value: Uint8Array, at: Version): string {
  return askNow(replica, { kind: 'accept', row, ballot: at, value, next: at }).kind;
}

function acceptJournal(replica: Replica, journal: Journal, at: Version): string {
  return accept(replica, journalRowOf(SLOT), encodeJournal(journal, at), at);
}

void test('a chosen entry stays pending while the disk is full', async (t) => {
  const store = new MemoryStore();
  const replica = benchReplica(store, new BenchView(threeMembers()));
  assert.equal(acceptJournal(replica, OPEN, ENTRY.version), 'accepted');
  const full = t.mock.method(store, 'write', () => {
    throw new EngineError('refused', 'the disk is full');
  });
  assert.equal(replica.journals.chosen(SLOT, ENTRY.version), false);
  assert.ok(replica.journals.isPending(SLOT, ROW));
  full.mock.restore();
  assert.equal(replica.journals.chosen(SLOT, ENTRY.version), true);
  assert.deepEqual(replica.held(ROW)?.version, ENTRY.version);
  await replica.close();
});

for (const [when, written, answer] of [
  ['before', ballot(1), 'accepted'],
  ['after', ballot(3), 'need'],
] as const) {
  void test(`an entry that is proposed again, at a replica whose row was written ${when} it: ${answer}`, async () => {
    const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
    assert.equal(accept(replica, ROW, stringState('other', written), written), 'accepted');
    assert.equal(acceptJournal(replica, nextRevocationState(OPEN, undefined, ballot(9)), ballot(9)), answer);
    await replica.close();
  });
}

for (const [who, modified, closings] of [
  ['a move or a repair', OPEN.id, [[SLOT, OPEN.id]]],
  ['its writer', ballot(9), []],
] as const) {
  void test(`a replica that cannot take an open journal from ${who} asks ${closings.length} times to close it`, async () => {
    const hooks = new Hooks();
    const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()), undefined, undefined, hooks);
    const wanted: [number, Version][] = [];
    hooks.provide(JOURNAL_WATCHER, {
      onCloseWanted: (home, id) => void wanted.push([home, id]),
      onEntryAwaited() {},
      onEntryOverdue() {},
      onOpeningMissed: () => false,
      onUpdated() {},
      onWideClosed() {},
    });
    assert.equal(accept(replica, ROW, stringState('later', ballot(3)), ballot(3)), 'accepted');
    const state = encodeJournal({ ...OPEN, last: undefined }, modified);
    assert.equal(accept(replica, journalRowOf(SLOT), state, ballot(9)), 'need');
    assert.deepEqual(wanted, closings);
    await replica.close();
  });
}

void test('a revocation that a later promise has overtaken is refused, since no copy would help', async () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  const record = journalRowOf(SLOT).replace('journal', 'another');
  askNow(replica, { kind: 'prepare', row: record, ballot: ballot(5), have: ZERO_VERSION });
  assert.equal(acceptJournal(replica, nextRevocationState(OPEN, undefined, ballot(4)), ballot(9)), 'unable');
  assert.equal(acceptJournal(replica, nextRevocationState(OPEN, undefined, ballot(9)), ballot(9)), 'accepted');
  await replica.close();
});

void test('a written entry is accepted again after a later promise in its slot, and is not pending again', async () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  assert.equal(acceptJournal(replica, OPEN, ENTRY.version), 'accepted');
  assert.equal(replica.journals.chosen(SLOT, ENTRY.version), true);
  const record = journalRowOf(SLOT).replace('journal', 'another');
  assert.equal(
    askNow(replica, { kind: 'prepare', row: record, ballot: ballot(5), have: ZERO_VERSION }).kind,
    'promised',
  );
  assert.equal(acceptJournal(replica, OPEN, ballot(9)), 'accepted');
  assert.equal(replica.journals.isPending(SLOT, ROW), false);
  await replica.close();
});

void test('an entry keeps its first version, however often it is proposed again', () => {
  let journal = OPEN;
  for (let count = 10; count < 10 + 3 * MAX_PAST; count++)
    journal = nextRevocationState(journal, undefined, ballot(count));
  const { was } = decodeEntry(must(journal.last, 'an entry'));
  assert.deepEqual([was.length, was[0]], [MAX_PAST, ENTRY.version]);
});

const OTHER_NODE = ballot(1).actor + 1;
const REPEATED = nextRevocationState(OPEN, undefined, { ...ballot(5), actor: OTHER_NODE });
const CLOSED: Journal = { ...OPEN, isOpen: false, last: undefined };

for (const [what, closed, held] of [
  ['its writer went on', { ...CLOSED, chosen: ballot(3) }, ENTRY.version],
  ['another journal followed', { ...CLOSED, id: ballot(8), past: [{ id: OPEN.id, chosen: ballot(2) }] }, ENTRY.version],
  ['an earlier repetition was chosen', nextRevocationState(REPEATED, REPEATED.id, ballot(9)), REPEATED.id],
  ['its writer gave it up', { ...CLOSED, chosen: ballot(3), discarded: [ENTRY.version] }, ZERO_VERSION],
  ['nothing was chosen', CLOSED, ZERO_VERSION],
] as const) {
  void test(`a replica that has an entry only as a repetition in vain writes it if it was chosen: ${what}`, async () => {
    const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
    assert.equal(acceptJournal(replica, OPEN, ENTRY.version), 'accepted');
    assert.equal(acceptJournal(replica, REPEATED, REPEATED.id), 'accepted');
    assert.equal(acceptJournal(replica, nextRevocationState(REPEATED, undefined, ballot(7)), ballot(7)), 'accepted');
    assert.equal(acceptJournal(replica, closed, ballot(9)), 'accepted');
    assert.deepEqual(replica.held(ROW)?.version, held);
    await replica.close();
  });
}

void test('all listeners hear of a journal that is got back from other replicas, though requests have waited for it', async () => {
  const state = new KeyspaceState();
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()), state);
  assert.equal(acceptJournal(replica, OPEN, ENTRY.version), 'accepted');
  const waiting = ask(replica, { kind: 'prepare', row: ROW, ballot: ballot(9), have: ZERO_VERSION });
  const heard: RowName[] = [];
  state.listen({ isListening: true, wrote: (key, start, end) => void heard.push(latin1(key, start, end)) });
  assert.ok(await replica.recall.restore(journalRowOf(SLOT), ballot(3), encodeJournal(CLOSED, ballot(3))));
  assert.equal((await waiting).kind, 'promised');
  assert.deepEqual(heard, [journalRowOf(SLOT)]);
  await replica.close();
});

void test('an open journal stays as it is when the replica forgets what another slot has', async () => {
  const replica = benchReplica(new MemoryStore(), new BenchView(threeMembers()));
  const { journals } = replica;
  assert.equal(acceptJournal(replica, OPEN, ENTRY.version), 'accepted');
  assert.equal(journals.chosen(SLOT, ENTRY.version), true);
  // A wide journal might be at home there, and cover any slot.
  journals.changedInBulk(0);
  assert.equal(journals.learn(SLOT), true);
  assert.equal(journals.isPending(SLOT, ROW), false);
  assert.equal(await journals.fence([{ from: SLOT, end: SLOT + 1 }], ballot(3)), true);
  await replica.close();
});
