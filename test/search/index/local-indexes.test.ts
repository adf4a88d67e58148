/** The backfill, restarts, the work that a search does, and what an index costs a write. Work is counted, never timed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { INDEX_NUMBERS, indexStart } from '../../../src/search/index/index-keys.ts';
import { MAX_PENDING_KEYS } from '../../../src/search/index/index-writer.ts';
import type { IdentifiedIndex, LocalMatches } from '../../../src/search/index/local-search.ts';
import type { StoredIndex } from '../../../src/search/index/stored-index.ts';
import { slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { compileSearch } from '../../../src/search/query/compile.ts';
import { parseCreate } from '../../../src/search/query/create-parser.ts';
import { NO_STATISTICS, type SearchRequest } from '../../../src/search/query/search.ts';
import { assertRecordsAgree, recordsIn, unindexed } from './index-checks.ts';
import { IndexedNode } from './indexed-node.ts';

const SCHEMA = 'color TAG rank NUMERIC body TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2';
const INDEX: IdentifiedIndex = {
  id: 'id',
  definition: parseCreate(`idx PREFIX 2 doc: {one} SCHEMA ${SCHEMA}`.split(' ')),
};
const DOCUMENTS = 600;

function vector(value: number): string {
  return Buffer.from(Float32Array.of(value).buffer).toString('latin1');
}

async function fill(node: IndexedNode, prefix = 'doc:'): Promise<void> {
  for (let i = 0; i < DOCUMENTS; i++) {
    const body = `common ${'filler '.repeat(i % 3)}`;
    await node.run('HSET', `${prefix}${i}`, 'color', `c${i % 2}`, 'rank', String(i), 'body', body, 'v', vector(i));
  }
}

async function filledNode(allowsSegments = true): Promise<IndexedNode> {
  const node = await IndexedNode.start(1);
  node.allowsSegments = allowsSegments;
  node.limitSegments({ tailChanges: 128 });
  node.indexes.follow([INDEX]);
  await fill(node);
  await node.untilBuilt();
  return node;
}

function storedOf(node: IndexedNode): StoredIndex {
  return node.indexes.stored[0] as StoredIndex;
}

function search(node: IndexedNode, query: string, more: Partial<SearchRequest> = {}): Promise<LocalMatches> {
  const compiled = compileSearch(INDEX.definition, { query, dialect: 2, params: [['q', vector(7.2)]], ...more });
  const request = { id: INDEX.id, search: compiled, statistics: NO_STATISTICS, nowMs: node.nowMs, limit: 2 };
  return node.finish(node.indexes.search(request));
}

async function totalOf(node: IndexedNode, query: string): Promise<number | undefined> {
  return (await search(node, query)).counts[0];
}

/** Counts the rows that searches look up, the scans of rows, and the steps of all cursors. */
function countWork({ engine }: IndexedNode): { rows: number; scans: number; steps: number } {
  const work = { rows: 0, scans: 0, steps: 0 };
  const [getAt, open] = [engine.getAt.bind(engine), engine.cursor.bind(engine)];
  engine.getAt = (snapshot, key, length, found) => {
    if (slotOfHead(key) < SLOT_COUNT) work.rows++;
    return getAt(snapshot, key, length, found);
  };
  engine.cursor = (options) => {
    if (slotOfHead(options.lower as Uint8Array) < SLOT_COUNT) work.scans++;
    const cursor = open(options);
    const next = cursor.next.bind(cursor);
    cursor.next = () => {
      work.steps++;
      return next();
    };
    return cursor;
  };
  return work;
}

