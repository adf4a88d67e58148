/**
 * Spares a bulk copy the lookup of each row that it stores in a slot (row-loader.ts). The slot was emptied when its move
 * began, so it holds only the few rows that clients have written since. One short scan finds them, and the loader reports
 * later ones. Only the hashes of their names are kept, so a collision costs one needless lookup.
 *
 * Invariant: `mayHave` is true for every row that has a record in the store, except for those that this copy has stored.
 */

import type { Bytes } from '../../util/bytes.ts';
import { lookup, type Store } from '../../engine/store.ts';
import { hashKey } from '../../engine/table/bloom-filter.ts';
import { databaseStart, headEnd } from '../../keyspace/rows/row-key.ts';

/** If the scan meets more records, or more names than this have to be kept, every row is looked up instead. */
const MAX_SCANNED = 500;
const MAX_NAMES = 50_000;

export class SlotFill {
  readonly slot: number;
  isScanned = false;
  /** Undefined if the slot may have any row. */
  private names: Set<number> | undefined = undefined;

  constructor(slot: number) {
    this.slot = slot;
  }

  /** Finds the rows that the slot has now. It gives up rather than wait for the disk. Throws `EngineError`. */
  scan(store: Store): void {
    this.isScanned = true;
    const names = new Set<number>();
    const range = { lower: databaseStart(this.slot, 0), upper: databaseStart(this.slot + 1, 0) };
    const cursor = store.cursor({ ...range, mostPassed: MAX_SCANNED, headersOnly: true });
    try {
      for (let records = 0; records < MAX_SCANNED; records++) {
        const step = cursor.next();
        if (step === lookup.ABSENT) this.names = names;
        if (step !== lookup.FOUND) return;
        names.add(hashKey(cursor.key, 0, headEnd(cursor.key)));
      }
    } finally {
      cursor.close();
    }
  }

  /** Takes the place of `scan` for a slot that is known to have no row. */
  beginEmpty(): void {
    this.isScanned = true;
    this.names = new Set();
  }

  /** Notes that something other than this copy has written the row key[start, end). */
  note(key: Bytes, start: number, end: number): void {
    if (this.names?.add(hashKey(key, start, end)).size === MAX_NAMES) this.forget();
  }

  forget(): void {
    this.names = undefined;
  }

  mayHave(name: Bytes): boolean {
    const { names } = this;
    return names === undefined || (names.size > 0 && names.has(hashKey(name, 0, name.length)));
  }
}
