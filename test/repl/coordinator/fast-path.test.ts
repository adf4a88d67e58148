/** Changes that a turn of the event loop begins together (fast-path.ts): each row stays a register of its own. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { applyChanges } from '../../../src/cluster/topology.ts';
import type { DirectTask } from '../../../src/repl/coordinator/row-tasks.ts';
import { deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import { type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../../../src/repl/register/register-deps.ts';
import { Prng } from '../../sim/prng.ts';
import { rowOf, sharedBy, stringState, textOf } from '../replica-bench.ts';
import { TestCluster, type TestNode } from '../replica-cluster.ts';

const SEEDS = Number(process.env['KVORUM_SIM_SEEDS'] ?? 30);

/** Appends a word to the row's text; `said` gets the outcome. */
function append(
  node: TestNode,
  row: RowName,
  word: string,
  said: (outcome: ChangeOutcome<string>) => void,
  waitMs = 500,
): void {
  const { coordinator } = node;
  coordinator.change(
    row,
    (state, ballot) => {
      const text = `${textOf(state)}${word} `;
      return { state: stringState(text, ballot), reply: text };
    },
    coordinator.nowMs() + waitMs,
    said,
  );
}

/** As `append`, but as a client's node does: directly, or else at the coordinator, which is node 1. */
function appendAt(
  cluster: TestCluster,
  node: TestNode,
  row: RowName,
  word: string,
  said: (kind: string) => void,
): void {
  const toCoordinator = (): void => append(cluster.node(1), row, word, ({ kind }) => said(kind));
  const task: DirectTask = {
    elements: 'whole',
    nextState: (state, ballot) => stringState(`${textOf(state)}${word} `, ballot),
    done: ({ kind }) => said(kind),
    collided: toCoordinator,
  };
  if (!node.coordinator.changeDirectly(row, task, node.coordinator.nowMs() + 500)) toCoordinator();
}

async function textAt(cluster: TestCluster, row: RowName): Promise<string> {
  let text: string | undefined;
  const { coordinator } = cluster.node(3);
  coordinator.change(
    row,
    (state) => ({ state, reply: textOf(state) }),
    coordinator.nowMs() + 30_000,
    (outcome) => {
      text = outcome.kind === 'done' ? outcome.reply : outcome.kind;
    },
  );
  await cluster.run(cluster.kernel.nowMs + 40_000, () => text !== undefined);
  return text as string;
}

void test('a turn asks each replica once, whatever the number of rows', async () => {
  const rows = Array.from({ length: 50 }, (_, i) => rowOf(`key:${i}`));
  const cluster = new TestCluster({ members: 3, topology: sharedBy(rows), random: new Prng(1) });
  const replies: string[] = [];
  const appendAll = async (word: string): Promise<number> => {
    const before = cluster.messages;
    for (const row of rows) {
      append(cluster.node(1), row, word, (outcome) => replies.push(outcome.kind === 'done' ? outcome.reply : ''));
    }
    await cluster.run(cluster.kernel.nowMs + 20);
    return cluster.messages - before;
  };
  // The first change of each row asks for promises.
  await appendAll('a');
  assert.equal(await appendAll('b'), 4);
  assert.deepEqual(replies, [...rows.map(() => 'a '), ...rows.map(() => 'a b ')]);
  cluster.close();
});

void test('deadlines and deletions travel in the group too', async () => {
  const rows = Array.from({ length: 50 }, (_, i) => rowOf(`key:${i}`));
  const cluster = new TestCluster({ members: 3, topology: sharedBy(rows), random: new Prng(1) });
  const { coordinator } = cluster.node(1);
  for (const row of rows) append(cluster.node(1), row, 'a', () => undefined);
  await cluster.run(cluster.kernel.nowMs + 20);
  const before = cluster.messages;
  for (const [i, row] of rows.entries()) {
    coordinator.change(
      row,
      (_state, ballot) => ({
        state: i % 2 === 0 ? deletedRowState(ballot) : stringState('b', ballot, 2 ** 45),
        reply: 0,
      }),
      coordinator.nowMs() + 500,
      ({ kind }) => assert.equal(kind, 'done'),
    );
  }
  await cluster.run(cluster.kernel.nowMs + 20);
  assert.equal(cluster.messages - before, 4);
  for (const [i, row] of rows.entries()) assert.equal(await textAt(cluster, row), i % 2 === 0 ? '' : 'b');
  cluster.close();
});

