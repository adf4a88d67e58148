/**
 * Presents the keys of the whole cluster to the handlers of SCAN, DBSIZE and similar commands. The handlers are the
 * same as on a standalone node. They wait for other nodes where they would otherwise wait for the disk.
 */

import { GivenRows } from '../../keyspace/state/given-rows.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';
import type { KeyCounts } from '../../repl/reads/key-counts.ts';
import type { RowLists } from '../../repl/reads/row-lists.ts';
import { type ListedRow, MAX_LISTED, type SlotRange } from '../../repl/replica/slot-list.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { type Head, type RowType, rowType } from '../../keyspace/rows/head.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { CountedRows } from '../../keyspace/rows/row-counts.ts';
import { databaseStart, keyOfHead } from '../../keyspace/rows/row-key.ts';
import { isInBounds, type RowScan, type ScanOptions, type ScanStep, scanStep } from '../../keyspace/rows/row-scan.ts';
import type { RowSource } from '../../keyspace/rows/row-source.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { BLOCK_SLOTS } from '../../schema/slot-blocks.ts';
import { CommandError } from '../../commands/errors.ts';
import { readFailureText, UNLISTED } from '../../commands/errors-cluster.ts';
import type { CoversSlot } from '../../dispatch/cluster/shard.ts';
import type { KeyPages, OrderedQuery } from '../../keyspace/order/key-range.ts';
import { QuorumPages, type QuorumPagesDeps } from './quorum-pages.ts';

/**
 * The most slots that a scan's first request covers. Each time the scan has listed all keys of the requested slots, its next
 * request covers enough slots to fill a page at the same density of keys, and at least twice as many.
 */
const FIRST_WINDOW_SLOTS = 1_024;

/**
 * The smallest number of keys that a scan asks for in one page. The page size doubles after each full page, since most
 * of the listed keys may be tombstones.
 */
const FIRST_ROWS = 32;

/** The first page is this much longer than the caller wants, so that a few expired keys do not cost another round. */
const SPARE_FACTOR = 1.1;

/** The first request covers this many times the slots that should fill its page, because the density of keys varies. */
const WINDOW_FACTOR = 1.15;

interface WholeRowsOptions extends QuorumPagesDeps {
  /**
   * By database, the slots for each key in this node's last page. Every member with a slot in a request lists up to a
   * whole page, so a request should cover few more slots than it needs.
   */
  readonly spacings: Map<number, number>;
  readonly lists: RowLists;
  readonly blocks: Pick<KeyCounts, 'withoutEmptyBlocks'>;
  readonly counts: CountedRows;
}

export class WholeRows implements RowSource {
  private readonly options: WholeRowsOptions;
  private readonly given = new GivenRows();

  constructor(options: WholeRowsOptions) {
    this.options = options;
  }

  get counts(): CountedRows {
    return this.options.counts;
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
  private window: number;
  private limit: number;
  /** Whether a request has found fewer keys than blocks of slots. */
  private isSparse = false;
  /** The remaining slots that may have keys. They are fetched once the database has turned out to be sparse. */
  private occupied: readonly SlotRange[] | undefined = undefined;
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
    this.limit =
      wanted === undefined ? MAX_LISTED : Math.min(MAX_LISTED, Math.max(FIRST_ROWS, Math.ceil(wanted * SPARE_FACTOR)));
    const spacing = source.spacings.get(source.database) ?? Number.POSITIVE_INFINITY;
    this.window = Math.min(FIRST_WINDOW_SLOTS, 1 + Math.ceil(WINDOW_FACTOR * spacing * this.limit));
  }

  get physicalKey(): Uint8Array {
    return bytesOf(this.row);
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
    const slots = this.isSparse ? await this.occupiedIn(from, end) : [{ from, end }];
    const merged = await lists.list({ slots, database, limit, after });
    if (merged === undefined) throw new CommandError(UNLISTED);
    this.page = merged.rows;
    this.at = 0;
    this.after = merged.after;
    if (merged.after === undefined) {
      this.listed += merged.rows.length;
      this.isSparse ||= after === undefined && merged.rows.length * BLOCK_SLOTS < end - from;
      this.from = end;
      this.window *= Math.max(2, Math.ceil(limit / (merged.rows.length + 1)));
    } else {
      this.listed += limit;
      this.from = slotOf(merged.after);
      this.limit = Math.min(MAX_LISTED, limit * 2);
    }
    this.source.spacings.set(database, (this.from - from + 1) / (merged.rows.length + 1));
  }

  /** Spares the replicas a seek in each slot that has only tombstones, a flush marker or the keys of other databases. */
  private async occupiedIn(from: number, end: number): Promise<SlotRange[]> {
    const { blocks, database } = this.source;
    this.occupied ??= await blocks.withoutEmptyBlocks([{ from, end: this.endSlot }], database);
    if (this.occupied === undefined) throw new CommandError(UNLISTED);
    return this.occupied
      .map((range) => ({ from: Math.max(from, range.from), end: Math.min(end, range.end) }))
      .filter((range) => range.from < range.end);
  }

  close(): void {
    this.page = [];
  }
}

function slotOf(row: RowName): number {
  return (row.charCodeAt(0) << 8) | row.charCodeAt(1);
}
