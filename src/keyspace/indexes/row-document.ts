/** Reads the document that a row holds, from the store or from a write that is not stored yet. */

import { type Bytes, compareBytes, copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { parseJson } from '../../json/parse.ts';
import { JsonError } from '../../json/value.ts';
import type { ByteText } from '../../search/byte-text.ts';
import { type Document, IndexingFailure } from '../../search/document.ts';
import { readDocument } from '../../search/read-document.ts';
import { cellKey } from '../cells/element-cells.ts';
import { PackedElements, readCollectionHead } from '../cells/element-pack.ts';
import { ELEMENT } from '../cells/elements.ts';
import { fieldDeadlines } from '../rows/deadline-index.ts';
import { DEADLINE } from '../rows/field-deadlines.ts';
import { ELEMENT_HEADER, hasElements, type Head, headFlag, rowType, shownType } from '../rows/head.ts';
import { elementKey, readStamp } from '../rows/row-key.ts';
import type { UnwrittenValue } from '../rows/row-writer.ts';
import { type CoveredRows, keyText } from './covered-rows.ts';
import type { Records } from './reading.ts';

/** Undefined if the row is not a document of the index. */
export type Read = Document | IndexingFailure | undefined;

const NOTHING_UNWRITTEN: UnwrittenValue = { string: undefined, changes: [] };

/** As a time, this means that nothing has expired. Entries describe a row as it is stored, whatever its deadlines. */
export const BEFORE_ALL_DEADLINES = 0;

const LOST_VALUE = 'the value of an indexed key was lost with a damaged SSTable; set or delete the key';

/** The earliest time at which the row or one of its fields expires, or 0 if there is none. */
export function firstDeadline(head: Head): number {
  const fields = fieldDeadlines.dueMs(head);
  return fields === 0 || head.expiresAtMs === 0 ? fields + head.expiresAtMs : Math.min(fields, head.expiresAtMs);
}

/** One row, as the source of a document. It can be reused for another row. */
export class RowDocument {
  readonly on = 'hash';
  /** The bytes of values that were read since `open`, as a measure of work. */
  bytesRead = 0;
  private readonly records: Records;
  private rows!: CoveredRows;
  private head: Bytes = EMPTY;
  private headLength = 0;
  private nowMs = 0;
  private unwritten = NOTHING_UNWRITTEN;
  private isDocument = false;
  /** True for a hash, and for a linked JSON document, whose text is its only element. */
  private hasElements = false;
  /** The value if it is in the head. */
  private inline: Bytes | undefined = undefined;
  private packed: PackedElements | undefined = undefined;
  private generation = 0;
  private hasDueFields = false;
  /** Copies of the fields read from cells, so that a read that missed makes progress even if the cache is tiny. */
  private cells: Map<ByteText, Bytes | undefined> | undefined = undefined;

  constructor(records: Records) {
    this.records = records;
  }

  /** Requires: the row is not flushed, and key[0, keyLength) does not change until `read` has returned. */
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
    this.unwritten = unwritten;
    this.bytesRead = 0;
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
    this.packed = new PackedElements(bytes, readCollectionHead(bytes, valueStart, valueEnd).end, valueEnd);
  }

  /** Throws `Miss`, but only if the value is not in the head. It may then be called again in a later tick. */
  read(): Read {
    if (!this.isDocument) return undefined;
    const { definition } = this.rows;
    if (definition.on === 'hash') return readDocument(definition, this);
    const text = this.text();
    this.bytesRead += text.length;
    try {
      return readDocument(definition, { on: 'json', root: parseJson(text), key: () => this.key() });
    } catch (error) {
      // A replica must accept the write even if it cannot parse what another release has stored.
      if (error instanceof JsonError) return new IndexingFailure(0, error.message);
      throw error;
    }
  }

  /** Whether this row gives the same document as `other`, as far as is cheap to tell. Throws `Miss`. */
  isSameAs(other: RowDocument): boolean {
    if (!this.isDocument || !other.isDocument) return false;
    if (this.rows.type !== rowType.HASH) return equalBytes(this.text(), other.text());
    const { packed } = this;
    if (packed === undefined && (other.packed !== undefined || this.generation !== other.generation)) return false;
    for (const field of this.rows.fields.values()) {
      if (packed === undefined) {
        if (this.change(ELEMENT, field) !== undefined) return false;
        continue;
      }
      const own = packed.find(ELEMENT, field);
      const theirs = other.element(ELEMENT, field);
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
    const value = this.hasDueFields && this.isExpired(key) ? undefined : this.element(ELEMENT, key);
    this.bytesRead += value?.length ?? 0;
    if (this.packed === undefined) (this.cells ??= new Map()).set(name, value && copyOf(value));
    return value;
  }

  private isExpired(field: Uint8Array): boolean {
    const deadline = this.element(DEADLINE, field);
    return deadline !== undefined && readStamp(deadline, 0) <= this.nowMs;
  }

  private text(): Bytes {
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
