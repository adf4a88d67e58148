/**
 * What a replica learns from the state of a journal of an entry that it has accepted, whoever has closed the journal.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  decodeJournal,
  encodeEntry,
  encodeJournal,
  outcomeOfEntry,
  type Journal,
  nextRevocationState,
  versionOfEntry,
} from '../../../src/repl/replica/journal-state.ts';
import type { Version } from '../../../src/keyspace/versions/version.ts';

const WRITER = 1;
const CLOSER = 2;

function at(stamp: number, actor = WRITER): Version {
  return { stamp, actor };
}

function entryOf(version: Version): Uint8Array {
  return encodeEntry({ version, was: [], writes: new Map([['\0\0\0row\0', undefined]]) });
}

const opened: Journal = {
  isOpen: true,
  isWide: false,
  id: at(10),
  chosen: at(20),
  discarded: [at(15)],
  past: [{ id: at(1), chosen: at(5) }],
  last: entryOf(at(30)),
};

test('a journal is read as it was written', () => {
  const read = decodeJournal(encodeJournal(opened, at(31)));
  assert.deepEqual({ ...read, last: Uint8Array.from(read?.last ?? []) }, opened);
  assert.equal(decodeJournal(undefined), undefined);
});

test('an entry is chosen up to the newest one of its journal, unless it was given up', () => {
  const fates = [12, 15, 20, 25, 30].map((stamp) => outcomeOfEntry(at(stamp), opened.id, opened));
  assert.deepEqual(fates, ['chosen', 'discarded', 'chosen', 'discarded', 'pending']);
  assert.deepEqual(
    [4, 6].map((stamp) => outcomeOfEntry(at(stamp), at(1), opened)),
    ['chosen', 'discarded'],
  );
  assert.equal(outcomeOfEntry(at(4), at(2), opened), 'discarded', 'of a journal that was never chosen');
});

test('what a dead writer has proposed to one replica only does not pass for chosen when another node closes the journal', () => {
  // The writer has gone on to 40, which only one replica has; whoever closes the journal finds 30.
  const settling = nextRevocationState(opened, undefined, at(50, CLOSER));
  assert.ok(settling.isOpen);
  assert.deepEqual(versionOfEntry(settling.last), at(50, CLOSER));
  const closed = nextRevocationState(settling, at(50, CLOSER), at(60, CLOSER));
  assert.deepEqual([closed.isOpen, closed.chosen, closed.last], [false, at(50, CLOSER), undefined]);
  for (const state of [settling, closed]) {
    assert.equal(outcomeOfEntry(at(40), opened.id, state), 'discarded');
    assert.equal(outcomeOfEntry(at(20), opened.id, state), 'chosen');
  }
  assert.equal(outcomeOfEntry(at(50, CLOSER), settling.id, closed), 'chosen');
});

test('a journal without an open entry is closed at once', () => {
  const closed = nextRevocationState({ ...opened, last: undefined }, undefined, at(50, CLOSER));
  assert.deepEqual([closed.isOpen, closed.id, closed.chosen], [false, opened.id, opened.chosen]);
  assert.equal(closed.past.length, 1);
});