void test('a change of a row that is under way waits for it', async () => {
  const row = rowOf('key');
  const cluster = new TestCluster({ members: 3, topology: sharedBy([row]), random: new Prng(2) });
  const replies: string[] = [];
  const note = (outcome: ChangeOutcome<string>): void => {
    replies.push(outcome.kind === 'done' ? outcome.reply : outcome.kind);
  };
  append(cluster.node(1), row, 'a', note);
  await cluster.run(20);
  for (const word of ['b', 'c', 'd']) append(cluster.node(1), row, word, note);
  await cluster.run(40);
  assert.deepEqual(replies, ['a ', 'a b ', 'a b c ', 'a b c d ']);
  cluster.close();
});

void test('a replica that refuses one row of a turn, and a majority that is gone', async () => {
  const rows = [rowOf('one'), rowOf('two')] as const;
  const cluster = new TestCluster({ members: 3, topology: sharedBy(rows), random: new Prng(3) });
  const outcomes: string[] = [];
  const note = ({ kind }: ChangeOutcome<string>): void => void outcomes.push(kind);
  for (const row of rows) append(cluster.node(1), row, 'a', note);
  await cluster.run(20);
  // Another coordinator takes the ballot of one row.
  append(cluster.node(2), rows[0], 'b', note);
  await cluster.run(40);
  for (const row of rows) append(cluster.node(1), row, 'c', note);
  await cluster.run(100);
  assert.deepEqual(outcomes, ['done', 'done', 'done', 'done', 'done']);
  for (const row of rows) append(cluster.node(1), row, 'd', note, 300);
  cluster.node(2).up = cluster.node(3).up = false;
  await cluster.run(5_000);
  assert.deepEqual(outcomes.slice(5), ['uncertain', 'uncertain']);
  cluster.node(2).up = cluster.node(3).up = true;
  for (const [i, row] of rows.entries()) {
    assert.match(await textAt(cluster, row), i === 0 ? /^a b c (d )?$/ : /^a c (d )?$/);
  }
  cluster.close();
});

void test('any replica changes rows that were never written with one question to each other replica', async () => {
  const rows = Array.from({ length: 50 }, (_, i) => rowOf(`key:${i}`));
  const cluster = new TestCluster({ members: 3, topology: sharedBy(rows), random: new Prng(1) });
  const kinds: string[] = [];
  for (const node of cluster.nodes) {
    const before = cluster.messages;
    for (const row of rows) appendAt(cluster, node, row, String(node.id), (kind) => kinds.push(kind));
    await cluster.run(cluster.kernel.nowMs + 20);
    assert.equal(cluster.messages - before, 4);
  }
  assert.deepEqual(kinds, Array(150).fill('done'));
  for (const row of rows) assert.equal(await textAt(cluster, row), '1 2 3 ');
  cluster.close();
});

void test('a row is reserved for its coordinator while it is busy, and free after that one’s next direct change', async () => {
  const row = rowOf('key');
  const cluster = new TestCluster({ members: 3, topology: sharedBy([row]), random: new Prng(1) });
  const isDirect = async (id: number, afterMs: number): Promise<boolean> => {
    const { counts } = cluster.node(id).coordinator;
    const before = counts.directChanges;
    await cluster.run(cluster.kernel.nowMs + afterMs);
    appendAt(cluster, cluster.node(id), row, 'b', (kind) => assert.equal(kind, 'done'));
    return counts.directChanges > before;
  };
  append(cluster.node(1), row, 'a', () => undefined);
  const direct = [await isDirect(2, 100), await isDirect(1, 10), await isDirect(1, 100), await isDirect(2, 10)];
  assert.deepEqual(direct, [false, false, true, true]);
  await cluster.run(cluster.kernel.nowMs + 10);
  assert.equal(await textAt(cluster, row), 'a b b b b ');
  cluster.close();
});

