/**
 * The keyspace of one node: the rows in its store, their counts, the flush markers, the map of databases and the expiry
 * index. On a standalone node, a commit is one local batch. keyspace-state.ts holds the state besides the rows.
 *
 * Invariants: the counts equal the number of heads that are neither tombstones nor under a flush marker. Every such
 * head with a deadline has its entry in the expiry index.
 */

import type { Batch, Store } from '../../engine/store.ts';
import { CellGarbage } from '../cells/cell-garbage.ts';
import { CellMemory } from '../cells/cell-memory.ts';
import { CellsAhead } from '../cells/cells-ahead.ts';
import { estimateSize, exactSize, withEstimate, withExactSize } from '../cells/collection-size.ts';
import { CellElements } from '../cells/element-cells.ts';
import { collectionHeadLength, packCollection, writeCollectionHead } from '../cells/element-pack.ts';
import type { Elements } from '../cells/elements.ts';
import { PieceLoader } from '../cells/piece-loader.ts';
import { DEFAULT_PIECE_SIZES, type PieceSizes } from '../cells/string-pieces.ts';
import { Centre } from './centre.ts';
import { RowPrefetch, type Ranges } from './row-prefetch.ts';
import { Features } from './features.ts';
import { Head, headFlag, isLinkedType, MAX_INLINE_BYTES, rowType } from './head.ts';
import type { Hlc } from '../versions/hlc.ts';
import { DATABASES_KEY, FLUSH_KEY, type KeyspaceState } from './keyspace-state.ts';
import { MOST_AT_ONCE } from '../cells/long-change.ts';
import type { RowHolder } from './database-view.ts';
import type { CountedRows } from './row-counts.ts';
import { databaseOfHead, slotOfHead, headKey, localKey, writeStamp, INDEXED_DATABASE } from './row-key.ts';
import type { Version } from '../versions/version.ts';
import { LocalExpiry } from './local-expiry.ts';
import type { PausedView } from './paused-view.ts';
import { RowWriter } from './row-writer.ts';
import type { RowGuard } from './database-view.ts';
import { View } from './view.ts';
import type { Row } from './row.ts';
import { LinkedKeys } from '../linked/linked-keys.ts';
import type { Timers } from '../../env/env.ts';
import { hook, Hooks } from '../../util/hooks.ts';
import { Emitter } from '../../util/emitter.ts';
import { KeyOrder } from '../order/key-order.ts';

/** Physical databases are one byte; number 255 is for Kvorum's own rows. */
export const DATABASE_LIMIT = 255;

/** A key costs a command about as much as this many cells. */
const CELLS_PER_KEY = 4;

export const LINKED_ROW_SEALER = hook<(view: View, row: Row) => void>('linked row sealer', 'node');

export class Keyspace {
  readonly store: Store;
  readonly features: Features;
  readonly centre: Centre;
  /** The hooks of the node to which this keyspace belongs. */
  readonly hooks: Hooks;
  readonly linkedKeys: LinkedKeys;
  /**
   * Turns what a view has staged in a linked row into entries. It depends on the rules of Redis's types, so the server
   * sets it (links/crdt/local-changes.ts). Throws `Miss`, and an error for the client if the change is refused.
   */
  readonly sealLinked: (view: View, row: Row) => void;
  /** Strings that are in pieces already keep their piece size. */
  pieceSizes: PieceSizes;
  readonly pieceLoader: PieceLoader;
  readonly state: KeyspaceState;
  readonly hlc: Hlc;
  private readonly actor: number;
  readonly order: KeyOrder;
  readonly expected: RowPrefetch;
  private readonly garbage: CellGarbage;
  private readonly expiry: LocalExpiry;
  private readonly writer: RowWriter;
  /** Scratch buffer in which the elements of a small collection are packed. */
  private readonly inline = new Uint8Array(MAX_INLINE_BYTES);
  /** Rows that the sweeper, or a write, found expired. */
  expiredRows = 0;
  /** Time spent looking for expired rows, for INFO. */
  sweptUs = 0;
  /** Fields past their deadline that were removed since the start. */
  expiredFields = 0;
  /** Called with the physical key of each row that the sweeper has expired. */
  readonly onExpired = new Emitter<[head: Uint8Array]>();
  /** Called for each hash from which expired fields were removed. `isGone` is true if no field is left. */
  readonly onExpiredFields = new Emitter<[head: Uint8Array, fields: readonly Uint8Array[], isGone: boolean]>();
  /** Changes since the start: rdb_changes_since_last_save in INFO. */
  changes = 0;
  /** The stamp of the rows that the last commit has written. */
  committedStamp = 0;
  /** Caches for collections in cells. */
  readonly cells: CellMemory;
  /** The rows that long writes hold (cells/long-write.ts), by the latin1 text of their head keys. */
  readonly held = new Map<string, RowHolder>();
  /** A write of up to this many cells takes one tick, whatever the size of its collection. */
  mostAtOnce = MOST_AT_ONCE;
  /** Set while a script waits for its next slice. */
  paused: PausedView | undefined = undefined;

