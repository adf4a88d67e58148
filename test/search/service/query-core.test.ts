/** The state machine of a query against a model: keys that stand still, at replicas with stale copies and locks. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { keyHash } from '../../../src/search/index/local-search.ts';
import { MAX_LISTED_KEYS, QueryCore, type QueryEvent } from '../../../src/search/service/query-core.ts';
import { BY_KEY, type ListRequest, type ReplicaList } from '../../../src/search/service/replica-lists.ts';
import { compareRanked, type Order, type Ranked } from '../../../src/search/query/search.ts';
import { Prng } from '../../sim/prng.ts';

const BUCKETS = 4;
const ORDER: Order = { by: 'attribute', attribute: 0, isDescending: false };
const bucketOf = (key: string): number => keyHash(key) % BUCKETS;

/** A sort value is undefined where the key does not match. */
interface Key {
  readonly key: string;
  readonly value: number | undefined;
  readonly copies: readonly (number | undefined)[];
  readonly lockedAt?: number;
}

function listOf(keys: readonly Key[], replica: number, { limit, isCounted, byKey }: ListRequest): ReplicaList {
  const all = keys
    .filter(({ key, copies }) => copies[replica] !== undefined && byKey?.buckets?.includes(bucketOf(key)) !== false)
    .map(({ key, copies }): Ranked => ({ key, sortValue: byKey === undefined ? (copies[replica] as number) : null }))
    .filter(({ key }) => byKey?.after === undefined || key > byKey.after)
    .sort((a, b) => compareRanked(byKey === undefined ? ORDER : BY_KEY, a, b));
  const counts = Array.from({ length: isCounted ? BUCKETS : 0 }, (_, bucket) => {
    const own = all.filter(({ key }) => bucketOf(key) === bucket);
    return { bucket, count: own.length, hash: own.reduce((sum, { key }) => (sum + keyHash(key)) >>> 0, 0) };
  });
  const locked = keys.filter(({ lockedAt }) => lockedAt === replica);
  return {
    matches: all.slice(0, limit),
    hasMore: all.length > limit,
    counts: counts.filter(({ count }) => count > 0),
    locked: new Map(locked.map(({ key, copies }) => [key, copies[replica] !== undefined])),
  };
}

function run(keys: readonly Key[], page: { offset: number; limit: number; atMost?: number }) {
  const replicas = keys[0]?.copies.map((_, replica) => replica) ?? [];
  const values = new Map(keys.map(({ key, value }) => [key, value]));
  const buckets = { bucketOf, replicasOf: () => replicas.length };
  const core = new QueryCore<Ranked>({ order: ORDER, buckets, atMost: undefined, ...page });
  const work = { lists: 0, reads: 0 };
  for (let event: QueryEvent<Ranked> = { kind: 'start' }; ;) {
    const effect = core.step(event);
    if (effect.kind === 'list') {
      work.lists++;
      event = { kind: 'listed', lists: replicas.map((replica) => listOf(keys, replica, effect.request)) };
    } else if (effect.kind === 'read') {
      work.reads += effect.keys.length;
      const hits = effect.keys.map((key) => ({ key, sortValue: values.get(key) ?? null }));
      event = { kind: 'read', hits: hits.map((hit) => (hit.sortValue === null ? undefined : hit)) };
    } else {
      assert.equal(effect.kind, 'done');
      return { total: effect.total, keys: effect.hits.map(({ key }) => key), work };
    }
  }
}

function drawKey(random: Prng, key: string, replicas: number): Key {
  const draw = (): number | undefined => (random.chance(0.5) ? random.below(40) : undefined);
  const value = draw();
  const current = random.below(replicas);
  const copies = Array.from({ length: replicas }, (_, each) =>
    each === current || random.chance(0.6) ? value : draw(),
  );
  // A committed transaction has been applied nowhere.
  return random.chance(0.05) ? { key, value: draw(), copies, lockedAt: current } : { key, value, copies };
}

void test('the page and the total are those of the true values, whatever the replicas have missed', () => {
  for (let seed = 1; seed <= 2_000; seed++) {
    const random = new Prng(seed);
    const replicas = random.between(1, 3);
    const keys = Array.from({ length: 30 }, (_, i) => drawKey(random, `k${i}`, replicas));
    const [offset, limit] = [random.pick([0, 0, 3, 12]), random.below(8)];
    const atMost = random.chance(0.2) ? { atMost: offset + limit + random.below(3) } : {};
    const truth: string[] = keys
      .flatMap(({ key, value }) => (value === undefined ? [] : [{ key, sortValue: value }]))
      .sort((a, b) => compareRanked(ORDER, a, b))
      .slice(0, atMost.atMost)
      .map(({ key }) => key);
    const found = run(keys, { offset, limit, ...atMost });
    assert.deepEqual([found.total, found.keys], [truth.length, truth.slice(offset, offset + limit)], `seed ${seed}`);
  }
});

const agreed = (count: number): Key[] =>
  Array.from({ length: count }, (_, value) => ({ key: `k${value}`, value, copies: [value, value] }));

void test('replicas that agree are asked once, and only the keys of the page are read', () => {
  const { total, keys, work } = run(agreed(1_000), { offset: 500, limit: 2 });
  assert.deepEqual({ total, keys, work }, { total: 1_000, keys: ['k500', 'k501'], work: { lists: 1, reads: 2 } });
});

void test('buckets on which replicas differ are listed in pages, and only the differing keys are read', () => {
  const same = agreed(MAX_LISTED_KEYS + 100);
  const missed = Array.from({ length: 40 }, (_, i) => ({ key: `k${i}x`, value: 1e9, copies: [1e9, undefined] }));
  const { total, work } = run([...same, ...missed], { offset: 0, limit: 0 });
  assert.deepEqual({ total, work }, { total: same.length + missed.length, work: { lists: 3, reads: missed.length } });
});
