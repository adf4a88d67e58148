/**
 * Random writes, flushes, restarts, backfills and queries on one node. Every answer from an index must be the one that
 * matching every document gives, and so must the answer of a scan.
 *
 * KVORUM_INDEX_SEEDS sets the number of seeds, and KVORUM_INDEX_SEED the first one.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { IdentifiedIndex, LocalSearch } from '../../../src/search/index/local-search.ts';
import { DEFAULT_PLAN_LIMITS } from '../../../src/search/index/entries/plan-streams.ts';
import { type Buckets, NOT_ASKED, slotOfKey } from '../../../src/keyspace/rows/buckets.ts';
import { compileSearch } from '../../../src/search/query/compile.ts';
import type { Document } from '../../../src/search/query/document.ts';
import { Prng } from '../../sim/prng.ts';
import { assertAnswer, assertRecordsAgree, documentsOf, unindexed, assertTable, resultsOf } from './index-checks.ts';
import { IndexedNode } from './indexed-node.ts';
import { altered, indexOf, KEYS, randomRequest, randomWrite, randomProjection } from './random-documents.ts';
import { projectionTask } from '../../../src/search/index/document-tasks.ts';
import { ALL_HASHES } from '../../../src/search/index/table.ts';

const SEEDS = Number(process.env['KVORUM_INDEX_SEEDS'] ?? 4);
const FIRST_SEED = Number(process.env['KVORUM_INDEX_SEED'] ?? 1);
const ROUNDS = 25;
const QUERIES_PER_ROUND = 10;

/** With these limits, a few dozen documents take the paths of ranges that are too large for memory. */
const TIGHT_LIMITS = [
  { heldBytes: 400, cursors: 3, longList: 1 },
  { heldBytes: 1 << 20, cursors: 100, longList: 2 },
];

const SOME_SLOTS: Buckets = {
  count: 3,
  ofSlot: Uint16Array.from({ length: SLOT_COUNT }, (_, slot) => (slot % 4 === 3 ? NOT_ASKED : slot % 4)),
};

/** How often the runs have met the states that matter. */
const seen = {
  matches: 0,
  tuples: 0,
  pending: 0,
  stale: 0,
  unbuilt: 0,
  complete: 0,
  entries: 0,
  segments: 0,
  merges: 0,
  predecessors: 0,
};

class Run {
  private readonly node: IndexedNode;
  private readonly random: Prng;
  private wanted: IdentifiedIndex[] = [];
  private generation = 0;

  constructor(node: IndexedNode, random: Prng) {
    this.node = node;
    this.random = random;
  }

  async round(): Promise<void> {
    const { node, random } = this;
    await this.disturb();
    await this.write(random.below(25));
    if (random.chance(0.3)) await node.untilBuilt();
    for (const index of node.indexes.stored) {
      if (index.pending.size > 0) seen.pending++;
      if (index.stale.size > 0) seen.stale++;
      seen[index.isComplete ? 'complete' : 'unbuilt']++;
      if (index.segments === undefined) seen.entries++;
      else seen.segments += index.segments.segments.length;
    }
    seen.merges += node.indexes.upkeep.counts.merges;
    seen.predecessors += node.indexes.stored.length - this.wanted.length;
    await this.query(random.pick(this.wanted));
    const index = node.indexes.stored[random.below(3)];
    if (index !== undefined) await node.loop.settle(assertRecordsAgree(node.engine, index));
  }

  private async disturb(): Promise<void> {
    const { node, random } = this;
    const dice = random.below(100);
    if (this.wanted.length === 0 || dice < 12) {
      const kind = random.below(3);
      this.wanted = [0, 1, 2].map((i) => (i === kind ? undefined : this.wanted[i]) ?? indexOf(i, this.generation++));
    } else if (dice < 28) await node.restart(random.pick(['stop', 'kill', 'power cut'] as const), random.chance(0.15));
    else if (dice < 40) node.indexes.markStale([random.pick(KEYS), '{tag}'].map(slotOfKey));
    else if (dice < 43) await node.run(random.pick(['FLUSHALL', 'FLUSHDB']));
    else if (dice < 48) await node.run('SWAPDB', '0', '1');
    else if (dice < 52) await this.transaction([['SWAPDB', '0', '1'], randomWrite(random), ['SWAPDB', '1', '2']]);
    else if (dice < 54) await this.transaction([randomWrite(random), ['FLUSHDB'], randomWrite(random)]);
    else if (dice < 70) await node.loop.settle(node.engine.flush());
    else if (dice < 82) this.wanted = this.wanted.map((index) => (random.chance(0.5) ? altered(random, index) : index));
    node.indexes.follow(this.wanted);
    node.limitSegments({ tailChanges: random.pick([2, 4, 12]) });
    node.indexes.upkeep.cache.maxBytes = random.pick([2_000, 1 << 20]);
    node.indexes.limits = random.chance(0.6) ? DEFAULT_PLAN_LIMITS : random.pick(TIGHT_LIMITS);
    node.coldShare = random.pick([0, 0.3, 1]);
    node.keysPerSecond = random.pick([200, 1_000_000]);
  }

