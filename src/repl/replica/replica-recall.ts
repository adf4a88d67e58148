/**
 * The replica's side of recovery (recovery/slot-recovery.ts). It tracks the slots on which this node must not vote,
 * writes the rows that are fetched from other replicas, and serves rows to peers that are recovering.
 *
 * A slot is *recovering* (`isSlotRecovering`) if this node may have lost writes in it. After a start, a slot is
 * *unconfirmed* until enough of its other replicas have confirmed that this data directory was not rolled back
 * (recovery/roll-call.ts).
 *
 * Invariants:
 * - Only slots that this node owns are recovering or unconfirmed, and it votes on neither kind.
 * - A slot leaves these states only when it is recovered or confirmed, or when this node no longer owns it.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { isCorruption } from '../../engine/engine-error.ts';
import { lookup } from '../../engine/store.ts';
import type { Acceptor } from '../register/acceptor.ts';
import { type JournalCopy, JournalRecovery } from './journal-recovery.ts';
import type { Waiter } from './waiting-line.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import type { MarkApply } from './mark-apply.ts';
import { isMarkRow, journalRowOf, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';
import type { BaseSource, ReplicaRows } from './replica-rows.ts';
import type { RowCopies } from './row-copies.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { assert } from '../../util/assert.ts';

export interface RecallDeps {
  readonly rows: ReplicaRows;
  readonly marks: MarkApply;
  readonly acceptor: Acceptor;
  readonly promises: PromiseTable;
  readonly copies: RowCopies | undefined;
  /** Whether the replica cannot write, because the engine refuses writes or the replica is closed. */
  isStopped(): boolean;
  /**
   * Whether this node is a replica of the slot, and has deleted any stale rows from an earlier time as its replica. The
   * slot may still be recovering.
   */
  isThere(slot: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
  /** If a journal entry that is not yet applied writes the row, queues the waiter and returns true. */
  waits(row: RowName, waiter: Waiter): boolean;
  /** Converts a storage engine error into the answer for the requester. Rethrows any other error, which is a bug. */
  unableFor(error: unknown): ReplicaAnswer<Uint8Array>;
}

export class ReplicaRecall {
  /** Set while a backup is being restored, during which this node votes on no slot (features/restore/node-restore.ts). */
  isSuspended = false;
  private readonly deps: RecallDeps;
  private readonly journals: JournalRecovery;
  private readonly suspect = new Uint8Array(SLOT_COUNT);
  private count = 0;
  private readonly unconfirmed = new Uint8Array(SLOT_COUNT);
  private unconfirmedCount = 0;

  constructor(deps: RecallDeps) {
    this.deps = deps;
    this.journals = new JournalRecovery(deps);
  }

  /** The number of slots that are recovering. */
  get recoveringSlots(): number {
    return this.count;
  }

  isSlotRecovering(slot: number): boolean {
    return this.count > 0 && this.suspect[slot] === 1;
  }

  /**
   * Whether recovery allows this node to vote on the slot. It does not if the slot is recovering, or if the other
   * replicas have not yet confirmed that this node's data directory was not rolled back (recovery/roll-call.ts). The
   * method does not check that this node is a replica of the slot.
   */
  votes(slot: number): boolean {
    if (this.isSuspended) return false;
    return this.count + this.unconfirmedCount === 0 || (this.suspect[slot] === 0 && this.unconfirmed[slot] === 0);
  }

  get unconfirmedSlots(): number {
    return this.unconfirmedCount;
  }

  isUnconfirmed(slot: number): boolean {
    return this.unconfirmed[slot] === 1;
  }

  /**
   * Marks slots as unconfirmed: this node does not vote on them until their other replicas have confirmed that its data
   * directory was not rolled back. `owned` has a 1 for each such slot.
   */
  awaitRollCall(owned: Uint8Array): void {
    this.unconfirmed.set(owned);
    this.unconfirmedCount = owned.reduce((sum, one) => sum + one, 0);
  }

  /**
   * Lifts the startup restriction on voting in these slots (`awaitRollCall`). Either enough replicas have confirmed
   * that this node's data directory was not rolled back, or this node is no longer a replica of the slots.
   */
  heard(slots: readonly number[]): void {
    for (const slot of slots) {
      this.unconfirmedCount -= this.unconfirmed[slot] as number;
      this.unconfirmed[slot] = 0;
    }
  }

