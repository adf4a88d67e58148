/** FLUSHALL on a node with the only copy of its data frees all space at once, but users and functions stay. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Found, lookup } from '../../../src/engine/store.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { recountRows } from '../../../src/keyspace/rows/recount.ts';
import { headKey, SYSTEM_DATABASE } from '../../../src/keyspace/rows/row-key.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import {
  askNow,
  ballot,
  BENCH_MS,
  benchClock,
  benchReplica,
  BenchView,
  rowOf,
  stringState,
  threeMembers,
} from '../replica-bench.ts';

const NAME = 'users';

function machine() {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const hlc = benchClock();
  const keyspace = new Keyspace({ store, state, hlc, actor: 1 });
  const view = keyspace.newView();
  const write = (database: number): void => {
    view.begin(0, BENCH_MS);
    view.setString(view.row(Buffer.from(NAME), database), Buffer.from('v'), 0);
    keyspace.commit(view);
  };
  const flush = (): void => {
    view.begin(0, BENCH_MS);
    view.flush(0);
    keyspace.commit(view);
  };
  const isThere = (database: number): boolean => {
    const key = headKey(database, Buffer.from(NAME));
    return store.get(key, key.length, new Found()) === lookup.FOUND;
  };
  return { store, state, hlc, keyspace, write, flush, isThere };
}

void test('without rows of the system all space is freed', () => {
  const { write, flush, isThere } = machine();
  write(0);
  flush();
  assert.equal(isThere(0), false);
});

void test('a row of the system stays, also after the rows were counted anew', async () => {
  const { store, state, keyspace, write, flush, isThere } = machine();
  write(SYSTEM_DATABASE);
  flush();
  assert.ok(isThere(SYSTEM_DATABASE));
  await recountRows(store, state, keyspace);
  flush();
  assert.ok(isThere(SYSTEM_DATABASE));
});

void test('a row that the node wrote as a replica stays', () => {
  const { store, state, hlc, flush, isThere } = machine();
  const replica = benchReplica(store, new BenchView(threeMembers()), state, hlc);
  const version = ballot(1);
  const row = rowOf(NAME, SYSTEM_DATABASE);
  const value = stringState('v', version);
  assert.equal(askNow(replica, { kind: 'accept', row, ballot: version, value, next: version }).kind, 'accepted');
  flush();
  assert.ok(isThere(SYSTEM_DATABASE));
});
