/** The bulk copy of a move on whole nodes: every kind of row arrives, and faults in the middle of a copy lose nothing. */

import assert from 'node:assert/strict';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { lookup } from '../../../src/engine/store.ts';
import { databaseStart } from '../../../src/keyspace/rows/row-key.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { engineOf, repairOf } from './inside-repair.ts';
import { clusterOf, rowOf } from './inside.ts';
import type { Ending } from './machine.ts';
import { addressOf, RebalanceScene } from './rebalance-scene.ts';
import { scenario } from './scenario.ts';
import type { Stage } from './stage.ts';

const NEW = 3;

function pairs(count: number, pair: (i: number) => string[]): string[] {
  return Array.from({ length: count }, (_, i) => pair(i)).flat();
}

const MANY_FIELDS = pairs(1_500, (i) => [`field:${i}`, `the value of field ${i}`]);

/** The keys share two slots, so that rows of all kinds follow one another in a part. */
const WRITES = [
  ['SET', '{a}flushed', 'gone'],
  ['FLUSHALL'],
  ['KV.POLICY', 'SET', '{b}cart', 'CONFLICT', 'siblings'],
  ['KV.POLICY', 'SET', '{b}linked', 'CONFLICT', 'crdt'],
  ['KV.POLICY', 'SET', '{a}s', 'ORDERED'],
  ['FT.CREATE', 'idx', 'PREFIX', '1', '{a}doc', 'SCHEMA', 'color', 'TAG'],
  ['SET', '{a}short', 'text'],
  ['SET', '{a}zero\0byte', 'text'],
  ['SET', '{a}long', 'x'.repeat(5_000)],
  ['SETRANGE', '{a}pieces', '200000', 'end'],
  ['SET', '{a}expiring', 'soon', 'EX', '30'],
  ['SET', '{a}deleted', 'text'],
  ['DEL', '{a}deleted'],
  ['HSET', '{a}doc:small', 'color', 'red'],
  ['HSET', '{a}doc:large', 'color', 'red', ...MANY_FIELDS],
  ['HSET', '{b}fields', 'kept', '1', 'expiring', '2'],
  ['HEXPIRE', '{b}fields', '30', 'FIELDS', '1', 'expiring'],
  ['ZADD', '{b}ranks', ...pairs(200, (i) => [String(i), `member:${i}`])],
  ['RPUSH', '{b}list', ...pairs(200, (i) => [`item:${i}`])],
  ['XADD', '{b}stream', '*', 'field', 'x'.repeat(2_000)],
  ['JSON.SET', '{b}json', '$', JSON.stringify({ text: 'x'.repeat(2_000) })],
  ['INCR', '{b}linked:counter'],
  ['HSET', '{b}linked:hash', ...pairs(100, (i) => [`field:${i}`, 'text'])],
  ['KV.SET', '{b}cart', '', 'milk'],
  ['KV.SET', '{b}cart', '', 'bread'],
];

const KEYS = [...new Set(WRITES.filter(([name]) => !/FLUSH|POLICY|FT/.test(name ?? '')).map(([, key]) => key ?? ''))];

function localKeys(stage: Stage, index: number): number {
  return must(stage.machines[index]?.node, 'a node').server.keyspace.size(0);
}

/** The bytes that count for eviction, and the Merkle leaves of the two slots. */
async function summaryOf(stage: Stage, index: number): Promise<unknown[]> {
  const bytes = /eviction_stored_bytes:[1-9]\d*/.exec((await stage.ask(index, 'INFO', 'everything')) ?? '')?.[0];
  const { trees } = repairOf(must(stage.machines[index], 'a machine'));
  const leaves = ['{a}', '{b}']
    .map((key) => slotOfRow(rowOf(key)))
    .map((slot) => trees.isKnown(slot) && trees.leaves(slot));
  return [must(bytes, 'a size'), ...leaves];
}

/** Raises the replication factor to 4, so that the new node gets every slot. */
async function fillNewNode(scene: RebalanceScene): Promise<void> {
  await scene.steer(0, 'PAUSE');
  await scene.join([NEW], 4);
  await scene.steer(0, 'APPLY', 'REPLICAS', '4');
  await scene.steer(0, 'RESUME');
}