  constructor(options: {
    store: Store;
    state: KeyspaceState;
    hlc: Hlc;
    actor: number;
    features?: Features;
    hooks?: Hooks;
    timers?: Timers;
    pieceSizes?: PieceSizes;
  }) {
    const { hooks = new Hooks(), timers } = options;
    const sealer = hooks.later(LINKED_ROW_SEALER);
    this.hooks = hooks;
    this.sealLinked = (view, row) => sealer()(view, row);
    this.centre = new Centre(hooks);
    this.linkedKeys = new LinkedKeys(this.centre);
    this.cells = new CellMemory(timers);
    this.pieceLoader = new PieceLoader(timers);
    this.pieceSizes = options.pieceSizes ?? DEFAULT_PIECE_SIZES;
    this.store = options.store;
    this.features = options.features ?? new Features(undefined, hooks);
    this.expected = new RowPrefetch(options.store);
    this.state = options.state;
    this.hlc = options.hlc;
    this.actor = options.actor;
    this.writer = new RowWriter(options.store, options.state);
    this.order = new KeyOrder(options.store, options.state);
    this.garbage = new CellGarbage(options.store);
    this.expiry = new LocalExpiry(this, options.state);
  }

  newView(guard?: RowGuard): View {
    return new View(this, this.store, undefined, guard);
  }

  /** Whether a command on so many keys is too long for one tick. */
  areManyKeys(count: number): boolean {
    return count * CELLS_PER_KEY > this.mostAtOnce;
  }

  /** Throws `EngineError` if the clock cannot issue a stamp. */
  newVersion(nowMs: number): Version {
    return { stamp: this.hlc.next(nowMs), actor: this.actor };
  }

  physicalDatabase(logical: number): number {
    return this.state.databases[logical] as number;
  }

  /** The logical database that maps to this physical one. */
  logicalDatabase(physical: number): number {
    return this.state.databases.indexOf(physical);
  }

  flushMark(physical: number): number {
    return this.state.flushMarks[physical] as number;
  }

  slotMarkOf(physical: number, slot: number): Version | undefined {
    return this.state.slotMarks.of(slot, physical);
  }

  /** Whether a record of this version is under a flush marker. */
  isFlushed(physical: number, slot: number, stamp: number, actor: number): boolean {
    return this.state.isFlushed(physical, slot, stamp, actor);
  }

  /** Number of rows in a physical database, including expired ones that have not been removed yet. */
  size(physical: number): number {
    return this.state.counts.total(physical);
  }

  /** Number of rows in a physical database that have a deadline, and the mean time that they have left. */
  expiring(physical: number, nowMs: number): { readonly expires: number; readonly meanTtlMs: number } {
    const { counts } = this.state;
    const expires = Math.min(counts.expiring.total(physical), counts.total(physical));
    return { expires, meanTtlMs: expires === 0 ? 0 : counts.expiring.meanTtlMs(physical, nowMs) };
  }

  /** Number of rows in a slot of a logical database. */
  sizeOfSlot(logical: number, slot: number): number {
    return this.state.counts.inSlot(this.physicalDatabase(logical), slot);
  }

