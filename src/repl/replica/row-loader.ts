/**
 * Stores many rows of another replica as one write batch or one ingested SSTable, for a bulk copy (moves/bulk-target.ts). The
 * rows pass through the row writer, so counts, Merkle trees, expiry, secondary indexes and eviction follow as they do for any
 * other write.
 *
 * Requires: each version is known to be chosen. Storing it is then not a vote, and so it ignores this replica's promises.
 * It still never replaces a newer version.
 *
 * Invariants:
 * - The rows that `add` has taken are written or discarded in the same tick, because `add` has compared their versions.
 * - The highest promise of a slot stays an upper bound of its versions, on which flush markers rely (mark-apply.ts).
 */

import { type Bytes, EMPTY, latin1 } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { PreparedRun } from '../../engine/ingest/ingestion.ts';
import { INGESTED_KEY, IngestedCounts } from '../../keyspace/rows/ingested-counts.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import { Head, headFlag, isAbsentType, isLinkedType, readHead, rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState, RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { isIndexable, RowWriter } from '../../keyspace/rows/row-writer.ts';
import { compareVersions } from '../../keyspace/versions/version.ts';
import type { BallotClock } from '../register/acceptor.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import type { MarkApply } from './mark-apply.ts';
import type { ReplicaRows } from './replica-rows.ts';
import type { LoadedRow, RowRun } from './row-run.ts';
import { SlotFill } from './slot-fill.ts';

const NO_CHANGES = { staged: [] } as const;

export interface RowLoaderOptions {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly rows: ReplicaRows;
  readonly marks: MarkApply;
  readonly promises: PromiseTable;
  readonly clock: BallotClock;
  readonly memory: CellMemory | undefined;
}

export class RowLoader implements RowListener {
  private readonly options: RowLoaderOptions;
  private readonly writer: RowWriter;
  private readonly found = new Found();
  private readonly before = new Head();
  /** The rows of the batch and their new heads, to be reported after the write. The heads are reused. */
  private readonly names: Bytes[] = [];
  private readonly heads: Head[] = [];
  /** The slots that bulk copies are in the middle of. A slot appears twice if two nodes drive its move. */
  private fills: readonly SlotFill[] = [];
  /** The fill whose rows are being reported to the listeners, and the one to which the last row of the batch belongs. */
  private reporting: SlotFill | undefined = undefined;
  private lastFill: SlotFill | undefined = undefined;

  constructor(options: RowLoaderOptions) {
    this.options = options;
    this.writer = new RowWriter(options.store, options.state, { isForCopies: true });
    options.state.listen(this);
  }

  get isListening(): boolean {
    return this.fills.length > 0;
  }

  wrote(key: Bytes, start: number, end: number): void {
    const slot = ((key[start] as number) << 8) | (key[start + 1] as number);
    for (const fill of this.fills) if (fill.slot === slot && fill !== this.reporting) fill.note(key, start, end);
  }

  changedInBulk(slot: number): void {
    for (const fill of this.fills) if (fill.slot === slot) fill.forget();
  }

  /** Whether the slot may have cells to which no head refers yet, so that it must not get a range delete. */
  isFilling(slot: number): boolean {
    return this.fills.some((fill) => fill.slot === slot);
  }

  /** Begins to fill a slot. The caller must add each of its rows at most once, and then call `leave`. */
  enter(slot: number, isEmpty = false): SlotFill {
    const fill = new SlotFill(slot);
    if (isEmpty) fill.beginEmpty();
    this.fills = [...this.fills, fill];
    return fill;
  }

  leave(fill: SlotFill): void {
    this.fills = this.fills.filter((each) => each !== fill);
  }

  /**
   * Adds a row to the batch, unless this replica has that version or a newer one. If that needs a disk read, it writes the
   * batch and returns a `Promise`, after which the caller must add the row again. Throws `EngineError`.
   */
  add(fill: SlotFill, row: LoadedRow): Promise<void> | undefined {
    const { store, state, promises, clock } = this.options;
    const { found, before } = this;
    const { name, head } = row;
    const { slot } = fill;
    const database = databaseOfHead(name);
    if (!clock.observe(head.stamp)) throw new EngineError('refused', "a version is too far ahead of this node's clock");
    if (database === SYSTEM_DATABASE && isMarkRow(latin1(name))) return this.loadMarks(latin1(name), row);
    if (!fill.isScanned) fill.scan(store);
    const outcome = fill.mayHave(name) ? store.get(name, name.length, found) : lookup.ABSENT;
    if (outcome === lookup.MISS) {
      this.write();
      return store.fetch(name);
    }
    if (outcome === lookup.FOUND) readHead(before, found.bytes, found.start, found.end);
    else before.reset();
    if (compareVersions(head, before) <= 0 || state.isFlushed(database, slot, head.stamp, head.actor)) return undefined;
    if (outcome === lookup.ABSENT && state.isGone(slot, head)) return undefined;
    if (database === SYSTEM_DATABASE) promises.raise(latin1(name), head);
    else promises.noteVersion(slot, head);
    const exists = outcome === lookup.FOUND && !state.isFlushed(database, slot, before.stamp, before.actor);
    this.stage(row, exists);
    this.lastFill = fill;
    // The old head is in the engine's memory, which the next lookup may reuse.
    if (outcome === lookup.FOUND) this.writeOver(name, exists);
    return undefined;
  }

