/** Transactions on rows of one slot, which change together in its journal, and what becomes of it when a node dies. */

import assert from 'node:assert/strict';
import { lookup } from '../../../src/engine/store.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import { must } from '../../../src/util/assert.ts';
import { journalRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { differingRows } from './equality.ts';
import { clusterOf, rowOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';
import { infoCounter } from '../../support/counters.ts';

const LEFT = '{slot}left';
const RIGHT = '{slot}right';
const MOVE = `redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])`;

async function infoOf(stage: Stage, index: number, field: string): Promise<number> {
  const text = (await stage.ask(index, 'INFO', 'everything')) ?? '';
  return infoCounter(text, field);
}

async function move(stage: Stage, index: number): Promise<string | undefined> {
  return await stage.ask(index, 'EVAL', MOVE, '2', LEFT, RIGHT);
}

/** Moves until the slot has a journal; returns how often, and the node that writes it. */
async function withJournal(stage: Stage): Promise<{ moved: number; writer: number }> {
  for (let moved = 1; moved < 40; moved++) {
    assert.equal(await move(stage, moved % 3), `:${moved}`);
    await stage.loop.advance(20);
    for (const index of stage.machines.keys()) {
      if ((await infoOf(stage, index, 'journals_opened')) > 0) return { moved, writer: index };
    }
  }
  return assert.fail('no journal was opened');
}

/** A node whose disk stalls for 50 ms asks for no learner replies for a second, and is then not offered the lease. */
async function withFastDisks(seed: number): Promise<Stage> {
  return (await Stage.open({ nodes: 3, seed })).withFastDisks();
}

async function expectMoved(stage: Stage, indexes: readonly number[], moved: number): Promise<void> {
  for (const index of indexes) {
    assert.equal(await stage.ask(index, 'GET', LEFT), `$-${moved}`);
    assert.equal(await stage.ask(index, 'GET', RIGHT), `$${moved}`);
  }
}

scenario(
  'transactions that come often on one slot run in its journal, and every node sees them at once',
  async (seed) => {
    const stage = await withFastDisks(seed);
    const { moved, writer } = await withJournal(stage);
    for (let more = 1; more <= 10; more++) {
      assert.equal(await move(stage, more % 3), `:${moved + more}`);
      await expectMoved(stage, [0, 1, 2], moved + more);
    }
    assert.ok((await infoOf(stage, writer, 'journal_transactions')) >= 10);
    // A change of a single row goes the same way.
    assert.equal(await stage.ask(0, 'INCRBY', RIGHT, '5'), `:${moved + 15}`);
    assert.equal(await stage.ask(1, 'GET', RIGHT), `$${moved + 15}`);
    assert.deepEqual(stage.violations, []);
  },
);

scenario(
  'the node of a client that owns the rows learns the outcome from its own copy, and need not wait for the writer',
  async (seed) => {
    const stage = await withFastDisks(seed);
    const { moved, writer } = await withJournal(stage);
    const client = (writer + 1) % 3;
    // A replica whose answer is there before the writer's disk leaves nothing to be foretold. A longer lag would
    // make the writer late, and end its lease.
    for (const other of [client, (writer + 2) % 3]) stage.network.lag(machineName(other), machineName(writer), 5_000);
    const foretold = await infoOf(stage, client, 'forwards_foretold');
    for (let more = 1; more <= 10; more++) assert.equal(await move(stage, client), `:${moved + more}`);
    assert.ok((await infoOf(stage, client, 'forwards_foretold')) > foretold + 5);
    assert.equal(await infoOf(stage, client, 'forwards_asked'), 0);
    await expectMoved(stage, [0, 1, 2], moved + 10);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('another node goes on with the rows when the writer of the journal has died', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { moved, writer } = await withJournal(stage);
  must(stage.machines[writer], 'the writer').end('killed');
  const others = [0, 1, 2].filter((index) => index !== writer);
  await stage.loop.advance(2_000);
  await expectMoved(stage, others, moved);
  assert.equal(await move(stage, others[0] as number), `:${moved + 1}`);
  await expectMoved(stage, others, moved + 1);
  assert.deepEqual(stage.violations, []);
});

scenario('a journal that nobody uses is closed, and all replicas have the same rows', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { moved, writer } = await withJournal(stage);
  await stage.loop.advance(8_000);
  assert.equal(await infoOf(stage, writer, 'journals'), 0);
  await expectMoved(stage, [0, 1, 2], moved);
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
  assert.deepEqual(stage.violations, []);
});

scenario('a replica that has missed changes of a large list takes the place of the dead writer', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { writer } = await withJournal(stage);
  const [ahead, behind] = [(writer + 1) % 3, (writer + 2) % 3];
  const push = (index: number): Promise<string | undefined> => stage.ask(index, 'RPUSH', '{slot}list', 'x'.repeat(800));
  must(stage.machines[behind], 'a replica').end('killed');
  for (let length = 1; length <= 5; length++) assert.equal(await push(writer), `:${length}`);
  await stage.loop.advance(20);
  must(stage.machines[writer], 'the writer').end('killed');
  must(stage.machines[behind], 'a replica').start();
  await stage.loop.advance(10_000);
  assert.equal(await push(ahead), ':6');
  assert.equal(await stage.ask(behind, 'LLEN', '{slot}list'), ':6');
  assert.deepEqual(stage.violations, []);
});

scenario(
  'repair of the journal’s own row leaves it open, though its last entry has changed a large list',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { writer } = await withJournal(stage);
    const push = (): Promise<string | undefined> => stage.ask(writer, 'RPUSH', '{slot}list', 'x'.repeat(800));
    for (let length = 1; length <= 5; length++) assert.equal(await push(), `:${length}`);
    await stage.loop.advance(20);
    const { coordinator } = must(clusterOf(must(stage.machines[writer]?.node, 'the writer')), 'its cluster');
    const outcome = await stage.loop.settle(
      new Promise<{ kind: string }>((done) => {
        const row = journalRowOf(slotOfRow(rowOf(LEFT)));
        coordinator.changeHead(row, (state) => ({ state, reply: 0 }), coordinator.nowMs() + 500, done);
      }),
    );
    assert.equal(outcome.kind, 'done');
    assert.equal(await push(), ':6');
    assert.equal(await infoOf(stage, writer, 'journals'), 1);
  },
);

