/**
 * The one writer of rows: it turns the head before and the row after into the records of a batch. Commits of this node
 * and its sweeps write through it, and so does an owner that accepts a state; only short strings have a shorter way
 * with the same bytes (owner/plain-requests.ts).
 *
 * ```
 * value        at most MAX_INLINE_BYTES stand in the head; a longer string is an element of its own; the elements of a
 *              longer collection are cells of a generation
 * what was     the element is deleted, and the cells become garbage, unless the row still has them
 * head         says by BORN and DIED what became of the number of rows
 * indexes      the entries by deadline move (deadline-index.ts)
 * ```
 *
 * Use: `begin`, then set what `after` is to be, then at most one method for the value, then `end`.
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
  /** The row as it will be. Between `begin` and `end` its value is the part that stands in the head. */
  readonly after = new Head();
  private key: Bytes = EMPTY;
  private keyLength = 0;
  private before = this.after;
  private wasLive = false;
  private readonly firstDue: FirstDue;

  /** `firstDue`: of the keyspace. */
  constructor(batch: Batch, firstDue: FirstDue) {
    this.batch = batch;
    this.firstDue = firstDue;
  }

  /**
   * Begins with the row key[0, keyLength). `before`: its record in the store, or a head that was reset; `wasLive`:
   * whether that counts as a row. Returns `after`, a deleted row without a version.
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

  /** The value stays as it was. */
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

  /** value[0, length) stands in the head: a short string, a small collection, or what is in front of the cells. */
  putInHead(value: Bytes, length = value.length): void {
    const { after } = this;
    after.bytes = value;
    after.valueStart = 0;
    after.valueEnd = length;
  }

  /** Adds changes of elements in cells of this generation, which the row now has. */
  putCells(generation: number, changes: CellChanges): void {
    const { after, key: head, keyLength } = this;
    after.flags |= headFlag.CELLS;
    after.generation = generation;
    const { stamp, actor } = after;
    putCellChanges(this.batch, { head, headLength: keyLength, generation, stamp, actor }, changes);
  }

  /** The row's cells were written ahead of it: they are no garbage. */
  adoptCells(): void {
    this.batch.delete(garbageKey(this.after.generation, this.key, this.keyLength));
  }

  /**
   * Adds all that is left. `mayReplace`: the new head may take the place of the old one in memory, since nobody reads
   * that any more (`Batch.replaceLast`). `emptied`: the collection from which a view has taken all elements.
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
    // Replay must meet every record that counts a row.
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