  /** Writes the batch. `replaced` is the old head of its last row. Throws `EngineError`, and the batch is then lost. */
  write(replaced?: Head): void {
    const { state } = this.options;
    const names = this.names.splice(0);
    if (names.length === 0) return;
    this.writer.write();
    this.reporting = this.lastFill;
    for (let i = 0; i < names.length; i++) {
      const name = names[i] as Bytes;
      if (databaseOfHead(name) === SYSTEM_DATABASE) state.countsAll = false;
      state.wrote(name, 0, name.length, i === names.length - 1 ? replaced : undefined, this.heads[i] as Head);
    }
    this.reporting = undefined;
  }

  /**
   * Whether the row may be part of a run. The others have cells, must be seen by WAL replay, or have so many index entries
   * that a whole run of them would hold up the event loop.
   */
  mayIngest({ name, head }: LoadedRow): boolean {
    const { state, clock } = this.options;
    if ((head.flags & (headFlag.CELLS | headFlag.LOCKED)) !== 0 || databaseOfHead(name) === SYSTEM_DATABASE)
      return false;
    if (isLinkedType(head.type) || (state.indexes !== undefined && isIndexable(head.type))) return false;
    return (head.expiresAtMs === 0 || !isAbsentType(head.type)) && clock.observe(head.stamp);
  }

  /**
   * Commits a run together with all that is derived from its rows. Requires: the batch is empty, and `merged` has every
   * row with a conflict, each of which has passed through `add` since the run was prepared. Throws `EngineError`.
   */
  ingest(run: RowRun, prepared: PreparedRun, merged: ReadonlySet<number>): void {
    const { state, promises } = this.options;
    const { writer, before } = this;
    const { records } = run;
    const head = new Head();
    const counts = new IngestedCounts();
    writer.clear();
    before.reset();
    const added = run.rows.filter((row) => {
      const { name, apart } = run.read(row, head);
      const database = databaseOfHead(name);
      const slot = slotOfHead(name);
      if (merged.has(row) || state.isFlushed(database, slot, head.stamp, head.actor) || state.isGone(slot, head)) {
        for (const index of apart === undefined ? [row] : [row, row + 1]) {
          if (!prepared.conflicts.has(index)) writer.batch.delete(records.key(index));
        }
        return false;
      }
      promises.noteVersion(slot, head);
      writer.begin(name, name.length, before, false).copy(head);
      writer.endIngested(apart);
      if (!isAbsentType(head.type)) counts.add(database, slot, head.expiresAtMs);
      return true;
    });
    writer.batch.put(INGESTED_KEY, counts.encode());
    prepared.commit(writer.batch, () => writer.write());
    for (const row of added) {
      run.readHead(row, head);
      state.wrote(records.bytes, records.keyStart(row), records.valueStart(row), undefined, head);
    }
  }

  /** Forgets the rows that have not been written, as is necessary after an error. */
  discard(): void {
    this.names.length = 0;
  }

  private writeOver(name: Bytes, exists: boolean): void {
    const { before } = this;
    this.write(exists ? before : undefined);
    if ((before.flags & headFlag.CELLS) !== 0) this.options.memory?.forget(name, name.length, before.generation);
  }

  private stage({ name, head, apart }: LoadedRow, exists: boolean): void {
    const { writer, before, names, heads } = this;
    if (names.length === 0) writer.clear();
    // The rows of the system database are not counted, so their heads must not say that they change the counts.
    const isCounted = databaseOfHead(name) !== SYSTEM_DATABASE;
    const wasLive = isCounted ? exists && !isAbsentType(before.type) : !isAbsentType(head.type);
    const after = writer.begin(name, name.length, before, wasLive);
    after.copy(head);
    after.flags = head.flags & headFlag.SIBLINGS;
    if (apart !== undefined) writer.putString(apart);
    if ((head.flags & headFlag.CELLS) !== 0) {
      writer.putCells(head.generation, NO_CHANGES);
      writer.adoptCells();
    }
    writer.end();
    (heads[names.length] ??= new Head()).copy(after);
    names.push(name);
  }

  private loadMarks(row: RowName, { head, apart }: LoadedRow): Promise<void> | undefined {
    const { rows, marks, promises } = this.options;
    this.write();
    if (rows.lookUpWhole(row) === lookup.MISS) return rows.fetch(row);
    if (compareVersions(head, rows.floor) <= 0) return undefined;
    const version = { stamp: head.stamp, actor: head.actor };
    const modified = { stamp: head.modifiedStamp, actor: head.modifiedActor };
    const value = apart ?? head.bytes?.subarray(head.valueStart, head.valueEnd) ?? EMPTY;
    const state = head.type === rowType.DELETED ? undefined : { type: head.type, expiresAtMs: 0, modified, value };
    if (!marks.prepare(slotOfRow(row), state)) return marks.load();
    promises.raise(row, version);
    marks.apply(version, state);
    return undefined;
  }
}
