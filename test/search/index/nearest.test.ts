/** Approximate KNN, against a FLAT index over the same keys. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileSearch } from '../../../src/search/query/compile.ts';
import { parseCreate } from '../../../src/search/query/create-parser.ts';
import type { VectorElement } from '../../../src/search/query/definition.ts';
import { NO_STATISTICS, type Ranked } from '../../../src/search/query/search.ts';
import { Prng } from '../../sim/prng.ts';
import { Embeddings } from '../../support/embeddings.ts';
import { IndexedNode } from './indexed-node.ts';

const METRICS = ['L2', 'IP', 'COSINE'];
const FIRST_QUERY = 1_000_000;

const bitsOf = (numbers: number[]): Uint32Array => new Uint32Array(new Float32Array(numbers).buffer);

/** Requires: the numbers are between -1 and 1, except for the first two types. */
const ENCODINGS: Readonly<Record<VectorElement, (numbers: number[]) => ArrayBufferView>> = {
  FLOAT64: (numbers) => new Float64Array(numbers),
  FLOAT32: (numbers) => new Float32Array(numbers),
  FLOAT16: (numbers) =>
    Uint16Array.from(bitsOf(numbers.map((x) => x * 2 ** -112)), (bits) => ((bits >>> 16) & 0x8000) | (bits >>> 13)),
  BFLOAT16: (numbers) => Uint16Array.from(bitsOf(numbers), (bits) => bits >>> 16),
  INT8: (numbers) => Int8Array.from(numbers, (x) => 127 * x),
  UINT8: (numbers) => Uint8Array.from(numbers, (x) => 128 + 127 * x),
};

interface Shape {
  readonly dimensions: number;
  readonly metric?: string;
  readonly element?: VectorElement;
  readonly algorithm?: string;
  readonly isJson?: boolean;
}

interface Asked {
  readonly filter?: string;
  readonly count?: number;
  readonly tuning?: string;
}

async function open({ dimensions, metric = 'L2', element = 'FLOAT32', algorithm = 'HNSW 6', isJson = false }: Shape) {
  const node = await IndexedNode.start(1);
  const schema = isJson ? 'ON JSON SCHEMA $.v[*] AS v' : 'SCHEMA n NUMERIC v';
  const define = (name: string, how: string) => ({
    id: name,
    definition: parseCreate(
      `${name} ${schema} VECTOR ${how} TYPE ${element} DIM ${dimensions} DISTANCE_METRIC ${metric}`.split(' '),
    ),
  });
  const [flat, partitioned] = [define('flat', 'FLAT 6'), define('partitioned', algorithm)];
  node.limitSegments({ tailChanges: 250 });
  node.indexes.follow([flat, partitioned]);
  await node.untilBuilt();
  const blobOf = (vector: Iterable<number>): string =>
    Buffer.from(ENCODINGS[element]([...vector]).buffer).toString('latin1');
  const searchOf =
    ({ id, definition }: typeof flat) =>
    async (
      vector: Iterable<number>,
      { filter = '*', count = 10, tuning = '' }: Asked = {},
    ): Promise<readonly Ranked[]> => {
      const query = `(${filter})=>[KNN ${count} @v $q ${tuning}]`;
      const search = compileSearch(definition, { query, dialect: 2, params: [['q', blobOf(vector)]] });
      const request = { id, search, statistics: NO_STATISTICS, nowMs: node.nowMs, limit: count };
      return (await node.finish(node.indexes.search(request))).matches;
    };
  const [exact, approximate] = [searchOf(flat), searchOf(partitioned)];
  const put = (i: number, vector: Iterable<number>) =>
    node.run('HSET', `doc:${i}`, 'n', String(i % 100), 'v', blobOf(vector));
  return {
    node,
    exact,
    approximate,
    put,
    async fill(count: number, vectorOf: (i: number) => Iterable<number>): Promise<void> {
      for (let i = 0; i < count; i++) await put(i, vectorOf(i));
      await node.untilBuilt();
    },
    /** Also checks that every answer is full, and has only matches, in order and with their exact distances. */
    async recall(vectorOf: (i: number) => Iterable<number>, asked: Asked = {}): Promise<number> {
      let [hits, wanted] = [0, 0];
      for (let i = 0; i < 12; i++) {
        const vector = vectorOf(FIRST_QUERY + i);
        const all = await exact(vector, { ...asked, count: 300 });
        const nearest = all.slice(0, asked.count ?? 10);
        const found = await approximate(vector, asked);
        const keys = new Set(found.map(({ key }) => key));
        assert.equal(found.length, nearest.length);
        assert.deepEqual(
          found,
          all.filter(({ key }) => keys.has(key)),
        );
        hits += nearest.filter(({ key }) => keys.has(key)).length;
        wanted += nearest.length;
      }
      return hits / wanted;
    },
  };
}

