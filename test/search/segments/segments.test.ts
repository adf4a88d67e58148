/** Segments with many blocks and pages: their answers, the work that they save, and their life. Work is counted, never timed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { IdentifiedIndex, LocalSearch } from '../../../src/search/index/local-search.ts';
import { slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { MAX_POSITIONS, PostingReader } from '../../../src/search/index/segments/postings.ts';
import { area, areaKey, parseKey } from '../../../src/search/index/segments/segment-keys.ts';
import type { SegmentSet } from '../../../src/search/index/segments/segment-set.ts';
import { compileSearch } from '../../../src/search/query/compile.ts';
import { parseCreate } from '../../../src/search/query/create-parser.ts';
import { WordScorer } from '../../../src/search/query/scorers.ts';
import { must } from '../../../src/util/assert.ts';
import { bytesOf } from '../../../src/util/bytes.ts';
import { Prng } from '../../sim/prng.ts';
import { assertAnswer, assertRecordsAgree, documentsOf, recordsIn } from '../index/index-checks.ts';
import { IndexedNode } from '../index/indexed-node.ts';
import { indexOf, randomHash, randomRequest, randomWrite } from '../index/random-documents.ts';
import { inOneGo, type Sliced } from '../../../src/commands/sliced.ts';

const SEEDS = Number(process.env['KVORUM_INDEX_SEEDS'] ?? 1);
const FIRST_SEED = Number(process.env['KVORUM_INDEX_SEED'] ?? 1);

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
  void test(`segments of thousands of documents answer as a scan does: seed ${seed}`, async () => {
    const random = new Prng(seed);
    const node = await IndexedNode.start(seed);
    const { id, definition } = indexOf(seed % 2);
    const keys = Array.from({ length: 3_500 }, (_, i) => `doc:${i}`);
    node.limitSegments({ tailChanges: 750 });
    node.indexes.follow([{ id, definition }]);
    for (const key of keys) await node.run('HSET', key, ...randomHash(random));
    await node.untilBuilt();
    for (let i = 0; i < 400; i++) await node.run(...randomWrite(random, keys));
    await node.restart('kill');
    assert.ok(setOf(node).segments.some(({ size }) => size > 2_048));
    const { nowMs } = node;
    const documents = await node.loop.settle(documentsOf(node.keyspace, definition, keys, nowMs));
    for (let i = 0; i < 100; i++) {
      const search = compileSearch(definition, randomRequest(random));
      const statistics = await node.finish(node.indexes.statistics({ id, search, nowMs }));
      const request: LocalSearch = { id, search, nowMs, statistics, limit: random.pick([1, 3, 10, 200]) };
      const answer = await node.finish(node.indexes.search(request));
      assertAnswer(answer, request, documents);
      const next = { ...request, after: answer.matches.at(-1) };
      if (random.chance(0.3)) assertAnswer(await node.finish(node.indexes.search(next)), next, documents);
    }
  });
}

const CREATE = 'idx SCHEMA body TEXT color TAG rank NUMERIC name TEXT SORTABLE'.split(' ');

function setOf(node: IndexedNode): SegmentSet {
  return must(node.indexes.stored[0]?.segments, 'the index has segments');
}

/** The first ten documents have the word `common` twice, and so the highest scores for it. */
async function fill(node: IndexedNode, documents: number): Promise<void> {
  for (let i = 0; i < documents; i++) {
    const body = `common ${i < 10 ? 'common' : 'walking'} w${i}`;
    await node.run('HSET', `doc:${i}`, 'body', body, 'color', `c${i % 2}`, 'rank', String(i), 'name', `N${i}`);
  }
}

async function filledNode(documents: number, allowsSegments = true): Promise<IndexedNode> {
  const node = await IndexedNode.start(1);
  node.allowsSegments = allowsSegments;
  node.limitSegments({ tailChanges: documents / 4 });
  await node.run('FT.CREATE', ...CREATE);
  await fill(node, documents);
  await node.untilBuilt();
  return node;
}

