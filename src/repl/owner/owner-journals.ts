/**
 * The journals of an owner's slots (DESIGN.md, section 8). While a journal is open, the rows of its slots (span.ts) change only by
 * what stands there:
 *
 * ```
 * ACCEPT of the journal      its entry is *pending* from now on; the one before is written to the rows, if it was chosen
 * `chosen`                   the pending entry is written to the rows
 * ACCEPT that closes it      as above; then the rows are registers again, each by itself
 * PREPARE, ACCEPT of a row   waits until the journal is closed, which is asked for
 * READ of a row              waits while the row is pending: a majority may have its new state already
 *                            (it is answered before the next entry is taken)
 * ```
 *
 * Rows of the system's database are registers at all times, but for flush marks, and for the journals of single slots while a
 * wide one covers them.
 *
 * Invariants:
 * - Whoever accepts an entry has it, pending or in its rows, for good: it takes no state that does not say what became of the
 *   entry, under each version that it had. So a chosen one is at a majority, and every quorum for one of its rows meets it. An owner that has missed an
 *   entry never needs it: it gets the rows like any others that it lacks.
 * - Rows are written under versions at or above all that was promised for them. So an owner does not accept an entry that is
 *   older than a promise, but whoever proposes it again gives it a new version.
 * - An owner takes a journal that it does not have yet only if nobody has been promised a change of its rows since it was opened:
 *   else their coordinator has found a majority without the journal, and its writer does not know what was changed.
 */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { lookup } from '../../engine/store.ts';
