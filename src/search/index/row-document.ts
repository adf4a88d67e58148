/** Reads the document that a row holds, from the store or from a write that is not stored yet. */

import { type Bytes, compareBytes, copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { skipsOldKeys } from '../query/definition.ts';
import { cellKey } from '../../keyspace/cells/element-cells.ts';
import { PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { fieldDeadlines } from '../../keyspace/rows/deadline-index.ts';
import { DEADLINE } from '../../keyspace/rows/field-deadlines.ts';
import { ELEMENT_HEADER, hasElements, type Head, headFlag, rowType, shownType } from '../../keyspace/rows/head.ts';
import { elementKey, readStamp, keyText } from '../../keyspace/rows/row-key.ts';
import type { UnwrittenValue } from '../../keyspace/rows/row-writer.ts';
import type { CoveredRows } from './covered-rows.ts';
import type { Records } from '../../keyspace/rows/reading.ts';
import type { StoredValue } from './document-job.ts';

const NOTHING_UNWRITTEN: UnwrittenValue = { string: undefined, changes: [] };

/** As a time, this means that nothing has expired. Entries describe a row as it is stored, whatever its deadlines. */
export const BEFORE_ALL_DEADLINES = 0;

/** Copying a longer field would delay other clients. */
const MAX_KEPT_FIELD_BYTES = 32 * 2 ** 20;

const LOST_VALUE = 'the value of an indexed key was lost with a damaged SSTable; set or delete the key';

/** The earliest time at which the row or one of its fields expires, or 0 if there is none. */
export function firstDeadline(head: Head): number {
  const fields = fieldDeadlines.dueMs(head);
  return fields === 0 || head.expiresAtMs === 0 ? fields + head.expiresAtMs : Math.min(fields, head.expiresAtMs);
}

/** One row, as the source of a document. It can be reused for another row. */
export class RowDocument implements StoredValue {
  /** Whether the row is of the index's type and has not expired. Only then may its value be read. */
  isDocument = false;
  stamp = 0;
  private readonly records: Records;
  private rows!: CoveredRows;
  private head: Bytes = EMPTY;
  private headLength = 0;
  private nowMs = 0;
  private unwritten = NOTHING_UNWRITTEN;
  /** True for a hash, and for a linked JSON document, whose text is its only element. */
  private hasElements = false;
  /** The value if it is in the head. */
  private inline: Bytes | undefined = undefined;
  private packed: PackedElements | undefined = undefined;
  private packedBytes: Bytes = EMPTY;
  private packedStart = 0;
  private packedEnd = 0;
  private generation = 0;
  private hasDueFields = false;
  /** Copies of the fields read from cells, so that a read that missed makes progress even if the cache is tiny. */
  private cells: Map<ByteText, Bytes | undefined> | undefined = undefined;

  constructor(records: Records) {
    this.records = records;
  }

  /** Requires: the row is not flushed, and key[0, keyLength) does not change while its value is read. */
  open(
    rows: CoveredRows,
    key: Bytes,
    keyLength: number,
    head: Head,
    nowMs: number,
    unwritten = NOTHING_UNWRITTEN,
  ): void {
    this.rows = rows;
    this.head = key;
    this.headLength = keyLength;
    this.nowMs = nowMs;
    this.stamp = head.modifiedStamp;
    this.unwritten = unwritten;
    this.hasElements = false;
    this.inline = this.packed = this.cells = undefined;
    this.isDocument = shownType(head.type) === rows.type && (head.expiresAtMs === 0 || head.expiresAtMs > nowMs);
    if (!this.isDocument || (head.flags & headFlag.APART) !== 0) return;
    const { valueStart, valueEnd } = head;
    const bytes = head.bytes as Bytes;
    this.hasElements = hasElements(head.type);
    if (!this.hasElements) {
      this.inline = bytes.subarray(valueStart, valueEnd);
      return;
    }
    const dueMs = fieldDeadlines.dueMs(head);
    this.hasDueFields = dueMs !== 0 && dueMs <= nowMs;
    this.generation = head.generation;
    if ((head.flags & headFlag.CELLS) !== 0) return;
    this.openPacked(bytes, readCollectionHead(bytes, valueStart, valueEnd).end, valueEnd);
  }

  /** Copies what it needs of the head, so that the value can be read in a later tick. */
  keep(): void {
    this.head = copyOf(this.head);
    this.inline &&= copyOf(this.inline);
    if (this.packed === undefined) return;
    const bytes = copyOf(this.packedBytes.subarray(this.packedStart, this.packedEnd));
    this.openPacked(bytes, 0, bytes.length);
  }

  private openPacked(bytes: Bytes, start: number, end: number): void {
    this.packedBytes = bytes;
    this.packedStart = start;
    this.packedEnd = end;
    this.packed = new PackedElements(bytes, start, end);
  }

  /** Whether this row gives the same document as `other`, as far as is cheap to tell. Throws `Miss`. */
  isSameAs(other: RowDocument): boolean {
    if (!this.isDocument || !other.isDocument) return false;
    if (this.stamp !== other.stamp && skipsOldKeys(this.rows.definition)) return false;
    if (this.rows.type === rowType.JSON) return equalBytes(this.text(), other.text());
    const { packed } = this;
    if (packed === undefined && (other.packed !== undefined || this.generation !== other.generation)) return false;
    for (const field of this.rows.fields.values()) {
      if (packed === undefined) {
        if (this.change(this.rows.tag, field) !== undefined) return false;
        continue;
      }
      const own = packed.find(this.rows.tag, field);
      const theirs = other.element(this.rows.tag, field);
      if (own === undefined || theirs === undefined ? own !== theirs : !equalBytes(own, theirs)) return false;
    }
    return true;
  }

  key(): ByteText {
    return keyText(this.head, this.headLength);
  }

  /** Throws `Miss`. */
  field(name: ByteText): Bytes | undefined {
    if (this.cells?.has(name) === true) return this.cells.get(name);
    const key = this.rows.fields.get(name) as Uint8Array;
    const value = this.hasDueFields && this.isExpired(key) ? undefined : this.element(this.rows.tag, key);
    // A write is never read again in a later tick.
    const mayMiss = this.packed === undefined && this.unwritten === NOTHING_UNWRITTEN;
    if (mayMiss && (value?.length ?? 0) <= MAX_KEPT_FIELD_BYTES)
      (this.cells ??= new Map()).set(name, value && copyOf(value));
    return value;
  }

  private isExpired(field: Uint8Array): boolean {
    const deadline = this.element(DEADLINE, field);
    return deadline !== undefined && readStamp(deadline, 0) <= this.nowMs;
  }

  /** Throws `Miss`. */
  text(): Bytes {
    const known = this.hasElements ? this.element(ELEMENT, EMPTY) : (this.inline ?? this.unwritten.string);
    if (known !== undefined) return known;
    const key = elementKey(this.head, this.headLength);
    const stored = this.records.get(key, key.length);
    if (stored === undefined) throw new EngineError('corruption', LOST_VALUE);
    return stored.subarray(ELEMENT_HEADER);
  }

  private element(tag: number, key: Uint8Array): Bytes | undefined {
    if (this.packed !== undefined) return this.packed.find(tag, key);
    const change = this.change(tag, key);
    if (change !== undefined) return change.value;
    const cell = cellKey(this.head, this.headLength, this.generation, tag, key);
    return this.records.get(cell, cell.length)?.subarray(ELEMENT_HEADER);
  }

  /** The last unwritten change of an element. */
  private change(tag: number, key: Uint8Array): { readonly value: Bytes | undefined } | undefined {
    for (const { staged, dropped } of this.unwritten.changes.toReversed()) {
      const change = staged.findLast((each) => each.tag === tag && equalBytes(each.key, key));
      if (change !== undefined) return change;
      const isDropped = dropped?.some(
        (range) => range.tag === tag && compareBytes(range.lower, key) <= 0 && compareBytes(key, range.upper) < 0,
      );
      if (isDropped === true) return { value: undefined };
    }
    return undefined;
  }
}