/** Keeps the journal in use for so long, and sees that the replicas have the same of this key by then, and know it. */
async function expectHealed(stage: Stage, writer: number, key: string): Promise<void> {
  // Often at first: a journal that was closed is open again before the replicas are compared.
  for (let i = 0; i < 400; i++) {
    assert.match((await move(stage, writer)) ?? '', /^:\d+$/);
    await stage.loop.advance(i < 250 ? 20 : 500);
  }
  assert.equal(await infoOf(stage, writer, 'journals'), 1);
  for (const index of [0, 1, 2]) {
    assert.equal(await stage.versionAt(index, key), await stage.versionAt(writer, key));
    assert.equal(await infoOf(stage, index, 'rows_to_copy'), 0);
  }
  assert.deepEqual(stage.violations, []);
}

scenario(
  'a version of an absent row that one replica alone has is repaired while the journal stays open',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const key = '{slot}never';
    const { coordinator, replica } = must(
      clusterOf(must(stage.machines[stage.replicasOf(key)[2] ?? 0]?.node, 'a replica')),
      'its cluster',
    );
    const ballot = { stamp: coordinator.newestStamp + 1, actor: 1 };
    const request = { kind: 'accept', row: rowOf(key), ballot, next: ballot, value: undefined } as const;
    await stage.loop.advance(5_000);
    const answer = await stage.loop.settle(
      new Promise<{ kind: string }>((done) => replica.ask(request, Infinity, done)),
    );
    assert.equal(answer.kind, 'accepted');
    await expectHealed(stage, (await withJournal(stage)).writer, key);
  },
);

scenario('a replica that has missed changes of a large list gets them while the journal stays open', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { writer } = await withJournal(stage);
  const behind = must(stage.machines[(writer + 1) % 3], 'a replica');
  behind.end('killed');
  for (let length = 1; length <= 5; length++)
    assert.equal(await stage.ask(writer, 'RPUSH', '{slot}list', 'x'.repeat(800)), `:${length}`);
  await move(stage, writer);
  behind.start();
  await expectHealed(stage, writer, '{slot}list');
});