async function copyEveryKind(seed: number, ingests: boolean): Promise<void> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 0, ingests, flags: ['--eviction', 'yes'] });
  const { stage } = scene;
  for (const words of WRITES) assert.doesNotMatch((await stage.ask(0, ...words)) ?? '-', /^-/, words[0]);
  await stage.loop.advance(1_000);
  const before = [];
  for (const key of KEYS) before.push(await stage.held(0, key));
  await fillNewNode(scene);
  await scene.untilIdle(NEW);
  // A no-op write or a repair would have given a key another version.
  for (const [i, key] of KEYS.entries()) assert.equal(await stage.held(NEW, key), before[i], key);
  assert.equal(repairOf(scene.machine(NEW)).entropy.counts.rowsBrought, 0);
  await stage.loop.advance(1_000);
  assert.deepEqual(await summaryOf(stage, NEW), await summaryOf(stage, 0));
  scene.machine(NEW).end('killed');
  scene.machine(NEW).start();
  await stage.settled([0, 1, 2, NEW], 4);
  assert.equal(localKeys(stage, NEW), KEYS.length - 2);
  const { keyspace, env } = must(scene.machine(NEW).node, 'a node').server;
  assert.equal(keyspace.expiring(0, env.clock.wallMs()).expires, 1);
  await scene.steer(0, 'APPLY', 'REPLICAS', '1', ...[0, 1, 2].flatMap((i) => ['WEIGHT', addressOf(i), '0']));
  await scene.untilIdle(NEW);
  assert.match((await stage.ask(NEW, 'FT.SEARCH', 'idx', '@color:{red}', 'NOCONTENT')) ?? '', /^\[:2 /);
  assert.match((await stage.ask(NEW, 'KEYS', '{a}s*')) ?? '', /short/);
  await stage.loop.advance(30_000);
  assert.deepEqual([keyspace.expiredRows, keyspace.expiredFields], [1, 1]);
  assert.deepEqual(stage.violations, []);
  assert.equal(scene.machine(NEW).ingestedRuns > 0, ingests);
}

type Fault = (scene: RebalanceScene, random: Prng) => Promise<void>;

/** A machine other than 1, to which the clients are connected. Machine 0 is the driver. */
const victimOf = (random: Prng): number => random.pick([0, 2, NEW, NEW]);

const FAULTS: readonly Fault[] = [
  async ({ stage }, random) => {
    const machine = must(stage.machines[victimOf(random)], 'a machine');
    machine.end(random.pick(['killed', 'power cut'] as const));
    await stage.loop.advance(random.below(1_000));
    machine.start();
    await stage.until(
      () => machine.node !== undefined && clusterOf(machine.node)?.isRecovering === false,
      'it is back',
      50,
    );
  },
  async ({ stage }, random) => {
    stage.isolate(victimOf(random), random.pick(['in', 'out', 'both'] as const));
    await stage.loop.advance(random.below(1_500));
    stage.network.mendAll();
  },
  (scene, random) => {
    scene.stage.network.resetBetween(scene.machine(NEW).host, scene.machine(random.below(3)).host);
    return Promise.resolve();
  },
  async (scene, random) => {
    await scene.steer(1, 'PAUSE');
    await scene.stage.loop.advance(random.below(500));
    await scene.steer(1, 'RESUME');
  },
];

async function copyWithFaults(seed: number, ingests: boolean): Promise<void> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 200, ingests });
  const { stage } = scene;
  const random = new Prng(seed).split('faults');
  const hashes = ['hash:1', 'hash:2', 'hash:3'];
  for (const key of hashes) await stage.ask(0, 'HSET', key, ...MANY_FIELDS);
  await scene.steer(0, 'LIMIT', '30kb');
  await fillNewNode(scene);
  const acknowledged = new Map<string, string>();
  for (let round = 0; round < 3; round++) {
    await stage.loop.advance(500 + random.below(1_000));
    const faulting = random.pick(FAULTS);
    for (let i = 0; i < 10; i++) {
      const [key, value] = [`key:${random.below(200)}`, `round ${round}`];
      if ((await stage.ask(1, 'SET', key, value)) === '+OK') acknowledged.set(key, value);
      else acknowledged.delete(key);
    }
    await stage.ask(1, 'HSET', random.pick(hashes), 'field:0', `round ${round}`);
    await faulting(scene, random);
    await stage.loop.advance(1_000);
  }
  await scene.steer(1, 'LIMIT', '0');
  await scene.untilIdle(1);
  await stage.until(() => localKeys(stage, NEW) === 200 + hashes.length, 'the new node has all keys', 100);
  for (const [key, value] of acknowledged) assert.equal(await stage.ask(NEW, 'GET', key), `$${value}`);
  // Abandoned copies expire, and repair ends.
  await stage.loop.advance(12_000);
  for (const key of [...hashes, ...acknowledged.keys()])
    assert.equal(await stage.held(NEW, key), await stage.held(1, key), key);
  for (const machine of stage.machines) assert.equal(engineOf(machine).metrics()['snapshots'], 0);
  assert.equal(await scene.judge(NEW), undefined);
  assert.equal(scene.machine(NEW).ingestedRuns > 0, ingests);
}