  /** Loads the head of a key into memory. */
  async prefetch(database: number, key: Uint8Array): Promise<void> {
    await this.store.fetch(headKey(this.physicalDatabase(database), key));
  }

  /** Starts to load the heads of these keys. A failure is left for the command that needs the key to report. */
  readAhead(database: number, { bytes, count, starts, ends }: Ranges): void {
    for (let i = 0; i < count; i++) this.prefetch(database, bytes.subarray(starts[i], ends[i])).catch(() => {});
  }

  /** The first slot in [from, end) in which a physical database has rows; `end` if there is none. */
  nextSlotWithRows(physical: number, from: number, end: number): number {
    return this.state.counts.nextSlot(physical, from, end);
  }

  get counts(): CountedRows {
    return this.state.counts;
  }

  /** A copy of the map of databases. */
  copyDatabases(): Uint8Array {
    return this.state.databases.slice();
  }

  /**
   * Atomically writes what the view has staged. Returns the sequence number to wait for, or 0 if nothing was staged.
   * The in-memory state is updated after the write, because `write` may first freeze the memtable, and the counts at
   * the end of the frozen memtable must not include this batch. For a linked row it throws like `sealLinked`, and for
   * a shared one like `exactSize`, before it has written anything.
   *
   * `leadsToFreeing` lets a small write use the reserve of a full disk, as the removal of keys does.
   */
  commit(view: View, leadsToFreeing = false): number {
    const { writer } = this;
    const { batch } = writer;
    if (this.state.indexes !== undefined && this.replacesIndexedDatabase(view)) this.state.indexes.rebuild();
    // SWAPDB changes every key of two databases, and writes none of them.
    if (view.databases !== undefined) this.state.changes?.markIncomplete();
    writer.clear();
    const flushStamp = view.flushes.size > 0 ? this.putFlush(batch, view.flushes) : 0;
    if (view.databases !== undefined) batch.put(DATABASES_KEY, view.databases);
    const { rows, rowCount } = view;
    let stamp = 0;
    // A batch that only removes keys frees space, so it is accepted even on a full disk.
    let frees = view.databases === undefined;
    for (let i = 0; i < rowCount; i++) {
      const row = rows[i] as Row;
      if (row.link !== undefined) this.sealLinked(view, row);
      if (!row.dirty) continue;
      if (row.live) frees = false;
      if (stamp === 0) stamp = this.hlc.next(view.nowMs);
      this.putRow(row, stamp, view);
    }
    if (batch.count === 0) return 0;
    const sequence = writer.write(frees || leadsToFreeing);
    this.committedStamp = stamp;
    if (flushStamp !== 0) this.flushed(view.flushes, flushStamp);
    if (view.databases !== undefined) this.state.databases.set(view.databases);
    view.keep(writer.after, sequence);
    for (let i = 0; i < rowCount; i++) this.wrote(rows[i] as Row, view);
    return sequence;
  }

  /**
   * Expires some rows that are past their deadline, reading from disk if necessary. Returns true if there may be more.
   * `mayWrite` checks, after each read, that the node is still standalone. Rejects with an `EngineError`.
   */
  sweepExpired(nowMs: number, mayWrite = (): boolean => true): Promise<boolean> {
    return this.expiry.sweepRows(nowMs, mayWrite);
  }

  /** Like `sweepExpired`, but removes expired hash fields. */
  sweepFields(nowMs: number, mayWrite = (): boolean => true): Promise<boolean> {
    return this.expiry.sweepFields(nowMs, mayWrite);
  }

  /** Writes the tombstone of an expired row. Throws `EngineError`. */
  expire(key: Uint8Array, before: Head): void {
    const { writer } = this;
    writer.clear();
    const after = writer.begin(key, key.length, before, true);
    after.stamp = this.hlc.next();
    after.actor = this.actor;
    // Expiry is not a change by a user: the modification version stays, so WATCH does not see it, as in Redis.
    after.modifiedStamp = before.modifiedStamp;
    after.modifiedActor = before.modifiedActor;
    // A linked row keeps its elements, because another centre may have extended its deadline in time.
    if (isLinkedType(before.type)) {
      after.type = rowType.LINKED_ABSENT;
      writer.keepValue();
    }
    writer.end();
    writer.write();
    this.state.wrote(key, 0, key.length, before, after);
    this.expiredRows++;
    this.onExpired.emit(key);
  }

