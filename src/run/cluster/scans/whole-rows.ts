/**
 * The rows of a whole cluster as a view sees them, for the handlers of SCAN, DBSIZE and the like: they are the same as
 * on one node, and only wait for other nodes where they would wait for the disk.
 */

import { GivenRows } from '../../../keyspace/state/given-rows.ts';
import { QUORUM } from '../../../repl/coordinator/level.ts';
import type { RowLists } from '../../../repl/reads/row-lists.ts';
import type { RowReader } from '../../../repl/reads/row-reader.ts';
import { type ListedRow, MAX_LISTED } from '../../../repl/owner/slot-list.ts';
import type { RowName } from '../../../keyspace/rows/row-name.ts';
import { type Head, type RowType, rowType } from '../../../keyspace/rows/head.ts';
import { Miss } from '../../../keyspace/rows/miss.ts';
import { type CountedRows, SlotCounts } from '../../../keyspace/rows/row-counts.ts';
import { databaseStart, keyOfHead } from '../../../keyspace/rows/row-key.ts';
import {
  isInBounds,
  type RowScan,
  type ScanOptions,
  type ScanStep,
  scanStep,
} from '../../../keyspace/rows/row-scan.ts';
import type { RowSource } from '../../../keyspace/rows/row-source.ts';
import { latin1 } from '../../../util/bytes.ts';
import { SLOT_COUNT } from '../../../cluster/slot.ts';
import { CommandError } from '../../../commands/errors.ts';
import { readFailureText, UNLISTED } from '../../../commands/errors-cluster.ts';
import type { SpeaksFor } from '../layout/shard.ts';

/** Slots that a walk lists at first; doubled after each list that ends there. */
const FIRST_WINDOW_SLOTS = 1_024;

/** Rows that are listed at first if few are wanted; doubled after each list, since most may be deleted. */
const FIRST_ROWS = 32;

interface WholeRowsOptions {
  readonly lists: RowLists;
  readonly reader: RowReader;
  /** Physical. */
  readonly database: number;
  /** The slots that are shown; undefined: all. */
  covers(): SpeaksFor | undefined;
  /** The number of rows in each slot that is shown. */
  count(): Promise<Uint32Array>;
  wallMs(): number;
  deadlineMs(): number;
}

export class WholeRows implements RowSource {
  private readonly options: WholeRowsOptions;
  private readonly given = new GivenRows();
  private counted: SlotCounts | undefined = undefined;

  constructor(options: WholeRowsOptions) {
    this.options = options;
  }

  /** Throws `Miss`. */
  get counts(): CountedRows {
    if (this.counted !== undefined) return this.counted;
    throw new Miss(async () => {
      this.counted = new SlotCounts(await this.options.count());
    });
  }

  scan(options: ScanOptions): RowScan {
    return new ListedRows(this.options, options);
  }

  fill(head: Uint8Array, headLength: number, before: Head): void {
    try {
      this.given.fill(head, headLength, before);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      const row = latin1(head, 0, headLength);
      throw new Miss(() => this.bringOne(row));
    }
  }

  /** Reads these rows side by side, in place of those read before. */
  async bring(rows: readonly RowName[]): Promise<void> {
    this.given.clear();
    await Promise.all(rows.map((row) => this.bringOne(row)));
  }

  private async bringOne(row: RowName): Promise<void> {
    const { reader, deadlineMs } = this.options;
    const read = await reader.readLater(row, { level: QUORUM, elements: 'whole', deadlineMs: deadlineMs() });
    if (read.kind !== 'done') throw new CommandError(readFailureText(read.kind));
    this.given.give(row, read.state);
  }
}

/** A walk over the lists that the owners of all slots give (row-lists.ts), a page at a time. */
class ListedRows implements RowScan {
  private readonly source: WholeRowsOptions;
  private readonly options: ScanOptions;
  private readonly endSlot: number;
  private readonly covers: SpeaksFor | undefined;
  private page: readonly ListedRow[] = [];
  private at = 0;
  private row: RowName = '';
  type: RowType = rowType.DELETED;
  /** Where the next page begins: after this row, or with this slot. */
  private after: RowName | undefined;
  private from: number;
  private window = FIRST_WINDOW_SLOTS;
  private limit: number;
  /** Rows listed since the last PAUSE, deleted ones included. */
  private listed = 0;

  constructor(source: WholeRowsOptions, options: ScanOptions) {
    const { after, slot = 0, endSlot = SLOT_COUNT, wanted } = options;
    this.source = source;
    this.options = options;
    this.endSlot = endSlot;
    this.covers = source.covers();
    this.from = slot;
    // The start of a slot's database is no row.
    this.after = after === undefined || after.length <= 3 ? undefined : latin1(after);
    this.limit = wanted === undefined ? MAX_LISTED : Math.min(MAX_LISTED, Math.max(FIRST_ROWS, wanted * 2));
  }

  get physicalKey(): Uint8Array {
    return Buffer.from(this.row, 'latin1');
  }

  get key(): Uint8Array {
    return keyOfHead(this.physicalKey);
  }

  get slot(): number {
    return slotOf(this.row);
  }

  position(): Uint8Array {
    const { after, from, source } = this;
    return after === undefined ? databaseStart(from, source.database) : Buffer.from(after, 'latin1');
  }

  next(): ScanStep {
    while (this.at < this.page.length) {
      const row = this.page[this.at++] as ListedRow;
      if (!this.isWanted(row)) continue;
      this.row = row.name;
      this.type = row.type;
      return scanStep.FOUND;
    }
    if (this.from >= this.endSlot) return scanStep.ABSENT;
    if (this.listed < (this.options.budget ?? Number.POSITIVE_INFINITY)) return scanStep.MISS;
    this.listed = 0;
    return scanStep.PAUSE;
  }

  private isWanted({ name, expiresAtMs }: ListedRow): boolean {
    if (this.covers?.(slotOf(name)) === false) return false;
    if (expiresAtMs !== 0 && expiresAtMs <= this.source.wallMs()) return false;
    const { lower, upper } = this.options;
    return (lower === undefined && upper === undefined) || isInBounds(Buffer.from(name, 'latin1'), this.options);
  }

  skipSlot(): void {
    // Lists ascend: what comes later in the slot may be what a descending walk is after.
    if (this.options.reverse === true) return;
    const { slot } = this;
    while (this.at < this.page.length && slotOf((this.page[this.at] as ListedRow).name) === slot) this.at++;
    if (this.at < this.page.length || this.after === undefined || slotOf(this.after) !== slot) return;
    this.after = undefined;
    this.from = slot + 1;
  }

  async load(): Promise<void> {
    const { lists, database } = this.source;
    const { from, after, limit } = this;
    const end = Math.min(this.endSlot, from + this.window);
    const merged = await lists.list({ slots: { from, end }, database, limit, after });
    if (merged === undefined) throw new CommandError(UNLISTED);
    this.page = merged.rows;
    this.at = 0;
    this.after = merged.after;
    if (merged.after === undefined) {
      this.listed += merged.rows.length;
      this.from = end;
      this.window *= 2;
    } else {
      this.listed += limit;
      this.from = slotOf(merged.after);
      this.limit = Math.min(MAX_LISTED, limit * 2);
    }
  }

  close(): void {
    this.page = [];
  }
}

function slotOf(row: RowName): number {
  return (row.charCodeAt(0) << 8) | row.charCodeAt(1);
}