import { DiskError, type Timers, turnEnd } from '../../env/env.ts';
import type { SlotRange } from './slot-list.ts';
import { isJournalRow, journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { EntryRows, type EntryRowsDeps, type Hindrance } from './entry-rows.ts';
import { asChosen, decodeEntry, decodeJournal, type Entry, type Journal, versionOfEntry } from './journal-state.ts';
import { HOMES, type Span, spanOfSlot, WideSpans } from './span.ts';
import { type Waiter, WaitingLine } from './waiting-line.ts';

/** Slots looked at in one turn of the event loop. */
const LEARNED_A_TURN = 1_024;

const slotState = { UNKNOWN: 0, FREE: 1, OPEN: 2 } as const;

interface Open {
  readonly home: number;
  readonly id: Version;
  /** Slots that it covers besides its home; it keeps them until it is closed. */
  readonly slots: readonly number[];
  pending: Entry | undefined;
  /** What waits for the pending entry to be in its rows, and goes on before the next one is taken. */
  readonly readers: WaitingLine;
  /** What waits until the journal is closed. */
  readonly others: WaitingLine;
}

const NO_SLOTS: readonly number[] = [];

export interface OwnerJournalsDeps extends EntryRowsDeps {
  readonly timers: Pick<Timers, 'after' | 'atTurnEnd'>;
  readonly promises: PromiseTable;
  readonly view: Pick<ClusterView, 'topology'>;
}

export class OwnerJournals implements RowListener {
  readonly isListening = true;
  private readonly parts: OwnerJournalsDeps;
  private readonly entries: EntryRows;
  readonly spans: WideSpans;
  private readonly states = new Uint8Array(SLOT_COUNT);
  /** Open journals by the slot that has their register. */
  private readonly open = new Map<number, Open>();
  /** 1 + home of the wide journal that covers a slot; 0: none does. */
  private readonly covers = new Uint8Array(SLOT_COUNT);
  /** Slots below this one are known not to be the home of another wide journal. */
  private homesKnown = 0;
  private isWriting = false;
  /** Homes of journals for which this owner promises nothing at the moment, as if it were away (lease-revoker.ts). */
  readonly abstaining = new Set<number>();
  /** Somebody waits for rows of the slot, whose journal was opened by this change. Set by who can have it closed. */
  wanted: (slot: number, id: Version) => void = () => undefined;
  /** Somebody waits for the pending entry of the journal with this home. Set by the same. */
  awaited: (home: number) => void = () => undefined;
  /** A wide journal of these slots is over. Set by the same. */
  ended: (home: number, slots: readonly number[]) => void = () => undefined;

  constructor(parts: OwnerJournalsDeps) {
    this.parts = parts;
    this.entries = new EntryRows(parts);
    this.spans = new WideSpans(parts.view);
  }

  /** Whether it is known that the slot's rows are registers, each by itself. */
  isFree(slot: number): boolean {
    return this.states[slot] === slotState.FREE;
  }

  /** Finds out whether a journal of the slot is open. False: await `load`, and ask again. Throws `EngineError`. */
  learn(slot: number): boolean {
    if (this.states[slot] !== slotState.UNKNOWN) return true;
    if (!this.learnHomes()) return false;
    if (this.covers[slot] !== 0) this.states[slot] = slotState.OPEN;
    return this.states[slot] !== slotState.UNKNOWN || this.learnOwn(slot);
  }

  private learnHomes(): boolean {
    for (; this.homesKnown < HOMES; this.homesKnown++) {
      if (this.states[this.homesKnown] === slotState.UNKNOWN && !this.learnOwn(this.homesKnown)) return false;
    }
    return true;
  }

  /**
   * Has all wide journals closed; true: there is none. Moves wait for that: an entry can be proposed again only while all its slots
   * have the same owners. Throws `EngineError`.
   */
  endWide(): boolean {
    if (!this.learnHomes()) {
      this.load(this.homesKnown).catch(failedOnDisk);
      return false;
    }
    const wide = [...this.open.values()].filter(({ slots }) => slots !== NO_SLOTS);
    for (const { home, id } of wide) this.wanted(home, id);
    return wide.length === 0;
  }

  private learnOwn(slot: number): boolean {
    // Only its state was forgotten, with those of all slots.
    if (this.open.has(slot)) {
      this.states[slot] = slotState.OPEN;
      return true;
    }
    const { rows } = this.parts;
    const row = journalRowOf(slot);
    if (rows.lookUpWhole(row) === lookup.MISS || !rows.readState()) return false;
    this.follow(slot, decodeJournal(rows.stateRead));
    return true;
  }

  load(slot: number): Promise<void> {
    return this.parts.rows.fetch(journalRowOf(this.homesKnown < HOMES ? this.homesKnown : slot));
  }

  /** The open journal that covers the slot. */
  private openFor(slot: number): Open | undefined {
    const cover = this.covers[slot] as number;
    return this.open.get(cover === 0 ? slot : cover - 1);
  }

  /** Whether this node has an open journal with this home, opened by this change. Requires: `learn`. */
  has(home: number, id: Version): boolean {
    const open = this.open.get(home);
    return open !== undefined && equalVersions(open.id, id);
  }

  /** Whether the journal that covers the slot is that of another one: the slot has none of its own meanwhile. */
  isCovered(slot: number): boolean {
    const cover = this.covers[slot] as number;
    return cover !== 0 && cover - 1 !== slot;
  }

  /** Whether a wide journal covers the slot. */
  isWide(slot: number): boolean {
    return this.covers[slot] !== 0;
  }

  /** The actor of the node that writes the journal which covers the slot; undefined: none does. */
  leaseholderOf(slot: number): number | undefined {
    return this.isFree(slot) ? undefined : this.openFor(slot)?.id.actor;
  }

  /** Open journals, with the changes that opened them. */
  get opened(): readonly { readonly home: number; readonly id: Version }[] {
    return [...this.open.values()];
  }

  isPending(slot: number, row: RowName): boolean {
    return this.openFor(slot)?.pending?.writes.has(row) === true;
  }

  /**
   * Settles when no row of these slots is pending, but in entries first proposed after the stamp `upTo`; false: that takes too long.
   * Rejects with an `EngineError`.
   */
  async stillness(slots: readonly SlotRange[], upTo = Number.POSITIVE_INFINITY): Promise<boolean> {
    let learned = 0;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end;) {
        if (this.isFree(slot)) {
          slot++;
          continue;
        }
        if (++learned % LEARNED_A_TURN === 0) await turnEnd(this.parts.timers);
        if (!this.learn(slot)) await this.load(slot);
        else if (!isPendingUpTo(this.openFor(slot), upTo)) slot++;
        else if (!(await this.whenRowsWritten(slot))) return false;
      }
    }
    return true;
  }

  /**
   * From now on no entry up to this version writes rows of these slots; false: one may still. A wide journal's ballots are those of its
   * home, whatever was promised for the other slots. Rejects with an `EngineError`.
   */
  async fence(slots: readonly SlotRange[], floor: Version): Promise<boolean> {
    if (!(await this.stillness(slots, floor.stamp))) return false;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) {
        const open = this.openFor(slot);
        if (this.states[slot] === slotState.UNKNOWN || isPendingUpTo(open, floor.stamp)) return false;
        if (open !== undefined) this.parts.promises.raiseSlot(open.home, floor);
      }
    }
    return true;
  }

  private whenRowsWritten(slot: number): Promise<boolean> {
    return new Promise((resolve) => {
      this.waitForRows(slot, { again: () => resolve(true), giveUp: () => resolve(false) });
    });
  }

  /** Waits until the pending entry is in its rows. Requires: the slot's journal is open. */
  waitForRows(slot: number, waiter: Waiter): void {
    const { home, readers } = this.openFor(slot) as Open;
    readers.add(waiter);
    this.awaited(home);
  }

  /** Waits until the row is not pending any more; false: it is not. */
  waitForRow(row: RowName, waiter: Waiter): boolean {
    const slot = slotOfRow(row);
    const isPending = this.isPending(slot, row);
    if (isPending) this.waitForRows(slot, waiter);
    return isPending;
  }

  /** Waits until the journal is closed. `isPatient`: that usually comes by itself. Requires: it is open. */
  waitForEnd(slot: number, waiter: Waiter, isPatient: boolean): void {
    (this.openFor(slot) as Open).others.add(waiter);
    if (!isPatient) this.end(slot);
  }

  /** Has the slot's journal closed. Requires: it is open. */
  end(slot: number): void {
    const { home, id } = this.openFor(slot) as Open;
    this.wanted(home, id);
  }

  // --- ACCEPT ------------------------------------------------------------------------------------------------------

  /**
   * Makes ready for this state of the journal of `slot`, which is about to be taken: what became of the pending entry is seen to,
   * and the new one can be written. `speaksFor`: whether this node votes on a slot now. Throws `EngineError`, `DamagedError`.
   */
  prepare(slot: number, journal: Journal | undefined, speaksFor: (slot: number) => boolean): Hindrance | undefined {
    const open = this.open.get(slot);
    const pending = open?.pending;
    let isHeld = false;
    if (open !== undefined && pending !== undefined) {
      if (journal === undefined) return 'lacking';
      isHeld = equalVersions(pending.version, versionOfEntry(journal.last));
      const chosen = isHeld ? undefined : asChosen(pending, open.id, journal);
      const hindrance = chosen === undefined ? undefined : this.entries.write(chosen);
      if (hindrance !== undefined) return hindrance;
      if (chosen !== undefined) open.pending = undefined;
    }
    // Who waits for the last entry's rows sees them first: the next entry may have the same ones, and so may the one after it.
    const served = open?.pending === undefined ? open?.readers.served() : undefined;
    if (served !== undefined) return served;
    if (journal?.isOpen !== true) return undefined;
    const isNew = open === undefined || !equalVersions(open.id, journal.id);
    const entry = journal.last === undefined ? undefined : decodeEntry(journal.last);
    const span = this.spanOf(slot, journal, entry);
    const hindrance = isNew ? this.canOpen(slot, journal.id, span?.slots) : undefined;
    if (hindrance !== undefined || entry === undefined || isHeld) return hindrance;
    for (const row of entry.writes.keys()) {
      const each = slotOfRow(row);
      const isCovered = span?.has(each) === true && (isNew || this.openFor(each) === open);
      if (!isCovered || !speaksFor(each)) return 'lacking';
      if (compareVersions(entry.version, this.parts.promises.highestOfRows(each)) < 0) return 'lacking';
    }
    return this.entries.canRepeat(entry) ?? this.entries.canWrite(entry);
  }

  /**
   * This state of the journal of `slot` is refused. `isFound`: a move or a repair proposes it as it has found it, until it is taken;
   * but who has missed the opening may never take it. Throws `DamagedError`.
   */
  refused(slot: number, { isOpen, id, last }: Journal, isFound: boolean): void {
    if (last !== undefined) this.entries.keepRefused(decodeEntry(last));
    if (isFound && isOpen && !this.has(slot, id)) this.wanted(slot, id);
  }

  /** A journal that only proposes an entry again covers the slots of that entry, though they may have begun to move. */
  private spanOf(home: number, { isWide }: Journal, entry: Entry | undefined): Span | undefined {
    if (!isWide) return spanOfSlot(home);
    if (entry === undefined || entry.was.length === 0) return this.spans.at(home);
    return this.spans.including(home, [...entry.writes.keys()].map(slotOfRow));
  }

  /** Whether a journal that this node does not have yet can be taken. */
  private canOpen(home: number, id: Version, slots: readonly number[] | undefined): Hindrance | undefined {
    const { promises } = this.parts;
    if (slots === undefined) return 'lacking';
    for (const slot of slots) {
      if (compareVersions(id, promises.highestOfRows(slot)) < 0) return 'lacking';
      if (slot === home) continue;
      if (!this.learn(slot)) return this.load(slot);
      // Its own journal has to be closed first.
      if (!this.isFree(slot) && this.openFor(slot)?.home !== home) {
        return new Promise((resolve) => this.waitForEnd(slot, { again: resolve, giveUp: resolve }, false));
      }
    }
    return undefined;
  }

  /** The state was written. Its bytes must be a copy. */
  follow(slot: number, journal: Journal | undefined): void {
    const before = this.open.get(slot);
    if (journal?.isOpen !== true) {
      this.drop(slot, slotState.FREE);
      this.states[slot] = this.covers[slot] === 0 ? slotState.FREE : slotState.OPEN;
    } else {
      const { id, last } = journal;
      const isSame =
        last !== undefined && equalVersions(before?.pending?.version ?? ZERO_VERSION, versionOfEntry(last));
      const pending = isSame ? before?.pending : last === undefined ? undefined : decodeEntry(last);
      if (before !== undefined && equalVersions(before.id, id)) before.pending = pending;
      else {
        this.drop(slot, slotState.FREE);
        const slots = journal.isWide ? this.slotsFor(slot, pending) : NO_SLOTS;
        const line = (): WaitingLine => new WaitingLine(this.parts.timers, () => this.wanted(slot, id));
        this.open.set(slot, { home: slot, id, slots, pending, readers: line(), others: line() });
        for (const each of slots) {
          this.covers[each] = slot + 1;
          this.states[each] = slotState.OPEN;
        }
        this.states[slot] = slotState.OPEN;
      }
    }
    if (before === undefined) return;
    if (before.slots !== NO_SLOTS && this.open.get(slot) !== before) this.ended(slot, before.slots);
    takeUp(before);
  }

  /** The slots that a wide journal covers, with those of its entry: they may have other owners by now. */
  private slotsFor(home: number, entry: Entry | undefined): readonly number[] {
    const slots = new Set(this.spans.at(home)?.slots);
    for (const row of entry?.writes.keys() ?? []) slots.add(slotOfRow(row));
    return [...slots];
  }

  /** `state`: of the slots that it has covered. */
  private drop(slot: number, state: number): Open | undefined {
    const open = this.open.get(slot);
    if (open === undefined) return undefined;
    this.open.delete(slot);
    stopTimers(open);
    for (const each of open.slots) {
      if (this.covers[each] !== slot + 1) continue;
      this.covers[each] = 0;
      this.states[each] = state;
    }
    return open;
  }

  /**
   * The pending entry with this version is chosen. True: it is in the rows. False: it cannot be, as on a full disk, and stays pending;
   * whoever needs its rows has the journal closed. A promise says whether it is worth trying again.
   */
  chosen(slot: number, version: Version): boolean | Promise<boolean> {
    const open = this.open.get(slot);
    const pending = open?.pending;
    if (open === undefined || pending === undefined || !equalVersions(pending.version, version)) return false;
    try {
      const hindrance = this.entries.write(pending);
      if (hindrance === 'lacking') return false;
      if (hindrance !== undefined) return hindrance.then(() => true, failedOnDisk);
    } catch (thrown) {
      return failedOnDisk(thrown);
    }
    open.pending = undefined;
    takeUp(open);
    return true;
  }

  // --- rows written in other ways ----------------------------------------------------------------------------------

  /** Runs what writes a journal's row, and says itself what it has become. */
  writing<T>(write: () => T): T {
    this.isWriting = true;
    try {
      return write();
    } finally {
      this.isWriting = false;
    }
  }

  wrote(key: Bytes, start: number, end: number): void {
    if (key[start + 2] !== SYSTEM_DATABASE || this.isWriting) return;
    const row = latin1(key, start, end);
    if (isJournalRow(row)) this.forget(slotOfRow(row));
  }

  upset(slot: number): void {
    this.forget(slot);
  }

  private forget(slot: number): void {
    const open = this.drop(slot, slotState.UNKNOWN);
    this.states[slot] = slotState.UNKNOWN;
    if (slot < HOMES) {
      // It may cover any slot now.
      this.homesKnown = Math.min(this.homesKnown, slot);
      this.states.fill(slotState.UNKNOWN);
    }
    // Others have yet to hear of the write that this is told of, and what waits would use its memory for other rows.
    if (open !== undefined) this.parts.timers.atTurnEnd(() => takeUp(open));
  }

  close(): void {
    for (const open of this.open.values()) stopTimers(open);
  }
}

/** Whether the journal has a pending entry that was first proposed at or before this stamp. */
function isPendingUpTo(open: Open | undefined, stamp: number): boolean {
  const pending = open?.pending;
  return pending !== undefined && (pending.was[0] ?? pending.version).stamp <= stamp;
}

/** Rethrows what is a bug. */
function failedOnDisk(thrown: unknown): false {
  if (thrown instanceof EngineError || thrown instanceof DiskError) return false;
  throw thrown;
}

function takeUp({ readers, others }: Open): void {
  readers.stopTimer();
  readers.takeUp();
  others.takeUp();
}

function stopTimers({ readers, others }: Open): void {
  readers.stopTimer();
  others.stopTimer();
}
