/** The writes of a replica that bypass the row writer, and those that arrive while a backfill waits for the disk. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { latin1 } from '../../../src/util/bytes.ts';
import { inOneGo, overTicks } from '../../../src/commands/sliced.ts';
import { BackfillStep } from '../../../src/search/index/backfill-step.ts';
import { LocalIndexes } from '../../../src/search/index/local-indexes.ts';
import type { StoredIndex } from '../../../src/search/index/stored-index.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { markRowOf, type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { encodeRowState, type RowState } from '../../../src/keyspace/state/row-state.ts';
import { encodeMarks, EVERY_DATABASE } from '../../../src/keyspace/state/slot-marks.ts';
import { encodeRequest } from '../../../src/repl/register/replica-codec.ts';
import { compileSearch } from '../../../src/search/query/compile.ts';
import { parseCreate } from '../../../src/search/query/create-parser.ts';
import { NO_STATISTICS } from '../../../src/search/query/search.ts';
import {
  askNow,
  ballot,
  BENCH_MS,
  benchReplica,
  BenchView,
  realTimers,
  rowOf,
  threeMembers,
} from '../../repl/replica-bench.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { assertRecordsAgree } from './index-checks.ts';

const DEFINITION = parseCreate('idx ON JSON SCHEMA $.color AS color TAG'.split(' '));

class Replica {
  private readonly store = new MemoryStore();
  private readonly state = new KeyspaceState();
  private readonly replica = benchReplica(this.store, new BenchView(threeMembers()), this.state);
  private readonly indexes = new LocalIndexes(this.store, this.state, () => true);

  createIndex(): this {
    this.indexes.follow([{ id: 'id', definition: DEFINITION }]);
    return this;
  }

  /** Builds the index. `meanwhile` runs while the first step waits for the row {t}c. */
  async backfill(meanwhile: () => void): Promise<void> {
    const { store, state } = this;
    const index = this.indexes.stored[0] as StoredIndex;
    store.chill((key) => latin1(key) === rowOf('{t}c'));
    for (let isFirst = true; !index.isComplete; isFirst = false) {
      const slices = new BackfillStep(store, state, index, 0).run(true, 3);
      const first = slices.next();
      if (isFirst) {
        assert.equal(first.done, false);
        meanwhile();
      }
      if (first.done !== true) await overTicks(slices, first.value, realTimers);
    }
    await assertRecordsAgree(store, index);
  }

  flushSlot(key: string, below: number): void {
    const marks = encodeMarks([{ database: EVERY_DATABASE, mark: ballot(below) }]);
    this.accept(markRowOf(slotOfRow(rowOf(key))), 100, rowType.STRING, marks);
  }

  /** Tries the shortcut first, as for a request from the bus. */
  accept(row: RowName, count: number, type: RowState['type'], value: Uint8Array): void {
    const version = ballot(count);
    const state = encodeRowState({ type, expiresAtMs: 0, modified: version, value });
    const request = { kind: 'accept', row, ballot: version, next: version, value: state } as const;
    const bytes = encodeRequest(request);
    if (this.replica.answerPlain(bytes, 0, bytes.length, 1_000, { sequence: 0 }) !== undefined) return;
    assert.equal(askNow(this.replica, request).kind, 'accepted');
  }

  redKeys(): string[] {
    const search = compileSearch(DEFINITION, { query: '@color:{red}', dialect: 2 });
    const request = { id: 'id', search, statistics: NO_STATISTICS, nowMs: BENCH_MS, limit: 10 };
    return inOneGo(this.indexes.search(request)).matches.map(({ key }) => key);
  }
}

const RED = Buffer.from('{"color":"red"}');
const BLUE = Buffer.from('{"color":"blue"}');

void test('a short string that overwrites a document removes its entries', () => {
  const replica = new Replica().createIndex();
  replica.accept(rowOf('a'), 1, rowType.JSON, RED);
  assert.deepEqual(replica.redKeys(), ['a']);
  replica.accept(rowOf('a'), 2, rowType.STRING, RED);
  assert.deepEqual(replica.redKeys(), []);
});

void test('a late flush marker hides the documents below it, and leaves those above', () => {
  const replica = new Replica().createIndex();
  replica.accept(rowOf('{t}old'), 1, rowType.JSON, RED);
  replica.accept(rowOf('{t}rewritten'), 2, rowType.JSON, RED);
  replica.accept(rowOf('{t}rewritten'), 9, rowType.JSON, RED);
  replica.flushSlot('{t}', 5);
  assert.deepEqual(replica.redKeys(), ['{t}rewritten']);
});

for (const [what, meanwhile, keys] of [
  ['a key is overwritten', (replica: Replica) => replica.accept(rowOf('{t}a'), 9, rowType.JSON, BLUE), ['{t}b']],
  ['the slot is flushed', (replica: Replica) => replica.flushSlot('{t}', 5), []],
] as const) {
  void test(`a step of the backfill does not index what was outdated since its snapshot: ${what}`, async () => {
    const replica = new Replica();
    replica.accept(rowOf('{t}a'), 1, rowType.JSON, RED);
    replica.accept(rowOf('{t}b'), 2, rowType.JSON, RED);
    replica.accept(rowOf('{t}c'), 3, rowType.JSON, BLUE);
    await replica.createIndex().backfill(() => meanwhile(replica));
    assert.deepEqual(replica.redKeys(), keys);
  });
}
