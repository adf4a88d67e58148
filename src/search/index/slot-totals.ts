/**
 * The sums over the terms records of each slot of one index. FT.INFO, the scorers and the count of all documents need
 * them. A slot's record is written in every batch that changes it, as six little-endian doubles in the order of
 * `total`. A slot without terms records has none.
 */

import { type Bytes, copyInto } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Batch } from '../../engine/store.ts';
import { RECORD_KEY_AT, recordKind, writeRecordKey } from './index-keys.ts';

export const total = {
  RECORDS: 0,
  DOCUMENTS: 1,
  FAILURES: 2,
  ENTRIES: 3,
  TEXT_LENGTH: 4,
  /** The sum of `keyHash` over the documents, modulo 2^32. */
  KEY_HASH: 5,
} as const;
export type Total = (typeof total)[keyof typeof total];

const FIELDS = 6;
const RECORD_BYTES = 8 * FIELDS;

/** The numbers are kept in pages of this many slots, so that a small index takes little memory. */
const PAGE_SLOTS = 128;

interface Page {
  readonly numbers: Float64Array;
  readonly bytes: Uint8Array;
}

export class SlotTotals {
  private readonly pages = Array.from<Page | undefined>({ length: SLOT_COUNT / PAGE_SLOTS });
  private readonly sums = new Float64Array(FIELDS);

  of(slot: number, field: Total): number {
    return this.pages[Math.floor(slot / PAGE_SLOTS)]?.numbers[placeOf(slot) + field] ?? 0;
  }

  /** The sum over all slots. */
  sum(field: Total): number {
    return this.sums[field] as number;
  }

  add(slot: number, field: Total, change: number): void {
    if (change === 0) return;
    const { numbers } = this.page(slot);
    const at = placeOf(slot) + field;
    const value = (numbers[at] as number) + change;
    numbers[at] = field === total.KEY_HASH ? value >>> 0 : value;
    this.sums[field] = this.sum(field) + change;
  }

  /** Adds the slot's record to the batch, or its deletion. */
  put(batch: Batch, number: number, slot: number): void {
    const isEmpty = this.of(slot, total.RECORDS) === 0;
    const offset = isEmpty ? batch.reserveDelete(RECORD_KEY_AT) : batch.reservePut(RECORD_KEY_AT, RECORD_BYTES);
    const at = writeRecordKey(batch.bytes, offset, number, recordKind.SLOT, slot, '');
    const start = 8 * placeOf(slot);
    if (!isEmpty) copyInto(batch.bytes, at, this.page(slot).bytes, start, start + RECORD_BYTES);
  }

  load(slot: number, record: Bytes): void {
    const view = new DataView(record.buffer, record.byteOffset, record.length);
    for (let field = 0; field < FIELDS; field++) this.add(slot, field as Total, view.getFloat64(8 * field, true));
  }

  private page(slot: number): Page {
    const index = Math.floor(slot / PAGE_SLOTS);
    const known = this.pages[index];
    if (known !== undefined) return known;
    const numbers = new Float64Array(PAGE_SLOTS * FIELDS);
    return (this.pages[index] = { numbers, bytes: new Uint8Array(numbers.buffer) });
  }
}

function placeOf(slot: number): number {
  return (slot % PAGE_SLOTS) * FIELDS;
}