  /** Marks slots as recovering at startup. `owned` has a 1 for each such slot. */
  markAllRecovering(owned: Uint8Array): void {
    this.suspect.set(owned);
    this.count = owned.reduce((sum, one) => sum + one, 0);
  }

  /** Marks slots as recovering because they have lost records. Requires: this node owns them. */
  markRecovering(slots: readonly number[]): void {
    for (const slot of slots) {
      this.count += 1 - (this.suspect[slot] as number);
      this.suspect[slot] = 1;
    }
  }

  /** Ends the recovering state of slots, because they are recovered or this node no longer owns them. */
  markRecovered(slots: readonly number[]): void {
    for (const slot of slots) {
      this.count -= this.suspect[slot] as number;
      this.suspect[slot] = 0;
    }
    assert(this.count > 0 || !this.suspect.includes(1), 'recovery is over only when no slot is recovering');
  }

  /**
   * Returns the row's local version, and whether it has records besides its head. Returns undefined on an engine error.
   */
  async held(row: RowName): Promise<{ readonly version: Version; readonly hasSeparateRecords: boolean } | undefined> {
    const { rows } = this.deps;
    try {
      while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
    } catch (error) {
      this.deps.unableFor(error);
      return undefined;
    }
    return { version: rows.held, hasSeparateRecords: rows.hasSeparateRecords || isMarkRow(row) };
  }

  /**
   * Writes another replica's version of a row if it is newer than the local version, regardless of promises
   * (slot-recovery.ts explains why that is safe).
   *
   * `anew` means that the local row may have lost some of its records. An equal version is then written too, and so is
   * an older version if the local row turns out to be incomplete.
   *
   * Returns false if the caller must try again. Requires: the slot is recovering.
   */
  async restore(row: RowName, version: Version, value: Uint8Array | undefined, anew = false): Promise<boolean> {
    const { rows, marks, acceptor } = this.deps;
    const isMark = isMarkRow(row);
    try {
      if (isDelta(value))
        return (
          (!anew && (await this.restoreByDeltas(row, version, value))) || (await this.restoreCopied(row, version, anew))
        );
      const state = value === undefined ? undefined : decodeRowState(value);
      for (;;) {
        if (this.deps.isStopped()) return false;
        const isKept = rows.lookUpWhole(row) === lookup.MISS ? undefined : this.isKept(version, anew);
        if (isKept === undefined) await rows.fetch(row);
        else if (isKept) return true;
        else if (isMark && !marks.prepare(slotOfRow(row), state)) await marks.load();
        else break;
      }
      const { kind } = acceptor.accept(row, version, version, rows.floor);
      if (kind !== 'apply' && kind !== 'conflict' && kind !== 'repeat') return false;
      const sequence = isMark ? marks.apply(version, state) : rows.apply(version, state);
      await new Promise<void>((resolve) => this.deps.whenDurable(sequence, resolve));
      return true;
    } catch (error) {
      this.deps.unableFor(error);
      return false;
    }
  }

  /**
   * Restores a lease's journal from its states at the other replicas (journal-recovery.ts). Returns false if the caller
   * must try again. If the slot `home`, which stores the journal, is not recovering, the method only applies the chosen
   * entries to the rows.
   *
   * `anew` means that local records may have been lost to disk damage. `isWritten` says whether this replica has
   * applied the journal's last entry to a row, which proves that the entry is chosen.
   */
  async restoreJournal(
    home: number,
    others: readonly JournalCopy[],
    { anew, isWritten }: { readonly anew: boolean; isWritten: (id: Version, row: RowName) => boolean },
  ): Promise<boolean> {
    const { journals, deps } = this;
    try {
      const own = await journals.own(home).catch((error: unknown) => {
        if (anew && isCorruption(error)) return undefined;
        throw error;
      });
      const [first] = own?.entry?.writes.keys() ?? [];
      const isChosen = own?.journal !== undefined && first !== undefined && isWritten(own.journal.id, first);
      const copies = own === undefined ? others : [...others, own];
      if (!(await journals.writeChosen(copies, isChosen ? own.entry : undefined))) return false;
      const newest = this.isSlotRecovering(home) ? await journals.newest(copies) : undefined;
      if (newest !== undefined && newest !== own) {
        if (!(await this.restore(journalRowOf(home), newest.version, newest.value, anew))) return false;
      }
      return true;
    } catch (error) {
      deps.unableFor(error);
      return false;
    }
  }

