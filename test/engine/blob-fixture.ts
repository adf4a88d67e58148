/** A small store with blob files on the simulated disk, and a model of its content. */

import assert from 'node:assert/strict';
import { defaultCollectorOptions } from '../../src/engine/blob/collector.ts';
import { defaultPickerOptions } from '../../src/engine/compaction/picker.ts';
import { isCorruption } from '../../src/engine/engine-error.ts';
import type { Engine } from '../../src/engine/engine.ts';
import { FEATURES_VALUE, LARGE_STORE } from '../../src/engine/manifest/manifest.ts';
import { type Batch, type CursorOptions, lookup } from '../../src/engine/store.ts';
import { type BlobFormat, defaultTableFormat } from '../../src/engine/table/writer.ts';
import { utf8 } from '../../src/util/bytes.ts';
import type { DiskImage } from '../sim/disk.ts';
import { openSimEngine } from '../sim/engine-open.ts';
import { get, key, type Machine, machine, paths } from '../tools/tool-fixture.ts';
import { counterOf } from '../support/counters.ts';
import { overwriteLoans } from '../support/overwritten-loans.ts';

overwriteLoans();

export const KEYS = 1_000;
export const VALUE_BYTES = 1_000;
export const IDLE_MS = 60_000;

const LIMITS = { tablePart: 0.25, minBytes: 16_384 };

export class BlobStore {
  readonly on: Machine;
  readonly model = new Map<number, Buffer>();
  engine!: Engine;
  /** Whether the next read finds its bytes in the page cache. */
  isCached = (): boolean => false;
  private serial = 0;

  /** The disk is empty unless `image` gives its content. */
  constructor(image?: DiskImage) {
    this.on = machine(1, image);
  }

  static async empty(compression: BlobFormat['compression'] = 'none'): Promise<BlobStore> {
    const store = new BlobStore();
    await store.open(compression);
    await store.allowBlobFiles();
    return store;
  }

  static async filled(compression: BlobFormat['compression'] = 'none'): Promise<BlobStore> {
    const store = await BlobStore.empty(compression);
    await store.putAll();
    return store;
  }

  async open(compression: BlobFormat['compression'] = 'none'): Promise<void> {
    const { loop, sim, random } = this.on;
    const life = loop.life();
    const engine = {
      memtableBytes: 65_536,
      diskReserveBytes: 0,
      blockCacheBytes: 1 << 20,
      format: { ...defaultTableFormat, blobs: { minValueBytes: 512, compression } },
      picker: { ...defaultPickerOptions, level1Bytes: 262_144, tableBytes: 8_192 },
      reclaim: { intervalMs: 1_000, busyBytes: 4_096, quiet: LIMITS, busy: { ...LIMITS, tablePart: 0.5 } },
      collector: {
        ...defaultCollectorOptions,
        idleMs: IDLE_MS,
        settleMs: 1_000,
        minGarbageBytes: 16_384,
        smallBytes: 4_096,
        smallFiles: 8,
        roundBytes: 200_000,
      },
    };
    const disk = sim.mount(life);
    const open = disk.open.bind(disk);
    disk.open = (path, mode) => {
      const file = open(path, mode);
      file.readCached = (target, at) => this.isCached() && file.readSync(target, at) === target.length;
      return file;
    };
    this.engine = await loop.settle(openSimEngine({ loop, life, disk, random, engine }));
  }

  settle<T>(work: Promise<T>): Promise<T> {
    return this.on.loop.settle(work);
  }

  allowBlobFiles(): Promise<void> {
    return this.settle(this.engine.setValue(FEATURES_VALUE, utf8(LARGE_STORE)));
  }

  async reopen(): Promise<void> {
    await this.settle(this.engine.close());
    await this.open();
  }

  async write(fill: (batch: Batch) => void): Promise<void> {
    const batch = this.engine.newBatch();
    fill(batch);
    this.engine.write(batch);
    await this.on.loop.advance(this.engine.writeDelayMs + 1);
  }

  put(index: number, bytes = VALUE_BYTES): Promise<void> {
    const value = Buffer.alloc(bytes, `<${index}:${this.serial++}>`);
    this.model.set(index, value);
    return this.write((batch) => batch.put(key(index), value));
  }

  /** Writes the keys in a scattered order, and flushes them. */
  async putAll(keys = KEYS): Promise<void> {
    for (let i = 0; i < keys; i++) await this.put((i * 617) % keys);
    await this.settle(this.engine.flush());
  }

  remove(isChosen: (index: number) => boolean): Promise<void> {
    return this.write((batch) => {
      for (const index of this.model.keys()) if (isChosen(index) && this.model.delete(index)) batch.delete(key(index));
    });
  }

  rest(ms = 10_000): Promise<void> {
    return this.on.loop.advance(ms);
  }

  metric(name: string): number {
    return counterOf(this.engine.metrics(), name);
  }

  get diskBytes(): number {
    return paths(this.on, /\.sst$/).reduce((sum, path) => sum + this.on.sim.contentOf(path).length, 0);
  }

  /** Flips a bit in the stored copy of this key's value, and returns the path of its file. */
  damage(index: number, value = this.model.get(index)): string {
    for (const path of paths(this.on, /\.sst$/)) {
      const at = Buffer.from(this.on.sim.contentOf(path)).indexOf(value ?? assert.fail('the key has no value'));
      if (at < 0) continue;
      this.on.sim.corrupt(path, at + 100, 1);
      return path;
    }
    return assert.fail('no file has the value');
  }

  /** Returns how the store differs from the model, by key. */
  async differences(): Promise<Record<number, string>> {
    const differences: Record<number, string> = {};
    for (let index = 0; index < KEYS; index++) {
      try {
        const value = await get(this.on, this.engine, index);
        if (value === undefined && this.model.has(index)) differences[index] = 'absent';
        if (value !== undefined && this.model.get(index)?.equals(value) !== true) differences[index] = 'wrong';
      } catch (error) {
        if (!isCorruption(error)) throw error;
        differences[index] = 'error';
      }
    }
    return differences;
  }

  async scan(options: CursorOptions): Promise<{ values: Buffer[]; bytes: number; waits: number }> {
    const seen = { values: [] as Buffer[], bytes: 0, waits: 0 };
    const cursor = this.engine.cursor(options);
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        seen.waits++;
        await this.settle(cursor.load());
      } else {
        seen.values.push(Buffer.from(cursor.value));
        seen.bytes += cursor.valueLength;
      }
    }
    cursor.close();
    return seen;
  }
}
