/**
 * A replica's side of leases (docs/design/lease.md). While a journal is open, the rows of its slots (span.ts) change
 * only through the journal's entries.
 *
 * ```
 * ACCEPT of the journal      its entry becomes *pending*; the previous entry is written to the rows if it was chosen
 * `chosen`                   the pending entry is written to the rows
 * ACCEPT that closes it      the pending entry is resolved in the same way; each row is a register of its own again
 * PREPARE, ACCEPT of a row   waits until the journal is closed, and asks for that
 * READ of a row              waits while the row is in the pending entry, which may be chosen already;
 *                            it is answered before the next entry is accepted
 * ```
 *
 * Rows of the system database remain ordinary registers. The exceptions are flush markers, and the journal of a single
 * slot while a wide journal covers that slot.
 *
 * Invariants, which `prepare` enforces by refusing a state:
 * - A replica that has accepted an entry keeps it, pending or in its rows, until a later state says that it was not
 *   chosen under any of its versions. So a majority has each chosen entry, and every quorum for one of its rows meets
 *   it. A replica that has missed an entry never needs it: repair brings it the rows.
 * - Rows are written under versions at or above all promises made for them. So a replica refuses an entry that is older
 *   than a promise, and a node that proposes an entry again gives it a new version.
 * - A replica accepts a new journal only if it has promised no higher ballot for any of the journal's rows. Otherwise a
 *   coordinator may have written such a row with a majority that lacks the journal, unknown to the leaseholder.
 */

import { must } from '../../util/assert.ts';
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
import { EntryRows, type EntryRowsDeps, type Blocker } from './entry-rows.ts';
import { asChosen, decodeEntry, decodeJournal, type Entry, type Journal, versionOfEntry } from './journal-state.ts';
import { HOMES, type Span, spanOfSlot, WideSpans } from './span.ts';
import { type Waiter, WaitingLine } from './waiting-line.ts';

/** The most slots whose journal is looked up in one tick of the event loop. */
const LOOKUPS_PER_TICK = 1_024;

const slotState = { UNKNOWN: 0, FREE: 1, OPEN: 2 } as const;

interface Open {
  readonly home: number;
  readonly id: Version;
  /** The slots of a wide journal, fixed until it is closed. Empty for the journal of a single slot. */
  readonly slots: readonly number[];
  pending: Entry | undefined;
  /** Requests that wait for the pending entry to reach the rows. They run before the next entry is accepted. */
  readonly readers: WaitingLine;
  /** Requests that wait for the journal to be closed. */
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
  private readonly deps: OwnerJournalsDeps;
  private readonly entries: EntryRows;
  readonly spans: WideSpans;
  private readonly states = new Uint8Array(SLOT_COUNT);
  /** The open journals, by their home slot. */
  private readonly open = new Map<number, Open>();
  /** For each slot, 1 + the home of the wide journal that covers it, or 0 if none does. */
  private readonly covers = new Uint8Array(SLOT_COUNT);
  /** The journals of all slots below this one have been looked up, so any wide journal among them is known. */
  private homesKnown = 0;
  private isWriting = false;
  /** The home slots of journals for which this replica refuses every PREPARE at the moment (lease/lease-revoker.ts). */
  readonly abstaining = new Set<number>();

  // lease/leases.ts sets these four callbacks.

  /** A request needs the journal `id` to be closed. */
  onCloseWanted: (home: number, id: Version) => void = () => undefined;
  /** A request waits to learn that the journal's pending entry is chosen. */
  onEntryAwaited: (home: number) => void = () => undefined;
  /** This replica's state of the journal has changed. The callback must not use the replica's rows. */
  onUpdated: (home: number) => void = () => undefined;
  /** The wide journal of these slots has been closed or replaced. */
  onWideClosed: (home: number, slots: readonly number[]) => void = () => undefined;

  constructor(deps: OwnerJournalsDeps) {
    this.deps = deps;
    this.entries = new EntryRows(deps);
    this.spans = new WideSpans(deps.view);
  }

