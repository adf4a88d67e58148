/**
 * Whoever listens hears of every row that is written, as it was before and as it is now: a hash of all rows that is kept
 * up to date by what is heard equals one that is made from the store.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { latin1 } from '../../../src/util/bytes.ts';
import { lookup, type Store } from '../../../src/engine/store.ts';
import { encodeRequest } from '../../../src/repl/register/replica-codec.ts';
import { deletedRowState, encodeRowState, lockedState } from '../../../src/keyspace/state/row-state.ts';
import { Head, readHead, rowType } from '../../../src/keyspace/rows/head.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState, type RowListener } from '../../../src/keyspace/rows/keyspace-state.ts';
import { EXPIRY_PREFIX, headEnd, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { Prng } from '../../sim/prng.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import {
  askNow,
  ballot,
  BENCH_MS,
  benchClock,
  benchReplica,
  BenchView,
  rowOf,
  threeMembers,
} from '../../repl/replica-bench.ts';

const KEYS = 12;

/** One number for all rows with their versions, types and deadlines, in any order. */
class Tree implements RowListener {
  readonly isListening = true;
  sum = 0;
  heard = 0;

  add(key: string, { stamp, actor, type, expiresAtMs }: Head): void {
    let hash = 0x811c9dc5;
    for (const letter of `${key}|${stamp}|${actor}|${type}|${expiresAtMs}`)
      hash = Math.imul(hash ^ letter.charCodeAt(0), 0x01000193);
    this.sum ^= hash;
  }

  wrote(key: Uint8Array, start: number, end: number, before: Head | undefined, after: Head): void {
    const name = latin1(key, start, end);
    if (before !== undefined && before.stamp !== 0) this.add(name, before);
    this.add(name, after);
    this.heard++;
  }
}

function treeOf(store: Store, state: KeyspaceState): number {
  const tree = new Tree();
  const head = new Head();
  const cursor = store.cursor({ upper: Uint8Array.of(EXPIRY_PREFIX >> 8, EXPIRY_PREFIX & 0xff) });
  while (cursor.next() === lookup.FOUND) {
    const { key, value } = cursor;
    if (headEnd(key) !== key.length) continue;
    readHead(head, value, 0, value.length);
    if (!state.isFlushed(key[2] as number, slotOfHead(key), head.stamp, head.actor)) tree.add(latin1(key), head);
  }
  cursor.close();
  return tree.sum;
}

void test('commits and sweeps of a single node are heard', async () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const keyspace = new Keyspace({ store, state, hlc: benchClock(), actor: 1 });
  const tree = new Tree();
  state.listen(tree);
  const random = new Prng(1);
  const view = keyspace.newView();
  let nowMs = BENCH_MS;
  for (let step = 0; step < 2_000; step++) {
    nowMs += random.below(3);
    view.begin(0, nowMs);
    if (random.chance(0.01)) {
      // What it has heard is void: no row is told.
      view.flush(0);
      tree.sum = 0;
    }
    for (let i = random.below(4); i > 0; i--) {
      const row = view.row(Buffer.from(`key ${random.below(KEYS)}`));
      if (random.chance(0.3)) view.remove(row);
      else view.setString(row, Buffer.alloc(random.pick([5, 2_000])), random.chance(0.5) ? 0 : nowMs + 10);
    }
    keyspace.commit(view);
    if (random.chance(0.05)) await keyspace.sweepExpired(nowMs);
    assert.equal(tree.sum, treeOf(store, state), `after step ${step}`);
  }
  assert.ok(tree.heard > 1_000 && keyspace.expiredRows > 10);
});

void test('what an owner accepts is heard, also by the short way for strings', () => {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const replica = benchReplica(store, new BenchView(threeMembers()), state);
  const tree = new Tree();
  state.listen(tree);
  const random = new Prng(2);
  const lock = { id: ballot(1), slot: 1, lane: 1, deadlineMs: BENCH_MS };
  let plain = 0;
  for (let step = 1; step < 2_000; step++) {
    const version = ballot(step);
    const parts = { type: rowType.STRING, expiresAtMs: 0, modified: version } as const;
    const string = encodeRowState({ ...parts, value: Buffer.alloc(random.pick([5, 5, 5, 2_000])) });
    const value = random.pick([string, string, string, lockedState(string, lock), deletedRowState(version), undefined]);
    const row = rowOf(`key ${random.below(KEYS)}`);
    const request = { kind: 'accept', row, ballot: version, value, next: version } as const;
    const bytes = encodeRequest(request);
    if (replica.answerPlain(bytes, 0, bytes.length, 1_000, { sequence: 0 }) !== undefined) plain++;
    else assert.equal(askNow(replica, request).kind, 'accepted');
    assert.equal(tree.sum, treeOf(store, state), `after step ${step}`);
  }
  assert.ok(plain > 100 && tree.heard === 1_999);
});