  /**
   * Whether to keep the local row, which was looked up last, instead of overwriting it with another replica's
   * `version`. Returns undefined if the local row must be read from disk first.
   */
  private isKept(version: Version, anew: boolean): boolean | undefined {
    const { rows, copies } = this.deps;
    const order = compareVersions(rows.floor, version);
    if (!anew) return order >= 0;
    if (order <= 0) return false;
    try {
      return rows.readToSend(copies?.limit ?? Infinity) ? true : undefined;
    } catch (error) {
      if (isCorruption(error)) return false;
      throw error;
    }
  }

  /** Brings an intact large collection to this version or a newer one. Returns false if that takes a whole copy. */
  private async restoreByDeltas(row: RowName, wanted: Version, reference: Uint8Array): Promise<boolean> {
    const { rows, copies } = this.deps;
    while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
    if (copies === undefined || !rows.isInCells) return false;
    if (compareVersions(rows.floor, wanted) < 0) await copies.fetchDeltas(row, rows.held, wanted);
    while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
    if (compareVersions(rows.floor, wanted) >= 0) return true;
    const { version, state } = copies.deltas.endOfRewind(row) ?? { version: wanted, state: reference };
    const way = rows.isInCells ? copies.catchUp(row, rows.held, version) : undefined;
    if (way === undefined || compareVersions(version, wanted) < 0 || this.deps.isStopped()) return false;
    return await this.install(row, version, state, way);
  }

  /** Restores a large collection by copying this version, or a newer one, in parts. */
  private async restoreCopied(row: RowName, version: Version, anew: boolean): Promise<boolean> {
    const { rows, copies } = this.deps;
    const copied = await copies?.bring(row, version);
    // `lost` means that no other replica has a complete copy. If `anew` is set, this replica has the row already and
    // was fetching it only in case parts were missing. It then keeps its own row, and the restore counts as done.
    if (copied === 'lost') return anew;
    if (copied === undefined) return false;
    while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
    if (this.deps.isStopped()) return false;
    if (compareVersions(rows.floor, copied.version) >= (anew ? 1 : 0)) return true;
    // The fetched copy of the collection may have been dropped during the disk read above.
    if (copies?.at(row, copied.version) !== copied) return false;
    return await this.install(row, copied.version, copied.state, copied);
  }

  /** Requires: the row was looked up in this tick. */
  private async install(row: RowName, version: Version, state: Uint8Array, from: BaseSource): Promise<boolean> {
    const { rows, copies, acceptor } = this.deps;
    const { kind } = acceptor.accept(row, version, version, rows.floor);
    if (kind !== 'apply' && kind !== 'conflict' && kind !== 'repeat') return false;
    const sequence = rows.apply(version, decodeRowState(state), undefined, from);
    copies?.taken(row);
    await new Promise<void>((resolve) => this.deps.whenDurable(sequence, resolve));
    return true;
  }

  /**
   * Answers a recovering peer with the local version and state of a row, once they are durable. This node answers even
   * if it is recovering the slot itself. If `waits` is true and an undecided journal entry writes the row, the answer
   * waits until that entry is applied or discarded.
   */
  tell(row: RowName, waits: boolean, answer: (reply: ReplicaAnswer<Uint8Array>) => void): void {
    const { rows } = this.deps;
    if (!this.deps.isThere(slotOfRow(row))) {
      answer({ kind: 'unable', reason: 'refused' });
      return;
    }
    try {
      const giveUp = (): void => answer({ kind: 'unable', reason: 'refused' });
      if (waits && this.deps.waits(row, { again: () => this.tell(row, waits, answer), giveUp })) return;
      if (rows.lookUp(row) !== lookup.MISS && rows.readToSend(this.deps.copies?.limit ?? Infinity)) {
        const reply: ReplicaAnswer<Uint8Array> = { kind: 'held', version: rows.held, value: rows.stateRead };
        this.deps.whenDurable(rows.sequence, () => answer(reply));
        return;
      }
      rows.fetch(row).then(
        () => this.tell(row, waits, answer),
        (error: unknown) => answer(this.deps.unableFor(error)),
      );
    } catch (error) {
      answer(this.deps.unableFor(error));
    }
  }
}
