/**
 * The side of a bulk copy (bulk-copy.ts) at a new replica: it stores the parts that arrive (bulk-part.ts), one in each tick.
 * It waits while compaction is behind, which slows the source down through the window of unanswered parts.
 *
 * Invariants:
 * - The parts of a snapshot are stored in order and without a gap. After any failure the rest are refused.
 * - A row is stored only while this node may vote on its slot in the epoch of the move. So a part of a move that has ended
 *   or was cancelled stores nothing.
 * - A collection becomes visible only with all its elements. Until then its cells are marked as garbage (cells-ahead.ts).
 */

import { must } from '../../util/assert.ts';
import { type Bytes, copyOf } from '../../util/bytes.ts';
import { ByteReader, DamagedError } from '../../cluster/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { DiskError, type Env, monotonicMs, sleep, type Timer, turnEnd } from '../../env/env.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Head, headFlag, isHead, readHead } from '../../keyspace/rows/head.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { databaseOfHead, HEAD_OVERHEAD, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { HashTrees } from '../owner/hash-trees.ts';
import type { Owner } from '../owner/owner.ts';
import type { LoadedRow } from '../owner/row-loader.ts';
import type { SlotFill } from '../owner/slot-fill.ts';
import { BULK_IDLE_MS, entryKind, PART_TIMEOUT_MS, PartBuffers } from './bulk-part.ts';

/** Further parts are refused while this many bytes wait. The driver starts fewer copies than would reach the limit. */
const MAX_WAITING_BYTES = 16 * 1024 * 1024;

/** A part waits at most this long for compaction to catch up, and checks at this interval. */
const MAX_STALL_MS = PART_TIMEOUT_MS / 2;
const STALL_POLL_MS = 10;

export interface BulkTargetOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly store: Store;
  readonly keyspace: Pick<Keyspace, 'cellsAhead' | 'endCellsAhead'>;
  readonly owner: Pick<Owner, 'loader' | 'journals' | 'isThere' | 'votesOn' | 'whenAllDurable'>;
  readonly trees: Pick<HashTrees, 'isKnown'>;
  /** Builds the slot's Merkle tree, if it is missing. */
  know(slot: number): Promise<void>;
}

export class BulkTarget {
  private readonly options: BulkTargetOptions;
  /** By the name of the source and the id of its snapshot. */
  private readonly copies = new Map<string, ArrivingCopy>();
  private waitingBytes = 0;
  private isClosed = false;

  constructor(options: BulkTargetOptions) {
    this.options = options;
  }

  /**
   * Stores a part, and resolves to true once it is durable. The payload need only be valid during the call. Throws
   * `DamagedError` at once if the header is malformed, and never rejects.
   */
  take(from: NodeName, payload: Uint8Array, epoch: number): Promise<boolean> {
    const header = new ByteReader(payload);
    const name = `${from} ${header.u64()}`;
    const number = header.u32();
    if (number === 0 && !this.isClosed && !this.copies.has(name)) {
      this.copies.set(name, new ArrivingCopy(this.options, epoch, () => this.copies.delete(name)));
    }
    const copy = this.copies.get(name);
    if (copy?.nextPart !== number || this.waitingBytes > MAX_WAITING_BYTES) {
      copy?.end();
      return Promise.resolve(false);
    }
    return this.store(copy, header.raw(header.left));
  }

  close(): void {
    this.isClosed = true;
    for (const copy of this.copies.values()) copy.end();
  }

  private async store(copy: ArrivingCopy, entries: Uint8Array): Promise<boolean> {
    const { length } = entries;
    const part = copy.buffers.take().raw(entries);
    this.waitingBytes += length;
    const isStored = await copy.queue(part.written());
    this.waitingBytes -= length;
    copy.buffers.giveBack(part);
    if (isStored) await new Promise<void>((resolve) => this.options.owner.whenAllDurable(resolve));
    return isStored;
  }
}

/** The parts of one snapshot. */
class ArrivingCopy {
  nextPart = 0;
  readonly buffers = new PartBuffers();
  private readonly options: BulkTargetOptions;
  private readonly epoch: number;
  private readonly onEnd: () => void;
  private previous = Promise.resolve(true);
  private expiry: Timer | undefined = undefined;
  private isOver = false;
  private readonly head = new Head();
  private fill: SlotFill | undefined = undefined;
  /** The last slot whose Merkle tree was asked for. */
  private treeSlot = -1;
  /** The collection whose elements are arriving. */
  private collection: { readonly row: LoadedRow; readonly cells: CellsAhead } | undefined = undefined;

  constructor(options: BulkTargetOptions, epoch: number, onEnd: () => void) {
    this.options = options;
    this.epoch = epoch;
    this.onEnd = onEnd;
  }