  /** Deletes some cells that no head refers to. Returns true if there may be more. Throws `EngineError`. */
  collectGarbage(): Promise<boolean> {
    return this.garbage.collect();
  }

  /**
   * Starts a new generation of cells for a row, to be written before the head that refers to it. See `CellsAhead` for
   * `version`. Throws `EngineError`.
   */
  cellsAhead({ head, headLength }: Pick<Row, 'head' | 'headLength'>, version?: Version): CellsAhead {
    const { store, actor, garbage } = this;
    const parts = { store, head: head.slice(0, headLength), generation: this.hlc.next(), actor };
    const cells = new CellsAhead(version === undefined ? parts : { ...parts, version });
    garbage.spare(cells.generation, slotOfHead(head));
    return cells;
  }

  /** Protects cells that were written ahead from the garbage collector, until a further call of `endCellsAhead`. */
  spareCells({ generation }: Pick<CellsAhead, 'generation'>, slot: number): void {
    this.garbage.spare(generation, slot);
  }

  /** Whether the slot has cells that no head refers to yet, which a range delete of the slot would destroy. */
  hasCellsAhead(slot: number): boolean {
    return this.garbage.isSparing(slot);
  }

  /** Returns a text that changes whenever cells of the row with this head key may have been deleted without a write of it. */
  losses(head: Uint8Array): string {
    return `${this.flushMark(databaseOfHead(head))}/${this.state.bulkChanges[slotOfHead(head)]}`;
  }

  /** Called once a head refers to the cells, or never will. */
  endCellsAhead({ generation }: Pick<CellsAhead, 'generation'>): void {
    this.garbage.spareNoLonger(generation);
  }

  private replacesIndexedDatabase(view: View): boolean {
    const database = this.physicalDatabase(INDEXED_DATABASE);
    return view.flushes.has(database) || view.physicalDatabase(INDEXED_DATABASE) !== database;
  }

  private putRow(row: Row, stamp: number, { showsBytes, isShared }: View): void {
    const { writer, actor } = this;
    const { before, elements, value } = row;
    if (isNeverStored(row)) return;
    const after = writer.begin(row.head, row.headLength, before, row.counted);
    after.stamp = stamp;
    after.actor = actor;
    describe(after, row);
    if (after.type !== rowType.DELETED) {
      if (elements !== undefined && row.replaced) this.putElements(elements, stamp, isShared);
      else if (value !== undefined) writer.putString(value);
      else writer.keepValue();
      if (row.isWrittenAhead) writer.adoptCells();
    }
    // The head of a collection in cells has no bytes that a pending reply could refer to.
    const isInCells = (after.flags & before.flags & headFlag.CELLS) !== 0;
    writer.end(isInCells || !showsBytes, row.emptied);
  }

  /** Adds the changed elements, or all of them when the collection moves out of its head. */
  private putElements(elements: Elements, stamp: number, isShared: boolean): void {
    const { writer, inline } = this;
    const { base, count, meta } = elements;
    if (base instanceof CellElements) writer.putCells(base.generation, elements);
    else {
      if (mayFitInHead(elements)) {
        const length = elements.writePacked(inline);
        if (length <= MAX_INLINE_BYTES) {
          writer.putInHead(inline, length);
          return;
        }
      }
      writer.putCells(stamp, { staged: elements.whole() });
    }
    const exact = isShared ? exactSize(elements, writer.before) : undefined;
    if (exact !== undefined) {
      writer.putInHead(withExactSize(packCollection(count, meta, []), exact));
      return;
    }
    const needsSize = this.state.counts.sizes !== undefined && writer.after.type !== rowType.PIECED_STRING;
    const size = needsSize ? estimateSize(elements, writer.before) : undefined;
    if (size !== undefined) writer.putInHead(withEstimate(packCollection(count, meta, []), size));
    // With elements in cells, meta bytes are limited only by the batch.
    else if (collectionHeadLength(count, meta) > inline.length) writer.putInHead(packCollection(count, meta, []));
    else writer.putInHead(inline, writeCollectionHead(inline, count, meta));
  }

