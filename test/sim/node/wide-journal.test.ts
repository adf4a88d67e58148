/** Transactions over several slots, which change together in the journal of all slots with the same replicas. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { priority } from '../../../src/cluster/frame.ts';
import { must } from '../../../src/util/assert.ts';
import { differingRows } from './equality.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { clusterOf, idOf, memberOf, rowOf } from './inside.ts';
import { infoCounter } from '../../support/counters.ts';
import { repairOf } from './inside-repair.ts';

const LEFT = 'left';
const RIGHT = 'right';
const MOVE = `redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])`;

async function infoOf(stage: Stage, index: number, field: string): Promise<number> {
  const text = (await stage.ask(index, 'INFO', 'everything')) ?? '';
  return infoCounter(text, field);
}

async function move(stage: Stage, index: number): Promise<string | undefined> {
  return await stage.ask(index, 'EVAL', MOVE, '2', LEFT, RIGHT);
}

/** Moves until there is a journal; returns how often, and the node that writes it. */
async function withJournal(stage: Stage): Promise<{ moved: number; writer: number }> {
  for (let moved = 1; moved < 200; moved++) {
    assert.equal(await move(stage, 1), `:${moved}`);
    if ((await infoOf(stage, 1, 'journals_opened')) > 0) return { moved, writer: 1 };
  }
  return assert.fail('no journal was opened');
}

async function expectMoved(stage: Stage, indexes: readonly number[], moved: number): Promise<void> {
  for (const index of indexes) {
    assert.equal(await stage.ask(index, 'GET', LEFT), `$-${moved}`);
    assert.equal(await stage.ask(index, 'GET', RIGHT), `$${moved}`);
  }
}

scenario('many transactions over several slots run in one journal, whichever node they come to', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { moved, writer } = await withJournal(stage);
  const before = await infoOf(stage, writer, 'journal_transactions');
  for (let more = 1; more <= 10; more++) {
    assert.equal(await move(stage, more % 3), `:${moved + more}`);
    await expectMoved(stage, [0, 1, 2], moved + more);
  }
  assert.ok((await infoOf(stage, writer, 'journal_transactions')) >= before + 10);
  // Changes of single rows go the same way, from any node.
  for (const index of [0, 1, 2]) {
    assert.equal(await stage.ask(index, 'INCR', RIGHT), `:${moved + 11 + index}`);
    assert.equal(await stage.ask(index, 'SET', `other${index}`, 'x'), '+OK');
    assert.equal(await stage.ask((index + 1) % 3, 'GET', `other${index}`), '$x');
  }
  assert.equal(await infoOf(stage, writer, 'journals'), 1);
  assert.deepEqual(stage.violations, []);
});

scenario('a row that changes all the time can be read, and its journal stays open', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await withJournal(stage);
  const opened = await infoOf(stage, 1, 'journals_opened');
  const counts = { moved: 0, read: 0 };
  const endUs = stage.loop.nowUs + 1e6;
  const go = async (index: number, which: keyof typeof counts, ...words: string[]): Promise<void> => {
    for (let last = 0; stage.loop.nowUs < endUs;) {
      const reply = (await stage.begin(index, ...words)) ?? '';
      assert.match(reply, /^[$:]\d+$/);
      assert.ok(Number(reply.slice(1)) >= last, `${reply} after ${last}`);
      last = Number(reply.slice(1));
      counts[which]++;
    }
  };
  const clients = [0, 1, 2].flatMap((index) => [
    ...Array.from({ length: 4 }, () => go(index, 'moved', 'EVAL', MOVE, '2', LEFT, RIGHT)),
    go(index, 'read', 'GET', RIGHT),
  ]);
  await stage.loop.settle(Promise.all(clients));
  assert.ok(counts.moved > 300 && counts.read > 100, JSON.stringify(counts));
  assert.equal(await infoOf(stage, 1, 'journals_opened'), opened);
  assert.deepEqual(stage.violations, []);
});

scenario(
  'after the writer of the wide journal has died all rows can be changed through the other nodes',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { moved, writer } = await withJournal(stage);
    must(stage.machines[writer], 'the writer').end('killed');
    const others = [0, 1, 2].filter((index) => index !== writer);
    await stage.loop.advance(2_000);
    await expectMoved(stage, others, moved);
    for (let i = 0; i < 20; i++) assert.equal(await stage.ask(others[i % 2] as number, 'SET', `other${i}`, 'x'), '+OK');
    assert.equal(await move(stage, others[0] as number), `:${moved + 1}`);
    await expectMoved(stage, others, moved + 1);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('a wide journal that nobody uses is closed, and all replicas have the same rows', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { moved, writer } = await withJournal(stage);
  await stage.loop.advance(8_000);
  assert.equal(await infoOf(stage, writer, 'journals'), 0);
  await expectMoved(stage, [0, 1, 2], moved);
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
  assert.deepEqual(stage.violations, []);
});

