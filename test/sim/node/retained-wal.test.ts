/** What becomes of the WAL that the archiver lacks when the disk has no room for it. The test plays the archiver. */

import assert from 'node:assert/strict';
import type { Engine } from '../../../src/engine/engine.ts';
import { must } from '../../../src/util/assert.ts';
import { expectLogErrors } from '../../support/log-errors.ts';
import { Prng } from '../prng.ts';
import { engineOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const DROPPED = /dropped WAL that is not archived yet/;
expectLogErrors(DROPPED);

/** That of a node with memtables of 2 MB. */
const RESERVE_BYTES = 6 * 2 ** 20;
const LITTLE = 10_000;
const MUCH = 1_000_000;

class Archived {
  readonly stage: Stage;

  private constructor(stage: Stage) {
    this.stage = stage;
  }

  /** The archiver has not read a value of this size yet. */
  static async behindBy(bytes: number, seed: number): Promise<Archived> {
    const node = new Archived(await Stage.open({ nodes: 1, seed, flags: ['--memtable-size', '2mb'] }));
    const { stage, engine } = node;
    await stage.withFastDisks().loop.settle(engine.retention.turn(true));
    const random = new Prng(seed).split('value');
    const value = Array.from({ length: bytes / 10 }, () => random.next().toString(36).slice(2, 12)).join('');
    assert.equal(await stage.ask(0, 'SET', 'late', value), '+OK');
    return node;
  }

  get engine(): Engine {
    return engineOf(must(this.stage.machines[0], 'a machine'));
  }

  get hasDropped(): boolean {
    return this.stage.events.some((line) => DROPPED.test(line));
  }

  /** Another program takes all but this much of the disk. */
  async leave(freeBytes: number): Promise<void> {
    for (const { disk } of this.stage.machines) disk.capacityBytes = disk.usedBytes + freeBytes;
    await this.stage.loop.advance(1_100);
  }

  catchUp(): void {
    const { retention } = this.engine;
    retention.release(retention.newest.position);
  }
}

scenario('a full disk saves a little WAL without waiting for the archiver', async (seed) => {
  const node = await Archived.behindBy(LITTLE, seed);
  const { stage, engine } = node;
  await node.leave(RESERVE_BYTES / 2);
  const startMs = stage.nowMs;
  await stage.loop.settle(engine.flush());
  assert.ok(stage.nowMs - startMs < 1_000);
  await stage.loop.advance(10_000);
  assert.ok(engine.retention.savedBytes > LITTLE / 2);
  assert.ok(!node.hasDropped);
});

for (const [what, freeBytes] of [
  ['full', RESERVE_BYTES * 0.75],
  ['nearly full', RESERVE_BYTES * 1.5],
] as const) {
  for (const isAlive of [true, false]) {
    scenario(`a flush on a ${what} disk waits for an archiver that is ${isAlive ? 'late' : 'down'}`, async (seed) => {
      const node = await Archived.behindBy(MUCH, seed);
      const { stage, engine } = node;
      const { position } = engine.retention.newest;
      await node.leave(freeBytes);
      const flushed = engine.flush();
      await stage.loop.advance(2_000);
      const chunk = await stage.loop.settle(engine.retention.read(position, 0, 2 * MUCH));
      assert.ok(must(chunk, 'the WAL can still be read').bytes.length > MUCH / 2);
      if (isAlive) node.catchUp();
      await stage.loop.settle(flushed);
      assert.equal(engine.retention.savedBytes, 0);
      assert.equal(node.hasDropped, !isAlive);
    });
  }
}

const NEXT: Readonly<Record<string, (node: Archived) => unknown>> = {
  'the archiver catches up': (node) => node.catchUp(),
  'space is freed': (node) => node.leave(10 * RESERVE_BYTES),
  'nothing changes': () => undefined,
};

for (const [name, next] of Object.entries(NEXT)) {
  scenario(`a disk with much retained WAL becomes full, and then ${name}`, async (seed) => {
    const node = await Archived.behindBy(MUCH, seed);
    const { stage, engine } = node;
    await stage.loop.settle(engine.flush());
    await node.leave(RESERVE_BYTES / 2);
    await stage.loop.advance(1_000);
    assert.ok(engine.isFull && engine.retention.savedBytes > MUCH / 2);
    await next(node);
    await stage.loop.advance(10_000);
    assert.equal(engine.retention.savedBytes > 0, name === 'space is freed');
    assert.equal(node.hasDropped, name === 'nothing changes');
  });
}

scenario('a store that closes while a flush waits for the archiver keeps its WAL', async (seed) => {
  const node = await Archived.behindBy(MUCH, seed);
  const { stage, engine } = node;
  await node.leave(RESERVE_BYTES * 0.75);
  const refused = assert.rejects(engine.flush(), { code: 'closed' });
  await stage.loop.advance(1_000);
  const startMs = stage.nowMs;
  await stage.loop.settle(Promise.all([engine.close(), refused]));
  assert.ok(stage.nowMs - startMs < 1_000);
  assert.ok(!node.hasDropped);
});