void test('searches of entries read few rows, and selective ones few entries', async () => {
  const node = await filledNode(false);
  const work = countWork(node);
  const sortBy = { name: 'rank', isDescending: true };
  for (const [query, more, keys, total, most] of [
    ['@rank:[10 14]', {}, ['doc:10', 'doc:11'], 5, { rows: 0, steps: 10 }],
    ['@color:{c1} @rank:[10 14]', {}, ['doc:11', 'doc:13'], 2, { rows: 0, steps: 150 }],
    ['@rank:[10 10] @rank:[0 +inf]', {}, ['doc:10'], 1, { rows: 1, steps: 100 }],
    ['*', {}, ['doc:0', 'doc:1'], DOCUMENTS, { rows: 0, steps: 10 }],
    ['*', { sortBy }, ['doc:599', 'doc:598'], DOCUMENTS, { rows: 0, steps: 10 }],
    ['@color:{c0}', { sortBy }, ['doc:598', 'doc:596'], DOCUMENTS / 2, { rows: 0, steps: DOCUMENTS }],
    ['@color:{c0}=>[KNN 2 @v $q]', {}, ['doc:8', 'doc:6'], DOCUMENTS / 2, { rows: 0, steps: 3 * DOCUMENTS }],
    ['@v:[VECTOR_RANGE 1 $q]', {}, ['doc:7', 'doc:8'], 2, { rows: 2, steps: 3 * DOCUMENTS }],
    ['common', {}, ['doc:0', 'doc:1'], DOCUMENTS, { rows: 3, steps: 3 * DOCUMENTS }],
  ] as const) {
    work.rows = work.steps = 0;
    const { matches, counts } = await search(node, query, more);
    assert.deepEqual([matches.map(({ key }) => key), counts[0]], [keys, total], query);
    assert.ok(work.rows <= most.rows && work.steps <= most.steps, `${query}: ${JSON.stringify(work)}`);
  }
  assert.equal(work.scans, 0);
});

void test('the statistics from segments and entries are those of a scan', async () => {
  const request = {
    id: INDEX.id,
    search: compileSearch(INDEX.definition, { query: 'common | fill*', dialect: 2 }),
    nowMs: 0,
  };
  const expected = { documents: DOCUMENTS, totalLength: 2 * DOCUMENTS, frequencies: [DOCUMENTS, (DOCUMENTS * 2) / 3] };
  for (const node of [await filledNode(true), await filledNode(false)]) {
    for (const each of [request, unindexed(request)])
      assert.deepEqual(await node.finish(node.indexes.statistics(each)), expected);
  }
});

void test('a backfill keeps to its rate, and resumes within a slot after a restart', async () => {
  const node = await IndexedNode.start(1);
  await fill(node, '{one}');
  node.keysPerSecond = 100;
  node.indexes.follow([INDEX]);
  await node.wait(3_000);
  const { documents } = node.indexes.figures(INDEX.definition);
  assert.ok(documents >= 250 && documents <= 400, `${documents} documents after 3 s`);
  assert.equal(await totalOf(node, '@color:{c1}'), DOCUMENTS / 2);
  await node.restart('kill');
  assert.equal(node.indexes.figures(INDEX.definition).documents, documents);
  await node.wait(4_000);
  assert.ok(storedOf(node).isComplete);
  assert.equal(node.indexes.figures(INDEX.definition).documents, DOCUMENTS);
});

void test('a restart rebuilds nothing, unless records were lost', async () => {
  const node = await filledNode();
  await node.restart('kill');
  await node.wait(100);
  assert.ok(storedOf(node).isComplete);
  assert.equal(node.engine.writeCount, 0);
  await node.restart('stop', true);
  assert.equal(node.indexes.figures(INDEX.definition).builtSlots, 0);
  assert.equal(await totalOf(node, '@color:{c1}'), DOCUMENTS / 2);
  await node.untilBuilt();
  assert.equal(node.indexes.figures(INDEX.definition).documents, DOCUMENTS);
});

