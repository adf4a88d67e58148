/** Quorum reads that a turn of the event loop begins together (read-groups.ts). */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberId } from '../../../src/cluster/member.ts';
import type { RowName } from '../../../src/keyspace/rows/row-name.ts';
import { Prng } from '../../sim/prng.ts';
import { askNow, ballot, rowOf, sharedBy, stringState, textOf } from '../replica-bench.ts';
import { TestCluster } from '../replica-cluster.ts';

const ROWS = Array.from({ length: 50 }, (_, i) => rowOf(`key:${i}`));
const topology = sharedBy(ROWS);

/** Enough for node 1 to ask each of the others first. */
const SEEDS = [1, 2, 3, 4, 5, 6];

function clusterWith(seed: number): TestCluster {
  const cluster = new TestCluster({ members: 3, topology, random: new Prng(seed) });
  put(cluster, [1, 2, 3], ROWS, 1);
  return cluster;
}

/** Gives these replicas a version of the rows, whose text is its number and the row's name. */
function put(cluster: TestCluster, replicas: readonly MemberId[], rows: readonly RowName[], number: number): void {
  const version = ballot(number);
  for (const id of replicas) {
    for (const row of rows) {
      const value = stringState(textIn(row, number), version);
      askNow(cluster.node(id).replica, { kind: 'accept', row, ballot: version, next: version, value });
    }
  }
}

function textIn(row: RowName, number: number): string {
  return `${number} of ${ROWS.indexOf(row)}`;
}

/** Begins to read all rows at node 1; each answer is added to the row's place. */
function readAll(cluster: TestCluster): string[][] {
  const { coordinator } = cluster.node(1);
  return ROWS.map((row) => {
    const said: string[] = [];
    coordinator.read(row, 'none', coordinator.nowMs() + 500, (outcome) => {
      said.push(outcome.kind === 'done' ? textOf(outcome.state) : outcome.kind);
    });
    return said;
  });
}

function allOf(number: number): string[][] {
  return ROWS.map((row) => [textIn(row, number)]);
}

void test('the reads of a turn are one message and its answer', async () => {
  const cluster = clusterWith(1);
  const said = readAll(cluster);
  await cluster.run(2_000);
  assert.deepEqual(said, allOf(1));
  assert.equal(cluster.messages, 2);
  assert.equal(cluster.node(1).coordinator.pending, 0);
});

void test('rows in which two replicas differ are read from a majority; the others do not wait for them', async () => {
  for (const seed of SEEDS) {
    const cluster = clusterWith(seed);
    put(cluster, [2, 3], ROWS.slice(0, 5), 2);
    put(cluster, [1, 2], ROWS.slice(5, 10), 2);
    put(cluster, [1, 3], ROWS.slice(10, 15), 2);
    const said = readAll(cluster);
    await cluster.run(2_000, () => said.flat().length > 0);
    assert.deepEqual(said.slice(15), allOf(1).slice(15));
    await cluster.run(2_000);
    assert.deepEqual(said, [...allOf(2).slice(0, 15), ...allOf(1).slice(15)], `seed ${seed}`);
    assert.equal(cluster.node(1).coordinator.pending, 0);
  }
});

void test('a silent replica costs one hedging delay', async () => {
  const tookMs: number[] = [];
  for (const seed of SEEDS) {
    const cluster = clusterWith(seed);
    const said = readAll(cluster);
    cluster.node(2).up = false;
    await cluster.run(2_000, () => said.flat().length === ROWS.length);
    tookMs.push(cluster.kernel.nowMs);
    await cluster.run(2_000);
    assert.deepEqual(said, allOf(1));
  }
  const longest = Math.max(...tookMs);
  assert.ok(longest > 50 && longest < 60, tookMs.join(' '));
});

void test('an answer that comes late still counts', async () => {
  const cluster = clusterWith(1);
  // There and back takes longer than the hedging delay.
  cluster.delay = () => 40;
  cluster.node(3).up = false;
  const said = readAll(cluster);
  await cluster.run(81);
  assert.deepEqual(said, allOf(1));
  await cluster.run(2_000);
  assert.deepEqual(said, allOf(1));
});

void test('without another replica each read fails, once', async () => {
  const cluster = clusterWith(1);
  const said = readAll(cluster);
  for (const id of [2, 3]) cluster.node(id).up = false;
  await cluster.run(5_000);
  assert.deepEqual(
    said,
    ROWS.map(() => ['no-quorum']),
  );
  assert.equal(cluster.node(1).coordinator.pending, 0);
});
