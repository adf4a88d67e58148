/** A cluster of release 0.5 keeps its placement through an upgrade, and is then converted to few replica sets. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import type { Answer } from '../../src/tools/ask-server.ts';
import { fieldIn } from '../../src/tools/cluster/rebalance-text.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { needs } from '../support/programs.ts';
import { KVORUM_MAIN, type ServerProcess } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { releasedMain } from './release.ts';
import { calm, Counter } from './upgrade.ts';

const RELEASE = 'c29f7863';
const NODES = 5;
const KEYS = Array.from({ length: 4_000 }, (_, i) => `key:${i}`);

const valueOf = (key: string): string => key.repeat(20);

async function ask(node: ServerProcess, command: string): Promise<unknown> {
  const client = await RawClient.connect(node);
  const reply = await client.call(...command.split(' ')).finally(() => client.close());
  return reply instanceof RespSimple ? reply.text : reply;
}

async function kvorum(node: ServerProcess, words: string): Promise<string> {
  const argv = [KVORUM_MAIN, ...words.split(' '), '--server', node.address];
  return (await promisify(execFile)(process.execPath, argv)).stdout;
}

async function progress(node: ServerProcess, field: string): Promise<Answer> {
  return fieldIn((await ask(node, 'KV.REBALANCE STATUS')) as Answer, field);
}

async function untilState(node: ServerProcess, state: string): Promise<void> {
  await until(`rebalancing is ${state}`, async () => (await progress(node, 'state')) === state);
}

async function untilSomeHaveMoved(node: ServerProcess): Promise<void> {
  await until('some slots have moved', async () => {
    const left = Number(await progress(node, 'slots-left'));
    return left > 0 && left < Number(await progress(node, 'slots-total'));
  });
}

/** Returns the numbers of each slot's replicas. */
async function placementAt(node: ServerProcess): Promise<string[]> {
  const replicas = Array<string>(SLOT_COUNT).fill('');
  for (const member of (await ask(node, 'KV.RING')) as Answer[]) {
    const ends = fieldIn(member, 'slots') as number[];
    for (let i = 0; i < ends.length; i += 2)
      for (let slot = ends[i] ?? 0; slot <= (ends[i + 1] ?? 0); slot++)
        replicas[slot] += ` ${Number(fieldIn(member, 'member'))}`;
  }
  return replicas;
}

const setsIn = (placement: readonly string[]): number => new Set(placement).size;

/** Runs `steps` while clients count at one node. No increment may fail or be lost. */
async function underLoad(node: ServerProcess, firstCounter: number, steps: () => Promise<void>): Promise<void> {
  const counters = Array.from({ length: 4 }, (_, i) => new Counter(firstCounter + i, [node.port]));
  let isOver = false;
  const counting = Promise.all(counters.map((counter) => counter.run(() => isOver)));
  try {
    await steps();
  } finally {
    isOver = true;
    await counting;
  }
  for (const counter of counters) {
    assert.equal(await counter.problem(node.port), undefined);
    assert.deepEqual([counter.done > 0, counter.unsure, counter.refused], [true, 0, 0], counter.keys.join());
  }
}

async function upgrade(cluster: ClusterProcess, i: number): Promise<void> {
  const flags = i === 0 ? ['--preserve-downgrade', 'yes'] : [];
  await calm(await cluster.restart(i, { main: KVORUM_MAIN, flags }), NODES);
}

async function convert(cluster: ClusterProcess, own: ServerProcess): Promise<void> {
  assert.match(await kvorum(own, 'cluster set --scatter-width 4 --dry-run'), /\d+ slots move/);
  await assert.rejects(kvorum(own, 'cluster set --scatter-width 4'), /preserve-downgrade is set/);
  assert.equal(await ask(cluster.node(0), 'CONFIG SET preserve-downgrade no'), 'OK');

  await kvorum(own, 'cluster set --scatter-width 4 --rate 2kb --no-wait');
  await untilSomeHaveMoved(own);
  assert.equal(await ask(own, 'KV.REBALANCE PAUSE'), 'OK');
  await untilState(own, 'paused');
  assert.equal(await ask(own, 'KV.REBALANCE CANCEL'), 'OK');
  assert.equal(await progress(own, 'scatter-width'), 0);
  assert.ok(setsIn(await placementAt(own)) > NODES);

  await kvorum(own, 'cluster set --scatter-width 4 --no-wait');
  // The first node is the rebalancer.
  for (const i of [0, 2]) {
    await untilSomeHaveMoved(own);
    await cluster.node(i).kill();
    const node = await cluster.restart(i, { main: KVORUM_MAIN });
    await until('it has caught up', async () =>
      String(await ask(node, 'INFO everything')).includes('rows_to_copy:0\r'),
    );
  }
  assert.match(await kvorum(own, 'cluster set --rate 0'), /the cluster is balanced/);
}

void test('a released cluster is upgraded, and converted while nodes are killed', needs('git history'), async (t) => {
  const cluster = await startCluster({ nodes: NODES, main: releasedMain(RELEASE) });
  t.after(() => cluster.destroy());
  const writer = await RawClient.connect(cluster.node(0));
  await writer.pipeline(KEYS.map((key) => ['SET', key, valueOf(key)]));
  await writer.close();
  await untilState(cluster.node(0), 'idle');
  const before = await placementAt(cluster.node(0));
  assert.ok(setsIn(before) > NODES);

  await underLoad(cluster.node(0), 0, () => upgrade(cluster, NODES - 1));
  const own = cluster.node(NODES - 1);
  await underLoad(own, 10, async () => {
    await assert.rejects(kvorum(own, 'cluster set --scatter-width 4'), /runs an earlier release/);
    for (let i = 0; i < NODES - 1; i++) await upgrade(cluster, i);
    await untilState(own, 'idle');
    assert.deepEqual(await placementAt(own), before);
    await convert(cluster, own);
  });

  assert.equal(setsIn(await placementAt(own)), NODES);
  assert.match(
    await kvorum(own, 'status').catch((error: { stdout: string }) => error.stdout),
    /5 of the 10 combinations of 3/,
  );
  const reader = await RawClient.connect(cluster.node(1));
  t.after(() => reader.close());
  assert.deepEqual(await reader.pipeline(KEYS.map((key) => ['GET', key])), KEYS.map(valueOf));
});

void test(
  'released nodes join a new cluster, and leave its few replica sets as they are',
  needs('git history'),
  async (t) => {
    const main = releasedMain(RELEASE);
    const cluster = await startCluster({ nodes: NODES, each: (i) => (i < 3 ? {} : { main }) });
    t.after(() => cluster.destroy());
    await untilState(cluster.node(0), 'idle');
    const before = await placementAt(cluster.node(0));
    assert.equal(setsIn(before), NODES);
    const rebalancer = await cluster.restart(0, { main });
    await calm(rebalancer, NODES);
    await until('it drives the moves', async () => (await progress(rebalancer, 'rebalancer')) === rebalancer.address);
    await untilState(rebalancer, 'idle');
    assert.deepEqual(await placementAt(rebalancer), before);
  },
);
