/**
 * Stores many rows of another replica as one write batch, for a bulk copy (moves/bulk-target.ts). The rows pass through the
 * row writer, so counts, Merkle trees, expiry, secondary indexes and eviction follow as they do for any other write.
 *
 * Requires: each version is known to be chosen. Storing it is then not a vote, and so it ignores this replica's promises.
 * It still never replaces a newer version.
 *
 * Invariants:
 * - The rows that `add` has taken are written or discarded in the same tick, because `add` has looked them up.
 * - The highest promise of a slot stays an upper bound of its versions, on which flush markers rely (mark-apply.ts).
 */

import { type Bytes, EMPTY, latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import { Head, headFlag, isAbsentType, readHead, rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { RowWriter } from '../../keyspace/rows/row-writer.ts';
import { compareVersions } from '../../keyspace/versions/version.ts';
import type { BallotClock } from '../register/acceptor.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import type { MarkApply } from './mark-apply.ts';
import type { OwnerRows } from './owner-rows.ts';

const NO_CHANGES = { staged: [] } as const;

/** A row of another replica. Its bytes must stay valid until it is written. */
export interface LoadedRow {
  readonly name: Bytes;
  /** With flag CELLS, `generation` must be that of a local copy of the cells (cells-ahead.ts). */
  readonly head: Head;
  /** The value of a head with flag APART. */
  readonly apart: Bytes | undefined;
}

export interface RowLoaderOptions {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly rows: OwnerRows;
  readonly marks: MarkApply;
  readonly promises: PromiseTable;
  readonly clock: BallotClock;
  readonly memory: CellMemory | undefined;
}

export class RowLoader {
  private readonly options: RowLoaderOptions;
  private readonly writer: RowWriter;
  private readonly found = new Found();
  private readonly before = new Head();
  /** The rows of the batch and their new heads, to be reported after the write. The heads are reused. */
  private readonly names: Bytes[] = [];
  private readonly heads: Head[] = [];
  /** For each slot, the number of bulk copies that are in the middle of it. */
  private readonly copies = new Uint16Array(SLOT_COUNT);

  constructor(options: RowLoaderOptions) {
    this.options = options;
    this.writer = new RowWriter(options.store, options.state);
  }

  /** Whether the slot may have cells to which no head refers yet, so that it must not get a range delete. */
  isFilling(slot: number): boolean {
    return this.copies[slot] !== 0;
  }

  /** Marks the slot as filling until the returned function is called. */
  enter(slot: number): () => void {
    const { copies } = this;
    copies[slot] = (copies[slot] as number) + 1;
    return () => void (copies[slot] = (copies[slot] as number) - 1);
  }

  /**
   * Adds a row to the batch, unless this replica has that version or a newer one. If that needs a disk read, it writes the
   * batch and returns a `Promise`, after which the caller must add the row again. Throws `EngineError`.
   */
  add(row: LoadedRow): Promise<void> | undefined {
    const { store, state, promises, clock } = this.options;
    const { found, before } = this;
    const { name, head } = row;
    const slot = slotOfHead(name);
    const database = databaseOfHead(name);
    if (!clock.observe(head.stamp)) throw new EngineError('refused', "a version is too far ahead of this node's clock");
    if (database === SYSTEM_DATABASE && isMarkRow(latin1(name))) return this.loadMarks(latin1(name), row);
    const outcome = store.get(name, name.length, found);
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
    for (let i = 0; i < names.length; i++) {
      const name = names[i] as Bytes;
      if (databaseOfHead(name) === SYSTEM_DATABASE) state.countsAll = false;
      state.wrote(name, 0, name.length, i === names.length - 1 ? replaced : undefined, this.heads[i] as Head);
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
