/** Directed scenarios of indexes and queries, on one node and in a cluster. */

import assert from 'node:assert/strict';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { transactionRecordRow } from '../../../src/keyspace/state/row-lock.ts';
import { deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { searchModule } from '../../../src/search/module.ts';
import type { RowOp } from '../../../src/repl/transactions/row-op.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside-repair.ts';
import { isSettled, rowOf, transactionsOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const READY_MS = 1_000;
const CREATE = 'FT.CREATE idx PREFIX 1 doc: SCHEMA color TAG rank NUMERIC SORTABLE';
const RED = 'FT.SEARCH idx @color:{red} NOCONTENT SORTBY rank';

/** Sends the lines in one pipeline, and checks the last reply. */
async function expect(stage: Stage, node: number, lines: string | string[], reply: string | RegExp): Promise<void> {
  const commands = [lines].flat().map((line) => line.split(' '));
  const got = (await stage.askAll(node, commands)) ?? 'no reply';
  if (typeof reply === 'string') assert.equal(got, reply, `${[lines].flat().join('; ')} at node ${node}: ${got}`);
  else assert.match(got, reply);
}

/** Opens a stage with the index, and with the red keys doc:1 and doc:2 and the blue key doc:3. */
async function open(nodes: number, seed: number, later = 0): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed, later });
  await stage.loop.advance(READY_MS);
  const writes = ['red', 'red', 'blue'].map((color, i) => `HSET doc:${i + 1} color ${color} rank ${i + 1}`);
  await expect(stage, 0, [...writes, CREATE], '+OK');
  return stage;
}

/** Whether the node's own index has been built, so that it answers without scanning. */
function isBuiltAt(stage: Stage, node: number): boolean {
  const [index] = stage.machines[node]?.node?.modules.partsOf(searchModule)?.searches.indexes.stored ?? [];
  return index !== undefined && index.frontier === SLOT_COUNT;
}

