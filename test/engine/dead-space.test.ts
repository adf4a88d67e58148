/** The space of dead records comes back without further writes, however they died, and then the disk is left alone. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultPickerOptions } from '../../src/engine/compaction/picker.ts';
import type { Engine } from '../../src/engine/engine.ts';
import { type Batch, Found, lookup } from '../../src/engine/store.ts';
import { SimDisk } from '../sim/disk.ts';
import { openSimEngine } from '../sim/engine-open.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { Prng } from '../sim/prng.ts';
import { counterOf } from '../support/counters.ts';

const KEYS = 1_000;
const INTERVAL_MS = 1_000;
const LIMITS = { tablePart: 0.25, minBytes: 16_384 };

function key(index: number): Uint8Array {
  return Buffer.from(`key-${String(index).padStart(5, '0')}`);
}

class Bench {
  readonly loop = new EventLoop();
  readonly disk = new SimDisk({ loop: this.loop, random: new Prng(1) });
  engine!: Engine;

  /** Opens a store whose keys fill three levels. */
  static async filled(keys = KEYS, valueBytes = 500): Promise<Bench> {
    const bench = new Bench();
    await bench.open();
    for (let i = 0; i < keys; i++) await bench.write((batch) => batch.put(key(i), Buffer.alloc(valueBytes, i)));
    await bench.loop.settle(bench.engine.flush());
    await bench.rest();
    return bench;
  }

  async open(): Promise<void> {
    const { loop } = this;
    const life = loop.life();
    loop.restart();
    const engine = {
      memtableBytes: 65_536,
      closeFlushBytes: 65_536,
      diskReserveBytes: 0,
      picker: { ...defaultPickerOptions, level1Bytes: 65_536, levelFactor: 3, tableBytes: 32_768 },
      reclaim: { intervalMs: INTERVAL_MS, busyBytes: 4_096, quiet: LIMITS, busy: { ...LIMITS, tablePart: 0.5 } },
    };
    this.engine = await loop.settle(
      openSimEngine({ loop, life, disk: this.disk.mount(life), random: new Prng(1), engine }),
    );
  }

  async write(fill: (batch: Batch) => void): Promise<void> {
    const batch = this.engine.newBatch();
    fill(batch);
    this.engine.write(batch);
    await this.loop.advance(this.engine.writeDelayMs + 0.1);
  }

  each(isChosen: (index: number) => boolean, change: (batch: Batch, key: Uint8Array) => void): Promise<void> {
    return this.write((batch) => {
      for (let i = 0; i < KEYS; i++) if (isChosen(i)) change(batch, key(i));
    });
  }

  rest(): Promise<void> {
    return this.loop.advance(5 * INTERVAL_MS);
  }

  get bytes(): number {
    return counterOf(this.engine.metrics(), 'tables_bytes');
  }

  async liveKeys(): Promise<number> {
    let count = 0;
    for (let i = 0; i < KEYS; i++) {
      await this.loop.settle(this.engine.fetch(key(i)));
      if (this.engine.get(key(i), key(i).length, new Found()) === lookup.FOUND) count++;
    }
    return count;
  }

  async assertShrinks(before: number, part: number): Promise<void> {
    await this.rest();
    assert.ok(this.bytes < part * before, `${this.bytes} of ${before} bytes are left`);
    const { operations } = this.disk;
    await this.rest();
    assert.equal(this.disk.operations, operations);
  }
}

const remove = (batch: Batch, at: Uint8Array): void => batch.delete(at);

const DEATHS: Record<string, { kill(bench: Bench): Promise<void>; part: number; live: number }> = {
  'scattered deletes': { kill: (bench) => bench.each((i) => i % 5 < 3, remove), part: 0.5, live: 400 },
  'deletes of a few neighbours': {
    kill: (bench) => bench.each((i) => i >= 200 && i < 400, remove),
    part: 0.9,
    live: 800,
  },
  'smaller values': {
    kill: (bench) =>
      bench.each(
        () => true,
        (batch, at) => batch.put(at, Buffer.from('x')),
      ),
    part: 0.15,
    live: KEYS,
  },
  'range deletes that cover no whole table': {
    kill: (bench) =>
      bench.each(
        (i) => i % 10 === 0,
        (batch, at) => batch.deleteRange(at, Buffer.concat([at.subarray(0, -1), Buffer.from('8')])),
      ),
    part: 0.3,
    live: 200,
  },
};

for (const [name, { kill, part, live }] of Object.entries(DEATHS)) {
  for (const restarts of [false, true]) {
    void test(`space comes back after ${name}${restarts ? ' and a restart' : ''}`, async () => {
      const bench = await Bench.filled();
      const before = bench.bytes;
      await kill(bench);
      if (restarts) {
        await bench.loop.settle(bench.engine.close());
        await bench.open();
      }
      await bench.assertShrinks(before, part);
      assert.equal(await bench.liveKeys(), live);
    });
  }
}

void test('a few dead records cause neither a flush nor a compaction', async () => {
  const bench = await Bench.filled();
  const work = (): unknown[] => ['flushes', 'compactions'].map((name) => counterOf(bench.engine.metrics(), name));
  const before = work();
  await bench.each((i) => i % 20 === 0, remove);
  await bench.rest();
  assert.deepEqual(work(), before);
});

void test('what a snapshot sees stays, without compactions in vain, until it is released', async () => {
  const bench = await Bench.filled();
  const before = bench.bytes;
  const snapshot = bench.engine.snapshot();
  await bench.each(() => true, remove);
  await bench.loop.settle(bench.engine.compact());
  await bench.rest();
  const compactions = counterOf(bench.engine.metrics(), 'compactions');
  await bench.rest();
  assert.equal(counterOf(bench.engine.metrics(), 'compactions'), compactions);
  assert.ok(bench.bytes >= before);
  snapshot.release();
  await bench.assertShrinks(before, 0.1);
});

void test('space comes back while other keys are written', async () => {
  const bench = await Bench.filled();
  const before = bench.bytes;
  await bench.each(() => true, remove);
  for (let i = 0; i < 50; i++) {
    await bench.write((batch) => batch.put(key(KEYS), Buffer.alloc(1_000)));
    await bench.loop.advance(INTERVAL_MS / 10);
  }
  assert.ok(bench.bytes < 0.2 * before, `${bench.bytes} of ${before} bytes are left`);
});

void test('large values are reclaimed too, although a survey reads only some of them', async () => {
  const bench = await Bench.filled(48, 1 << 20);
  const before = bench.bytes;
  await bench.each((i) => i < 48 && i % 4 > 0, remove);
  await bench.assertShrinks(before, 0.3);
  assert.equal(await bench.liveKeys(), 12);
});

test('reclaiming gives up while the disk has no room for a compaction, and goes on afterwards', async () => {
  const bench = await Bench.filled();
  const before = bench.bytes;
  await bench.each((i) => i % 5 < 3, remove);
  await bench.loop.settle(bench.engine.flush());
  bench.disk.capacityBytes = bench.disk.usedBytes;
  await bench.rest();
  assert.ok(bench.bytes >= before);
  bench.disk.capacityBytes = Infinity;
  await bench.loop.advance(120_000);
  await bench.assertShrinks(before, 0.5);
});
