/**
 * Presents the keys of the whole cluster to the handlers of SCAN, DBSIZE and similar commands. The handlers are the
 * same as on a standalone node. They wait for other nodes where they would otherwise wait for the disk.
 */

import { GivenRows } from '../../../keyspace/state/given-rows.ts';
import { QUORUM } from '../../../repl/coordinator/level.ts';
import type { RowLists } from '../../../repl/reads/row-lists.ts';
import { type ListedRow, MAX_LISTED } from '../../../repl/replica/slot-list.ts';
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
import type { CoversSlot } from '../layout/shard.ts';
import type { KeyPages, OrderedQuery } from '../../../keyspace/order/key-range.ts';
import { QuorumPages, type QuorumPagesDeps } from './quorum-pages.ts';

/**
 * How many slots a scan's first request covers. Each time the scan has listed all keys of the requested slots, its next
 * request covers twice as many slots.
 */
const FIRST_WINDOW_SLOTS = 1_024;

/**
 * The smallest number of keys that a scan asks for in one page. The page size doubles after each full page, since most
 * of the listed keys may be tombstones.
 */
const FIRST_ROWS = 32;

interface WholeRowsOptions extends QuorumPagesDeps {
  readonly lists: RowLists;
  /** Counts the keys in each covered slot. */
  count(): Promise<Uint32Array>;
}

export class WholeRows implements RowSource {
  private readonly options: WholeRowsOptions;
  private readonly given = new GivenRows();
  private counted: SlotCounts | undefined = undefined;

  constructor(options: WholeRowsOptions) {
    this.options = options;
  }

  /** The key counts. Throws `Miss` until they have been fetched. */
  get counts(): CountedRows {
    if (this.counted !== undefined) return this.counted;
    throw new Miss(async () => {
      this.counted = new SlotCounts(await this.options.count());
    });
  }

  scan(options: ScanOptions): RowScan {
    return new ListedRows(this.options, options);
  }

  keysInOrder(query: OrderedQuery): KeyPages {
    return new QuorumPages(this.options, query);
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

  /** Reads these keys in parallel, and discards the keys that earlier calls have read. */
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

/** Iterates, a page at a time, over the key lists that the replicas of all slots return (row-lists.ts). */
class ListedRows implements RowScan {
  private readonly source: WholeRowsOptions;
  private readonly options: ScanOptions;
  private readonly endSlot: number;
  private readonly covers: CoversSlot | undefined;
  private page: readonly ListedRow[] = [];
  private at = 0;
  private row: RowName = '';
  type: RowType = rowType.DELETED;
  /** The next page of the scan begins after the key `after`. If `after` is undefined, it begins at the slot `from`. */
  private after: RowName | undefined;
  private from: number;
  private window = FIRST_WINDOW_SLOTS;
  private limit: number;
  /** The number of rows, including tombstones, that were listed since `next` last returned `PAUSE`. */
  private listed = 0;

  constructor(source: WholeRowsOptions, options: ScanOptions) {
    const { after, slot = 0, endSlot = SLOT_COUNT, wanted } = options;
    this.source = source;
    this.options = options;
    this.endSlot = endSlot;
    this.covers = source.covers();
    this.from = slot;
    // A scan position of up to three bytes holds only a slot and a database number. It marks the start of that database
    // within the slot, so there is no key to continue after.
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
    // A descending scan cannot skip the rest of a slot. Replicas list keys in ascending order, so the keys that the
    // scan wants first come last in the slot.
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
