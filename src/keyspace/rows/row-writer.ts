/**
 * The only writer of rows. It turns a row's old head and new value into the records of a batch. Local commits, expiry
 * and replicated writes all use it. Only short strings have a shortcut, which produces the same bytes
 * (repl/owner/plain-requests.ts).
 *
 * ```
 * value        up to MAX_INLINE_BYTES go into the head; a longer string is an element of its own; the elements of a
 *              longer collection are cells of a generation
 * old value    its element is deleted, and the cells become garbage, unless the row still has them
 * head         BORN or DIED records the change in the number of rows
 * indexes      the expiry index entries are updated (deadline-index.ts)
 * ```
 *
 * Usage: call `begin`, set the fields of `after`, call at most one method for the value, then call `end`.
 */

import { type Bytes, copyInto, EMPTY } from '../../util/bytes.ts';
import { writeU32 } from '../../cluster/big-endian.ts';
import type { Batch } from '../../engine/store.ts';
import { endCells, garbageKey } from '../cells/cell-garbage.ts';
import { type CellChanges, putCellChanges } from '../cells/element-cells.ts';
import type { Elements } from '../cells/elements.ts';
import { type FirstDue, indexRow } from './deadline-index.ts';
import { ELEMENT_HEADER, Head, headFlag, headLength, MAX_INLINE_BYTES, rowType, writeHead } from './head.ts';
import { elementKey, writeStamp } from './row-key.ts';

/** Flags of a head that describe its value. */
const VALUE_FLAGS = headFlag.SIBLINGS | headFlag.APART | headFlag.CELLS;

export class RowWriter {
  readonly batch: Batch;
  /** The new head. Between `begin` and `end`, its value is the part that is stored in the head. */
  readonly after = new Head();
  private key: Bytes = EMPTY;
  private keyLength = 0;
  private before = this.after;
  private wasLive = false;
  private readonly firstDue: FirstDue;

  constructor(batch: Batch, firstDue: FirstDue) {
    this.batch = batch;
    this.firstDue = firstDue;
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
    const isLive = after.type !== rowType.DELETED;
    if (after.expiresAtMs !== 0) flags |= headFlag.EXPIRES;
    if (after.modifiedStamp !== after.stamp || after.modifiedActor !== after.actor) flags |= headFlag.MODIFIED;
    if (after.lock !== undefined) flags |= headFlag.LOCKED;
    if (isLive !== wasLive) flags |= isLive ? headFlag.BORN : headFlag.DIED;
    after.flags = flags;
    this.putHead();
    // WAL replay must see every head that changes the counts.
    const isCounted = ((flags | before.flags) & (headFlag.BORN | headFlag.DIED)) !== 0;
    if (mayReplace && !isCounted) batch.replaceLast();
    indexRow(batch, this.firstDue, key, keyLength, before, after);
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