  /** Whether the slot is known to have no open journal. */
  isFree(slot: number): boolean {
    return this.states[slot] === slotState.FREE;
  }

  /**
   * Looks up whether an open journal covers the slot. Returns false if that needs the disk: await `load` and call
   * again. Throws `EngineError`.
   */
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
   * Asks for all wide journals to be closed, and returns true if there is none. Slot moves wait for that, because an
   * entry can be proposed again only while all its slots have the same replicas. Throws `EngineError`.
   */
  endWide(): boolean {
    if (!this.learnHomes()) {
      this.load(this.homesKnown).catch(failedOnDisk);
      return false;
    }
    const wide = [...this.open.values()].filter(({ slots }) => slots !== NO_SLOTS);
    for (const { home, id } of wide) this.onCloseWanted(home, id);
    return wide.length === 0;
  }

  private learnOwn(slot: number): boolean {
    // `forget` resets the states of all slots, but the other open journals remain valid.
    if (this.open.has(slot)) {
      this.states[slot] = slotState.OPEN;
      return true;
    }
    const { rows } = this.deps;
    const row = journalRowOf(slot);
    if (rows.lookUpWhole(row) === lookup.MISS || !rows.readState()) return false;
    this.follow(slot, decodeJournal(rows.stateRead));
    return true;
  }

  load(slot: number): Promise<void> {
    return this.deps.rows.fetch(journalRowOf(this.homesKnown < HOMES ? this.homesKnown : slot));
  }

  /** Returns the open journal that covers the slot, if there is one. */
  private openFor(slot: number): Open | undefined {
    const cover = this.covers[slot] as number;
    return this.open.get(cover === 0 ? slot : cover - 1);
  }

  /** Whether the journal `id` is open at this replica. Requires: `learn` has succeeded for its home. */
  has(home: number, id: Version): boolean {
    const open = this.open.get(home);
    return open !== undefined && equalVersions(open.id, id);
  }

  /** Whether a wide journal with another home covers the slot. The slot cannot have its own journal meanwhile. */
  isCovered(slot: number): boolean {
    const cover = this.covers[slot] as number;
    return cover !== 0 && cover - 1 !== slot;
  }

  /** Whether a wide journal covers the slot. */
  isWide(slot: number): boolean {
    return this.covers[slot] !== 0;
  }

  /** Returns the leaseholder's actor number, or undefined if no open journal covers the slot. */
  leaseholderOf(slot: number): number | undefined {
    return this.isFree(slot) ? undefined : this.openFor(slot)?.id.actor;
  }

  /** The journals that are open at this replica. */
  get opened(): readonly { readonly home: number; readonly id: Version }[] {
    return [...this.open.values()];
  }

  isPending(slot: number, row: RowName): boolean {
    return this.openFor(slot)?.pending?.writes.has(row) === true;
  }

