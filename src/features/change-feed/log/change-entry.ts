/**
 * The entries of a node's change log. An entry names a row and has no value. Numbers are big-endian.
 *
 * ```
 * key     row of this node "changes" | u64 position, a stamp of this node's clock
 * value   u64 bytes of all earlier entries | u8 kind | u8 stored type | u64 stamp | u32 length, row name
 *         for the kinds ELEMENTS and DETAILS, to the end: u32 length, key of an element
 * ```
 */

import { writeU32 } from '../../../util/big-endian.ts';
import { wire } from '../../../util/wire.ts';
import type { Batch } from '../../../engine/store.ts';
import { type Bytes, copyInto } from '../../../util/bytes.ts';
import { localKey, readStamp, writeStamp } from '../../../keyspace/rows/row-key.ts';
import type { RowName } from '../../../keyspace/rows/row-name.ts';

/** Of two kinds of removal, the higher one knows more about the cause. */
export const entryKind = {
  /** Only the listed elements of a large collection have changed, or its ends or its deadline. */
  ELEMENTS: 0,
  WHOLE: 1,
  DELETED: 2,
  EXPIRED: 3,
  EVICTED: 4,
  /** The row holds the flush markers of a slot. Those above the entry's stamp are new. */
  MARKERS: 5,
  /** A standalone node has flushed. In place of a row name, the entry has a byte for each physical database. */
  FLUSH: 6,
  /**
   * Only for followers: elements of a large collection have changed that consumers do not see, such as pending entries.
   * Each listed key begins with its tag.
   */
  DETAILS: 7,
  /** Only for followers: any part of the row may have changed, although consumers see no such change. */
  REWRITTEN: 8,
} as const;

export interface ChangeEntry {
  readonly position: number;
  readonly kind: number;
  readonly type: number;
  /** Of the row's modification version. */
  readonly stamp: number;
  readonly row: RowName;
  /** In latin1. */
  readonly elements: readonly string[];
}

const PREFIX = localKey('changes');
const KEY_BYTES = PREFIX.length + 8;
const ROW_AT = 22;

const fields = { kind: wire.u8, type: wire.u8, stamp: wire.u64, row: wire.name };
const storedEntry = wire.struct({ offset: wire.u64, ...fields, elements: wire.repeated(wire.name) });
export const wireEntry = wire.struct<ChangeEntry>({ position: wire.u64, ...fields, elements: wire.list(wire.name) });

export const NO_ELEMENTS: readonly Bytes[] = [];

export function entryKey(position: number): Uint8Array {
  const key = new Uint8Array(KEY_BYTES);
  key.set(PREFIX);
  writeStamp(key, PREFIX.length, position);
  return key;
}

export interface StoredEntry extends ChangeEntry {
  /** The bytes of all earlier entries, including trimmed ones. */
  readonly offset: number;
  readonly bytes: number;
}

/** Throws `DamagedError`. */
export function readEntry(key: Bytes, value: Bytes): StoredEntry {
  const { offset, kind, type, stamp, row, elements } = storedEntry.decode(value);
  return {
    position: readStamp(key, PREFIX.length),
    kind,
    type,
    stamp,
    row,
    elements,
    offset,
    bytes: KEY_BYTES + value.length,
  };
}

/** Writes entries in place, because that is part of every write. */
export class EntryWriter {
  /** The bytes of all entries so far. */
  offset = 0;
  private kind = 0;
  private type = 0;
  private stamp = 0;
  private elements = NO_ELEMENTS;

  describe(kind: number, type: number, stamp: number, elements = NO_ELEMENTS): this {
    this.kind = kind;
    this.type = type;
    this.stamp = stamp;
    this.elements = elements;
    return this;
  }

  /** Adds the described entry for the row name[start, end). */
  put(batch: Batch, position: number, name: Bytes, start: number, end: number): void {
    let length = ROW_AT + end - start;
    for (const element of this.elements) length += 4 + element.length;
    let at = batch.reservePut(KEY_BYTES, length);
    const { bytes } = batch;
    writeStamp(bytes, copyInto(bytes, at, PREFIX), position);
    at += KEY_BYTES;
    writeStamp(bytes, at, this.offset);
    bytes[at + 8] = this.kind;
    bytes[at + 9] = this.type;
    writeStamp(bytes, at + 10, this.stamp);
    writeU32(bytes, at + 18, end - start);
    at = copyInto(bytes, at + ROW_AT, name, start, end);
    for (const element of this.elements) {
      writeU32(bytes, at, element.length);
      at = copyInto(bytes, at + 4, element);
    }
    this.offset += KEY_BYTES + length;
  }
}
