/**
 * The part of a view (view.ts) that knows which rows exist: it looks up, counts and scans rows, and stages FLUSHDB and
 * SWAPDB. It does not look into values.
 *
 * Invariants: a row is looked up at most once per view; a staged change is visible to every later read;
 * `sequenceSeen` is at least the sequence of every record that was read.
 */

import { latin1, compareRanges } from '../../util/bytes.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import type { CellMemory } from '../cells/cell-memory.ts';
import { LeavesPath } from '../cells/long-host.ts';
import type { PieceLoader } from '../cells/piece-loader.ts';
import type { PieceSizes } from '../cells/string-pieces.ts';
import type { RowPrefetch, Ranges } from './row-prefetch.ts';
import type { Features } from './features.ts';
import { type Head, isAbsentType, isLinkedType, readHead, rowType, shownType } from './head.ts';
import { KeptRow } from './kept-row.ts';
import type { CountedRows } from './row-counts.ts';
import { Miss } from './miss.ts';
import type { PausedView } from './paused-view.ts';
import { databaseOfHead, headKey, slotOfHead, keyText } from './row-key.ts';
import type { Row, RowMark } from './row.ts';
import { type RowScan, type ScannedKeyspace, type ScanOptions, StoredRows } from './row-scan.ts';
import { type RowSource, WholeDatabase } from './row-source.ts';
import type { Version } from '../versions/version.ts';
import type { LinkedKeys } from '../linked/linked-keys.ts';
import { RowEdits } from '../linked/row-edits.ts';
import type { Centre } from './centre.ts';
import { SeenRows, headText, rowOrder } from './seen-rows.ts';
import type { KeyOrder } from '../order/key-order.ts';
import { hasKey, type KeyPages, type KeyRange, type OrderedQuery } from '../order/key-range.ts';
import { withStagedRows } from '../order/staged-pages.ts';
import { RowUses } from './row-uses.ts';

/** A request that keeps others from writing some rows (cells/long-write.ts). */
export interface RowHolder {
  whenReleased(): Promise<void>;
  release(): void;
}

/** Says which rows of the store a view may use in a cluster. Both methods throw `LeavesPath` for any other. */
export interface RowGuard {
  /** Only the row's key is set. */
  beforeLookup(row: Row): void;
  afterLookup(row: Row): void;
}

/** The part of the keyspace that a view uses. */
interface ViewedKeyspace extends ScannedKeyspace {
  readonly counts: CountedRows;
  readonly features: Features;
  readonly order: Pick<KeyOrder, 'isBuilt' | 'pages' | 'leadingPart'>;
  readonly centre: Centre;
  readonly linkedKeys: LinkedKeys;
  readonly pieceSizes: PieceSizes;
  readonly pieceLoader: PieceLoader;
  /** The rows that long changes hold, by the text of their head keys. */
  readonly held: ReadonlyMap<string, RowHolder>;
  readonly mostAtOnce: number;
  readonly paused: PausedView | undefined;
  readonly expected: RowPrefetch;
  readonly cells: CellMemory;
  physicalDatabase(logical: number): number;
  logicalDatabase(physical: number): number;
  /** The flush marker of a database in a slot, which only a cluster writes. */
  slotMarkOf(physical: number, slot: number): Version | undefined;
  /** The physical database of each logical one. */
  copyDatabases(): Uint8Array;
  /** Throws `EngineError` if the clock cannot issue a stamp. */
  newVersion(nowMs: number): Version;
}

let runs = 0;

export class DatabaseView {
  readonly keyspace: ViewedKeyspace;
  protected readonly store: Store;
  protected readonly source: RowSource | undefined;
  protected readonly found = new Found();
  /** The client's logical database. */
  database = 0;
  /** The command's wall clock in ms: the same moment for all its keys. */
  nowMs = 0;
  /**
   * Deadlines up to this time have passed. It equals `nowMs`, except for commands from a REPLICAOF source
   * (dispatch/following.ts).
   */
  expiryMs = 0;
  /** The highest sequence of a record that was read or written: the reply waits for it. */
  sequenceSeen = 0;
  protected readonly seen = new SeenRows();
  /** rows[0, rowCount) are the rows that have been looked up. */
  readonly rows: readonly Row[] = this.seen.rows;
  /** The row of the last commit. */
  private readonly kept = new KeptRow();
  /** Physical databases that this view flushes. */
  readonly flushes = new Set<number>();
  /** The map of databases after this view's SWAPDBs, or undefined if there were none. */
  databases: Uint8Array | undefined = undefined;
  /** Whether looking up a row that a long change holds throws a `Miss` until that is done. Readers need not wait. */
  waitsForHeld = true;
  /** Whether the view has counted, scanned or changed a whole database. */
  private hasSeenAll = false;
  /** Whether the present handler may throw `LongChange`. */
  maySpanTicks = false;
  /** Whether a linked row has been looked up. A long change writes its cells ahead of the commit, which could not derive their entries. */
  hasLinkedRow = false;
  /** The view's own request, whose held rows it need not wait for. */
  holder: RowHolder | undefined = undefined;
  /** Tells one run of a request from the next, also across views. */
  runs = 0;
  readonly uses = new RowUses();
  /** Set if the view reads the store of a cluster's member. It can then use no whole database. */
  readonly guard: RowGuard | undefined;

