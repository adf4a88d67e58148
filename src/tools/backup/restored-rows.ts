/** Writes the rows of a backup to the store of a new node, as rows that only this node has. */

import { sleep, tickEnd, type Timers } from '../../env/env.ts';
import type { Batch, Store } from '../../engine/store.ts';
import { cellRange } from '../../keyspace/cells/element-cells.ts';
import { Head, headFlag } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { elementKey } from '../../keyspace/rows/row-key.ts';
import { RowWriter } from '../../keyspace/rows/row-writer.ts';
import type { RowSource } from './row-source.ts';

/** Flags of a head that describe its value. */
const VALUE_FLAGS = headFlag.SIBLINGS | headFlag.APART | headFlag.CELLS;

/** Bytes of cells in one batch. */
const BATCH_BYTES = 1 << 18;

/** Bytes written in one tick: the log is written when it ends. */
const TICK_BYTES = 1 << 20;

const NOTHING = new Head();

export class RestoredRows {
  rows = 0;
  bytes = 0;
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly timers: Timers;
  private readonly databases: () => Uint8Array | undefined;
  private readonly writer: RowWriter;
  private readonly cells: Batch;
  private ofTick = 0;

  /**
   * `state`: that of the store. `databases`: where SWAPDB has put a database, by its place; default: nowhere else. A node
   * keeps that for itself, so others that join it would see other databases.
   */
  constructor(store: Store, state: KeyspaceState, timers: Timers, databases = (): Uint8Array | undefined => undefined) {
    this.store = store;
    this.state = state;
    this.timers = timers;
    this.databases = databases;
    this.writer = new RowWriter(store, state);
    this.cells = store.newBatch();
  }

  /** Copies the source's current row, with its version, and its lock, if it has one. */
  async copy(source: RowSource): Promise<void> {
    const { head } = source;
    const name = source.key as Uint8Array;
    const key = this.renamed(name);
    const { writer } = this;
    const { batch } = writer;
    writer.clear();
    const after = writer.begin(key, key.length, NOTHING, false);
    after.type = head.type;
    after.stamp = head.stamp;
    after.actor = head.actor;
    after.modifiedStamp = head.modifiedStamp;
    after.modifiedActor = head.modifiedActor;
    after.expiresAtMs = head.expiresAtMs;
    after.lock = head.lock;
    after.flags = head.flags & VALUE_FLAGS;
    after.apartLength = head.apartLength;
    after.generation = head.generation;
    after.bytes = head.bytes;
    after.valueStart = head.valueStart;
    after.valueEnd = head.valueEnd;
    writer.end();
    this.write(batch);
    this.state.wrote(key, 0, key.length, undefined, after);
    this.rows++;
    if ((head.flags & headFlag.APART) !== 0) await this.copyElement(source, elementKey(name, name.length));
    if ((head.flags & headFlag.CELLS) !== 0) await this.copyCells(source, name, head.generation);
    if (this.ofTick >= TICK_BYTES) await this.rest();
  }

  private async copyElement(source: RowSource, key: Uint8Array): Promise<void> {
    const value = await readNow(source.store, key);
    if (value === undefined) throw new Error('the value of a long string is missing from the backup');
    this.cells.clear();
    this.cells.put(this.renamed(key), value);
    this.write(this.cells);
  }

  private async copyCells(source: RowSource, head: Uint8Array, generation: number): Promise<void> {
    const { cells } = this;
    const [lower, upper] = cellRange(head, head.length, generation);
    cells.clear();
    await source.cells(lower, upper, (key, value) => {
      cells.put(this.renamed(key), value);
      if (cells.byteLength < BATCH_BYTES) return undefined;
      this.write(cells);
      cells.clear();
      return this.ofTick >= TICK_BYTES ? this.rest() : undefined;
    });
    this.write(cells);
  }

  /** The key in the database that clients see. */
  private renamed(key: Uint8Array): Uint8Array {
    const physical = key[2] as number;
    const logical = this.databases()?.[physical] ?? physical;
    if (logical === physical) return key;
    const renamed = key.slice();
    renamed[2] = logical;
    return renamed;
  }

  private write(batch: Batch): void {
    this.store.write(batch);
    this.bytes += batch.byteLength;
    this.ofTick += batch.byteLength;
  }

  /** Lets the log, flushes and compaction catch up. Rejects if the disk is full. */
  async rest(): Promise<void> {
    const { store, timers } = this;
    this.ofTick = 0;
    await tickEnd(timers);
    if (store.writeDelayMs > 0) await sleep(timers, store.writeDelayMs);
    while (store.refusal?.code === 'overloaded') await sleep(timers, 10);
    if (store.refusal !== undefined) throw new Error(store.refusal.message);
  }
}