void test('a write adds only the records that change, and a dropped index leaves none', async () => {
  const node = await IndexedNode.start(1);
  const recordsOf = async (...words: string[]): Promise<number> => {
    const before = node.engine.lastSequence;
    await node.run(...words);
    return node.engine.lastSequence - before;
  };
  node.indexes.follow([INDEX]);
  // The head, the change in the log, the key's record and the slot's totals.
  assert.equal(await recordsOf('HSET', 'doc:1', 'color', 'red', 'rank', '1'), 4);
  assert.equal(await recordsOf('HSET', 'doc:1', 'color', 'blue'), 3);
  assert.equal(await recordsOf('HSET', 'doc:1', 'color', 'blue', 'other', 'x'), 1);
  assert.equal(await recordsOf('HSET', 'other:1', 'color', 'blue'), 1);
  node.indexes.follow([]);
  assert.deepEqual(await node.loop.settle(recordsIn(node.engine, indexStart(0), indexStart(INDEX_NUMBERS))), []);
  assert.equal(await recordsOf('HSET', 'doc:2', 'color', 'red'), 1);
});

void test('a value that does not fit is counted, and the write succeeds', async () => {
  const node = await IndexedNode.start(1);
  node.indexes.follow([INDEX]);
  assert.equal(await node.run('HSET', 'doc:1', 'color', 'red', 'rank', 'first'), 2);
  const { documents, failures, lastFailure } = node.indexes.figures(INDEX.definition);
  assert.deepEqual([documents, failures, lastFailure?.key], [0, 1, 'doc:1']);
  await node.run('HSET', 'doc:1', 'rank', '1');
  assert.deepEqual([node.indexes.figures(INDEX.definition).failures, await totalOf(node, '@color:{red}')], [0, 1]);
});

void test('beyond the limit of pending keys, the slot of a cold key becomes stale', async () => {
  const node = await filledNode();
  const index = storedOf(node);
  for (let i = 0; i < MAX_PENDING_KEYS; i++) index.pending.set(`placeholder:${i}`, 0);
  node.coldShare = 1;
  await node.run('HSET', 'doc:1', 'color', 'new');
  index.pending.clear();
  assert.equal(index.stale.size, 1);
  await node.restart('kill');
  assert.deepEqual([await totalOf(node, '@color:{new}'), await totalOf(node, '@color:{c1}')], [1, DOCUMENTS / 2 - 1]);
  await node.untilBuilt();
  assert.equal(await totalOf(node, '@color:{new}'), 1);
  await node.loop.settle(assertRecordsAgree(node.engine, storedOf(node)));
});

void test('a hash that is renamed in slices, and one with too many entries, are found', async () => {
  const node = await IndexedNode.start(1);
  node.allowsSegments = false;
  node.indexes.follow([INDEX]);
  await node.run('HSET', 'source', 'color', 'large', ...Array.from({ length: 12_000 }, (_, i) => String(i)));
  await node.run('RENAME', 'source', 'doc:large');
  assert.equal(await totalOf(node, '@color:{large}'), 1);
  const longKey = `doc:${'k'.repeat(20_000)}`;
  await node.run('HSET', longKey, 'color', Array.from({ length: 1_000 }, (_, i) => `t${i}`).join(','));
  await node.run('EXPIRE', longKey, '1000');
  assert.equal(node.indexes.figures(INDEX.definition).entries, 1);
  assert.deepEqual([await totalOf(node, '@color:{t999}'), await totalOf(node, '*')], [1, 2]);
});

void test('a search ends while a writer adds thousands of entries in every tick', async () => {
  const node = await IndexedNode.start(1, { memtableBytes: 8 << 20 });
  node.indexes.follow([INDEX]);
  const write = (i: number): Promise<unknown> =>
    node.run('HSET', `doc:${i}`, 'color', Array.from({ length: 3_000 }, (_, tag) => `t${tag}`).join(','));
  await write(0);
  const compiled = compileSearch(INDEX.definition, { query: '@color:{t1}', dialect: 2 });
  const request = { id: INDEX.id, search: compiled, statistics: NO_STATISTICS, nowMs: node.nowMs, limit: 2 };
  let answer: LocalMatches | undefined;
  void node.begin(node.indexes.search(request)).then((matches) => (answer = matches));
  for (let tick = 1; tick <= 5; tick++) {
    await write(tick);
    await node.endTick();
  }
  assert.equal(answer?.counts[0], 1);
});