function assertHigh(recall: number, what: string): void {
  assert.ok(recall >= 0.95, `the recall is ${recall} for ${what}`);
}

for (const [i, element] of (Object.keys(ENCODINGS) as VectorElement[]).entries()) {
  for (const [j, metric] of METRICS.entries()) {
    test(`${element}, ${metric}: recall is high with any filter, after changes and a restart`, async () => {
      const seed = 3 * i + j;
      const random = new Prng(seed);
      const dimensions = random.pick([3, 17, 64, 130]);
      const embeddings = new Embeddings({ dimensions, topics: random.pick([5, 50]), seed });
      const algorithm = random.pick(['HNSW 6', 'SVS-VAMANA 6']);
      const index = await open({ dimensions, metric, element, algorithm });
      await index.fill(1_000, (n) => embeddings.at(n));
      for (let left = random.between(100, 600); left > 0; left--) {
        const n = random.below(1_000);
        if (random.chance(0.7)) await index.put(n, embeddings.at(1_000 + left));
        else
          await index.node.run(
            ...random.pick([
              ['DEL', `doc:${n}`],
              ['HDEL', `doc:${n}`, 'v'],
            ]),
          );
      }
      await index.node.restart('kill');
      for (const filter of ['*', '@n:[0 49]', '@n:[0 9]', '@n:[0 0]']) {
        const count = random.pick([10, 40]);
        assertHigh(await index.recall((n) => embeddings.at(n), { filter, count }), `${count} of ${filter}`);
      }
    });
  }
}

const noise = (i: number): number[] => {
  const random = new Prng(i);
  return Array.from({ length: 48 }, () => random.next() - 0.5);
};

const AWKWARD: Readonly<Record<string, (i: number) => number[]>> = {
  'no clusters': noise,
  'very different lengths': (i) => noise(i).map((x) => x * 1.3 ** (i % 37)),
  'a distant origin': (i) => noise(i).map((x) => x + 1e7),
  'few distinct vectors': (i) => noise(i % 3),
  'a line': (i) => noise(0).fill(i % 977),
  'mostly zeros': (i) => noise(i).map((x) => (x > 0.42 ? x : 0)),
  'extreme elements': (i) => noise(i).map((x) => x * ([0, NaN, Infinity, 1e100, 1e-100][i % 10] ?? 1)),
  'only extreme elements': (i) => noise(i).map((x) => (i < FIRST_QUERY ? x * 1e20 : x)),
};

for (const [name, vectorOf] of Object.entries(AWKWARD)) {
  test(`recall is high with ${name}`, async () => {
    for (const metric of METRICS) {
      const index = await open({ dimensions: 48, metric, element: 'FLOAT64' });
      await index.fill(1_250, vectorOf);
      assertHigh(await index.recall(vectorOf), metric);
    }
  });
}

test('a filter finds its documents even if all are far from the query', async () => {
  const index = await open({ dimensions: 48 });
  await index.fill(1_000, (i) => noise(i).map((x) => x + (i % 100) / 10));
  assertHigh(await index.recall(noise, { filter: '@n:[90 99]' }), 'the furthest tenth');
});