/** Runs a command. Returns its reply as one text, and how many documents it has looked up. A scan counts as infinitely many. */
async function withRows(node: IndexedNode, ...words: string[]): Promise<[reply: string, rows: number]> {
  const { engine } = node;
  const [get, getAt, cursor] = [engine.get.bind(engine), engine.getAt.bind(engine), engine.cursor.bind(engine)];
  const rows = new Set<string>();
  let scans = 0;
  const note = (key: Uint8Array, length: number): void => {
    const name = Buffer.from(key.subarray(0, length)).toString('latin1');
    if (slotOfHead(key) < SLOT_COUNT && name.includes('doc:')) rows.add(name);
  };
  engine.get = (key, length, ...rest) => {
    note(key, length);
    return get(key, length, ...rest);
  };
  engine.getAt = (snapshot, key, length, ...rest) => {
    note(key, length);
    return getAt(snapshot, key, length, ...rest);
  };
  engine.cursor = (options) => {
    // The backfill scans one slot at a time.
    if (slotOfHead(options.upper as Uint8Array) - slotOfHead(options.lower as Uint8Array) > 1) scans++;
    return cursor(options);
  };
  const reply = await node.run(...words);
  Object.assign(engine, { get, getAt, cursor });
  return [[reply].flat(5).join(' '), scans > 0 ? Infinity : rows.size];
}

const FIRST = ['NOCONTENT', 'LIMIT', '0', '1'];

void test('queries read only the rows of their page, and skip blocks', async (t) => {
  const node = await filledNode(3_000);
  assert.deepEqual(
    setOf(node).parts.map(({ size }) => size),
    [3_000],
  );
  for (const [query, reply] of [
    [['walks'], '2990 doc:10'],
    [['"common walking"'], '2990 doc:10'],
    [['w29*'], '111 doc:29'],
    [['%w2999x%'], '1 doc:2999'],
    [['w7|w8', 'SCORER', 'TFIDF'], '2 doc:7'],
    [['@color:{c0} -@rank:[100 +inf]', 'SORTBY', 'rank', 'DESC'], '50 doc:98'],
    [['common', 'SORTBY', 'name', 'DESC'], '3000 doc:999'],
  ] as const) {
    assert.deepEqual(await withRows(node, 'FT.SEARCH', 'idx', ...query, ...FIRST), [reply, 1]);
  }
  for (const [command, reply] of [
    ['FT.AGGREGATE idx * GROUPBY 1 @color REDUCE MAX 1 @rank AS top', '2 color c0 top 2998 color c1 top 2999'],
    ['FT.AGGREGATE idx walk SORTBY 2 @name DESC MAX 1', '2990 name n999'],
    ['FT.TAGVALS idx color', 'c0 c1'],
    ['FT.SPELLCHECK idx commom', 'TERM commom 1 common'],
  ] as const) {
    assert.deepEqual(await withRows(node, ...command.split(' ')), [reply, 0]);
  }

  const blocks = t.mock.method(PostingReader.prototype, 'nextHits').mock;
  assert.deepEqual(await node.run('FT.SEARCH', 'idx', 'walking w1500', 'LIMIT', '0', '0'), [1]);
  assert.equal(blocks.calls.filter(({ result = -1 }) => result >= 0).length, 2);
  const scores = t.mock.method(WordScorer.prototype, 'score').mock;
  assert.deepEqual(await node.run('FT.SEARCH', 'idx', 'common', ...FIRST), [3_000, 'doc:0']);
  assert.ok(scores.callCount() < 1_100, `${scores.callCount()} scores were computed`);
});

for (const allowsSegments of [true, false]) {
  void test(`FT.SYNUPDATE and FT.ALTER keep an index with ${allowsSegments ? 'segments' : 'entries'}`, async () => {
    const node = await filledNode(400, allowsSegments);
    const [before] = node.indexes.stored;
    const range = ['FT.SEARCH', 'idx', '@rank:[10 14]', ...FIRST];
    await node.run('HSET', 'doc:12', 'size', 'not a number', 'shape', 'round');
    node.keysPerSecond = 1;
    await node.run('FT.SYNUPDATE', 'idx', 'group', 'w1', 'w2');
    assert.ok(node.indexes.stored.length === 1 && node.indexes.stored[0] === before);
    assert.deepEqual(await withRows(node, 'FT.SEARCH', 'idx', 'w1', 'LIMIT', '0', '0'), ['2', 0]);
    await node.run('FT.ALTER', 'idx', 'SCHEMA', 'ADD', 'shape', 'TAG');
    assert.deepEqual(await withRows(node, ...range), ['5 doc:10', 1]);
    assert.deepEqual(await node.run('FT.SEARCH', 'idx', '@shape:{round}', ...FIRST), [1, 'doc:12']);
    await node.run('FT.ALTER', 'idx', 'SCHEMA', 'ADD', 'size', 'NUMERIC');
    await node.restart('kill');
    await node.run('DEL', 'doc:10');
    assert.deepEqual(await withRows(node, ...range), ['3 doc:11', 4]);
    node.keysPerSecond = 1_000_000;
    await node.untilBuilt();
    assert.equal(node.indexes.stored.length, 1);
    assert.deepEqual(await withRows(node, ...range), ['3 doc:11', 1]);
  });
}

