/**
 * What an owner may have forgotten: its suspect slots, how it gets back what other owners hold, and what it tells
 * others that have forgotten something. See slot-recovery.ts. After a start a slot is *unheard* until enough of its
 * other owners have said that nothing later is known of this node (roll-call.ts).
 *
 * Invariants: a suspect slot is owned, and stays suspect until it is trusted or no longer owned; the same goes for
 * unheard ones. This owner votes on neither.
 */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import { isCorruption } from '../../engine/engine-error.ts';
import { lookup } from '../../engine/store.ts';
import type { Acceptor } from '../register/acceptor.ts';
import { type JournalCopy, JournalRecall } from './journal-recall.ts';
import type { Waiter } from './waiting-line.ts';
import type { MarkApply } from './mark-apply.ts';
import { isMarkRow, journalRowOf, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { OwnerAnswer } from '../register/owner-message.ts';
import type { OwnerRows } from './owner-rows.ts';
import type { RowCopies } from './row-copies.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/** What it needs of its owner. */
export interface RecallDeps {
  readonly rows: OwnerRows;
  readonly marks: MarkApply;
  readonly acceptor: Acceptor;
  readonly copies: RowCopies | undefined;
  /** Whether the owner writes nothing: the engine refuses, or it is closed. */
  isStopped(): boolean;
  /** Whether the owner owns the slot and has emptied it of old rows; the slot may be suspect. */
  isThere(slot: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
  /** Whether the row has to wait for its slot's journal, as it now does. */
  waits(row: RowName, waiter: Waiter): boolean;
  /** The answer for an error of the engine. Rethrows what is a bug. */
  unableFor(error: unknown): OwnerAnswer<Uint8Array>;
}

export class OwnerRecall {
  private readonly deps: RecallDeps;
  private readonly journals: JournalRecall;
  private readonly suspect = new Uint8Array(SLOT_COUNT);
  private count = 0;
  private readonly unconfirmed = new Uint8Array(SLOT_COUNT);
  private unconfirmedCount = 0;

  constructor(deps: RecallDeps) {
    this.deps = deps;
    this.journals = new JournalRecall(deps);
  }

  /** Number of suspect slots. */
  get suspectSlots(): number {
    return this.count;
  }

  isSuspect(slot: number): boolean {
    return this.count > 0 && this.suspect[slot] === 1;
  }

  /** Whether this owner votes on the slot, if it owns it. */
  votes(slot: number): boolean {
    return this.count + this.unconfirmedCount === 0 || (this.suspect[slot] === 0 && this.unconfirmed[slot] === 0);
  }

  /** Number of unheard slots. */
  get unconfirmedSlots(): number {
    return this.unconfirmedCount;
  }

  isUnconfirmed(slot: number): boolean {
    return this.unconfirmed[slot] === 1;
  }

  /** Other owners of these slots must be heard first; `owned`: 1 for each. */
  awaitRollCall(owned: Uint8Array): void {
    this.unconfirmed.set(owned);
    this.unconfirmedCount = owned.reduce((sum, one) => sum + one, 0);
  }

  /** Enough owners of these slots were heard, or they are no longer owned. */
  heard(slots: readonly number[]): void {
    for (const slot of slots) {
      this.unconfirmedCount -= this.unconfirmed[slot] as number;
      this.unconfirmed[slot] = 0;
    }
  }

  /** Marks slots of which something may have been forgotten; `owned`: 1 for each. */
  suspectAll(owned: Uint8Array): void {
    this.suspect.set(owned);
    this.count = owned.reduce((sum, one) => sum + one, 0);
  }

  /** Something of these slots was lost. Requires: they are owned. */
  distrust(slots: readonly number[]): void {
    for (const slot of slots) {
      this.count += 1 - (this.suspect[slot] as number);
      this.suspect[slot] = 1;
    }
  }

  /** These slots have everything that their quorums need, or are no longer owned. */
  trust(slots: readonly number[]): void {
    for (const slot of slots) {
      this.count -= this.suspect[slot] as number;
      this.suspect[slot] = 0;
    }
  }

  /** The version held of a row, and whether a part of it stands in other records; undefined: it cannot be told. */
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
   * Takes another owner's version, if it is newer, whatever was promised: slot-recovery.ts says why it may. `anew`:
   * the same version too, and an older one in place of a row that has lost a part. True: it is durable here.
   * Requires: the slot is suspect.
   */
  async restore(row: RowName, version: Version, value: Uint8Array | undefined, anew = false): Promise<boolean> {
    const { rows, marks, acceptor } = this.deps;
    const isMark = isMarkRow(row);
    try {
      if (isDelta(value)) return await this.restoreCopied(row, version, anew);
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
   * Takes what other owners hold of a journal (journal-recall.ts). If its home is not suspect, only rows are written. `anew`: as
   * in `restore`. `isWritten`: whether this owner has written the row of the last entry of this journal, which is then
   * chosen. Returns false if it has to be tried again.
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
      const newest = this.isSuspect(home) ? await journals.newest(copies) : undefined;
      if (newest !== undefined && newest !== own) {
        if (!(await this.restore(journalRowOf(home), newest.version, newest.value, anew))) return false;
      }
      return true;
    } catch (error) {
      deps.unableFor(error);
      return false;
    }
  }

  /** Whether the row that was looked up last stays in place of this version; undefined: fetch it. */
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

  /** As `restore`, for a large collection: copies this version of it, or a newer one. */
  private async restoreCopied(row: RowName, version: Version, anew: boolean): Promise<boolean> {
    const { rows, copies, acceptor } = this.deps;
    const copied = await copies?.bring(row, version);
    // What nobody else has whole is left as it is.
    if (copied === 'lost') return anew;
    if (copied === undefined) return false;
    while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
    if (this.deps.isStopped()) return false;
    if (compareVersions(rows.floor, copied.version) >= (anew ? 1 : 0)) return true;
    // It may have been dropped meanwhile.
    if (copies?.at(row, copied.version) !== copied) return false;
    const { kind } = acceptor.accept(row, copied.version, copied.version, rows.floor);
    if (kind !== 'apply' && kind !== 'conflict' && kind !== 'repeat') return false;
    const sequence = rows.apply(copied.version, decodeRowState(copied.state), undefined, copied);
    copies.taken(row);
    await new Promise<void>((resolve) => this.deps.whenDurable(sequence, resolve));
    return true;
  }

  /**
   * Answers with the version held of a row, for an owner that has forgotten it, once it is durable; also for suspect
   * slots. `waits`: a pending entry of a journal is written to the row first.
   */
  tell(row: RowName, waits: boolean, answer: (reply: OwnerAnswer<Uint8Array>) => void): void {
    const { rows } = this.deps;
    if (!this.deps.isThere(slotOfRow(row))) {
      answer({ kind: 'unable', reason: 'refused' });
      return;
    }
    try {
      const giveUp = (): void => answer({ kind: 'unable', reason: 'refused' });
      if (waits && this.deps.waits(row, { again: () => this.tell(row, waits, answer), giveUp })) return;
      if (rows.lookUp(row) !== lookup.MISS && rows.readToSend(this.deps.copies?.limit ?? Infinity)) {
        const reply: OwnerAnswer<Uint8Array> = { kind: 'held', version: rows.held, value: rows.stateRead };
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