  /** Stores the entries of the next part after those of the earlier ones. Resolves to false if that fails. */
  queue(entries: Uint8Array): Promise<boolean> {
    const { clock, timers } = this.options.env;
    const untilMs = monotonicMs(clock) + MAX_STALL_MS;
    this.nextPart++;
    this.expiry?.cancel();
    this.expiry = timers.after(BULK_IDLE_MS, () => this.end());
    this.previous = this.previous.then(() => this.storePart(entries, untilMs));
    return this.previous;
  }

  end(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.expiry?.cancel();
    if (this.fill !== undefined) this.options.owner.loader.leave(this.fill);
    if (this.collection !== undefined) this.options.keyspace.endCellsAhead(this.collection.cells);
    this.onEnd();
  }

  private async storePart(entries: Uint8Array, untilMs: number): Promise<boolean> {
    const { env, store } = this.options;
    await turnEnd(env.timers);
    while (store.writeDelayMs > 0 && monotonicMs(env.clock) < untilMs) await sleep(env.timers, STALL_POLL_MS);
    try {
      for (let at = 0; !this.isOver;) {
        const stop = this.storeEntries(entries, at);
        if (stop === undefined) return true;
        await stop.wait;
        at = stop.at;
      }
    } catch (error) {
      if (!(error instanceof EngineError || error instanceof DiskError || error instanceof DamagedError)) throw error;
      const level = error instanceof EngineError && error.code === 'refused' ? 'debug' : 'warn';
      env.log[level]('failed to store the keys of a slot that is moving to this node', { cause: error.message });
      this.end();
    }
    return false;
  }

  /**
   * Stores entries[from…] as one batch. If an entry needs a disk read, only those before it are stored, and the method returns
   * where to continue and what to wait for.
   */
  private storeEntries(entries: Uint8Array, from: number): { at: number; wait: Promise<void> } | undefined {
    const { loader } = this.options.owner;
    const reader = new ByteReader(entries, from);
    try {
      if (this.fill !== undefined) this.checkSlot(this.fill.slot);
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
    if (collection === undefined && kind === entryKind.SNAPSHOT_END && reader.left === 0) this.end();
    else if (collection !== undefined && kind === entryKind.ELEMENT) {
      collection.cells.add(reader.u8(), reader.block(), reader.block());
    } else if (collection !== undefined && kind === entryKind.COLLECTION_END) return this.endCollection(collection);
    else throw new DamagedError('BULK_PART has an entry that is unknown or out of place');
    return undefined;
  }

  private storeRow(reader: ByteReader): Promise<void> | undefined {
    const { head } = this;
    const name = reader.block();
    const stored = reader.block();
    if (name.length < HEAD_OVERHEAD || slotOfHead(name) >= SLOT_COUNT || !isHead(stored)) {
      throw new DamagedError('BULK_PART has a malformed row');
    }
    readHead(head, stored, 0, stored.length);
    const apart = (head.flags & headFlag.APART) === 0 ? undefined : reader.block();
    const wait = this.prepareSlot(name);
    if (wait !== undefined) return wait;
    if ((head.flags & headFlag.CELLS) === 0) return this.add({ name, head, apart });
    const version = { stamp: head.stamp, actor: head.actor };
    const cells = this.options.keyspace.cellsAhead({ head: name, headLength: name.length }, version);
    // The head outlives this part, so it gets its own memory.
    readHead(head, copyOf(stored), 0, stored.length);
    head.generation = cells.generation;
    this.collection = { row: { name: cells.head, head, apart }, cells };
    cells.begin();
    return undefined;
  }

  private endCollection({ row, cells }: NonNullable<ArrivingCopy['collection']>): Promise<void> | undefined {
    const { keyspace, owner } = this.options;
    const { bytes, valueStart, valueEnd } = row.head;
    if (cells.count !== readCollectionHead(bytes as Bytes, valueStart, valueEnd).count) {
      throw new DamagedError('the source replica has lost elements of a collection to a damaged SSTable');
    }
    cells.write();
    const wait = this.add(row);
    if (wait !== undefined) return wait;
    owner.loader.write();
    keyspace.endCellsAhead(cells);
    this.collection = undefined;
    return undefined;
  }

  private add(row: LoadedRow): Promise<void> | undefined {
    const { journals, loader } = this.options.owner;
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
    const { owner, trees } = this.options;
    const slot = slotOfHead(name);
    if (slot !== this.fill?.slot) {
      this.checkSlot(slot);
      if (this.fill !== undefined) owner.loader.leave(this.fill);
      this.fill = owner.loader.enter(slot);
    }
    // The tree is built while the slot is still empty, and then follows the rows. A flush marker would discard it.
    if (slot === this.treeSlot || databaseOfHead(name) === SYSTEM_DATABASE) return undefined;
    this.treeSlot = slot;
    owner.loader.write();
    return trees.isKnown(slot) ? undefined : this.options.know(slot);
  }

  private checkSlot(slot: number): void {
    const { owner } = this.options;
    if (owner.isThere(slot) && owner.votesOn(slot, this.epoch)) return;
    throw new EngineError('refused', `this node does not serve slot ${slot} in the epoch of the move`);
  }
}