scenario(
  'a writer that is lost with an entry under way can be forgotten before anybody needs its rows',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { moved, writer } = await withJournal(stage);
    const lost = must(stage.machines[writer], 'the writer');
    const identity = must(idOf(lost.node), 'its identity');
    await stage.loop.advance(100);
    stage.isolate(writer, 'in');
    void stage.begin(writer, 'EVAL', MOVE, '2', LEFT, RIGHT);
    await stage.loop.advance(50);
    lost.end('killed');
    let reply: string | undefined;
    for (let tries = 0; reply !== '+OK' && tries < 20; tries++) {
      await stage.loop.advance(500);
      reply = await stage.ask(0, 'CLUSTER', 'FORGET', identity);
    }
    assert.equal(reply, '+OK');
    await expectMoved(stage, [0, 2], moved + 1);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('a replica that was cut off from the journal has its rows soon, though nobody reads them', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { writer } = await withJournal(stage);
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  // The comparison that follows a start is over.
  for (let i = 0; i < 8; i++) {
    await stage.loop.advance(1_000);
    await move(stage, writer);
  }
  stage.isolate(2, 'both');
  await stage.loop.advance(1_000);
  for (let i = 0; i < 20; i++) assert.equal(await stage.ask(writer, 'MSET', `a${i}`, 'x', `b${i}`, 'x'), '+OK');
  stage.network.mendAll();
  await stage.loop.advance(12_000);
  assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
  assert.deepEqual(stage.violations, []);
});

scenario(
  'repairs close no journal: neither those that were held back while it was opened, nor a flood of them',
  async (seed) => {
    const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
    const { coordinator } = must(clusterOf(must(stage.machines[0]?.node, 'a replica')), 'its cluster');
    let next = 0;
    const repair = (): void => coordinator.repairByNoOpWrite(rowOf(`row${next++ % 100}`));
    const timers = stage.loop.life();
    const steady = timers.every(1, repair);
    const { writer } = await withJournal(stage);
    steady.cancel();
    for (let i = 0; i < 10; i++) {
      for (let row = 0; row < 100; row++) repair();
      await move(stage, writer);
      await stage.loop.advance(400);
    }
    assert.deepEqual([await infoOf(stage, writer, 'journals_opened'), await infoOf(stage, writer, 'journals')], [1, 1]);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('the sender of an outdated hint learns that the replica is up to date, and the lease stays', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'no' });
  const { writer } = await withJournal(stage);
  await stage.loop.advance(200);
  const nodeAt = (index: number) => must(stage.machines[index]?.node, 'it serves');
  const { coordinator } = must(clusterOf(nodeAt(writer)), 'it is a member');
  const row = rowOf(LEFT);
  const hints = [];
  for (let i = 0; i < 2; i++) {
    await move(stage, writer);
    const { version, value } = must(coordinator.held(row), 'the key is in memory');
    hints.push({ kind: 'accept', row, ballot: version, next: version, value } as const);
  }
  await stage.loop.advance(200);
  const answers = hints.map(
    (hint) =>
      new Promise((resolve) =>
        coordinator.deliver(memberOf(nodeAt(0)), hint, priority.REPAIR, ({ kind }) => resolve(kind)),
      ),
  );
  assert.deepEqual(await stage.loop.settle(Promise.all(answers)), ['conflict', 'accepted']);
  assert.equal(stage.openJournals(0), 1);
});

scenario('the replicas compare their slots after a wide lease whose holder has died', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { moved, writer } = await withJournal(stage);
  await move(stage, writer);
  const suspect = mock.method(repairOf(must(stage.machines[0], 'a machine')).entropy, 'suspect');
  stage.machines[writer]?.end('killed');
  await stage.loop.advance(1_000);
  assert.equal(await move(stage, 0), `:${moved + 2}`);
  const other = memberOf(must(stage.machines[2]?.node, 'it serves'));
  assert.ok(suspect.mock.calls.some(({ arguments: [member] }) => member === other));
});
