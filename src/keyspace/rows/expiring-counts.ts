/**
 * The number of rows with a deadline in each physical database, and the sum of those deadlines. INFO derives `expires`
 * and `avg_ttl` from them. Every write of a head updates them. When a slot is dropped or flushed, its rows are not
 * visited, so both numbers shrink in proportion to the rows of the database.
 *
 * They are stored after the row counts, as the local row "expiring", and restored in the same way (row-counts.ts).
 * Format, repeated for each database that has such rows: `u8 database | f64 BE rows | f64 BE sum of deadlines in ms`.
 */

import { lookup, type Store } from '../../engine/store.ts';
import { readNow } from './read-now.ts';
import { type FlushMarks, rowDeadlines } from './deadline-index.ts';
import { Head, readHead } from './head.ts';
import { databaseOfHead, LOCAL_PREFIX, readStamp, slotOfHead } from './row-key.ts';

const ENTRY_LENGTH = 17;

export class ExpiringCounts {
  private readonly rows = new Float64Array(256);
  private readonly sums = new Float64Array(256);

  /** Records that a row's deadline changed from `before` to `after`. 0 means no deadline. */
  note(database: number, before: number, after: number): void {
    this.rows[database] = (this.rows[database] as number) + Number(after !== 0) - Number(before !== 0);
    this.sums[database] = (this.sums[database] as number) + after - before;
  }

  /** Scales the numbers down when only the fraction `part` of the database's rows is left. */
  keepPart(database: number, part: number): void {
    this.rows[database] = part <= 0 ? 0 : Math.round((this.rows[database] as number) * part);
    this.sums[database] = part <= 0 ? 0 : (this.sums[database] as number) * part;
  }

  reset(): void {
    this.rows.fill(0);
    this.sums.fill(0);
  }

  /** Number of rows with a deadline. */
  total(database: number): number {
    return Math.max(0, this.rows[database] as number);
  }

  /** Mean time that these rows have left, in ms; 0 if there are none. */
  meanTtlMs(database: number, nowMs: number): number {
    const rows = this.total(database);
    return rows === 0 ? 0 : Math.max(0, Math.round((this.sums[database] as number) / rows - nowMs));
  }

  encode(): Uint8Array {
    const databases = Array.from(this.rows.keys()).filter((database) => this.total(database) > 0);
    const bytes = new Uint8Array(databases.length * ENTRY_LENGTH);
    const view = new DataView(bytes.buffer);
    databases.forEach((database, i) => {
      view.setUint8(i * ENTRY_LENGTH, database);
      view.setFloat64(i * ENTRY_LENGTH + 1, this.rows[database] as number);
      view.setFloat64(i * ENTRY_LENGTH + 9, this.sums[database] as number);
    });
    return bytes;
  }

  /**
   * Adds stored numbers. `partOf` returns the fraction of a database's rows that the replayed WAL has not flushed or
   * dropped.
   */
  addWritten(bytes: Uint8Array, partOf: (database: number) => number = () => 1): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let at = 0; at + ENTRY_LENGTH <= bytes.length; at += ENTRY_LENGTH) {
      const database = view.getUint8(at);
      const part = partOf(database);
      this.rows[database] = (this.rows[database] as number) + Math.round(view.getFloat64(at + 1) * part);
      this.sums[database] = (this.sums[database] as number) + view.getFloat64(at + 9) * part;
    }
  }
}

/** The part of the keyspace that `countExpiring` uses. */
interface CountedState extends FlushMarks {
  readonly counts: { readonly expiring: ExpiringCounts; inSlot(database: number, slot: number): number };
  /** The flush marker of each physical database, or 0. */
  readonly flushMarks: Float64Array;
  readonly slotMarks: { list(slot: number): readonly unknown[] };
}

/**
 * Computes the numbers from the expiry index, for data that has no stored numbers. An entry whose row may have been
 * flushed is checked against the row's head.
 */
export async function countExpiring(store: Store, state: CountedState): Promise<void> {
  const { counts, flushMarks, slotMarks } = state;
  counts.expiring.reset();
  const head = new Head();
  const end = Uint8Array.of(LOCAL_PREFIX >> 8, LOCAL_PREFIX & 0xff);
  const cursor = store.cursor({ lower: rowDeadlines.prefix, upper: end });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      const deadlineMs = readStamp(cursor.key, rowDeadlines.prefix.length);
      const key = cursor.key.slice(rowDeadlines.prefix.length + 8);
      const database = databaseOfHead(key);
      const slot = slotOfHead(key);
      if (counts.inSlot(database, slot) === 0) continue;
      if ((flushMarks[database] as number) > 0 || slotMarks.list(slot).length > 0) {
        const found = await readNow(store, key);
        if (found === undefined) continue;
        readHead(head, found, 0, found.length);
        const isFlushed = state.isFlushed(database, slot, head.stamp, head.actor);
        if (head.expiresAtMs !== deadlineMs || isFlushed) continue;
      }
      counts.expiring.note(database, 0, deadlineMs);
    }
  } finally {
    cursor.close();
  }
}
