/** Transactions of whole nodes that want the same rows: nobody waits long for the dead, or for the living. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { idOf, rowOf, transactionsOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const KEY = 'wanted';
/** As that of a transaction which has begun anew many times. */
const LOCK_MS = 16_000;
const HOLDER = 3;

/** A key that the holder does not own. */
function foreignKey(stage: Stage): string {
  for (let i = 0; ; i++) if (!stage.ownersOf(`k${i}`).includes(HOLDER)) return `k${i}`;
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
      assert.ok(Math.min(...served) > Math.max(...served) / 2, served.join());
      assert.deepEqual(stage.violations, []);
    },
  );
}
