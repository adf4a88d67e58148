/** The rows of one node in a backup, in physical order. */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import { type Cursor, lookup, type Store } from '../../engine/store.ts';
import { Head, readHead } from '../../keyspace/rows/head.ts';
import { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { databaseStart, headEnd, rowEnd, slotOfHead } from '../../keyspace/rows/row-key.ts';

/** Cells of a row that are stepped over before the rest is skipped. */
const CELLS_STEPPED = 4;

export class RowSource {
  readonly store: Store;
  /** Its flush marks. */
  readonly state: KeyspaceState;
  /** Slots whose rows count: of others it may have what was left behind. */
  readonly owns: (slot: number) => boolean;
  readonly head = new Head();
  /** The head key of the current row; valid, like `head`, until it moves. Undefined if it is at its end. */
  key: Uint8Array | undefined = undefined;
  private readonly cursor: Cursor;

  static async open(store: Store, owns: (slot: number) => boolean): Promise<RowSource> {
    const state = new KeyspaceState();
    await state.load(store, false);
    const source = new RowSource(store, state, owns);
    await source.next();
    return source;
  }

  private constructor(store: Store, state: KeyspaceState, owns: (slot: number) => boolean) {
    this.store = store;
    this.state = state;
    this.owns = owns;
    this.cursor = store.cursor({ upper: databaseStart(SLOT_COUNT, 0) });
  }

  /** Goes to the next row. */
  async next(): Promise<void> {
    this.key = undefined;
    let isThere = await this.step();
    for (let stepped = 0; isThere; stepped++) {
      const { key, value } = this.cursor;
      const end = headEnd(key);
      const slot = slotOfHead(key);
      if (!this.owns(slot)) isThere = await this.seek(databaseStart(this.nextOwned(slot), 0));
      else if (end === key.length) {
        readHead(this.head, value, 0, value.length);
        this.key = key;
        return;
      } else if (stepped < CELLS_STEPPED) isThere = await this.step();
      else isThere = await this.seek(rowEnd(key.slice(0, end)));
    }
  }

  /** Calls `take` for the records from `lower` up to `upper`. */
  async cells(
    lower: Uint8Array,
    upper: Uint8Array,
    take: (key: Uint8Array, value: Uint8Array) => Promise<void> | undefined,
  ): Promise<void> {
    const cursor = this.store.cursor({ lower, upper });
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) {
          await cursor.load();
          continue;
        }
        const waits = take(cursor.key, cursor.value);
        if (waits !== undefined) await waits;
      }
    } finally {
      cursor.close();
    }
  }

  close(): void {
    this.cursor.close();
  }

  private nextOwned(from: number): number {
    let slot = from;
    while (slot < SLOT_COUNT && !this.owns(slot)) slot++;
    return slot;
  }

  private async step(): Promise<boolean> {
    for (;;) {
      const found = this.cursor.next();
      if (found !== lookup.MISS) return found === lookup.FOUND;
      await this.cursor.load();
    }
  }

  private async seek(key: Uint8Array): Promise<boolean> {
    for (;;) {
      const found = this.cursor.seek(key);
      if (found !== lookup.MISS) return found === lookup.FOUND;
      await this.cursor.load();
    }
  }
}