for (const nodes of [1, 3]) {
  scenario(`indexes, aliases, transactions, flushes and permissions on ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    const other = nodes - 1;
    await expect(stage, other, RED, '[:2 $doc:1 $doc:2]');
    await expect(stage, other, CREATE, '-Index already exists');
    await expect(stage, other, ['HSET doc:0 color red rank 0', RED], '[:3 $doc:0 $doc:1 $doc:2]');
    await expect(
      stage,
      0,
      ['MULTI', 'DEL doc:0', 'HSET doc:3 color red', RED, 'EXEC'],
      '[:1 :0 [:3 $doc:1 $doc:2 $doc:3]]',
    );
    const script = "return(redis.call('FT.SEARCH','idx','*','LIMIT',0,0))";
    await expect(stage, other, `EVAL ${script} 0`, '[:3]');
    await expect(stage, other, 'FT.INFO idx', / \$num_docs [$:]3 /);

    await expect(stage, 0, 'FT.ALIASADD docs idx', '+OK');
    await expect(stage, other, 'FT.ALIASADD docs idx', '-Alias already exists');
    await expect(stage, other, ['HSET doc:2 size 7', 'FT.ALTER docs SCHEMA ADD size NUMERIC'], '+OK');
    await expect(stage, 0, 'FT.SEARCH docs * NOCONTENT FILTER size 7 7', '[:1 $doc:2]');

    await expect(stage, 0, 'ACL SETUSER narrow on nopass +@all ~doc:1* (+get ~*)', '+OK');
    await expect(stage, 0, 'ACL SETUSER reader on nopass +@all %R~do*', '+OK');
    await expect(stage, other, ['AUTH narrow x', RED], /^-NOPERM/);
    await expect(stage, other, ['AUTH narrow x', 'FT.ALIASDEL docs'], /^-NOPERM/);
    await expect(stage, other, ['AUTH narrow x', 'FT._LIST'], '[]');
    await expect(stage, other, ['AUTH reader x', RED], /^\[:3 /);
    await expect(stage, other, ['AUTH reader x', 'FT.DROPINDEX idx DD'], /^-NOPERM/);

    await expect(stage, other, ['SET doc:string v', 'HSET other color red', 'FT.DROPINDEX docs DD'], '+OK');
    await expect(stage, 0, 'DBSIZE', ':2');
    await expect(stage, 0, 'FT.SEARCH docs *', '-docs: no such index');
    await expect(stage, 0, ['MULTI', CREATE, 'HSET doc:4 color red', RED, 'EXEC'], '[+OK :1 [:1 $doc:4]]');
    await expect(stage, 0, ['SELECT 1', 'FLUSHDB', 'FT._LIST'], '[$idx]');
    await expect(stage, 0, 'FLUSHALL', '+OK');
    await expect(stage, other, 'FT._LIST', '[]');
    await expect(stage, other, [CREATE, RED], '[:0]');
    assert.deepEqual(stage.violations, []);
  });
}

scenario('a standalone node keeps its indexes when it is killed', async (seed) => {
  const stage = await open(1, seed);
  const machine = must(stage.machines[0], 'a machine');
  await expect(stage, 0, 'FT.ALIASADD docs idx', '+OK');
  machine.end('power cut');
  machine.start();
  await stage.until(() => isBuiltAt(stage, 0), 'the index is built', 10);
  await expect(stage, 0, RED.replace('idx', 'docs'), '[:2 $doc:1 $doc:2]');
});

scenario('a node that was down, and one that joins, learn of an index, while queries go on', async (seed) => {
  const stage = await open(3, seed, 1);
  const [, , absent, newcomer] = stage.machines;
  absent?.end('killed');
  await expect(stage, 0, ['FT.DROPINDEX idx', 'HSET doc:3 color red', CREATE.replace('idx', 'second')], '+OK');
  absent?.start();
  newcomer?.start();
  const isDone = (): boolean =>
    isSettled(
      stage.machines.map(({ node }) => node),
      4,
    );
  for (let round = 0; !isDone(); round++) {
    assert.ok(round < 1_000, 'the slots stop moving');
    await expect(stage, round % 2, RED.replace('idx', 'second'), '[:3 $doc:1 $doc:2 $doc:3]');
    await stage.loop.advance(stage.movingSlots(0) > 0 ? 10 : 100);
  }
  await stage.loop.advance(2 * READY_MS);
  for (const node of [2, 3]) {
    assert.equal(
      stage.machines[node]?.node?.modules.partsOf(searchModule)?.searches.catalog.known?.[0]?.definition.name,
      'second',
    );
    await stage.until(() => isBuiltAt(stage, node), 'the index is built', 10);
    await expect(stage, node, RED.replace('idx', 'second'), '[:3 $doc:1 $doc:2 $doc:3]');
    await expect(stage, node, RED, '-idx: no such index');
  }
});

scenario('without a majority a query fails at quorum, and is answered at level one', async (seed) => {
  const stage = await open(3, seed);
  await stage.loop.advance(READY_MS);
  stage.machines[1]?.pause();
  await expect(stage, 0, RED, '[:2 $doc:1 $doc:2]');
  stage.machines[2]?.end('killed');
  await expect(stage, 0, RED, /^-NOQUORUM/);
  await expect(stage, 0, `KV.WITH one ${RED}`, '[:2 $doc:1 $doc:2]');
});

scenario('a query shows a committed transaction that still holds its locks, and no undecided one', async (seed) => {
  const stage = await open(3, seed);
  const machine = must(stage.machines[0], 'a machine');
  const world = transactionsOf(must(machine.node, 'it serves'));
  const lock = { id: world.newId(), slot: 7, lane: 900, deadlineMs: Math.ceil(world.wallMs() + 60_000) };
  const change = async (row: string, op: RowOp): Promise<void> => {
    assert.equal((await stage.loop.settle(world.change(row, op, world.nowMs() + 1_000))).kind, 'done');
  };
  // The transaction renames doc:2 to doc:9.
  const moved = must(clusterOf(machine).coordinator.held(rowOf('doc:2'))?.value, 'the key is here');
  const writes = new Map([
    [rowOf('doc:2'), deletedRowState(ZERO_VERSION)],
    [rowOf('doc:9'), Uint8Array.from(moved)],
  ]);
  for (const row of writes.keys()) await change(row, { kind: 'lock', lock, marks: [], waits: false });
  await expect(stage, 1, RED, '[:2 $doc:1 $doc:2]');
  await change(transactionRecordRow(lock), { kind: 'decide', lock, decision: { kind: 'committed', writes } });
  await expect(stage, 2, RED, '[:2 $doc:1 $doc:9]');
});