  /** Set during `rowWithoutValue`. */
  private skipsValue = false;

  /** With a `source`, rows are read from there instead of from the store. */
  constructor(keyspace: ViewedKeyspace, store: Store, source?: RowSource, guard?: RowGuard) {
    this.keyspace = keyspace;
    this.store = store;
    this.source = source;
    this.guard = guard;
  }

  protected readonly saw = (sequence: number): void => {
    if (sequence > this.sequenceSeen) this.sequenceSeen = sequence;
  };

  get rowCount(): number {
    return this.seen.rowCount;
  }

  /** Forgets everything staged and starts a command at `nowMs` in `database`. */
  begin(database: number, nowMs: number): void {
    this.database = database;
    this.nowMs = this.expiryMs = nowMs;
    this.sequenceSeen = 0;
    this.hasSeenAll = this.hasLinkedRow = this.maySpanTicks = false;
    this.runs = ++runs;
    this.uses.clear();
    this.seen.clear();
    if (this.flushes.size > 0) this.flushes.clear();
    this.databases = undefined;
  }

  /** Physical database of a logical one, including this view's SWAPDBs. */
  physicalDatabase(logical: number): number {
    return this.databases === undefined ? this.keyspace.physicalDatabase(logical) : (this.databases[logical] as number);
  }

  /** Whether the rows come from a `RowSource`, so that any row that it lacks is a `Miss`. */
  get isGiven(): boolean {
    return this.source !== undefined;
  }

  /** Whether the rows belong to a cluster. */
  get isShared(): boolean {
    return this.source !== undefined || this.guard !== undefined;
  }

  /** Returns what WATCH remembers of a row. As in the state of a replica, a flushed row has the version of its marker. */
  markOf(row: Row): RowMark {
    if (this.guard === undefined || !(row.flushed || row.before.stamp === 0)) return row.mark;
    const marker = this.keyspace.slotMarkOf(databaseOfHead(row.head), slotOfHead(row.head));
    return marker === undefined ? row.mark : { live: false, ...marker };
  }

  /** The row of `key`, live or not, in the client's database or in `database`. Throws `Miss`. */
  row(key: Uint8Array, database = this.database): Row {
    return this.rowIn(key, 0, key.length, database);
  }

  /** The row of the key bytes[start, end). Throws `Miss`. */
  rowIn(bytes: Uint8Array, start: number, end: number, database = this.database): Row {
    const physical = this.physicalDatabase(database);
    const kept = this.seen.isUnused ? this.takeKept(bytes, start, end, physical) : undefined;
    const row = kept ?? this.seen.rowOf(bytes, start, end, physical, this);
    // An earlier command of this view has skipped the value, and then left it in place.
    if (row.live && row.before.bytes === undefined && !row.replaced && this.source === undefined)
      this.readHead(row, false);
    return this.used(row);
  }

  /** Requires: the row is among those seen, so that it is reset for the next command even if the guard throws. */
  private used(row: Row): Row {
    if (row.usedBy === 0) this.guard?.afterLookup(row);
    this.uses.note(row);
    return row;
  }

  /**
   * Like `rowIn`, but a string is not read from its blob file. Requires: the caller does not read the row's value, and
   * changes the row only by replacing or removing it.
   */
  rowWithoutValue(bytes: Uint8Array, start: number, end: number): Row {
    const physical = this.physicalDatabase(this.database);
    const kept = this.seen.isUnused ? this.takeKept(bytes, start, end, physical) : undefined;
    this.skipsValue = true;
    try {
      return this.used(kept ?? this.seen.rowOf(bytes, start, end, physical, this));
    } finally {
      this.skipsValue = false;
    }
  }

  /** Reads a row that the view has not seen yet. Only `SeenRows` calls it. Throws `Miss`. */
  fill(row: Row): void {
    this.guard?.beforeLookup(row);
    this.lookUp(row);
    if (row.link === undefined && this.keyspace.linkedKeys.covers(row.head, row.headLength)) this.link(row, false);
    this.keyspace.paused?.checkRow(row, this);
  }

  /** Called after a commit, with the last head written and the sequence number. Keeps the row for the next command. */
  keep(head: Head, sequence: number): void {
    const row = this.seen.solePooled;
    // Rows of the pool are reset when the next command begins.
    if (row === undefined) return;
    if (this.flushes.size === 0) this.kept.note(row, head, sequence, this.store.writeCount);
  }