scenario(
  'a replica that has missed entries takes part again, though each of them changes a large list',
  async (seed) => {
    const stage = await withFastDisks(seed);
    const { writer } = await withJournal(stage);
    const behind = (writer + 1) % 3;
    // Long enough for the list to be copied in parts, whichever way it comes.
    const element = `i .. string.rep('x', 250)`;
    const script = `for i = 1, ARGV[1] do redis.call('RPUSH', KEYS[1], ${element}) end return redis.call('INCR', KEYS[2])`;
    const push = (count: number): Promise<unknown> =>
      stage.ask(writer, 'EVAL', script, '2', '{slot}list', RIGHT, String(count));
    must(stage.machines[behind], 'a replica').end('killed');
    await push(5_000);
    must(stage.machines[behind], 'a replica').start();
    for (let i = 0; i < 1_000; i++) {
      await push(1);
      await stage.loop.advance(5);
    }
    const lagging = await stage.versionAt(writer, RIGHT);
    await push(1);
    await push(1);
    assert.ok((await stage.versionAt(behind, RIGHT)) >= lagging, 'it follows');
    assert.equal(await infoOf(stage, behind, 'rows_copied'), 1);
    assert.deepEqual(stage.violations, []);
  },
);

scenario(
  'a replica recovers if a restart loses the fetched list on which its pending entry builds',
  async (seed) => {
    const stage = await withFastDisks(seed);
    const { writer } = await withJournal(stage);
    const behind = must(stage.machines[(writer + 1) % 3], 'a replica');
    const script = `for i = 1, ARGV[1] do redis.call('RPUSH', KEYS[1], string.rep('x', 250)) end redis.call('INCR', KEYS[2])`;
    const push = (count = 1): Promise<unknown> =>
      stage.ask(writer, 'EVAL', script, '2', '{slot}list', RIGHT, String(count));
    behind.end('killed');
    await push(5_000);
    behind.start();
    while (behind.node === undefined) await push();
    const { journals } = must(clusterOf(behind.node), 'its cluster').replica;
    // The notice that the entry is chosen does not arrive before the crash.
    journals.chosen = () => false;
    const list = rowOf('{slot}list');
    for (let i = 0; !journals.isPending(slotOfRow(list), list); i++) {
      assert.ok(i < 500, 'the replica accepts an entry');
      await push();
      await stage.loop.advance(10);
    }
    await stage.loop.advance(5);
    behind.end('killed');
    assert.equal(await stage.ask(writer, 'SET', '{slot}list', 'no list'), '+OK');
    await stage.loop.advance(8_000);
    behind.start();
    await stage.loop.advance(20_000);
    const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
    assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
    assert.deepEqual(stage.violations, []);
  },
  3,
);

scenario('a replica gets the rows of an entry that a later one overtook while it waited for the disk', async (seed) => {
  const stage = await withFastDisks(seed);
  // Periodic comparisons, and those that follow the cluster's formation, would repair the key too.
  for (const index of [0, 1, 2]) assert.equal(await stage.ask(index, 'KV.REPAIR', 'PAUSE'), '+OK');
  await stage.loop.advance(10_000);
  const { writer } = await withJournal(stage);
  const slow = (writer + 1) % 3;
  const { engine } = must(stage.machines[slow]?.node, 'a replica').storage;
  const [get, fetch] = [engine.get.bind(engine), engine.fetch.bind(engine)];
  const fetches: (() => void)[] = [];
  engine.get = (key, length, ...rest) =>
    latin1(key, 0, length) === rowOf('{slot}cold') ? lookup.MISS : get(key, length, ...rest);
  engine.fetch = () => new Promise((resolve) => fetches.push(resolve));
  for (const key of ['{slot}cold', '{slot}overtaken']) assert.equal(await stage.ask(writer, 'SET', key, 'v'), '+OK');
  await stage.loop.advance(5);
  assert.ok(fetches.length > 0, 'the second entry waits until the first is written');
  Object.assign(engine, { get, fetch });
  await move(stage, writer);
  await stage.loop.advance(5);
  for (const resolve of fetches) resolve();
  await stage.loop.advance(50);
  const versionAtSlow = (): Promise<string> => stage.versionAt(slow, '{slot}overtaken');
  assert.equal(await versionAtSlow(), '0.0');
  await stage.loop.advance(15_000);
  assert.equal(await versionAtSlow(), await stage.versionAt(writer, '{slot}overtaken'));
});
