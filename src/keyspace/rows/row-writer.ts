/**
 * The only writer of rows. It turns a row's old head and new value into the records of a batch. Local commits, expiry
 * and replicated writes all use it. Only short strings have a shortcut, which produces the same bytes
 * (repl/replica/plain-requests.ts).
 *
 * ```
 * value        up to MAX_INLINE_BYTES go into the head; a longer string is an element of its own; the elements of a
 *              longer collection are cells of a generation
 * old value    its element is deleted, and the cells become garbage, unless the row still has them
 * head         BORN or DIED records the change in the number of rows
 * indexes      the expiry index entries are updated (deadline-index.ts), and so are the secondary indexes (`IndexHook`),
 *              the key order (`OrderHook`), the change log (`ChangeHook`) and the indexes of linked rows
 *              (linked/link-index.ts)
 * ```
 *
 * Usage: call `clear`. For each row call `begin`, set the fields of `after`, call at most one method for the value, and
 * call `end`. Then call `write`.
 */

import { type Bytes, copyInto, EMPTY, pooledCopy } from '../../util/bytes.ts';
import { writeU32 } from '../../util/big-endian.ts';
import type { Batch, Store } from '../../engine/store.ts';
import { endCells, garbageKey } from '../cells/cell-garbage.ts';
import { type CellChanges, putCellChanges } from '../cells/element-cells.ts';
import type { Elements } from '../cells/elements.ts';
import { type FirstDue, indexRow } from './deadline-index.ts';
import {
  ELEMENT_HEADER,
  Head,
  headFlag,
  headLength,
  isAbsentType,
  isLinkedType,
  MAX_INLINE_BYTES,
  type RowType,
  writeHead,
  traitsOf,
} from './head.ts';
import { elementKey, writeStamp } from './row-key.ts';
import type { RowSizes } from './row-sizes.ts';
import { indexLinkedRow, type MarkChange, type UnsentListener } from '../linked/link-index.ts';
import type { Emitter } from '../../util/emitter.ts';

/** Flags of a head that describe its value. */
const VALUE_FLAGS = headFlag.SIBLINGS | headFlag.APART | headFlag.CELLS;

/** Whether a row of this type may have entries in secondary indexes. */
export function isIndexable(type: RowType): boolean {
  return traitsOf(type).isIndexable === true;
}

/** The parts of a row's new value that are outside its head, and that the store does not have yet. */
export interface UnwrittenValue {
  readonly string: Bytes | undefined;
  /** In the order in which they are applied. */
  readonly changes: readonly CellChanges[];
}

/** The row with the head key key[0, keyLength), as it is being written. */
export interface WrittenRow extends UnwrittenValue {
  readonly key: Bytes;
  readonly keyLength: number;
  readonly before: Head;
  readonly wasLive: boolean;
  readonly after: Head;
}

/** Entries that are derived from the rows, and must hear of changes that bypass the row writer. */
export interface DerivedEntries {
  /** Must be called, in the same tick, before rows of these slots vanish. Throws `EngineError`. */
  markStale(slots: readonly number[]): void;
  /** Discards all entries and builds them again, for rows that have appeared or changed. Throws `EngineError`. */
  rebuild(): void;
}

/** Keeps the secondary indexes in step with the rows (search/index/local-indexes.ts). No method throws `Miss`. */
export interface IndexHook extends DerivedEntries {
  /** Forgets the rows of a batch that was never written. */
  beginBatch(): void;
  /** Adds the changes of the row's index entries to the batch. */
  putRow(batch: Batch, row: WrittenRow): void;
  /** Writes the batch, like `Store.write`. */
  write(batch: Batch, frees: boolean): number;
}

/** Keeps the entries of ordered prefixes in step with the rows (order/key-order.ts). It reads nothing. */
export interface OrderHook extends DerivedEntries {
  /** Adds to the batch that the row head[start, end) appears or disappears. */
  putKey(batch: Batch, head: Bytes, start: number, end: number, isLive: boolean): void;
  /** Adds to the batch that all rows of a physical database disappear. */
  putFlush(batch: Batch, database: number): void;
}

/**
 * Records which rows change (features/change-feed/log/change-log.ts). It reads nothing. All methods but `noteEviction` may throw
 * `EngineError`.
 */