for (const ingests of [false, true]) {
  const copy = `a bulk copy ${ingests ? 'by ingestion' : 'through the WAL'}`;
  scenario(`${copy} brings every kind of row, with its counts, tree, size, expiry and index entries`, (seed) =>
    copyEveryKind(seed, ingests),
  );
  scenario(`crashes, partitions and pauses in the middle of ${copy} lose nothing`, (seed) =>
    copyWithFaults(seed, ingests),
  );
}

const RUN_KEYS = Array.from({ length: 12 }, (_, i) => `{a}${i}`);
const LONG = 'x'.repeat(2_000);

/** Returns the keys of all records in the slot of `RUN_KEYS`, those without a head too. */
async function recordsOf(scene: RebalanceScene, index: number): Promise<string[]> {
  const slot = slotOfRow(rowOf('{a}'));
  const cursor = engineOf(scene.machine(index)).cursor({
    lower: databaseStart(slot, 0),
    upper: databaseStart(slot, 1),
  });
  const keys: string[] = [];
  for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
    if (step === lookup.MISS) await scene.stage.loop.settle(cursor.load());
    else keys.push(latin1(cursor.key));
  }
  cursor.close();
  return keys;
}

function endAndStart(ending: Ending) {
  return async (scene: RebalanceScene): Promise<void> => {
    scene.machine(NEW).end(ending);
    scene.machine(NEW).start();
    await scene.stage.settled([0, 1, 2, NEW], 4);
    const { recall } = must(clusterOf(must(scene.machine(NEW).node, 'a node')), 'its cluster').replica;
    await scene.stage.until(() => recall.votes(slotOfRow(rowOf('{a}'))), 'the node votes again', 5);
  };
}

/** What may happen while a run is in the manifest but not committed, and how many keys are left. */
const BEFORE_COMMIT: Record<string, readonly [(scene: RebalanceScene) => Promise<unknown>, number]> = {
  'writes of its keys': [
    ({ stage }) =>
      stage.askAll(1, [
        ['SET', '{a}1', 'short'],
        ['DEL', '{a}2'],
        ['SET', '{a}3', `new ${LONG}`],
        ['PERSIST', '{a}4'],
      ]),
    11,
  ],
  FLUSHALL: [({ stage }) => stage.askAll(1, [['FLUSHALL'], ['SET', '{a}1', 'new']]), 1],
  'a kill': [endAndStart('killed'), 12],
  'a power cut': [endAndStart('power cut'), 12],
};

for (const [name, [interfere, keys]] of Object.entries(BEFORE_COMMIT)) {
  scenario(`rows and counts are exact after ${name} just before a run is committed`, async (seed) => {
    const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 0, ingests: true });
    const { stage } = scene;
    await stage.askAll(
      0,
      RUN_KEYS.map((key) => ['SET', key, LONG, 'EX', '1000']),
    );
    let proceed: (() => void) | undefined;
    scene.machine(NEW).onServing(() => {
      const { ingestion } = engineOf(scene.machine(NEW));
      const prepare = ingestion.prepare.bind(ingestion);
      ingestion.prepare = async (run) => {
        const prepared = await prepare(run);
        if (prepared !== undefined && proceed === undefined) await new Promise<void>((resolve) => (proceed = resolve));
        return prepared;
      };
    });
    await fillNewNode(scene);
    await stage.until(() => proceed !== undefined, 'a run is prepared', 5);
    const { life } = scene.machine(NEW);
    await interfere(scene);
    await stage.loop.advance(100);
    if (life.alive) proceed?.();
    await scene.untilIdle(1);
    // After a restart, recovery may bring the rows before the move does.
    if (life.alive) assert.equal(scene.machine(NEW).ingestedRuns, 1);
    assert.equal(localKeys(stage, NEW), keys);
    await endAndStart('killed')(scene);
    const countsAt = async (index: number): Promise<string> =>
      must(/keys=\d+,expires=\d+/.exec((await stage.ask(index, 'INFO', 'keyspace')) ?? '')?.[0], 'the counts');
    assert.equal(await countsAt(NEW), await countsAt(1));
    for (const key of RUN_KEYS) assert.equal(await stage.held(NEW, key), await stage.held(1, key), key);
    if (name !== 'FLUSHALL') assert.deepEqual(await recordsOf(scene, NEW), await recordsOf(scene, 1));
    assert.deepEqual(stage.violations, []);
  });
}

scenario('nothing is ingested under preserve-downgrade', async (seed) => {
  const flags = ['--ingest-min-size', '1', '--preserve-downgrade', 'yes'];
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 200, flags });
  await scene.join([NEW], 4);
  await scene.stage.until(() => localKeys(scene.stage, NEW) > 100, 'the new node has its share', 100);
  assert.deepEqual([scene.machine(NEW).ingestedRuns, engineOf(scene.machine(NEW)).formats.isOn], [0, false]);
  assert.equal(await scene.judge(NEW), undefined);
});
