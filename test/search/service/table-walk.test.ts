/** The tuples of all matches, from two replicas of which each has missed some writes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inOneGo, type Sliced } from '../../../src/commands/sliced.ts';
import type { StatisticsRequest } from '../../../src/search/index/local-search.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { TableAnswer, TableRequest } from '../../../src/search/index/table.ts';
import { NOT_ASKED, slotOfKey } from '../../../src/keyspace/rows/buckets.ts';
import { decodeAnswer, encodeAnswer } from '../../../src/search/cluster/search-codec.ts';
import { listLocally } from '../../../src/search/service/local-lists.ts';
import type { QuerySource, Replicas } from '../../../src/search/service/query-run.ts';
import type { Caller } from '../../../src/search/service/search-service.ts';
import { TableWalk } from '../../../src/search/service/table-walk.ts';
import { untilLoaded } from '../../../src/commands/waiting.ts';
import { valueAt } from '../../../src/search/query/column.ts';
import { compileSearch } from '../../../src/search/query/compile.ts';
import { parseCreate } from '../../../src/search/query/create-parser.ts';
import type { Projection } from '../../../src/search/query/projection.ts';
import { bytesOf } from '../../../src/util/bytes.ts';
import { IndexedNode } from '../index/indexed-node.ts';

const definition = parseCreate('idx SCHEMA color TAG rank NUMERIC'.split(' '));
const search = compileSearch(definition, { query: '*', dialect: 2, isUnordered: true });
const QUERY: StatisticsRequest = { id: 'id', search, nowMs: 0 };
const BUCKETS = 16;

const VALUES: Projection = {
  kind: 'values',
  loads: ['__key', 'color', 'rank'].map((name) => ({ name, source: name, isExplicit: true, showsAllMatches: false })),
};
const TAGS: Projection = {
  kind: 'terms',
  selectors: [{ attributes: [0], pattern: { kind: 'prefix', text: '' } }],
  isDistinct: true,
};

/** Two replicas, and a node with all writes, which stands for a read at quorum. */
class Cluster {
  /** The keys that the first replica has locked. */
  locked: string[] = [];
  maxBytes = Infinity;
  /** The replicas make no tables from this hash on. */
  unavailableFrom = Infinity;
  readKeys: string[] = [];
  /** The number of tuples that the replicas have sent. */
  sentTuples = 0;
  /** Which replica sends the tuples of a bucket. */
  supplierOf: (bucket: number) => number = () => 0;
  readonly ranges = new Set<number>();
  private readonly truth: IndexedNode;
  private readonly replicas: readonly IndexedNode[];

  private constructor(truth: IndexedNode, replicas: readonly IndexedNode[]) {
    this.truth = truth;
    this.replicas = replicas;
    for (const { indexes } of replicas) indexes.follow([{ id: 'id', definition }]);
  }

  static async start(): Promise<Cluster> {
    return new Cluster(await IndexedNode.start(1), [await IndexedNode.start(2), await IndexedNode.start(3)]);
  }

  async write(command: string, reached = [0, 1]): Promise<void> {
    for (const node of [this.truth, ...this.replicas.filter((_, i) => reached.includes(i))])
      await node.run(...command.split(' '));
  }

  /** The first replica then has its documents in the order of their slots. */
  async rebuildFirst(): Promise<void> {
    const node = this.replicas[0] as IndexedNode;
    node.indexes.follow([]);
    node.indexes.follow([{ id: 'id', definition }]);
    await node.untilBuilt();
  }

  tuples(projection: Projection): string[] {
    const walk = new TableWalk(() => this.source(), search, projection, true);
    const tuples: string[] = [];
    this.readKeys = [];
    this.sentTuples = 0;
    for (;;) {
      const chunk = inOneGo(walk.next({} as Caller));
      if (chunk === undefined) return tuples.sort();
      for (const i of chunk.addresses.keys())
        tuples.push(chunk.columns.map((column) => String(valueAt(column, i))).join(' '));
    }
  }

  private source(): QuerySource {
    const fromEach = <T>(ask: (node: IndexedNode, locked: string[]) => Sliced<T>): Sliced<T[]> =>
      untilLoaded(() => this.replicas.map((node, i) => inOneGo(ask(node, i === 0 ? this.locked : []))));
    const replicas: Replicas = {
      count: 2,
      replicasOf: () => 2,
      bucketOfSlot: (slot) => slot % BUCKETS,
      bucketOf: (key) => slotOfKey(key) % BUCKETS,
      list: (request, statistics) =>
        fromEach(({ indexes }, locked) => listLocally(indexes, QUERY, { request, statistics, locked })),
      tables: (request, some) => fromEach((node, locked) => this.table(node, locked, request, some)),
    };
    const view = this.truth.keyspace.newView();
    view.begin(0, 0);
    return {
      statistics: () => assert.fail(),
      figures: () => assert.fail(),
      withReplicas: (work) => work(replicas),
      read: (keys, inspect) => {
        this.readKeys.push(...keys);
        return untilLoaded(() => keys.map((key) => inspect(view, view.row(bytesOf(key)), key)));
      },
    };
  }