void test('entries answer until the segments that replace them are built', async () => {
  const node = await filledNode(400, false);
  const formats = (): boolean[] => node.indexes.stored.map(({ segments }) => segments !== undefined);
  node.allowsSegments = true;
  node.keysPerSecond = 100;
  node.indexes.review();
  await node.wait(1_000);
  await node.run('DEL', 'doc:0');
  assert.deepEqual(await withRows(node, 'FT.SEARCH', 'idx', '@color:{c0}', ...FIRST), ['199 doc:10', 1]);
  assert.deepEqual(await withRows(node, 'FT.TAGVALS', 'idx', 'color'), ['c0 c1', 399]);
  assert.deepEqual(formats(), [false, true]);
  await node.untilBuilt();
  assert.deepEqual(formats(), [true]);
  assert.deepEqual(await withRows(node, 'FT.SEARCH', 'idx', '@color:{c0}', ...FIRST), ['199 doc:10', 1]);
});

void test('a crash in a flush leaves no blobs behind, and neither do deleted documents', async () => {
  const node = await IndexedNode.start(1);
  const index: IdentifiedIndex = { id: 'id', definition: parseCreate(CREATE) };
  const owners = async (): Promise<number[]> => {
    const blobs = await node.loop.settle(
      recordsIn(node.engine, areaKey(0, area.BLOB, 0), areaKey(0, area.BLOB, 2 ** 40)),
    );
    return [...new Set(blobs.map(([key]) => parseKey(bytesOf(key)).number))];
  };
  node.indexes.follow([index]);
  await fill(node, 200);
  setOf(node).closeTail();
  const flush = must(setOf(node).nextFlush(), 'a flush');
  while ((await owners()).length === 0) assert.equal(flush.next().done, false);
  node.limitSegments({ tailChanges: 200 });
  await node.restart('kill');
  await node.untilBuilt();
  assert.deepEqual(await owners(), [1]);
  await node.loop.settle(assertRecordsAgree(node.engine, must(node.indexes.stored[0], 'an index')));
  for (let i = 0; i < 200; i++) await node.run('DEL', `doc:${i}`);
  await node.untilBuilt();
  assert.deepEqual([await owners(), setOf(node).parts], [[], []]);
});

void test('a deletion during a flush or a merge holds, also after its change has left the log', async () => {
  const node = await IndexedNode.start(1);
  node.indexes.follow([{ id: 'id', definition: parseCreate(CREATE) }]);
  const set = setOf(node);
  const begun = (work: Sliced<void> | undefined): Sliced<void> => {
    assert.equal(work?.next().done, false);
    return must(work, 'there is work');
  };
  const flush = (): Sliced<void> => {
    set.closeTail();
    return begun(set.nextFlush());
  };
  for (let segment = 0; segment < 4; segment++) {
    for (let i = 0; i < 10; i++) await node.run('HSET', `doc:${segment}${i}`, 'rank', '1');
    const flushing = flush();
    await node.run('DEL', `doc:${segment}0`);
    inOneGo(flushing);
  }
  const merging = begun(set.nextMerge());
  await node.run('DEL', 'doc:11');
  inOneGo(flush());
  inOneGo(merging);
  for (const key of ['doc:22', 'doc:33']) {
    await node.restart('kill');
    assert.deepEqual(
      setOf(node).parts.map(({ size }) => size),
      [36],
    );
    await node.loop.settle(assertRecordsAgree(node.engine, must(node.indexes.stored[0], 'an index')));
    node.limitSegments({ tailChanges: 1 });
    await node.run('DEL', key);
    await node.untilBuilt();
  }
});

void test('a document with too many positions or terms is found from its row', async () => {
  const node = await filledNode(8);
  await node.run('HSET', 'doc:echo', 'body', `${'echo '.repeat(MAX_POSITIONS + 1)} end`);
  await node.run('HSET', 'doc:short', 'body', 'end echo');
  assert.deepEqual(await node.run('FT.SEARCH', 'idx', '"echo end"', ...FIRST), [1, 'doc:echo']);
  assert.deepEqual(await node.run('FT.SEARCH', 'idx', '"end echo"', ...FIRST), [1, 'doc:short']);
  await node.run('HSET', 'doc:tags', 'color', Array.from({ length: 70_000 }, (_, i) => `t${i}`).join());
  assert.deepEqual(await node.run('FT.SEARCH', 'idx', '@color:{t69999}', ...FIRST), [1, 'doc:tags']);
  assert.deepEqual(await node.run('FT.SEARCH', 'idx', '-@color:{t1}', 'LIMIT', '0', '0'), [10]);
});
