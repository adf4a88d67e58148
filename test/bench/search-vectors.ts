/** The parts `knn` and `flat` of the search benchmark: inserts, and the recall and time of KNN, beside hnswlib. */

import { execFileSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

import { cosine } from '../../src/search/vectors/exact.ts';
import { Embeddings } from '../support/embeddings.ts';
import type { Command, SearchPeer } from './search-peer.ts';
import { fixed } from './statistics.ts';

type Report = (row: string, figure: string) => void;

const DIMENSIONS = 384;
const NEAREST = 10;
const QUERIES = 100;

/** Without these, the first figures would include the work of V8's compiler. */
const WARM_UP_QUERIES = 1_000;

/** The numbers of the queries' vectors lie beyond those of the documents. */
const FIRST_QUERY = 2 ** 29;

const SCRIPT = fileURLToPath(new URL('../../../test/bench/search-hnswlib.py', import.meta.url));

/** Document i passes a filter if i % 100 is below `percent`. */
interface Case {
  readonly percent: number;
  readonly effort: number;
}

const PERCENTS = [100, 10, 1];
const DEFAULT_CASES: readonly Case[] = PERCENTS.map((percent) => ({ percent, effort: 10 }));
const CASES = [...DEFAULT_CASES, ...[3, 40, 160].map((effort) => ({ percent: 100, effort }))];

const embeddings = new Embeddings({ dimensions: DIMENSIONS, topics: 2_000, seed: 1 });
const queryAt = (i: number): Float32Array => embeddings.at(FIRST_QUERY + i);

function rowOf(stage: string, { percent, effort }: Case): string {
  return `KNN${stage}, ${percent}% pass, EF_RUNTIME ${effort}: recall, p50 / p99 (CPU) ms`;
}

/** Compares every vector with every query. Returns a function that gives the recall of the answers to those queries. */
function judgeOf(count: number, vectorOf: (i: number) => Float32Array): (of: Case, found: number[][]) => string {
  const queries = Array.from({ length: QUERIES }, (_, i) => queryAt(i));
  const best = PERCENTS.map(() => queries.map((): { id: number; similarity: number }[] => []));
  for (let id = 0; id < count; id++) {
    const vector = vectorOf(id);
    const passed = best.slice(0, PERCENTS.filter((percent) => id % 100 < percent).length);
    for (const [i, query] of queries.entries()) {
      const similarity = cosine(vector, query);
      for (const { [i]: list = [] } of passed) {
        if (similarity <= (list[NEAREST - 1]?.similarity ?? -Infinity)) continue;
        list.push({ id, similarity });
        list.sort((a, b) => b.similarity - a.similarity).splice(NEAREST);
      }
    }
  }
  return ({ percent }, found) => {
    const lists = best[PERCENTS.indexOf(percent)] ?? [];
    const hits = lists.flatMap((list, i) => list.filter(({ id }) => found[i]?.includes(id)));
    return fixed(hits.length / (QUERIES * NEAREST), 3);
  };
}

function searchOf({ percent, effort }: Case, query: number): Command {
  const text = `(${percent === 100 ? '*' : `@share:{p${percent}}`})=>[KNN ${NEAREST} @v $q EF_RUNTIME ${effort}]`;
  return [
    'FT.SEARCH',
    'vectors',
    text,
    'PARAMS',
    2,
    'q',
    new Uint8Array(queryAt(query).buffer),
    'NOCONTENT',
    'DIALECT',
    2,
  ];
}

function hset(id: number, vector: Float32Array): Command {
  const tags = PERCENTS.filter((percent) => id % 100 < percent).map((percent) => `p${percent}`);
  return ['HSET', `v:${id}`, 'share', tags.join(','), 'v', new Uint8Array(vector.buffer)];
}

export async function knn(peer: SearchPeer, report: Report, count: number, algorithm: 'HNSW' | 'FLAT'): Promise<void> {
  const write = async (name: string, writes: number, commandOf: (i: number) => Command): Promise<void> => {
    const beganMs = performance.now();
    const us = await peer.cost(writes, commandOf);
    const rate = (1000 * writes) / (performance.now() - beganMs);
    const laterUs = (await peer.untilSettled()) / writes;
    report(`${algorithm}, ${name}: a second (CPU µs)`, `${fixed(rate, 0)} (${fixed(us + laterUs, 0)})`);
  };
  // No timed query is repeated, since its vectors would be cached.
  let nextQuery = QUERIES;
  const timeOf = async (each: Case): Promise<string> => {
    const { p50Ms, p99Ms, cpuMs } = await peer.latency(() => searchOf(each, nextQuery++));
    return `${fixed(p50Ms, 1)} / ${fixed(p99Ms, 1)} (${fixed(cpuMs, 1)})`;
  };
  const warmUp = async (): Promise<void> => {
    for (let i = 0; i < WARM_UP_QUERIES; i++)
      await peer.call(...searchOf(DEFAULT_CASES[i % DEFAULT_CASES.length] as Case, nextQuery++));
  };
  const measure = async (
    stage: string,
    cases: readonly Case[],
    vectorOf: (i: number) => Float32Array,
  ): Promise<void> => {
    const recallOf = judgeOf(count, vectorOf);
    const other = await peer.latencyDuring(warmUp(), () => ['PING']);
    report(
      `another client during KNN${stage}: p99 / longest ms`,
      `${fixed(other.p99Ms, 1)} / ${fixed(other.maxMs, 1)}`,
    );
    for (const each of cases) {
      const found: number[][] = [];
      for (let i = 0; i < QUERIES; i++) {
        const [, ...keys] = (await peer.call(...searchOf(each, i))) as readonly string[];
        found.push(keys.map((key) => Number(key.slice('v:'.length))));
      }
      report(rowOf(stage, each), `${recallOf(each, found)}, ${await timeOf(each)}`);
    }
  };

  const vector = `VECTOR ${algorithm} 6 TYPE FLOAT32 DIM ${DIMENSIONS} DISTANCE_METRIC COSINE`;
  await peer.createIndex('vectors', `PREFIX 1 v: SCHEMA share TAG v ${vector}`);
  await write(`${count} inserts`, count, (i) => hset(i, embeddings.at(i)));
  if (algorithm === 'FLAT') {
    for (const each of DEFAULT_CASES) report(`FLAT, ${each.percent}% pass: p50 / p99 (CPU) ms`, await timeOf(each));
    return;
  }
  await measure('', CASES, (i) => embeddings.at(i));
  // Every second run of 100 documents is replaced, and so half of those that pass any filter.
  const isReplaced = (id: number): boolean => id % 200 < 100;
  const current = (id: number): Float32Array => embeddings.at(isReplaced(id) ? count + id : id);
  const replaced = Array.from({ length: count }, (_, id) => id).filter(isReplaced);
  await write('replacements', replaced.length, (i) => hset(replaced[i] as number, current(replaced[i] as number)));
  await measure(' after replacing half', DEFAULT_CASES, current);
  report('memory after KNN, MiB', fixed(peer.residentBytes() / 2 ** 20, 0));
}

export function knnOfHnswlib(python: string, report: Report, count: number): void {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-hnswlib-'));
  try {
    const file = join(directory, 'vectors');
    const descriptor = openSync(file, 'w');
    for (let i = 0; i < count + QUERIES; i++) writeSync(descriptor, i < count ? embeddings.at(i) : queryAt(i - count));
    closeSync(descriptor);
    const task = JSON.stringify({ file, count, dimensions: DIMENSIONS, nearest: NEAREST, cases: CASES });
    const { buildSeconds, cases } = JSON.parse(execFileSync(python, [SCRIPT, task], { encoding: 'utf8' })) as {
      buildSeconds: number;
      cases: { found: number[][]; cpuMs: number }[];
    };
    const rate = count / buildSeconds;
    report(`HNSW, ${count} inserts: a second (CPU µs)`, `${fixed(rate, 0)} (${fixed(1e6 / rate, 0)})`);
    const recallOf = judgeOf(count, (i) => embeddings.at(i));
    for (const [i, { found, cpuMs }] of cases.entries()) {
      const each = CASES[i] as Case;
      report(rowOf('', each), `${recallOf(each, found)} (${fixed(cpuMs, 2)})`);
    }
  } finally {
    rmSync(directory, { recursive: true });
  }
}
