/** Each replica's index entries follow its rows, whichever way the rows arrive or leave. */

import assert from 'node:assert/strict';
import { overTicks } from '../../../src/commands/sliced.ts';
import { searchModule } from '../../../src/search/module.ts';
import { compileSearch } from '../../../src/search/query/compile.ts';
import { NO_STATISTICS } from '../../../src/search/query/search.ts';
import { must } from '../../../src/util/assert.ts';
import { assertAnswer, assertRecordsAgree, documentsOf } from '../../search/index/index-checks.ts';
import { Prng } from '../prng.ts';
import { engineOf, repairOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const CREATE = 'FT.CREATE idx PREFIX 1 doc: SCHEMA color TAG rank NUMERIC';
const KEYS = Array.from({ length: 60 }, (_, i) => `doc:${i}`);
const COLORS = ['crimson', 'green', 'blue'];

/** Enough fields to exceed the stage's threshold for copying a collection in parts. */
const MANY_FIELDS = Array.from({ length: 300 }, (_, i) => [`field:${i}`, `the value of field ${i}`]).flat();

function randomWrite(random: Prng): string[][] {
  const [key, other] = [random.pick(KEYS), random.pick(KEYS)];
  const hset = (name: string): string[] => [
    'HSET',
    name,
    'color',
    random.pick(COLORS),
    'rank',
    String(random.below(9)),
  ];
  const dice = random.below(100);
  if (dice < 50) return [hset(key)];
  if (dice < 53) return [[...hset(key), ...MANY_FIELDS]];
  if (dice < 65) return [['MULTI'], hset(key), hset(other), ['EXEC']];
  if (dice < 73) return [['SET', key, 'a string']];
  if (dice < 83) return [['DEL', key]];
  if (dice < 88) return [['PEXPIRE', key, '50']];
  if (dice < 93) return [['HPEXPIRE', key, '50', 'FIELDS', '1', 'color']];
  return [['RENAME', key, other]];
}

async function write(stage: Stage, random: Prng, nodes: readonly number[], count: number): Promise<void> {
  for (let i = 0; i < count; i++) await stage.askAll(random.pick(nodes), randomWrite(random));
}

async function open(seed: number, later = 0): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, seed, later, copyThreshold: 4_000 });
  await stage.loop.advance(1_000);
  assert.equal(await stage.ask(0, ...CREATE.split(' ')), '+OK');
  return stage;
}

/** Waits for the node's backfill, and then compares its entries with its own rows. Returns its number of documents. */
async function assertIndexed(stage: Stage, machine: Machine): Promise<number> {
  const { keyspace, env } = must(machine.node, 'it serves').server;
  const { indexes } = must(machine.node?.modules.partsOf(searchModule), 'it serves').searches;
  const isBuilt = (): boolean => indexes.stored.some((index) => index.isComplete && index.pending.size === 0);
  await stage.until(isBuilt, 'the index is built', 50);
  const index = must(indexes.stored[0], 'an index');
  const { id, definition } = index.identified;
  const nowMs = env.clock.wallMs();
  await stage.loop.settle(assertRecordsAgree(keyspace.store, index));
  const documents = await stage.loop.settle(documentsOf(keyspace, definition, KEYS, nowMs));
  for (const query of ['*', '@rank:[2 6]', ...COLORS.map((color) => `@color:{${color}}`)]) {
    const search = compileSearch(definition, { query, dialect: 2 });
    const request = { id, search, nowMs, statistics: NO_STATISTICS, limit: KEYS.length };
    const answer = await stage.loop.settle(overTicks(indexes.search(request), undefined, env.timers));
    assertAnswer(answer, request, documents);
  }
  return documents.size;
}

scenario('entries follow replicated writes, hints, copies in parts and slot moves', async (seed) => {
  const stage = await open(seed, 1);
  const random = new Prng(seed);
  const [, , absent, newcomer] = stage.machines;
  await write(stage, random, [0, 1, 2], 80);
  await stage.loop.advance(1_000);
  absent?.end('killed');
  await write(stage, random, [0, 1], 40);
  absent?.start();
  newcomer?.start();
  await write(stage, random, [0, 1], 20);
  await stage.settled([0, 1, 2, 3], 4);
  await write(stage, random, [0, 1, 2, 3], 20);
  await stage.loop.advance(5_000);
  let copies = 0;
  for (const machine of stage.machines) copies += await assertIndexed(stage, machine);
  assert.ok(copies > 0);
  assert.ok(
    stage.machines.every(({ segmentMerges }) => segmentMerges > 0),
    'every node has merged segments',
  );
  assert.equal(await stage.ask(3, 'FT.SEARCH', 'idx', '*', 'LIMIT', '0', '0'), `[:${copies / 3}]`);
  assert.deepEqual(stage.violations, []);
});

scenario('an index is built again after an SSTable with its entries was damaged', async (seed) => {
  const stage = await open(seed);
  const machine = must(stage.machines[1], 'a machine');
  for (const [i, key] of KEYS.entries()) await stage.ask(0, 'HSET', key, 'color', COLORS[i % 3] as string);
  await stage.loop.advance(1_000);
  await stage.loop.settle(engineOf(machine).compact());
  // Only the index has the byte that marks a term as a value.
  const damaged = machine.disk.paths.filter((path) => {
    const at = path.endsWith('.sst') ? Buffer.from(machine.disk.contentOf(path)).indexOf('vblue') : -1;
    if (at >= 0) machine.disk.corrupt(path, at, 0x10);
    return at >= 0;
  });
  assert.ok(damaged.length > 0);
  void engineOf(machine).scrub();
  await stage.until(() => repairOf(machine).metrics()['tablesHealed'] === 1, 'the table is healed', 100);
  assert.equal(await assertIndexed(stage, machine), KEYS.length);
  assert.deepEqual(stage.violations, []);
});
