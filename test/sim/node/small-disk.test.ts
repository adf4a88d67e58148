/** A node whose disk takes no writes does not become a replica, and does not keep the others busy. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { handoffModule } from '../../../src/wiring/handoff.ts';
import { must } from '../../../src/util/assert.ts';
import { differingRows, rowsToCopy } from './equality.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { counterOf, infoCounter } from '../../support/counters.ts';
import { fillList } from './lease-load.ts';
import { purgeModule } from '../../../src/wiring/purge/module.ts';
import { partsOf } from './inside.ts';
import { DiskError } from '../../../src/env/env.ts';

/** Enough for its first files, less than the reserve for flushes. */
const SPACE_BYTES = 3_000_000;

const KEYS = 150;

scenario('a node without space becomes a member once it has some', async (seed) => {
  const stage = await Stage.open({ nodes: 2, seed, later: 1 });
  const machine = stage.machines[2] as Machine;
  machine.disk.capacityBytes = SPACE_BYTES;
  machine.start();
  await stage.loop.advance(5_000);
  assert.equal(stage.members(0), 2);
  machine.disk.capacityBytes = Number.POSITIVE_INFINITY;
  await stage.until(() => stage.members(0) === 3, 'it is a member', 100);
  assert.deepEqual(stage.violations, []);
});

scenario('rows that a full disk lacks are copied once it has space, and nobody tries before', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const number = async (at: number, field: string): Promise<number> =>
    infoCounter(await stage.ask(at, 'INFO', 'everything'), field);
  const deliveredHints = (): number =>
    counterOf(stage.machines[1]?.node?.modules.partsOf(handoffModule)?.hints.metrics(), 'delivered');
  const write = async (value: string): Promise<void> => {
    for (let i = 0; i < KEYS; i++) assert.equal(await stage.ask(i % 3, 'SET', `key:${i}`, value), '+OK');
  };
  await write('before');
  // A disk of capacity 0 refuses even allocated blocks, so the node must be idle: it still stores its peers' progress reports.
  await stage.loop.advance(3_000);
  const { disk } = must(stage.machines[0], 'a machine');
  disk.capacityBytes = 0;
  await stage.loop.advance(3_000);
  await write('after');
  await stage.loop.advance(3_000);
  const [changes, delivered] = [await number(0, 'changes'), deliveredHints()];
  await stage.loop.advance(10_000);
  assert.equal(await number(0, 'changes'), changes);
  assert.equal(deliveredHints(), delivered);
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  await stage.until(() => rowsToCopy(nodes) === undefined, 'nothing is left to copy', 100);
  assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
  assert.deepEqual(stage.violations, []);
});

for (const hasNewEpoch of [false, true]) {
  scenario(
    `a large list stays available while its coordinator's disk is full${hasNewEpoch ? ', and the topology changes' : ''}`,
    async (seed) => {
      const stage = await Stage.open({ nodes: 4, seed, appendfsync: 'everysec' });
      for (let i = 0; i < 10; i++) await fillList(stage, 'list');
      await stage.loop.advance(3_000);
      const [full = 0, other = 0] = stage.replicasOf('list');
      must(stage.machines[full], 'a machine').disk.capacityBytes = 0;
      await stage.loop.advance(3_000);
      if (hasNewEpoch) assert.equal(await stage.ask(other, 'KV.POLICY', 'SET', 'cache:', 'LEVEL', 'one'), '+OK');
      const replies: unknown[] = [];
      const expected: string[] = [];
      for (let i = 0; i < 12; i++) {
        const node = (full + i) % 4;
        await stage.ask(node, 'RPUSH', 'list', `added ${i}`);
        replies.push(await stage.ask(node, 'LINDEX', 'list', '-1'));
        expected.push(`$added ${i}`);
      }
      assert.deepEqual(replies, expected);
      assert.equal(stage.events.filter((line) => line.includes('store the topology')).length, Number(hasNewEpoch));
    },
  );
}

scenario('a node survives if its disk fills up before the flush that follows a purge', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.askAll(0, [
    ['SET', 'gone', '1'],
    ['DEL', 'gone'],
  ]);
  const { node } = must(stage.machines[0], 'a machine');
  const { gone } = partsOf(must(node, 'it serves'), purgeModule);
  assert.ok(await stage.reaches(() => gone.removedRows > 0, { withinMs: 200_000, stepMs: 1_000 }));
  // A simulated disk without space would already refuse the next WAL, for which a real one has a spare file.
  const flush = mock.method(must(node, 'it serves').storage.engine, 'flush', () =>
    Promise.reject(new DiskError('ENOSPC', '/data', 'no space left')),
  );
  await stage.until(() => flush.mock.callCount() > 0, 'the flush fails', 500);
  // An unhandled rejection fails the test in the next real tick.
  await setImmediate();
  assert.equal(await stage.ask(0, 'SET', 'key', '1'), '+OK');
});