  private async write(count: number): Promise<void> {
    const { node, random } = this;
    for (let i = 0; i < count; i++) {
      const dice = random.below(100);
      if (dice < 82) await node.run(...randomWrite(random));
      else if (dice < 88) await this.transaction([randomWrite(random), randomWrite(random), randomWrite(random)]);
      else if (dice < 90) await node.run('MOVE', random.pick(KEYS), '1');
      else if (dice < 97) await node.wait(random.pick([1, 1, 100]));
      else {
        const mayWrite = (): boolean => node.engine.refusal === undefined;
        await node.loop.settle(node.keyspace.sweepExpired(node.nowMs, mayWrite));
        await node.loop.settle(node.keyspace.sweepFields(node.nowMs, mayWrite));
      }
    }
  }

  private async transaction(commands: readonly (readonly string[])[]): Promise<void> {
    for (const words of [['MULTI'], ...commands, ['EXEC']]) await this.node.run(...words);
  }

  /** The searches begin in one tick and end while writes go on, so each must keep to its snapshot. */
  private async query({ id, definition }: IdentifiedIndex): Promise<void> {
    const { node, random } = this;
    const nowMs = node.nowMs + random.pick([0, 0, 150]);
    const requests = Array.from({ length: QUERIES_PER_ROUND }, () => this.request({ id, definition }, nowMs));
    const early = node.begin(node.indexes.search(requests[0] as LocalSearch));
    const documents = await node.loop.settle(documentsOf(node.keyspace, definition, KEYS, nowMs));
    for (const request of requests.slice(1, 3)) await this.checkPages(request, documents);
    for (const request of requests.slice(3, 6)) await this.checkTable(request);
    const later = [unindexed(requests[0] as LocalSearch), ...requests.slice(3)];
    const answers = later.map((request) => node.begin(node.indexes.search(request)));
    await this.write(3);
    for (const [i, answer] of (await node.loop.settle(Promise.all(answers))).entries()) {
      seen.matches += assertAnswer(answer, later[i] as LocalSearch, documents);
    }
    assertAnswer(await node.loop.settle(early), requests[0] as LocalSearch, documents);
  }

  private async checkTable({ id, search, nowMs, buckets, watched = new Set() }: LocalSearch): Promise<void> {
    const { node, random } = this;
    const projection = randomProjection(random);
    const range = random.pick([
      { from: 0, to: ALL_HASHES },
      { from: 2 ** 30, to: 3 * 2 ** 30 },
    ]);
    const request = {
      id,
      search,
      nowMs,
      buckets,
      projection,
      ...range,
      withKeys: true,
      maxBytes: Infinity,
      locked: [...watched],
    };
    const answer = await node.finish(node.indexes.table(request));
    if (answer.kind !== 'table') return;
    const ofRows = await node.loop.settle(resultsOf(node.keyspace, projectionTask(search, projection), KEYS, nowMs));
    seen.tuples += assertTable(answer.chunks, request, ofRows);
  }

  private async checkPages(first: LocalSearch, documents: Map<string, Document>): Promise<void> {
    const answer = await this.node.finish(this.node.indexes.search(first));
    assertAnswer(answer, first, documents);
    const next = { ...first, after: answer.matches.at(-1) };
    assertAnswer(await this.node.finish(this.node.indexes.search(next)), next, documents);
  }

  private request({ id, definition }: IdentifiedIndex, nowMs: number): LocalSearch {
    const { random } = this;
    const search = compileSearch(definition, randomRequest(random));
    return {
      id,
      search,
      nowMs,
      statistics: { documents: 40, totalLength: 200, frequencies: search.scoredWords.map(() => random.below(20)) },
      limit: random.pick([0, 1, 2, 3, 10, 100]),
      counts: random.chance(0.75),
      buckets: random.chance(0.3) ? SOME_SLOTS : undefined,
      watched: random.chance(0.3) ? new Set(KEYS.filter(() => random.chance(0.2))) : undefined,
    };
  }
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
  void test(`an index answers as a scan does: seed ${seed}`, async () => {
    const random = new Prng(seed);
    // A small cache makes searches miss their blocks.
    const options = { memtableBytes: 64 * 1024, blockCacheBytes: random.pick([8 * 1024, 1 << 20]) };
    const node = await IndexedNode.start(seed, options);
    const run = new Run(node, random);
    for (let round = 0; round < ROUNDS; round++) {
      // Every other run begins with entries, and converts them.
      node.allowsSegments = seed % 2 === 1 || round >= 0.7 * ROUNDS;
      await run.round();
    }
    await node.untilBuilt();
    for (const index of node.indexes.stored) {
      const { definition } = index.identified;
      await node.loop.settle(assertRecordsAgree(node.engine, index));
      const documents = await node.loop.settle(documentsOf(node.keyspace, definition, KEYS, 0));
      assert.equal(node.indexes.figures(definition).documents, documents.size);
    }
  });
}

void test('the runs have met matches, pending keys, merges, and indexes of every format and state', () => {
  for (const [what, count] of Object.entries(seen)) assert.ok(count > 0, `${what}: ${JSON.stringify(seen)}`);
});
