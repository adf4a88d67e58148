/** Reads the documents of a snapshot from their rows: by key, or by scanning slots. */

import { bytesOf, compareBytes, concatBytes, EMPTY } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Cursor } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { FlushMarks } from '../../keyspace/rows/deadline-index.ts';
import { Head, headFlag, readHead, shownType } from '../../keyspace/rows/head.ts';
import {
  databaseStart,
  headEnd,
  headKey,
  rowEnd,
  slotOfHead,
  hasPrefix,
  KEY_AT,
  keyText,
} from '../../keyspace/rows/row-key.ts';
import type { CoveredRows } from './covered-rows.ts';
import { cost, type Reading } from '../../keyspace/rows/reading.ts';
import { firstDeadline, RowDocument } from './row-document.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { type DocumentTask, runTask } from './document-job.ts';
import { budget } from '../../util/budget.ts';

export interface ReaderOptions {
  readonly reading: Reading;
  readonly rows: CoveredRows;
  readonly marks: FlushMarks;
  /** The physical database. */
  readonly database: number;
  readonly nowMs: number;
}

/** Returns the task for a row with this first deadline. */
export type TaskOf<T> = (dueMs: number) => DocumentTask<T>;

export class DocumentReader {
  readonly options: ReaderOptions;
  /** The head of the row that was read last. Only its numbers stay valid beyond the tick. */
  readonly head = new Head();
  private readonly document: RowDocument;
  private isLive = false;
  /** The key whose `read` has missed after its head was found. */
  private missed: ByteText | undefined = undefined;
  /** The first deadline of the row that was read last, or 0 if it has none or is not of the index's type. */
  dueMs = 0;

  constructor(options: ReaderOptions) {
    this.options = options;
    this.document = new RowDocument(options.reading);
  }

  /** Returns undefined if the key holds no value of the index's type. Throws as `runTask` does. */
  read<T>(key: ByteText, task: TaskOf<T>): T | undefined {
    const { reading, rows, database } = this.options;
    if (key !== this.missed) {
      reading.begin(cost.LOOKUP);
      const head = headKey(database, bytesOf(key));
      this.open(head, rows.covers(head, head.length) ? reading.get(head, head.length) : undefined);
      this.missed = key;
    }
    const read = this.readOpened(task);
    this.missed = undefined;
    return read;
  }

  /** Opens the row with this head key and stored head. Returns whether it may hold a document. */
  open(key: Uint8Array, stored: Uint8Array | undefined): boolean {
    const { head } = this;
    const { rows, marks, database, nowMs } = this.options;
    this.missed = undefined;
    if (stored === undefined) head.reset();
    else readHead(head, stored, 0, stored.length);
    this.isLive =
      shownType(head.type) === rows.type && !marks.isFlushed(database, slotOfHead(key), head.stamp, head.actor);
    this.dueMs = this.isLive ? firstDeadline(head) : 0;
    if (!this.isLive) return false;
    this.document.open(rows, key, key.length, head, nowMs);
    return true;
  }

  /** Throws `Miss`. Requires: it is first called in the tick of `open`. */
  readOpened<T>(task: TaskOf<T>): T | undefined {
    if (!this.isLive || !this.document.isDocument) return undefined;
    const start = budget.spent;
    try {
      return runTask(task(this.dueMs), this.document);
    } catch (thrown) {
      if (thrown instanceof Miss) this.document.keep();
      throw thrown;
    } finally {
      this.options.reading.spend(cost.DOCUMENT + (budget.spent - start) / cost.NANOSECONDS);
    }
  }
}

export interface ScanOptions {
  readonly firstSlot?: number;
  /** Exclusive. */
  readonly endSlot?: number;
  readonly isWanted?: (slot: number) => boolean;
  /** A key in the first slot after which the scan begins. */
  readonly after?: ByteText | undefined;
}

/** A scan over the rows of an index's type that have one of its prefixes, by slot and then by key. */
export class DocumentScan<T> {
  /** The current row. */
  key: ByteText = '';
  slot: number;
  read: T | undefined = undefined;
  private readonly task: TaskOf<T>;
  private readonly reader: DocumentReader;
  private readonly cursor: Cursor;
  private readonly endSlot: number;
  private readonly isWanted: (slot: number) => boolean;
  /** Where to seek before the next step. */
  private target: Uint8Array | undefined;
  /** The current row is open, but reading its value has missed. */
  private isOpen = false;

  constructor(
    reader: DocumentReader,
    task: TaskOf<T>,
    { firstSlot = 0, endSlot = SLOT_COUNT, isWanted, after }: ScanOptions,
  ) {
    const { reading, database, rows } = reader.options;
    this.reader = reader;
    this.task = task;
    this.slot = firstSlot;
    this.endSlot = endSlot;
    this.isWanted = isWanted ?? (() => true);
    this.cursor = reading.cursor(databaseStart(firstSlot, 0), databaseStart(endSlot, 0));
    this.target =
      after === undefined ? this.startOf(firstSlot, rows.prefixes[0]) : rowEnd(headKey(database, bytesOf(after)));
  }

  /** Moves to the next row. Returns false at the end. Throws `Miss`. */
  next(): boolean {
    const { reader, cursor } = this;
    const { reading } = reader.options;
    while (!this.isOpen) {
      const isFound = this.target === undefined ? reading.next(cursor) : reading.seek(cursor, this.target);
      if (!isFound) return false;
      const { key } = cursor;
      this.target = this.skipTo(key);
      if (this.target !== undefined || !reader.open(key, cursor.value)) continue;
      this.isOpen = true;
      this.key = keyText(key, key.length);
      this.slot = slotOfHead(key);
      if ((reader.head.flags & (headFlag.CELLS | headFlag.APART)) !== 0) this.target = rowEnd(key);
    }
    this.read = reader.readOpened(this.task);
    this.isOpen = false;
    return true;
  }

  close(): void {
    this.reader.options.reading.closeCursor(this.cursor);
  }

  /** Returns undefined if the record is the head of a covered row, and otherwise the next key that may be one. */
  private skipTo(key: Uint8Array): Uint8Array | undefined {
    const { database, rows } = this.reader.options;
    const slot = slotOfHead(key);
    if (this.isWanted(slot) && (key[2] as number) <= database) {
      const end = headEnd(key);
      for (const prefix of rows.prefixes) {
        if (key[2] !== database) return this.startOf(slot, prefix);
        if (hasPrefix(key, end, prefix)) return end === key.length ? undefined : rowEnd(key.subarray(0, end));
        if (compareBytes(key.subarray(KEY_AT), prefix) < 0) return this.startOf(slot, prefix);
      }
    }
    let next = slot + 1;
    while (next < this.endSlot && !this.isWanted(next)) next++;
    return this.startOf(next, rows.prefixes[0]);
  }

  private startOf(slot: number, prefix: Uint8Array = EMPTY): Uint8Array {
    return concatBytes(databaseStart(slot, this.reader.options.database), prefix);
  }
}