  /**
   * Resolves when no row of these slots is in a pending entry. Entries first proposed after the stamp `upTo` are
   * ignored. Returns false on timeout. Rejects with an `EngineError`.
   */
  async stillness(slots: readonly SlotRange[], upTo = Number.POSITIVE_INFINITY): Promise<boolean> {
    let learned = 0;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end;) {
        if (this.isFree(slot)) {
          slot++;
          continue;
        }
        if (++learned % LOOKUPS_PER_TICK === 0) await turnEnd(this.deps.timers);
        if (!this.learn(slot)) await this.load(slot);
        else if (!isPendingUpTo(this.openFor(slot), upTo)) slot++;
        else if (!(await this.whenRowsWritten(slot))) return false;
      }
    }
    return true;
  }

  /**
   * Makes sure that no entry at or below `floor` will write rows of these slots any more. Returns false if one still
   * may. The promises of the other slots do not bind a wide journal, so that of its home is raised. Rejects with an
   * `EngineError`.
   */
  async fence(slots: readonly SlotRange[], floor: Version): Promise<boolean> {
    if (!(await this.stillness(slots, floor.stamp))) return false;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) {
        const open = this.openFor(slot);
        if (this.states[slot] === slotState.UNKNOWN || isPendingUpTo(open, floor.stamp)) return false;
        if (open !== undefined) this.deps.promises.raiseSlot(open.home, floor);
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
    const { home, readers } = this.mustBeOpen(slot);
    readers.add(waiter);
    this.onEntryAwaited(home);
  }

  /** If the row is in a pending entry, queues the waiter until that is resolved. Returns false if it is not. */
  waitForRow(row: RowName, waiter: Waiter): boolean {
    const slot = slotOfRow(row);
    const isPending = this.isPending(slot, row);
    if (isPending) this.waitForRows(slot, waiter);
    return isPending;
  }

  /**
   * Waits until the journal is closed, and asks for that. With `isPatient` it asks only after a timeout, because the
   * journal is probably being closed already. Requires: the slot's journal is open.
   */
  waitForEnd(slot: number, waiter: Waiter, isPatient: boolean): void {
    this.mustBeOpen(slot).others.add(waiter);
    if (!isPatient) this.end(slot);
  }

  /** Asks for the slot's journal to be closed. Requires: it is open. */
  end(slot: number): void {
    const { home, id } = this.mustBeOpen(slot);
    this.onCloseWanted(home, id);
  }

  private mustBeOpen(slot: number): Open {
    return must(this.openFor(slot), 'the slot has an open journal');
  }

  // --- ACCEPT ------------------------------------------------------------------------------------------------------

  /**
   * Prepares to accept a new state of the slot's journal: resolves the pending entry, and checks that the new entry
   * could be written. Returns undefined if the state may be accepted. `votesOn` says whether this replica votes on a
   * slot now. Throws `EngineError` or `DamagedError`.
   */
  prepare(slot: number, journal: Journal | undefined, votesOn: (slot: number) => boolean): Blocker | undefined {
    const open = this.open.get(slot);
    const pending = open?.pending;
    let isHeld = false;
    if (open !== undefined && pending !== undefined) {
      if (journal === undefined) return 'lacking';
      isHeld = equalVersions(pending.version, versionOfEntry(journal.last));
      const chosen = isHeld ? undefined : asChosen(pending, open.id, journal);
      const blocker = chosen === undefined ? undefined : this.entries.write(chosen);
      if (blocker !== undefined) return blocker;
      if (chosen !== undefined) open.pending = undefined;
    }
    // Waiting reads go first. Otherwise a row that is in every entry could never be read.
    const served = open?.pending === undefined ? open?.readers.served() : undefined;
    if (served !== undefined) return served;
    if (journal?.isOpen !== true) return undefined;
    const isNew = open === undefined || !equalVersions(open.id, journal.id);
    const entry = journal.last === undefined ? undefined : decodeEntry(journal.last);
    const span = this.spanOf(slot, journal, entry);
    const blocker = isNew ? this.canOpen(slot, journal.id, span?.slots) : undefined;
    if (blocker !== undefined || entry === undefined || isHeld) return blocker;
    for (const row of entry.writes.keys()) {
      const each = slotOfRow(row);
      const isCovered = span?.has(each) === true && (isNew || this.openFor(each) === open);
      if (!isCovered || !votesOn(each)) return 'lacking';
      if (compareVersions(entry.version, this.deps.promises.highestOfRows(each)) < 0) return 'lacking';
    }
    return this.entries.canRepeat(entry) ?? this.entries.canWrite(entry);
  }

  /**
   * Reports that a state of the slot's journal was refused. `isFound` means that a move or a repair proposed the state
   * unchanged, and will keep doing so. A replica that missed the opening may never accept it, so the journal has to be
   * closed. Throws `DamagedError`.
   */
  refused(slot: number, { isOpen, id, last }: Journal, isFound: boolean): void {
    if (last !== undefined) this.entries.keepRefused(decodeEntry(last));
    if (isFound && isOpen && !this.has(slot, id)) this.onCloseWanted(slot, id);
  }

  /** Returns the journal's span. A journal that repeats an entry covers that entry's slots, even if they are moving. */
  private spanOf(home: number, { isWide }: Journal, entry: Entry | undefined): Span | undefined {
    if (!isWide) return spanOfSlot(home);
    if (entry === undefined || entry.was.length === 0) return this.spans.at(home);
    return this.spans.including(home, [...entry.writes.keys()].map(slotOfRow));
  }

  /** Checks whether this replica can accept a journal that is new to it. Returns undefined if so. */
  private canOpen(home: number, id: Version, slots: readonly number[] | undefined): Blocker | undefined {
    const { promises } = this.deps;
    if (slots === undefined) return 'lacking';
    for (const slot of slots) {
      if (compareVersions(id, promises.highestOfRows(slot)) < 0) return 'lacking';
      if (slot === home) continue;
      if (!this.learn(slot)) return this.load(slot);
      // The slot's own journal has to be closed first.
      if (!this.isFree(slot) && this.openFor(slot)?.home !== home) {
        return new Promise((resolve) => this.waitForEnd(slot, { again: resolve, giveUp: resolve }, false));
      }
    }
    return undefined;
  }

  /** Records the state of the slot's journal that was just stored. The entry is kept, so its bytes must be a copy. */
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
        const line = (): WaitingLine => new WaitingLine(this.deps.timers, () => this.onCloseWanted(slot, id));
        this.open.set(slot, { home: slot, id, slots, pending, readers: line(), others: line() });
        for (const each of slots) {
          this.covers[each] = slot + 1;
          this.states[each] = slotState.OPEN;
        }
        this.states[slot] = slotState.OPEN;
      }
    }
    this.onUpdated(slot);
    if (before === undefined) return;
    if (before.slots !== NO_SLOTS && this.open.get(slot) !== before) this.onWideClosed(slot, before.slots);
    takeUp(before);
  }

  /** Returns the slots of a wide journal, including those of its entry, which may have other replicas by now. */
  private slotsFor(home: number, entry: Entry | undefined): readonly number[] {
    const slots = new Set(this.spans.at(home)?.slots);
    for (const row of entry?.writes.keys() ?? []) slots.add(slotOfRow(row));
    return [...slots];
  }

  /** Forgets the open journal at this home, and gives `state` to the slots that it covered. */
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
   * Writes the pending entry to the rows, now that it is known to be chosen. Returns false if this version is not
   * pending or cannot be written, as on a full disk; a request that needs its rows then gets the journal closed.
   * Returns a promise if a row must be read from disk first; it resolves to true if the call should be repeated.
   */
  chosen(slot: number, version: Version): boolean | Promise<boolean> {
    const open = this.open.get(slot);
    const pending = open?.pending;
    if (open === undefined || pending === undefined || !equalVersions(pending.version, version)) return false;
    try {
      const blocker = this.entries.write(pending);
      if (blocker === 'lacking') return false;
      if (blocker !== undefined) return blocker.then(() => true, failedOnDisk);
    } catch (thrown) {
      return failedOnDisk(thrown);
    }
    open.pending = undefined;
    takeUp(open);
    return true;
  }

  // --- rows written in other ways ----------------------------------------------------------------------------------

  /** Runs a write to a journal's row without invalidating what is known of it. The caller then calls `follow`. */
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
      // This slot may be the home of a wide journal now, which could cover any other slot.
      this.homesKnown = Math.min(this.homesKnown, slot);
      this.states.fill(slotState.UNKNOWN);
    }
    // Waiting requests resume at the end of the tick. They would reuse the buffers of the write that is being reported,
    // which other listeners have yet to see.
    if (open !== undefined) this.deps.timers.atTurnEnd(() => takeUp(open));
    this.onUpdated(slot);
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

/** Returns false for an error of the disk or the engine, and rethrows any other error, which is a bug. */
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