  /** Returns the kept row, if it is the first row that the command asks for. */
  private takeKept(bytes: Uint8Array, start: number, end: number, physical: number): Row | undefined {
    const { kept } = this;
    const row = kept.take(this.store.writeCount, physical, bytes, start, end);
    if (row === undefined) return undefined;
    const { held, paused, linkedKeys } = this.keyspace;
    if (this.flushes.size > 0 || held.size > 0 || paused !== undefined || linkedKeys.covers(row.head, row.headLength)) {
      row.reset();
      return undefined;
    }
    this.saw(kept.sequence);
    this.seen.add(row);
    this.guard?.beforeLookup(row);
    return row;
  }

  /** Announces that the rows of these keys, every `step`th from `first` on, are about to be looked up. */
  expect(keys: Ranges, first: number, step: number): void {
    if (this.source !== undefined) return;
    this.keyspace.expected.expect(this.physicalDatabase(this.database), keys, first, step);
  }

  /** Forgets the rows that were only read, so that a command that reads many rows does not keep them all. */
  forgetUnchanged(): void {
    this.seen.keepRows((row) => row.dirty);
    this.uses.forgetUnchanged();
  }

  /** Removes every row of a logical database when the view commits; later reads of the view see it empty. Throws `WholeDatabase`. */
  flush(database: number): void {
    if (this.source !== undefined && this.source.scan === undefined) throw new WholeDatabase();
    this.changeAll();
    const physical = this.physicalDatabase(database);
    this.flushes.add(physical);
    this.seen.keepRows((row) => databaseOfHead(row.head) !== physical);
  }

  /** Swaps two logical databases for every client when the view commits. */
  swapDatabases(a: number, b: number): void {
    if (this.source !== undefined) throw new WholeDatabase();
    this.changeAll();
    const databases = this.databases ?? this.keyspace.copyDatabases();
    const first = databases[a] as number;
    databases[a] = databases[b] as number;
    databases[b] = first;
    this.databases = databases;
  }

  private changeAll(): void {
    this.seeAll();
    this.keyspace.paused?.stop();
  }

  private seeAll(): void {
    if (this.guard !== undefined) throw new LeavesPath();
    this.hasSeenAll = true;
  }

  /** Whether this view's reads depend on `row`, which belongs to another view. */
  hasSeen(row: Row): boolean {
    return this.hasSeenAll || this.seen.known(row) !== undefined;
  }

  private get counts(): CountedRows {
    this.seeAll();
    const { counts } = this.source ?? this.keyspace;
    if (counts === undefined) throw new WholeDatabase();
    return counts;
  }

  /** Number of live rows in a slot of its database. Throws `WholeDatabase`, and `Miss` if other nodes are to be asked. */
  sizeOfSlot(slot: number): number {
    return this.counts.inSlot(this.physicalDatabase(this.database), slot);
  }

  /**
   * Returns the slot of the live row with this index in the database, and its index in that slot. Throws like
   * `sizeOfSlot`.
   */
  slotOfRow(index: number): { readonly slot: number; readonly row: number } {
    return this.counts.slotOfRow(this.physicalDatabase(this.database), index);
  }

  /**
   * Returns the number of rows in the database, including expired ones that are not removed yet. Throws like
   * `sizeOfSlot`.
   */
  size(): number {
    const physical = this.physicalDatabase(this.database);
    let size = this.flushes.has(physical) ? 0 : this.counts.total(physical);
    for (const row of this.staged()) {
      if (databaseOfHead(row.head) === physical) size += Number(row.live) - Number(row.counted);
    }
    return size;
  }

  /** Starts a scan over the live rows of the client's database. The caller must close it. Throws `WholeDatabase`. */
  scan(options: ScanOptions = {}): RowScan {
    const { source } = this;
    this.seeAll();
    if (source === undefined) return new StoredRows(this, this.store, options);
    if (source.scan === undefined) throw new WholeDatabase();
    return source.scan(options);
  }

  /** Like `scan`, but in the order of the keys. Returns undefined unless an ordered prefix contains the range. */
  keysInOrder({ range, reverse, needsTypes }: OrderedQuery): KeyPages | undefined {
    const { source, keyspace, expiryMs } = this;
    const database = this.physicalDatabase(this.database);
    if (this.flushes.has(database) || !keyspace.order.isBuilt(range)) return undefined;
    const query = { range, reverse, needsTypes, database, expiryMs };
    this.seeAll();
    if (source !== undefined) return source.keysInOrder?.(query);
    this.saw(this.store.lastSequence);
    return withStagedRows(keyspace.order.pages(query), this.seenInOrder(range, reverse), reverse);
  }

