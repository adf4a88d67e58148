/** Transactions of whole nodes that want the same rows: nobody waits long for the dead, or for the living. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import type { RowOp } from '../../../src/repl/transactions/row-op.ts';
import { forwardsOf, idOf, rowOf, transactionsOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const KEY = 'wanted';
/** As that of a transaction which has begun anew many times. */
const LOCK_MS = 16_000;
const HOLDER = 3;

/** A key that the holder does not own. */
function foreignKey(stage: Stage): string {
  for (let i = 0; ; i++) if (!stage.replicasOf(`k${i}`).includes(HOLDER)) return `k${i}`;
}

/** Four nodes, the last of which has locked KEY. Its lane is in a slot that is not its own, as after a move. */
async function withLock(seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes: 4, seed });
  assert.equal(await stage.ask(0, 'SET', KEY, '1'), '+OK');
  const world = transactionsOf(must(stage.machines[HOLDER]?.node, 'it serves'));
  const slot = slotOfRow(rowOf(foreignKey(stage)));
  const lock = { id: world.newId(), slot, lane: 0, deadlineMs: Math.ceil(world.wallMs() + LOCK_MS) };
  const locking = world.change(rowOf(KEY), { kind: 'lock', lock, marks: [], waits: false }, world.nowMs() + 1_000);
  assert.equal((await stage.loop.settle(locking)).kind, 'done');
  return stage;
}

async function expectFreeSoon(stage: Stage): Promise<void> {
  const startUs = stage.loop.nowUs;
  assert.equal(await stage.ask(0, 'INCR', KEY), ':2');
  assert.ok(stage.loop.nowUs - startUs < 500_000, `${stage.loop.nowUs - startUs} µs`);
  assert.deepEqual(stage.violations, []);
}

scenario('the lock of a living node is left alone', async (seed) => {
  const stage = await withLock(seed);
  assert.match((await stage.ask(0, 'INCR', KEY)) ?? '', /^-/);
  assert.equal(await stage.ask(0, 'GET', KEY), '$1');
});

scenario('the lock of a dead node ends within half a second', async (seed) => {
  const stage = await withLock(seed);
  must(stage.machines[HOLDER], 'the holder').end('killed');
  await expectFreeSoon(stage);
});

scenario('so does that of a node that has started again before anybody met it', async (seed) => {
  const stage = await withLock(seed);
  const holder = must(stage.machines[HOLDER], 'the holder');
  holder.end('killed');
  await stage.loop.advance(100);
  holder.start();
  await stage.settled([0, 1, 2, 3], 4);
  await stage.loop.advance(4_000);
  await expectFreeSoon(stage);
});

scenario('so does that of a node that was forgotten', async (seed) => {
  const stage = await withLock(seed);
  const holder = must(stage.machines[HOLDER], 'the holder');
  const id = must(idOf(holder.node), 'its identity');
  holder.end('killed');
  await stage.loop.advance(1_000);
  assert.equal(await stage.ask(0, 'CLUSTER', 'FORGET', id), '+OK');
  await stage.settled([0, 1, 2], 3);
  await expectFreeSoon(stage);
});

const DEFAULT_TIMEOUT_MS = '5000';
const MOVE = `redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])`;

for (const nodes of [3, 5]) {
  scenario(
    `with 40 ms between ${nodes} nodes that all want the same rows, every client gets its share`,
    async (seed) => {
      const stage = await Stage.open({ nodes, seed });
      const indexes = [...stage.machines.keys()];
      for (const from of indexes) {
        assert.equal(await stage.ask(from, 'CONFIG', 'SET', 'request-timeout', DEFAULT_TIMEOUT_MS), '+OK');
        for (const to of indexes) if (from !== to) stage.network.lag(machineName(from), machineName(to), 20_000);
      }
      const endUs = stage.loop.nowUs + 12e6;
      const go = async (index: number): Promise<number> => {
        let served = 0;
        for (; stage.loop.nowUs < endUs; served++) {
          const reply = await stage.begin(index, 'EVAL', MOVE, '2', 'left', 'right');
          assert.match(reply ?? '', /^:/);
        }
        return served;
      };
      const served = await stage.loop.settle(Promise.all([...indexes, ...indexes].map(go)));
      // The clients of the node that runs the transactions save a round trip, and so are served up to twice as often.
      assert.ok(Math.min(...served) > Math.max(...served) / 2.5, served.join());
      assert.deepEqual(stage.violations, []);
    },
  );
}

scenario('plain writes get their share of a key that transactions at five nodes lock without a pause', async (seed) => {
  const stage = (await Stage.open({ nodes: 5, seed, flags: ['--cluster-leases', 'no'] })).withFastDisks();
  const endUs = stage.loop.nowUs + 400_000;
  const go = async (index: number, ...words: string[]): Promise<number> => {
    let served = 0;
    for (; stage.loop.nowUs < endUs; served++) assert.match((await stage.begin(index, ...words)) ?? '', /^:/);
    return served;
  };
  const indexes = [...stage.machines.keys()];
  const moving = Promise.all([...indexes, ...indexes].map((index) => go(index, 'EVAL', MOVE, '2', 'left', 'right')));
  const adding = Promise.all(indexes.map((index) => go(index, 'INCR', 'right')));
  const [moved, added] = await stage.loop.settle(Promise.all([moving, adding]));
  assert.ok(Math.min(...added) > Math.max(...moved) / 2, `${added.join()} against ${moved.join()}`);
  assert.equal(await stage.ask(0, 'GET', 'right'), `$${[...moved, ...added].reduce((a, b) => a + b)}`);
  assert.deepEqual(stage.violations, []);
});

scenario('a transaction writes uncontended keys directly, and still wakes a write that waits for it', async (seed) => {
  const stage = (await Stage.open({ nodes: 4, seed })).withFastDisks();
  const [coordinator, holder] = stage.replicasOf(KEY) as [number, number];
  // A node that has just started delays its first writes, and does not make them directly.
  await stage.loop.advance(500);
  assert.equal(await stage.ask(holder, 'SET', KEY, '1'), '+OK');
  const node = must(stage.machines[holder]?.node, 'it serves');
  const world = transactionsOf(node);
  const lock = { id: world.newId(), slot: 0, lane: 0, deadlineMs: Math.ceil(world.wallMs() + LOCK_MS) };
  const step = async (op: RowOp): Promise<void> => {
    assert.equal((await stage.loop.settle(world.change(rowOf(KEY), op, world.nowMs() + 1_000))).kind, 'done');
    await stage.loop.advance(3);
  };
  const forwards = forwardsOf(node);
  await step({ kind: 'lock', lock, marks: [], waits: false });
  await step({ kind: 'apply', lock, write: undefined });
  await step({ kind: 'lock', lock, marks: [], waits: false });
  assert.equal(forwardsOf(node), forwards);
  const waiting = stage.begin(coordinator, 'INCR', KEY);
  await stage.loop.advance(10);
  await step({ kind: 'apply', lock, write: undefined });
  assert.equal(await stage.loop.settle(waiting), ':2');
  const { locksMet } = transactionsOf(must(stage.machines[coordinator]?.node, 'it serves')).protocol.counts;
  assert.equal(locksMet, 0, 'the write was woken, so it did not time out and read the transaction record');
});
