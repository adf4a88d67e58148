/** Rows of another replica as the records of a sorted run, which the engine can ingest. A row has the index of its head. */

import type { Bytes } from '../../util/bytes.ts';
import { writeU32 } from '../../util/big-endian.ts';
import type { SortedRun } from '../../engine/ingest/sorted-run.ts';
import { ELEMENT_HEADER, FLAGS_AT, type Head, headFlag, isAbsentType, readHead } from '../../keyspace/rows/head.ts';
import { elementKey, headEnd, slotOfHead, writeStamp } from '../../keyspace/rows/row-key.ts';

/** A row of another replica. Its bytes must stay valid until it is written. */
export interface LoadedRow {
  readonly name: Bytes;
  /** With flag CELLS, `generation` must be that of a local copy of the cells (cells-ahead.ts). */
  readonly head: Head;
  /** The value of a head with flag APART. */
  readonly apart: Bytes | undefined;
}

export class RowRun {
  readonly records: SortedRun;
  readonly rows: number[] = [];
  readonly slots: number[] = [];

  constructor(records: SortedRun) {
    this.records = records;
  }

  /** Copies a row, whose head is encoded in `stored`. Returns false if it does not fit, or is out of order. */
  add({ name, head, apart }: LoadedRow, stored: Bytes): boolean {
    const { records, slots } = this;
    const { bytes } = records;
    const apartBytes = apart === undefined ? 0 : name.length + 1 + ELEMENT_HEADER + apart.length;
    if (!records.accepts(name, 2, name.length + stored.length + apartBytes)) return false;
    if (slots.at(-1) !== slotOfHead(name)) slots.push(slotOfHead(name));
    this.rows.push(records.count);
    const born = isAbsentType(head.type) ? 0 : headFlag.BORN;
    bytes[records.add(name, stored) + FLAGS_AT] = (head.flags & ~(headFlag.BORN | headFlag.DIED)) | born;
    if (apart === undefined) return true;
    const at = records.add(elementKey(name, name.length), apart, ELEMENT_HEADER);
    writeStamp(bytes, at, head.stamp);
    writeU32(bytes, at + 8, head.actor);
    return true;
  }

  /** Returns the row to which a record belongs. */
  rowOf(index: number): number {
    const key = this.records.key(index);
    return headEnd(key) === key.length ? index : index - 1;
  }

  readHead(row: number, head: Head): void {
    const { records } = this;
    readHead(head, records.bytes, records.valueStart(row), records.valueEnd(row));
  }

  read(row: number, head: Head): LoadedRow {
    const { records } = this;
    this.readHead(row, head);
    const apart =
      (head.flags & headFlag.APART) === 0
        ? undefined
        : records.bytes.subarray(records.valueStart(row + 1) + ELEMENT_HEADER, records.valueEnd(row + 1));
    return { name: records.key(row), head, apart };
  }
}