  private *table(
    node: IndexedNode,
    allLocked: string[],
    request: TableRequest,
    some?: readonly number[],
  ): Sliced<TableAnswer> {
    if (request.from >= this.unavailableFrom) return { kind: 'unavailable' };
    this.ranges.add(request.from);
    const ofSlot = new Uint16Array(SLOT_COUNT).map((_, slot) =>
      some?.includes(slot % BUCKETS) === false ? NOT_ASKED : slot % BUCKETS,
    );
    const locked = allLocked.filter((key) => ofSlot[slotOfKey(key)] !== NOT_ASKED);
    const supplied = Array.from({ length: BUCKETS }, (_, bucket) => bucket).filter(
      (bucket) => this.replicas[this.supplierOf(bucket)] === node,
    );
    const table = yield* node.indexes.table({
      ...QUERY,
      ...request,
      supplied: request.withKeys ? undefined : supplied,
      buckets: { count: BUCKETS, ofSlot },
      maxBytes: this.maxBytes,
      locked,
    });
    const received = decodeAnswer(encodeAnswer({ kind: 'table', table }));
    assert.deepEqual(received, { kind: 'table', table });
    if (table.kind === 'table') for (const { addresses } of table.chunks) this.sentTuples += addresses.length;
    return table;
  }
}

void test('only the keys on which the replicas differ, and the locked ones, are read', async () => {
  const cluster = await Cluster.start();
  const all = Array.from({ length: 200 }, (_, i) => `k${i} red ${i}`);
  for (const i of all.keys()) await cluster.write(`HSET k${i} color red rank ${i}`);
  const suppliers = [() => 0, () => 1, (bucket: number) => bucket % 2];
  for (cluster.supplierOf of suppliers)
    assert.deepEqual([cluster.tuples(VALUES), cluster.readKeys, cluster.sentTuples], [all.toSorted(), [], 200]);

  await cluster.write('DEL k0', [0]);
  await cluster.write('HSET k1 rank 0.5', [1]);
  await cluster.write('HSET new color blue', [1]);
  await cluster.write('HSET k2 color pink', []);
  await cluster.write('HSET unborn rank 7', []);
  cluster.locked = ['k2', 'unborn'];
  const expected = [...all.slice(3), 'k1 red 0.5', 'new blue undefined', 'k2 pink 2', 'unborn undefined 7'].sort();
  for (cluster.maxBytes of [Infinity, 3_000]) {
    for (cluster.supplierOf of suppliers) {
      assert.deepEqual(
        [cluster.tuples(VALUES), cluster.readKeys.sort()],
        [expected, ['k0', 'k1', 'k2', 'new', 'unborn']],
      );
    }
  }
  assert.ok(cluster.ranges.size > 4);
  cluster.unavailableFrom = 2 ** 31;
  assert.deepEqual(cluster.tuples(VALUES), expected);
  assert.ok(cluster.readKeys.length > 100);
});

void test('a tag is found although the keys that the replicas name for it are stale', async () => {
  const cluster = await Cluster.start();
  const tags = (): string[] => [...new Set(cluster.tuples(TAGS))];
  for (const [i, color] of ['red', 'red', 'red', 'blue'].entries()) await cluster.write(`HSET k${i} color ${color}`);
  assert.deepEqual([tags(), cluster.readKeys], [['blue 0', 'red 0'], []]);
  await cluster.write('DEL k0', [0]);
  assert.deepEqual(
    [tags(), cluster.readKeys.sort()],
    [
      ['blue 0', 'red 0'],
      ['k0', 'k1'],
    ],
  );
  await cluster.write('DEL k1 k3', [1]);
  assert.deepEqual(tags(), ['red 0']);
});

void test('replicas that have indexed the same writes in different orders name the same key for a tag', async () => {
  const cluster = await Cluster.start();
  for (let i = 0; i < 12; i++) await cluster.write(`HSET k${i} color red`);
  await cluster.rebuildFirst();
  assert.deepEqual([cluster.tuples(TAGS), cluster.readKeys], [['red 0'], []]);
});

void test('a disputed key is not read for a tag that another key confirms', async () => {
  const cluster = await Cluster.start();
  // The dictionary cuts this tag short, so both replicas send all tags of its key.
  const long = 'x'.repeat(300);
  await cluster.write('HSET disputed color red', [0]);
  await cluster.write(`HSET agreed color red,${long}`);
  assert.deepEqual([cluster.tuples(TAGS), cluster.readKeys], [['red 0', `${long} 0`], []]);
});