  private wrote(row: Row, { flushes, uses }: View): void {
    if (!row.dirty) return;
    // The changes of a command are counted with its other effects.
    if (uses.owner === undefined) this.changes++;
    const { head, headLength, before } = row;
    if ((before.flags & headFlag.CELLS) !== 0 && row.replaced) this.remember(row);
    // Later commands of the view may have filled the caches of these cells, and then changed them.
    if (row.isWrittenAhead)
      this.cells.forget(head, headLength, (row.elements?.base as CellElements | undefined)?.generation ?? 0);
    if (row.expired) this.expiredRows++;
    if (isNeverStored(row)) return;
    const isFlushed = row.flushed || (flushes.size > 0 && flushes.has(databaseOfHead(head)));
    // Reuse the last head that was written: all rows of a commit have the same version.
    const { after } = this.writer;
    describe(after, row);
    after.flags = row.live === row.counted ? 0 : row.live ? headFlag.BORN : headFlag.DIED;
    this.state.wrote(head, 0, headLength, isFlushed ? undefined : before, after);
  }

  /** Updates the caches of a collection that was stored in cells before this commit. */
  private remember({ head, headLength, before, elements }: Row): void {
    const { generation } = before;
    if (elements?.base instanceof CellElements && elements.base.generation === generation) {
      this.cells.committed(head, headLength, generation, elements);
    } else this.cells.forget(head, headLength, generation);
  }

  /** Adds flush markers for these databases to the batch, and returns their stamp. */
  private putFlush(batch: Batch, databases: ReadonlySet<number>): number {
    const stamp = this.hlc.next();
    const { counts, flushMarks } = this.state;
    const marks = new Uint8Array(256 * 8);
    let left = 0;
    for (let database = 0; database < 256; database++) {
      const flushed = databases.has(database);
      if (!flushed) left += counts.total(database);
      else if (counts.total(database) > 0) this.state.order?.putFlush(batch, database);
      writeStamp(marks, database * 8, flushed ? stamp : (flushMarks[database] as number));
    }
    // If no rows are left anywhere, a range delete frees the space at once. Otherwise compaction drops the flushed
    // rows. A long change in another database may be creating that database's first row, whose cells are not counted
    // yet.
    if (left === 0 && this.state.countsAll && !this.garbage.isSparing())
      batch.deleteRange(Uint8Array.of(0, 0), localKey(''));
    batch.put(FLUSH_KEY, marks);
    this.state.changes?.putFlush(batch, databases, stamp);
    return stamp;
  }

  private flushed(databases: ReadonlySet<number>, stamp: number): void {
    for (const database of databases) {
      this.changes += this.state.counts.total(database);
      this.state.counts.clear(database);
      this.state.flushMarks[database] = stamp;
    }
  }
}

/**
 * Whether the key neither existed nor exists, and nothing needs its tombstone. WATCH does if the key was created in
 * between. A linked row is stored even if its key does not exist.
 */
function isNeverStored({ live, counted, isSeen, elements, before }: Row): boolean {
  return !live && !counted && !isSeen && elements === undefined && !isLinkedType(before.type);
}

/** A cheap test that saves packing a collection which is far too large, such as a string in pieces. */
function mayFitInHead({ staged }: Elements): boolean {
  return staged.length <= MAX_INLINE_BYTES && (staged[0]?.value?.length ?? 0) < MAX_INLINE_BYTES;
}

/** Copies a row's staged type, deadline and modification version to `after`. Requires: `after` has its version. */
function describe(after: Head, row: Row): void {
  const { before, isSeen } = row;
  after.type = row.storedType;
  after.expiresAtMs = row.expiresAtMs;
  after.modifiedStamp = isSeen ? after.stamp : before.modifiedStamp;
  after.modifiedActor = isSeen ? after.actor : before.modifiedActor;
}
