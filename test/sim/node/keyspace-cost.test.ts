/** Commands on a whole database do not go through all slots. The tests count what the nodes do and send. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { SlotQuorums } from '../../../src/repl/reads/slot-quorums.ts';
import { RowCounts } from '../../../src/keyspace/rows/row-counts.ts';
import { CLIENT_COUNT, CLIENT_LIST, COUNT_SUMS } from '../../../src/repl/replica/client-lists.ts';
import { ReplicaJournals } from '../../../src/repl/replica/replica-journals.ts';
import { Replica } from '../../../src/repl/replica/replica.ts';
import { slotCount } from '../../../src/repl/replica/slot-list.ts';
import { SlotQueries } from '../../../src/repl/replica/slot-queries.ts';
import { must } from '../../../src/util/assert.ts';
import { built, clusterOf, repairOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { thresholds } from '../../../src/repl/lease/lease-demand.ts';
import { Engine } from '../../../src/engine/engine.ts';

const KEYS = 200;

interface Cost {
  readonly reply: string | undefined;
  /** Look-ups of a single slot's count, journal or ownership, and the slots whose rows are listed, at all nodes. */
  readonly lookups: number;
  /** The bytes of the replicas' lists and counts. */
  readonly bytes: number;
  readonly rounds: number;
}

async function costOf(ask: () => Promise<string | undefined>): Promise<Cost> {
  const lookups = [
    mock.method(RowCounts.prototype, 'inSlot'),
    mock.method(ReplicaJournals.prototype, 'isFree'),
    mock.method(ReplicaJournals.prototype, 'follow'),
    mock.method(Replica.prototype, 'owns'),
  ];
  const rounds = (['sums', 'counts', 'lists'] as const).map((name) => mock.method(SlotQuorums.prototype, name));
  const answers = [COUNT_SUMS, CLIENT_COUNT, CLIENT_LIST].map(({ answer }) => mock.method(answer, 'encode'));
  const lists = mock.method(SlotQueries.prototype, 'list');
  const listed = (): number => slotCount(lists.mock.calls.flatMap((call) => call.arguments[0].slots));
  try {
    return {
      reply: await ask(),
      lookups: lookups.reduce((sum, spy) => sum + spy.mock.callCount(), listed()),
      rounds: rounds.reduce((sum, spy) => sum + spy.mock.callCount(), 0),
      bytes: answers
        .flatMap((spy) => spy.mock.calls.map(({ result }) => result?.length ?? 0))
        .reduce((a, b) => a + b, 0),
    };
  } finally {
    mock.reset();
  }
}

function assertCheap(cost: Cost, reply: RegExp, rounds: number): void {
  assert.match(cost.reply ?? '', reply);
  assert.ok(cost.rounds <= rounds && cost.lookups < SLOT_COUNT / 4 && cost.bytes < SLOT_COUNT, JSON.stringify(cost));
}

async function filled(options: { nodes: number; replicas: number; seed: number }): Promise<Stage> {
  const stage = (await Stage.open(options)).withFastDisks();
  await stage.askAll(
    0,
    Array.from({ length: KEYS }, (_, i) => ['SET', `k${i}`, 'v']),
  );
  await stage.loop.advance(3_000);
  return stage;
}

for (const { shape, nodes, replicas, down } of [
  { shape: 'three nodes', nodes: 3, replicas: 3 },
  { shape: 'three nodes with one down', nodes: 3, replicas: 3, down: 1 },
  { shape: 'five nodes', nodes: 5, replicas: 3 },
  { shape: 'two nodes with one copy, like shards', nodes: 2, replicas: 1 },
]) {
  scenario(`DBSIZE, SCAN and FLUSHDB do not pay for every slot on ${shape}`, async (seed) => {
    const stage = await filled({ nodes, replicas, seed });
    if (down !== undefined) {
      stage.machines[down]?.end('killed');
      await stage.loop.advance(3_000);
    }
    const inSecond = (...words: string[]) => stage.askAll(0, [['SELECT', '1'], words]);
    const size = () => stage.ask(0, 'DBSIZE');
    // The first count of a database sums up all blocks.
    assert.deepEqual([await size(), await inSecond('DBSIZE')], [`:${KEYS}`, ':0']);
    assertCheap(await costOf(size), new RegExp(`^:${KEYS}$`), 1);
    for (let added = 0; added < 5; added++) {
      const writing = stage.begin(0, 'SET', `new${added}`, 'v');
      assertCheap(await costOf(size), new RegExp(`^:(${KEYS + added}|${KEYS + added + 1})$`), 3);
      assert.equal(await stage.loop.settle(writing), '+OK');
    }
    assertCheap(await costOf(() => stage.ask(0, 'SCAN', '0')), /\$k\d/, 3);
    assert.equal(await inSecond('SET', 'only', 'v'), '+OK');
    assertCheap(await costOf(() => inSecond('SCAN', '0')), /^\[\$0 \[\$only\]\]$/, 3);
    assertCheap(await costOf(() => inSecond('FLUSHDB')), /OK/, 2);
    assert.deepEqual([await size(), await inSecond('DBSIZE')], [`:${KEYS + 5}`, ':0']);
  });
}

scenario('members that cannot sum up their counts are asked for each slot', async (seed) => {
  const stage = await filled({ nodes: 5, replicas: 3, seed });
  const { keeper } = clusterOf(must(stage.machines[0], 'a machine'));
  const supports = keeper.supports.bind(keeper);
  keeper.supports = (id, capability) => supports(id, capability) && (capability !== 'count-sums' || id % 2 === 1);
  assert.equal(await stage.ask(0, 'DBSIZE'), `:${KEYS}`);
  assert.equal(await stage.ask(0, 'FLUSHALL'), '+OK');
  assert.equal(await stage.ask(1, 'DBSIZE'), ':0');
});

scenario('a wide lease opens without looking up each slot', async (seed) => {
  const stage = await filled({ nodes: 3, replicas: 3, seed });
  await stage.loop.advance(5_000);
  const cost = await costOf(async () => {
    for (let i = 0; i < thresholds.wide + 4; i++) await stage.ask(0, 'MSET', 'a', '1', 'b', '2');
    return await stage.ask(0, 'INFO', 'everything');
  });
  assertCheap(cost, /journals_opened:1\b/, 0);
});

scenario('after a crash, a node builds the trees of small slots together', async (seed) => {
  const stage = await filled({ nodes: 3, replicas: 3, seed });
  const keys = 4_000;
  await stage.askAll(
    0,
    Array.from({ length: keys }, (_, i) => (i < KEYS ? ['DEL', `k${i}`] : ['SET', `k${i}`, 'v'])),
  );
  await stage.loop.advance(2_000);
  const [witness, crashed] = [must(stage.machines[0], 'a machine'), must(stage.machines[1], 'a machine')];
  crashed.end('killed');
  const cursors = mock.method(Engine.prototype, 'cursor');
  try {
    crashed.start();
    await stage.until(() => crashed.node !== undefined, 'the node serves');
    await built(stage);
    assert.ok(cursors.mock.callCount() < keys / 4, `${cursors.mock.callCount()} cursors`);
  } finally {
    mock.reset();
  }
  const [kept, rebuilt] = [witness, crashed].map((machine) => {
    const { trees } = repairOf(machine);
    return Array.from({ length: SLOT_COUNT }, (_, slot) => `${trees.shortDigest(slot)} ${trees.deletedIn(slot)}`);
  });
  assert.deepEqual(rebuilt, kept);
});