export interface ChangeHook {
  /** `isCopy` says that a bulk copy has brought the row, which may have been unchanged for any length of time. */
  putRow(batch: Batch, row: WrittenRow, isCopy: boolean): void;
  /** Like `putRow`, for the row head[start, end), which becomes a short string without a deadline. */
  putString(batch: Batch, head: Bytes, start: number, end: number, before: Head, after: Head): void;
  /** Adds to the batch that a standalone node flushes these physical databases. */
  putFlush(batch: Batch, databases: ReadonlySet<number>, stamp: number): void;
  noteEviction(head: Bytes): void;
  /** Records that the entries so far may be incomplete. */
  markIncomplete(): void;
}

/** The part of the keyspace's state that the writer uses. */
export interface WriterState {
  readonly firstDue: FirstDue;
  readonly counts: { readonly sizes: RowSizes | undefined };
  /** Undefined while the node has no secondary index. */
  readonly indexes: IndexHook | undefined;
  readonly order: OrderHook | undefined;
  readonly changes: ChangeHook | undefined;
  readonly onUnsent: Emitter<Parameters<UnsentListener>>;
}

export class RowWriter implements WrittenRow {
  readonly batch: Batch;
  /** The new head. Between `begin` and `end`, its value is the part that is stored in the head. */
  readonly after = new Head();
  key: Bytes = EMPTY;
  keyLength = 0;
  before = this.after;
  wasLive = false;
  /** These two are set only for the secondary indexes and the change log. */
  string: Bytes | undefined = undefined;
  changes: CellChanges[] = [];
  /** How the batch changes the unsent marks of linked rows. */
  private markChanges: MarkChange[] = [];
  private readonly store: Store;
  private readonly state: WriterState;
  private readonly isForCopies: boolean;

  constructor(store: Store, state: WriterState, { isForCopies = false } = {}) {
    this.isForCopies = isForCopies;
    this.batch = store.newBatch();
    this.store = store;
    this.state = state;
  }

  /** Starts a new batch. */
  clear(): void {
    this.batch.clear();
    if (this.markChanges.length > 0) this.markChanges = [];
    this.state.counts.sizes?.beginBatch();
    this.state.indexes?.beginBatch();
    this.forgetValue();
  }

  /** Writes the batch, like `Store.write`. */
  write(frees = false): number {
    const { indexes, counts } = this.state;
    const sequence = indexes === undefined ? this.store.write(this.batch, frees) : indexes.write(this.batch, frees);
    counts.sizes?.commit();
    if (this.markChanges.length > 0) this.reportMarks();
    return sequence;
  }

  /**
   * Starts writing the row key[0, keyLength). `before` is its stored head, or a reset one. `wasLive` says whether it
   * was counted as a row. Returns `after`, initialized as a deleted row without a version.
   */
  begin(key: Bytes, keyLength: number, before: Head, wasLive: boolean): Head {
    const { after } = this;
    this.key = key;
    this.keyLength = keyLength;
    this.before = before;
    this.wasLive = wasLive;
    after.reset();
    return after;
  }

  /** Keeps the row's old value. */
  keepValue(): void {
    const { before, after } = this;
    after.flags |= before.flags & VALUE_FLAGS;
    after.apartLength = before.apartLength;
    after.generation = before.generation;
    after.bytes = before.bytes;
    after.valueStart = before.valueStart;
    after.valueEnd = before.valueEnd;
  }

  /** Adds a string of any length. */
  putString(value: Bytes): void {
    const { batch, after } = this;
    if (value.length <= MAX_INLINE_BYTES) {
      this.putInHead(value);
      return;
    }
    after.flags |= headFlag.APART;
    after.apartLength = value.length;
    if (this.state.indexes !== undefined) this.string = value;
    const key = elementKey(this.key, this.keyLength);
    const offset = batch.reservePut(key.length, ELEMENT_HEADER + value.length);
    const { bytes } = batch;
    bytes.set(key, offset);
    const at = offset + key.length;
    writeStamp(bytes, at, after.stamp);
    writeU32(bytes, at + 8, after.actor);
    bytes.set(value, at + ELEMENT_HEADER);
  }