  /** Walks the rows that have been looked up, changed or not, in their physical order from the head key `from` on. */
  seenFrom(from: Uint8Array): () => Row | undefined {
    const isEarly = ({ head, headLength }: Row): boolean =>
      compareRanges(head, 0, headLength, from, 0, from.length) < 0;
    return this.seen.sorted(rowOrder.PHYSICAL).walk({ reverse: false, isEarly });
  }

  /** Like `seenFrom`, for a range of the client's database, in the order of the keys. */
  seenInOrder(range: KeyRange, reverse: boolean): () => Row | undefined {
    const physical = this.physicalDatabase(this.database);
    const sideOf = ({ head, headLength }: Row): number => {
      const key = keyText(head, headLength);
      return databaseOfHead(head) - physical || (hasKey(range, key) ? 0 : key < range.from ? -1 : 1);
    };
    const isEarly = (row: Row): boolean => (reverse ? sideOf(row) > 0 : sideOf(row) < 0);
    const next = this.seen.sorted(rowOrder.BY_KEY).walk({ reverse, isEarly });
    return () => {
      const row = next();
      return row !== undefined && sideOf(row) === 0 ? row : undefined;
    };
  }

  /** Prefetches these keys. The caller awaits the promise, if there is one, before it looks them up one by one. */
  bring(keys: readonly Uint8Array[]): Promise<void> | undefined {
    const physical = this.physicalDatabase(this.database);
    return this.source?.bring?.(keys.map((key) => latin1(headKey(physical, key))));
  }

  /** Starts to load these keys from this node's disk. A failure is left for the lookup of the key to report. */
  readAhead(keys: readonly Uint8Array[]): void {
    if (this.source !== undefined) return;
    const physical = this.physicalDatabase(this.database);
    for (const key of keys) this.store.fetch(headKey(physical, key)).catch(() => undefined);
  }

  /** Returns the rows that the present command has looked up. */
  commandRows(): Row[] {
    return this.uses.ofCommand();
  }

  /** Returns the rows that this view changes. */
  staged(): Row[] {
    return this.rows.filter((row, i) => i < this.rowCount && row.dirty);
  }

  private lookUp(row: Row): void {
    const { head, headLength } = row;
    if (this.source !== undefined) {
      this.source.fill(head, headLength, row.before);
      if (row.before.type !== rowType.DELETED) this.show(row);
      return;
    }
    if (this.waitsForHeld && this.keyspace.held.size > 0) this.missHeld(row);
    if (this.readHead(row, this.skipsValue)) this.judge(row);
  }

  /** Fills `row.before` from the store. Returns false if that has no such row. Throws `Miss`. */
  private readHead(row: Row, headerOnly: boolean): boolean {
    const { head, headLength, before } = row;
    const found = this.found;
    const outcome = this.store.get(head, headLength, found, headerOnly);
    if (outcome === lookup.ABSENT) return false;
    if (outcome === lookup.MISS) {
      const key = head.slice(0, headLength);
      throw new Miss(() => this.store.fetch(key, headerOnly));
    }
    if (found.sequence > this.sequenceSeen) this.sequenceSeen = found.sequence;
    readHead(before, found.bytes, found.start, found.end);
    if (!headerOnly || found.omitted === 0) return true;
    // The commit looks into the old value of an indexed document or a linked key.
    if (before.type !== rowType.STRING || this.keyspace.linkedKeys.covers(head, headLength))
      return this.readHead(row, false);
    before.bytes = undefined;
    before.valueEnd += found.omitted;
    return true;
  }

  private missHeld(row: Row): void {
    const other = this.keyspace.held.get(headText(row));
    const { holder } = this;
    if (other === undefined || other === holder) return;
    throw new Miss(() => {
      holder?.release();
      return other.whenReleased();
    }, 'lock');
  }

  private judge(row: Row): void {
    const before = row.before;
    const physical = databaseOfHead(row.head);
    row.flushed = this.keyspace.isFlushed(physical, slotOfHead(row.head), before.stamp, before.actor);
    if (before.type === rowType.DELETED || row.flushed) return;
    if (this.flushes.has(physical)) return;
    this.show(row);
  }

  /** Marks the row as existing. It is live unless its deadline has passed. */
  private show(row: Row): void {
    const before = row.before;
    if (isLinkedType(before.type)) {
      this.link(row, true);
      if (isAbsentType(before.type)) return;
    }
    row.counted = true;
    row.expired = before.expiresAtMs !== 0 && before.expiresAtMs <= this.expiryMs;
    if (row.expired) return;
    row.live = true;
    row.type = shownType(before.type);
    row.expiresAtMs = before.expiresAtMs;
  }

  private link(row: Row, isStoredLinked: boolean): void {
    row.link = new RowEdits(isStoredLinked);
    this.hasLinkedRow = true;
    this.maySpanTicks = false;
  }
}