void test('of direct changes that meet at a row of one node the second waits, and the third goes to the coordinator', async () => {
  const row = rowOf('met');
  const cluster = new TestCluster({ members: 3, topology: sharedBy([row]), random: new Prng(1) });
  const node = cluster.node(2);
  const said: string[] = [];
  const appendAll = async (...words: string[]): Promise<void> => {
    for (const word of words) appendAt(cluster, node, row, word, (kind) => said.push(kind));
    await cluster.run(cluster.kernel.nowMs + 200);
  };
  await appendAll('a', 'b');
  assert.deepEqual([node.coordinator.counts.directChanges, cluster.node(1).coordinator.counts.changes], [2, 0]);
  await appendAll('c', 'd', 'e');
  assert.ok(cluster.node(1).coordinator.counts.changes > 0);
  assert.deepEqual(said, ['done', 'done', 'done', 'done', 'done']);
  assert.match(await textAt(cluster, row), /^a b (?:[cde] ){3}$/);
  cluster.close();
});

void test('no change is direct where two replicas are no majority', () => {
  const row = rowOf('key');
  const moves = [{ slot: slotOfRow(row), to: [1, 2] }];
  const topology = applyChanges(sharedBy([row]), [{ kind: 'start-moves', moves }]);
  const cluster = new TestCluster({ members: 3, topology, random: new Prng(1) });
  for (const node of cluster.nodes) appendAt(cluster, node, row, 'a', () => undefined);
  assert.deepEqual(
    cluster.nodes.map(({ coordinator }) => coordinator.counts.directChanges),
    [0, 0, 0],
  );
  cluster.close();
});

void test(`what is done is done once: direct changes, two coordinators, replicas that come and go, seeds 1 to ${SEEDS}`, async () => {
  const all = Array.from({ length: 60 }, (_, i) => rowOf(`key:${i}`));
  const topology = sharedBy(all);
  const counts: Record<string, number> = {};
  const count = (what: string, more = 1): void => void (counts[what] = (counts[what] ?? 0) + more);
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = new Prng(seed);
    const cluster = new TestCluster({ members: 3, topology, random });
    const outcomes = new Map<string, string>();
    const rows = all.slice(0, seed % 2 === 0 ? all.length : 5);
    let last = 0;
    for (let round = 0; round < 60; round++) {
      // Mostly one coordinator, as the product has it.
      const node = cluster.node(random.next() < 0.9 ? 1 : 2);
      const changes = 1 + Math.floor(random.next() * 8);
      for (let i = 0; i < changes && node.up; i++) {
        const word = String(++last);
        const row = rows[Math.floor(random.next() * rows.length)] as RowName;
        const said = (kind: string): void => {
          assert.ok(!outcomes.has(word), `seed ${seed}: two outcomes`);
          outcomes.set(word, kind);
          count(kind);
        };
        if (seed % 2 === 0) appendAt(cluster, random.pick(cluster.nodes), row, word, said);
        else append(node, row, word, ({ kind }) => said(kind));
      }
      const moved = cluster.node(1 + Math.floor(random.next() * 3));
      if (random.next() < 0.15) moved.up = !moved.up;
      if (random.next() < 0.3) for (const each of cluster.nodes) each.up = true;
      await cluster.run(cluster.kernel.nowMs + (random.next() < 0.1 ? 1_500 : 2) * random.next());
    }
    for (const each of cluster.nodes) each.up = true;
    await cluster.run(cluster.kernel.nowMs + 5_000);
    const texts: string[] = [];
    for (const row of rows) texts.push(...(await textAt(cluster, row)).trim().split(' '));
    for (let word = 1; word <= last; word++) {
      const times = texts.filter((each) => each === String(word)).length;
      const kind = outcomes.get(String(word));
      const isRight = kind === 'done' ? times === 1 : kind === 'uncertain' ? times <= 1 : times === 0;
      assert.ok(isRight, `seed ${seed}: change ${word} was ${kind}, and is there ${times} times`);
    }
    for (const { coordinator } of cluster.nodes) count('collisions', coordinator.counts.collisions);
    cluster.close();
  }
  assert.ok(
    Object.entries({ done: 1_000, uncertain: 10, collisions: 30 }).every(
      ([what, least]) => (counts[what] ?? 0) > least,
    ),
    JSON.stringify(counts),
  );
});
