/** The writes of a replica that bypass the row writer: the shortcut for short strings, and flush markers. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inOneGo } from '../../../src/commands/sliced.ts';
import { LocalIndexes } from '../../../src/keyspace/indexes/local-indexes.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { markRowOf, type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { encodeRowState, type RowState } from '../../../src/keyspace/state/row-state.ts';
import { encodeMarks, EVERY_DATABASE } from '../../../src/keyspace/state/slot-marks.ts';
import { encodeRequest } from '../../../src/repl/register/owner-codec.ts';
import { compileSearch } from '../../../src/search/compile.ts';
import { parseCreate } from '../../../src/search/create-parser.ts';
import { NO_STATISTICS } from '../../../src/search/search.ts';
import { askNow, ballot, BENCH_MS, benchOwner, BenchView, rowOf, threeMembers } from '../../repl/owner-bench.ts';
import { MemoryStore } from '../../support/memory-store.ts';

const DEFINITION = parseCreate('idx ON JSON SCHEMA $.color AS color TAG'.split(' '));

class Replica {
  private readonly store = new MemoryStore();
  private readonly state = new KeyspaceState();
  private readonly owner = benchOwner(this.store, new BenchView(threeMembers()), this.state);
  private readonly indexes = new LocalIndexes(this.store, this.state, () => true);

  constructor() {
    this.indexes.follow([{ id: 'id', definition: DEFINITION }]);
  }

  /** Tries the shortcut first, as for a request from the bus. */
  accept(row: RowName, count: number, type: RowState['type'], value: Uint8Array): void {
    const version = ballot(count);
    const state = encodeRowState({ type, expiresAtMs: 0, modified: version, value });
    const request = { kind: 'accept', row, ballot: version, next: version, value: state } as const;
    const bytes = encodeRequest(request);
    if (this.owner.answerPlain(bytes, 0, bytes.length, 1_000, { sequence: 0 }) !== undefined) return;
    assert.equal(askNow(this.owner, request).kind, 'accepted');
  }

  redKeys(): string[] {
    const search = compileSearch(DEFINITION, { query: '@color:{red}', dialect: 2 });
    const request = { id: 'id', search, statistics: NO_STATISTICS, nowMs: BENCH_MS, limit: 10 };
    return inOneGo(this.indexes.search(request)).matches.map(({ key }) => key);
  }
}

const RED = Buffer.from('{"color":"red"}');

void test('a short string that overwrites a document removes its entries', () => {
  const replica = new Replica();
  replica.accept(rowOf('a'), 1, rowType.JSON, RED);
  assert.deepEqual(replica.redKeys(), ['a']);
  replica.accept(rowOf('a'), 2, rowType.STRING, RED);
  assert.deepEqual(replica.redKeys(), []);
});

void test('a late flush marker hides the documents below it, and leaves those above', () => {
  const replica = new Replica();
  replica.accept(rowOf('{t}old'), 1, rowType.JSON, RED);
  replica.accept(rowOf('{t}rewritten'), 2, rowType.JSON, RED);
  replica.accept(rowOf('{t}rewritten'), 9, rowType.JSON, RED);
  const marks = encodeMarks([{ database: EVERY_DATABASE, mark: ballot(5) }]);
  replica.accept(markRowOf(slotOfRow(rowOf('{t}'))), 10, rowType.STRING, marks);
  assert.deepEqual(replica.redKeys(), ['{t}rewritten']);
});