test('a document is found by its own vector at the least effort, at once and after merges', async () => {
  for (const metric of ['L2', 'COSINE']) {
    const index = await open({ dimensions: 48, metric });
    for (let i = 0; i < 1_200; i++) {
      await index.put(i, noise(i));
      const sought = i % 2 === 0 ? i : i >> 1;
      assert.equal(
        (await index.approximate(noise(sought), { count: 1, tuning: 'EF_RUNTIME 1' }))[0]?.key,
        `doc:${sought}`,
      );
      if (i % 100 === 0) await index.node.untilBuilt();
    }
    assert.ok(index.node.indexes.upkeep.counts.merges > 0);
  }
});

test('the effort of the query, or else of the index, trades reads for recall', async (context) => {
  const index = await open({ dimensions: 48, algorithm: 'HNSW 8 EF_RUNTIME 1' });
  await index.fill(4_000, noise);
  const recalls: number[] = [];
  const reads: number[] = [];
  for (const tuning of ['', 'SEARCH_WINDOW_SIZE 10', 'EF_RUNTIME 4000']) {
    recalls.push(await index.recall(noise, { tuning }));
    const { mock } = context.mock.method(index.node.engine, 'getAt');
    await index.approximate(noise(FIRST_QUERY), { tuning, count: 1 });
    reads.push(mock.callCount());
    mock.restore();
  }
  const [[low = 0, usual = 0, full], [few = 0, more = 0]] = [recalls, reads];
  assert.ok(low < 0.9 && usual >= 0.95 && full === 1, `recalls of ${recalls.join(', ')}`);
  assert.ok(few < more / 2 && more < 400, `reads of ${reads.join(', ')}`);
});

test('recall is high with more segments than are searched at once', async () => {
  const index = await open({ dimensions: 48 });
  index.node.limitSegments({ tailChanges: 60, maxDocuments: 60 });
  await index.fill(2_130, noise);
  assert.equal(index.node.indexes.upkeep.counts.merges, 0);
  for (const filter of ['*', '@n:[0 49]']) assertHigh(await index.recall(noise, { filter }), filter);
});

test('a segment whose codes leave too many candidates is searched exactly, without its deleted documents', async () => {
  const index = await open({ dimensions: 2, isJson: true });
  for (let i = 0; i < 500; i++) {
    const v = i < 250 ? Array.from({ length: 150 }, () => [1, 1]) : [[i - 250, 0]];
    await index.node.run('JSON.SET', `doc:${i}`, '$', JSON.stringify({ v }));
    await index.node.untilBuilt();
  }
  await index.node.run('DEL', 'doc:0');
  const found = await index.approximate([1, 0.25], { count: 3 });
  assert.deepEqual(
    found.map(({ key }) => key),
    ['doc:251', 'doc:1', 'doc:10'],
  );
});

test('a JSON document with many vectors counts once, by its nearest', async () => {
  const index = await open({ dimensions: 48, isJson: true });
  for (let i = 0; i < 500; i++) {
    const v = Array.from({ length: i % 50 === 1 ? 200 : i % 4 }, (_, j) => noise(1_000 * i + j));
    await index.node.run('JSON.SET', `doc:${i}`, '$', JSON.stringify({ v }));
  }
  await index.node.untilBuilt();
  assertHigh(await index.recall(noise, { count: 20 }), 'JSON');
});

test('the longest vectors are partitioned with little memory', async () => {
  const embeddings = new Embeddings({ dimensions: 32_768, topics: 3, seed: 1 });
  const index = await open({ dimensions: 32_768 });
  index.node.limitSegments({ tailBytes: 2 ** 20 });
  await index.fill(40, (i) => embeddings.at(i));
  assertHigh(await index.recall((i) => embeddings.at(i), { count: 5 }), '32,768 dimensions');
});