  /**
   * Stores value[0, length) in the head: a short string, a small collection, or the count and meta bytes of a large
   * one.
   */
  putInHead(value: Bytes, length = value.length): void {
    const { after } = this;
    after.bytes = value;
    after.valueStart = 0;
    after.valueEnd = length;
  }

  /** Adds the changes of the row's cells, and makes the head refer to this generation. */
  putCells(generation: number, changes: CellChanges): void {
    const { after, key: head, keyLength } = this;
    after.flags |= headFlag.CELLS;
    after.generation = generation;
    const { stamp, actor } = after;
    if (this.state.indexes !== undefined || this.state.changes !== undefined) this.changes.push(changes);
    putCellChanges(this.batch, { head, headLength: keyLength, generation, stamp, actor }, changes);
  }

  /** Removes the garbage marker of cells that were written ahead of this head. */
  adoptCells(): void {
    this.batch.delete(garbageKey(this.after.generation, this.key, this.keyLength));
  }

  /**
   * Deletes what is left of the old value, and adds the head and its index entries. If `mayReplace`, no reader refers
   * to the old head, so the new one may overwrite it in memory (`Batch.replaceLast`). `emptied` is the collection from
   * which a view has removed all elements, if any.
   */
  end(mayReplace = false, emptied?: Elements): void {
    const { batch, key, keyLength, before, after, wasLive } = this;
    let { flags } = after;
    if ((before.flags & ~flags & headFlag.APART) !== 0) batch.delete(elementKey(key, keyLength));
    if ((before.flags & headFlag.CELLS) !== 0 && after.generation !== before.generation) {
      endCells(batch, before, key, keyLength, emptied);
    }
    const isLive = !isAbsentType(after.type);
    if (after.expiresAtMs !== 0) flags |= headFlag.EXPIRES;
    if (after.modifiedStamp !== after.stamp || after.modifiedActor !== after.actor) flags |= headFlag.MODIFIED;
    if (after.lock !== undefined) flags |= headFlag.LOCKED;
    if (isLive !== wasLive) flags |= isLive ? headFlag.BORN : headFlag.DIED;
    after.flags = flags;
    this.putHead();
    // WAL replay must see every head that changes the counts.
    const isCounted = ((flags | before.flags) & (headFlag.BORN | headFlag.DIED)) !== 0;
    if (mayReplace && !isCounted) batch.replaceLast();
    this.putDerived(isLive);
  }

  /**
   * Takes the place of `end` for a new row whose own records are ingested with the batch. `after` must be its stored head,
   * and `apart` the value if that has the flag APART.
   */
  endIngested(apart: Bytes | undefined): void {
    if (this.state.indexes !== undefined) this.string = apart;
    this.putDerived(!isAbsentType(this.after.type));
  }

  private putDerived(isLive: boolean): void {
    const { batch, key, keyLength, before, after, wasLive } = this;
    this.state.counts.sizes?.stage(key, keyLength, wasLive ? before : undefined, after);
    const { firstDue, indexes } = this.state;
    indexRow(batch, firstDue, key, keyLength, before, after);
    if (isLinkedType(before.type) || isLinkedType(after.type))
      indexLinkedRow(batch, firstDue, { head: pooledCopy(key, 0, keyLength), before, after }, this.markChanges);
    if (isLive !== wasLive) this.state.order?.putKey(batch, key, 0, keyLength, isLive);
    this.state.changes?.putRow(batch, this, this.isForCopies);
    indexes?.putRow(batch, this);
    this.forgetValue();
  }

  private reportMarks(): void {
    for (const { peer, head, oldSince, newSince } of this.markChanges.splice(0))
      this.state.onUnsent.emit(peer, head, oldSince, newSince);
  }

  private forgetValue(): void {
    this.string = undefined;
    if (this.changes.length > 0) this.changes = [];
  }

  private putHead(): void {
    const { batch, key, keyLength, after } = this;
    const { valueStart, valueEnd } = after;
    const length = valueEnd - valueStart;
    const offset = batch.reservePut(keyLength, headLength(after.flags, length));
    const { bytes } = batch;
    for (let i = 0; i < keyLength; i++) bytes[offset + i] = key[i] as number;
    const at = writeHead(bytes, offset + keyLength, after);
    if (length > 0) copyInto(bytes, at, after.bytes as Bytes, valueStart, valueEnd);
  }
}
