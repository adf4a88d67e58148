/** The rows of one node in a backup, in physical order. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { type Cursor, lookup, type Store } from '../../engine/store.ts';
import { ELEMENT_HEADER, Head, headFlag, readHead, rowType } from '../../keyspace/rows/head.ts';
import { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { databaseStart, elementKey, headEnd, rowEnd, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { encodeRowState } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { SlotRange } from '../../repl/replica/slot-list.ts';
import { printable } from '../tool.ts';

/** Cells of a row that are stepped over before the rest is skipped. */
const CELLS_STEPPED = 4;

const ALL_SLOTS: SlotRange = { from: 0, end: SLOT_COUNT };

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

  /** Goes through the rows of `slots`. `known` is the store's state, if that has been read before. */
  static async open(
    store: Store,
    owns: (slot: number) => boolean,
    slots = ALL_SLOTS,
    known?: KeyspaceState,
  ): Promise<RowSource> {
    const state = known ?? new KeyspaceState();
    if (known === undefined) await state.load(store, false);
    const source = new RowSource(store, state, owns, slots);
    await source.next();
    return source;
  }

  private constructor(store: Store, state: KeyspaceState, owns: (slot: number) => boolean, { from, end }: SlotRange) {
    this.store = store;
    this.state = state;
    this.owns = owns;
    this.cursor = store.cursor({ lower: databaseStart(from, 0), upper: databaseStart(end, 0) });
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

/** Returns the newest state of a row that holds a string, or undefined if the row is deleted or absent. */
export async function newestString(sources: readonly RowSource[], row: RowName): Promise<Uint8Array | undefined> {
  return (await stringCopies(sources, row))[0]?.state;
}

interface StringCopy {
  readonly source: RowSource;
  readonly version: Version;
  /** Undefined if the row is deleted. */
  readonly state: Uint8Array | undefined;
}

/** Returns each replica's state of a row that holds a string, the newest first. */
export async function stringCopies(sources: readonly RowSource[], row: RowName): Promise<StringCopy[]> {
  const key = Buffer.from(row, 'latin1');
  const copies: StringCopy[] = [];
  for (const source of sources) {
    const bytes = source.owns(slotOfRow(row)) ? await readNow(source.store, key) : undefined;
    if (bytes === undefined) continue;
    const head = new Head();
    readHead(head, bytes, 0, bytes.length);
    copies.push({
      source,
      version: head,
      state: head.type === rowType.DELETED ? undefined : await stateOf(source, key, head),
    });
  }
  return copies.sort((a, b) => compareVersions(b.version, a.version));
}

/** Returns the value of a row that holds a string in one piece. */
export async function stringOf(source: RowSource, key: Uint8Array, head: Head): Promise<Uint8Array> {
  if ((head.flags & headFlag.APART) === 0) return (head.bytes as Uint8Array).subarray(head.valueStart, head.valueEnd);
  const element = await readNow(source.store, elementKey(key, key.length));
  if (element === undefined) throw new Error(`the value of ${printable(key)} is missing from the backup`);
  return element.subarray(ELEMENT_HEADER);
}

async function stateOf(source: RowSource, key: Uint8Array, head: Head): Promise<Uint8Array> {
  const value = await stringOf(source, key, head);
  const modified = { stamp: head.modifiedStamp, actor: head.modifiedActor };
  return encodeRowState({ type: head.type, expiresAtMs: 0, modified, value });
}
