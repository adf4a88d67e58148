/**
 * Stores the entries of consecutive parts (bulk-part.ts) at a replica, for a bulk copy or for the restore of a backup.
 *
 * Invariant: a collection becomes visible only with all its elements. Until then its cells are marked as garbage
 * (cells-ahead.ts).
 */

import type { HashTrees } from '../replica/hash-trees.ts';
import { must } from '../../util/assert.ts';
import { type Bytes, copyOf } from '../../util/bytes.ts';
import { ByteReader, DamagedError } from '../../util/byte-cursor.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Head, headFlag, isHead, readHead } from '../../keyspace/rows/head.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { databaseOfHead, HEAD_OVERHEAD, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { Replica } from '../replica/replica.ts';
import type { LoadedRow } from '../replica/row-run.ts';
import type { SlotFill } from '../replica/slot-fill.ts';
import { entryKind } from './bulk-part.ts';
import { ROWS_PER_STEP, type RunLoader } from './run-loader.ts';

export interface PartLoaderOptions {
  readonly keyspace: Pick<Keyspace, 'cellsAhead' | 'endCellsAhead'>;
  readonly replica: Pick<Replica, 'loader' | 'journals'>;
  /** Throws unless rows of the slot may be stored in this tick. */
  checkSlot(slot: number): void;
  readonly trees?: Pick<HashTrees, 'isUntouched'>;
  /** Builds the slot's Merkle tree, or returns undefined if it has one. */
  buildTree?(slot: number): Promise<void> | undefined;
  /** Is awaited between the steps of a part. Without it, a part is stored in one step. */
  rest?(): Promise<void>;
  /** Holds rows back, to ingest them. Without it, all rows of a part are written when `store` resolves. */
  readonly runs?: RunLoader | undefined;
}

export class PartLoader {
  /** Whether the last entry has been stored, or `end` was called. */
  isOver = false;
  private readonly options: PartLoaderOptions;
  private readonly head = new Head();
  private fill: SlotFill | undefined = undefined;
  /** The last slot whose Merkle tree was asked for. */
  private treeSlot = -1;
  private rowsInStep = 0;
  /** The collection whose elements are arriving. */
  private collection: { readonly row: LoadedRow; readonly cells: CellsAhead } | undefined = undefined;

  constructor(options: PartLoaderOptions) {
    this.options = options;
  }

  /**
   * Stores the entries of the next part. Resolves to false if `end` has interrupted that. Rejects with a `DamagedError`, an
   * `EngineError` or what `checkSlot` throws, after which the caller must call `end`.
   */
  async store(entries: Uint8Array): Promise<boolean> {
    if (this.options.runs?.isOverdue === true) await this.options.runs.advance();
    for (let at = 0; !this.isOver;) {
      const stop = this.storeEntries(entries, at);
      if (stop === undefined) return true;
      await stop.wait;
      at = stop.at;
    }
    return false;
  }

  end(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.options.runs?.discard();
    if (this.fill !== undefined) this.options.replica.loader.leave(this.fill);
    if (this.collection !== undefined) this.options.keyspace.endCellsAhead(this.collection.cells);
  }

  /**
   * Stores entries[from…] as one batch. If an entry needs a disk read, only those before it are stored, and the method returns
   * where to continue and what to wait for.
   */
  private storeEntries(entries: Uint8Array, from: number): { at: number; wait: Promise<void> } | undefined {
    const { loader } = this.options.replica;
    const reader = new ByteReader(entries, from);
    try {
      if (this.fill !== undefined) this.options.checkSlot(this.fill.slot);
      while (reader.left > 0) {
        const at = entries.length - reader.left;
        const wait = this.storeEntry(reader);
        if (wait !== undefined) return { at, wait };
      }
      loader.write();
      this.collection?.cells.write();
      return undefined;
    } finally {
      loader.discard();
    }
  }

  private storeEntry(reader: ByteReader): Promise<void> | undefined {
    const kind = reader.u8();
    const { collection } = this;
    if (collection === undefined && kind === entryKind.ROW) return this.storeRow(reader);
    if (collection === undefined && kind === entryKind.SNAPSHOT_END && reader.left === 0) return this.endSnapshot();
    if (collection !== undefined && kind === entryKind.ELEMENT) {
      collection.cells.add(reader.u8(), reader.block(), reader.block());
    } else if (collection !== undefined && kind === entryKind.COLLECTION_END) return this.endCollection(collection);
    else throw new DamagedError('a part has an entry that is unknown or out of place');
    return undefined;
  }

  private storeRow(reader: ByteReader): Promise<void> | undefined {
    if (this.options.rest !== undefined && this.rowsInStep >= ROWS_PER_STEP) {
      this.rowsInStep = 0;
      this.options.replica.loader.write();
      return this.options.rest();
    }
    const { head } = this;
    const name = reader.block();
    const stored = reader.block();
    if (name.length < HEAD_OVERHEAD || slotOfHead(name) >= SLOT_COUNT || !isHead(stored)) {
      throw new DamagedError('a part has a malformed row');
    }
    readHead(head, stored, 0, stored.length);
    const apart = (head.flags & headFlag.APART) === 0 ? undefined : reader.block();
    const wait = this.prepareSlot(name);
    if (wait !== undefined) return wait;
    const row = { name, head, apart };
    const outcome = this.options.runs?.offer(row, stored);
    if (outcome === 'held') return undefined;
    if (outcome === 'full') return this.storeRun();
    this.rowsInStep++;
    if ((head.flags & headFlag.CELLS) === 0) return this.add(row);
    const version = { stamp: head.stamp, actor: head.actor };
    const cells = this.options.keyspace.cellsAhead({ head: name, headLength: name.length }, version);
    // The head outlives this part, so it gets its own memory.
    readHead(head, copyOf(stored), 0, stored.length);
    head.generation = cells.generation;
    this.collection = { row: { name: cells.head, head, apart }, cells };
    cells.begin();
    return undefined;
  }

  private storeRun(): Promise<void> | undefined {
    this.options.replica.loader.write();
    return this.options.runs?.advance();
  }

  private endSnapshot(): Promise<void> | undefined {
    if ((this.options.runs?.heldSlot ?? SLOT_COUNT) < SLOT_COUNT) return this.storeRun();
    this.end();
    return undefined;
  }

  private endCollection({ row, cells }: NonNullable<PartLoader['collection']>): Promise<void> | undefined {
    const { keyspace, replica } = this.options;
    const { bytes, valueStart, valueEnd } = row.head;
    if (cells.count !== readCollectionHead(bytes as Bytes, valueStart, valueEnd).count) {
      throw new DamagedError('a collection has lost elements to a damaged SSTable');
    }
    cells.write();
    const wait = this.add(row);
    if (wait !== undefined) return wait;
    replica.loader.write();
    keyspace.endCellsAhead(cells);
    this.collection = undefined;
    return undefined;
  }

  private add(row: LoadedRow): Promise<void> | undefined {
    const { journals, loader } = this.options.replica;
    const fill = must(this.fill, 'a row must belong to the slot that is being filled');
    const { slot } = fill;
    if (!journals.learn(slot)) {
      loader.write();
      return journals.load(slot);
    }
    // While a journal is open, only its entries may change the slot's rows.
    if (!journals.isFree(slot)) throw new EngineError('refused', `slot ${slot} is leased`);
    return loader.add(fill, row);
  }

  /** Begins the row's slot, if it is another one. */
  private prepareSlot(name: Bytes): Promise<void> | undefined {
    const { replica } = this.options;
    const slot = slotOfHead(name);
    if (slot !== this.fill?.slot) {
      this.options.checkSlot(slot);
      if (this.fill !== undefined) replica.loader.leave(this.fill);
      this.fill = replica.loader.enter(slot, this.options.trees?.isUntouched(slot));
    }
    // The tree is built while the slot is still empty, and then follows the rows. A flush marker would discard it.
    if (slot === this.treeSlot || databaseOfHead(name) === SYSTEM_DATABASE) return undefined;
    this.treeSlot = slot;
    replica.loader.write();
    return this.options.buildTree?.(slot);
  }
}
