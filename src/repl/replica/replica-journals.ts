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
 * Rows of the system database remain ordinary registers. The exceptions are flush markers, and the opening of a single
 * slot's journal while a wide journal covers that slot.
 *
 * Invariants, which `prepare` enforces by refusing any journal state that would break them:
 * - A replica that has accepted an entry keeps it, pending or in its rows, until a later state says that it was not
 *   chosen under any of its versions, or a later lease has found its rows at a majority (lease/past-journals.ts).
 *   So a majority has each chosen entry, and every quorum for one of the entry's rows
 *   includes a replica that has the entry. A replica that has missed an entry never needs the entry itself, because
 *   repair delivers the rows.
 * - Rows are written under versions at or above all promises made for them. So a replica refuses an entry that is older
 *   than a promise, and a node that proposes an entry again gives it a new version.
 * - A replica accepts a new journal only if it has promised no higher ballot for any of the journal's rows. Otherwise a
 *   coordinator may have written such a row with a majority that lacks the journal, and the leaseholder would not know
 *   of that write.
 */

import { assert, must } from '../../util/assert.ts';
import { type Bytes, latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { lookup } from '../../engine/store.ts';
import { type Clock, monotonicMs, type Timers, tickEnd } from '../../env/env.ts';
import type { SlotRange } from './slot-list.ts';
import { isJournalRow, journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { EntryRows, type EntryRowsDeps, type Blocker } from './entry-rows.ts';
import {
  asChosen,
  decodeEntry,
  decodeJournal,
  type Entry,
  isRevocation,
  type Journal,
  versionOfEntry,
} from './journal-state.ts';
import { type Span, spanOfSlot, WideSpans, withSlots } from './span.ts';
import { type Waiter, WaitingLine } from './waiting-line.ts';
import type { ClaimTable } from './claim-table.ts';
import { type Hooks, hook, type Hooked } from '../../util/hooks.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { WideHomes } from './wide-homes.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';

/** The most slots whose journal is looked up in one tick of the event loop. */
const LOOKUPS_PER_TICK = 256;

/** A leaseholder normally reports the outcome of an entry within this time, which includes its delay of the notice. */
const OUTCOME_MS = 20;

const slotState = { UNKNOWN: 0, FREE: 1, OPEN: 2 } as const;

interface Open {
  readonly home: number;
  readonly id: Version;
  /**
   * The slots that a wide lease covers; they do not change while its journal is open. Empty for a lease on a single
   * slot.
   */
  readonly slots: readonly SlotRange[];
  /** Whether it was read from the store. Its holder may then have opened it for other slots, in an earlier topology. */
  readonly isRestored: boolean;
  pending: Entry | undefined;
  /** When the latest state was accepted. */
  acceptedMs: number;
  /** The last pending entry that was known to be chosen, but could not be written to the rows. */
  unwritable?: Entry;
  /** The last entry that was written to the rows. It is not pending again if its state is proposed again. */
  written: Version;
  /** Whether this replica is shutting down, and accepts no further entry. */
  isLeft: boolean;
  /**
   * The reads that wait until the journal's undecided entry (`pending`) has been applied to the rows. They run before
   * the next entry is accepted.
   */
  readonly readers: WaitingLine;
  /** Requests that wait for the journal to be closed. */
  readonly others: WaitingLine;
}

const NO_SLOTS: readonly SlotRange[] = [];

export interface ReplicaJournalsDeps extends EntryRowsDeps {
  readonly hooks: Hooks;
  readonly values: DurableValues;
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly clock: Clock;
  readonly promises: PromiseTable;
  readonly claims: ClaimTable;
  readonly view: Pick<ClusterView, 'topology' | 'remoteRttMs' | 'self'>;
}

/** The leases of this node, which act on what happens to the journals at its replica. */
export interface JournalWatcher {
  /** Called when a request cannot proceed until the journal `id` is closed. */
  onCloseWanted(home: number, id: Version): void;
  /** Called when a request starts to wait for the leaseholder's notice that the journal's latest entry is chosen. */
  onEntryAwaited(home: number, id: Version): void;
  /** Called when such a request has waited for unusually long, and again at intervals. */
  onEntryOverdue(home: number, id: Version, waitedMs: number): void;
  /** Called when this replica has refused a journal that it does not have open. Returns whether that is taken care of. */
  onOpeningMissed(home: number, id: Version): boolean;
  /**
   * Called when this replica's state of the journal in slot `home` has changed. The callback must not read or write
   * rows.
   */
  onUpdated(home: number): void;
  /** Called when the wide journal `id`, which covered these slots, has been closed, or replaced by another node's. */
  onWideClosed(home: number, id: Version, slots: readonly SlotRange[]): void;
}

export const JOURNAL_WATCHER = hook<JournalWatcher>('journal watcher', 'cluster');

export class ReplicaJournals implements RowListener {
  readonly isListening = true;
  private readonly deps: ReplicaJournalsDeps;
  private readonly entries: EntryRows;
  readonly spans: WideSpans;
  /** It is a Buffer for the sake of `indexOf`, which searches many bytes at a time. */
  private readonly states = Buffer.alloc(SLOT_COUNT);
  /** The open journals, by their home slot. */
  private readonly open = new Map<number, Open>();
  /**
   * For each slot that a wide lease covers, the lease's home slot (where its journal is stored) plus 1. The value is 0
   * for all other slots.
   */
  private readonly covers = new Uint16Array(SLOT_COUNT);
  readonly homes: WideHomes;
  /** How many of those have had their journal read from the store. */
  private homesKnown = 0;
  private isWriting = false;
  /**
   * `forgotten` counts how often `forget` has invalidated cached journal state. For each array of slots whose journals
   * have been read, `learned` stores the count at that time. If the two are equal, the journals need not be read again.
   */
  private forgotten = 0;
  private readonly learned = new WeakMap<readonly SlotRange[], number>();
  /**
   * The journals, by home slot, for which this replica currently refuses every PREPARE. A node that fails repeatedly to
   * revoke a lease does this to get a majority of the other replicas (lease/lease-revoker.ts).
   */
  readonly abstaining = new Set<number>();

  private readonly watcher: Hooked<JournalWatcher>;

  constructor(deps: ReplicaJournalsDeps) {
    this.deps = deps;
    this.watcher = deps.hooks.use(JOURNAL_WATCHER);
    this.entries = new EntryRows(deps);
    this.spans = new WideSpans(deps.view);
    this.homes = new WideHomes(deps.values);
  }

  /** Whether the slot is known to have no open journal. */
  isFree(slot: number): boolean {
    return this.states[slot] === slotState.FREE;
  }

  /**
   * Looks up whether an open journal covers the slot. Returns false if the lookup needs a disk read; the caller then
   * awaits `load` and calls again. Throws `EngineError`.
   */
  learn(slot: number): boolean {
    if (this.states[slot] !== slotState.UNKNOWN) return true;
    if (!this.learnHomes()) return false;
    if (this.covers[slot] !== 0) this.states[slot] = slotState.OPEN;
    return this.states[slot] !== slotState.UNKNOWN || this.learnOwn(slot);
  }

  /** Looks up the journals of all these slots, and awaits `rest` between its steps. Rejects with an `EngineError`. */
  async learnAll(slots: readonly SlotRange[], rest = () => tickEnd(this.deps.timers)): Promise<void> {
    do {
      await rest();
      const slot = this.firstUnknown(slots);
      if (slot >= 0 && !this.learn(slot)) await this.load(slot);
    } while (!this.learnSome(slots));
  }

  /** Makes the lookups that fit into one tick and need no disk read. Returns true if none is left. */
  private learnSome(slots: readonly SlotRange[]): boolean {
    let left = LOOKUPS_PER_TICK;
    for (const { from, end } of slots) {
      const states = this.states.subarray(from, end);
      for (let at = states.indexOf(slotState.UNKNOWN); at >= 0; at = states.indexOf(slotState.UNKNOWN, at))
        if (left-- === 0 || !this.learn(from + at)) return false;
    }
    return true;
  }

  /** Returns the first of these slots whose journal has not been looked up, or -1. */
  private firstUnknown(slots: readonly SlotRange[]): number {
    for (const { from, end } of slots) {
      const slot = this.states.indexOf(slotState.UNKNOWN, from);
      if (slot < end) return slot;
    }
    return -1;
  }

  private learnHomes(): boolean {
    for (const { slots } = this.homes; this.homesKnown < slots.length; this.homesKnown++) {
      const home = slots[this.homesKnown] as number;
      if (this.states[home] === slotState.UNKNOWN && !this.learnOwn(home)) return false;
    }
    return true;
  }

  /**
   * Asks for the wide journals to be closed whose slots may have changed, and returns true if none is open. A slot move
   * must wait until then. Closing a journal may require proposing its last entry again, which is possible only while all of the
   * entry's slots have the same replicas. Throws `EngineError`.
   */
  endWide(): boolean {
    if (!this.learnHomes()) {
      this.load(0).catch(failedOnDisk);
      return false;
    }
    const wide = [...this.open.values()].filter(
      ({ home, slots, isRestored }) => slots !== NO_SLOTS && (isRestored || !this.isInForce(home)),
    );
    for (const { home, id } of wide) this.watcher.provider?.onCloseWanted(home, id);
    return wide.length === 0;
  }

  /** Whether the wide journal at `home` covers just the slots that the current topology would give it. */
  isInForce(home: number): boolean {
    return this.spans.isInForce({ home, isWide: true, ranges: this.open.get(home)?.slots ?? NO_SLOTS });
  }

  private learnOwn(slot: number): boolean {
    // A journal that is in `open` need not be read from the store again. Its slot can still be marked as unknown,
    // because `forget` may reset `states` for all slots when a different journal changes.
    if (this.open.has(slot)) {
      this.states[slot] = slotState.OPEN;
      return true;
    }
    const { rows } = this.deps;
    const row = journalRowOf(slot);
    if (rows.lookUpWhole(row) === lookup.MISS || !rows.readState()) return false;
    this.follow(slot, decodeJournal(rows.stateRead), true);
    return true;
  }

  load(slot: number): Promise<void> {
    return this.deps.rows.fetch(journalRowOf(this.homes.slots[this.homesKnown] ?? slot));
  }

  /** Returns the home of the wide journal that covers the slot, or else the slot itself. */
  homeOf(slot: number): number {
    const cover = this.covers[slot] as number;
    return cover === 0 ? slot : cover - 1;
  }

  /** Returns the open journal that covers the slot, if there is one. */
  private openFor(slot: number): Open | undefined {
    return this.open.get(this.homeOf(slot));
  }

  /** Whether the journal `id` is open at this replica. Requires: `learn` has succeeded for the slot `home`. */
  has(home: number, id: Version): boolean {
    const open = this.open.get(home);
    return open !== undefined && equalVersions(open.id, id);
  }

  /**
   * Whether the slot is covered by a wide journal that is stored in a different slot. While it is, the slot cannot have
   * a journal of its own.
   */
  isCovered(slot: number): boolean {
    const cover = this.covers[slot] as number;
    return cover !== 0 && cover - 1 !== slot;
  }

  /** Whether a wide journal covers the slot. */
  isWide(slot: number): boolean {
    return this.covers[slot] !== 0;
  }

  /** Returns the leaseholder's node id (`actor`), or undefined if no open journal covers the slot. */
  leaseholderOf(slot: number): number | undefined {
    return this.isFree(slot) ? undefined : this.openFor(slot)?.id.actor;
  }

  /** The journals that are open at this replica. */
  get opened(): readonly { readonly home: number; readonly id: Version }[] {
    return [...this.open.values()];
  }

  /** The chosen entries, by home slot, that cannot be written because this replica lacks the base of a delta. */
  unwritableEntries(): Map<number, Entry> {
    const entries = new Map<number, Entry>();
    for (const { home, pending, unwritable } of this.open.values())
      if (pending !== undefined && pending === unwritable) entries.set(home, pending);
    return entries;
  }

  pendingAt(home: number): Entry | undefined {
    return this.open.get(home)?.pending;
  }

  /** The rows of the pending entries whose outcome should have been known by now. */
  get overdueRows(): RowName[] {
    const dueMs = monotonicMs(this.deps.clock) - OUTCOME_MS - this.deps.view.remoteRttMs();
    const overdue = [...this.open.values()].filter(({ acceptedMs }) => acceptedMs <= dueMs);
    return overdue.flatMap(({ pending }) => [...(pending?.writes.keys() ?? [])]);
  }

  /** Returns the id of the open journal that is stored in this slot, if there is one. */
  idAt(home: number): Version | undefined {
    return this.open.get(home)?.id;
  }

  /** Returns the id of the journal that covers the slot. Requires: there is one. */
  idFor(slot: number): Version {
    return this.mustBeOpen(slot).id;
  }

  /** Whether the ballot is older than a lease on the slot that is not being revoked. Requires: a journal is open. */
  isBeforeLease(slot: number, ballot: Version): boolean {
    const { id, pending } = this.mustBeOpen(slot);
    return compareVersions(ballot, id) < 0 && (pending?.was.length ?? 0) === 0;
  }

  /** Makes this replica refuse the further entries of an open journal. */
  leave(home: number): void {
    this.mustBeOpen(home).isLeft = true;
  }

  /** Whether this replica has left all open journals, and knows the outcome of each entry that it has accepted. */
  get hasLeftAll(): boolean {
    return [...this.open.values()].every(({ isLeft, pending }) => isLeft && pending === undefined);
  }

  isPending(slot: number, row: RowName): boolean {
    return this.openFor(slot)?.pending?.writes.has(row) === true;
  }

  /**
   * Waits until this replica has no pending (accepted but not yet applied) journal entry for these slots. Entries that
   * were first proposed after the HLC timestamp `upTo` are ignored. Resolves to true, or to false if the wait has timed
   * out. Rejects with an `EngineError`.
   */
  async stillness(slots: readonly SlotRange[], upTo = Number.POSITIVE_INFINITY): Promise<boolean> {
    if (this.isStill(slots, upTo)) return true;
    let learned = 0;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end;) {
        if (this.isFree(slot)) {
          slot++;
          continue;
        }
        if (++learned % LOOKUPS_PER_TICK === 0) await tickEnd(this.deps.timers);
        if (!this.learn(slot)) await this.load(slot);
        else if (!isPendingUpTo(this.openFor(slot), upTo)) slot++;
        else if (!(await this.whenRowsWritten(slot))) return false;
        else if (this.isStill(slots, upTo)) return true;
      }
    }
    return true;
  }

  /** Whether the journals of these slots have been read, and no journal at all has a pending entry up to `upTo`. */
  private isStill(slots: readonly SlotRange[], upTo: number): boolean {
    for (const open of this.open.values()) if (isPendingUpTo(open, upTo)) return false;
    return this.firstUnknown(slots) < 0;
  }

  /**
   * Waits until the journal entries that this replica has accepted so far are applied to the rows or discarded.
   * Resolves to false if the wait has failed, and returns undefined if there is nothing to wait for.
   *
   * Unlike `stillness`, this method waits for all open journals, and not for entries that arrive later. It is also
   * cheaper when called repeatedly with the same `slots` array, because it reads the journals of those slots only once.
   */
  whenEntriesWritten(slots: readonly SlotRange[]): Promise<boolean> | undefined {
    const isKnown = this.learned.get(slots) === this.forgotten;
    const isPending = [...this.open.values()].some(({ pending }) => pending !== undefined);
    return isKnown && !isPending ? undefined : this.untilEntriesWritten(slots);
  }

  /** The stamps of the entries that may be chosen, and have not been written to the rows. */
  get pendingStamps(): number[] {
    return [...this.open.values()].flatMap(({ pending }) => (pending === undefined ? [] : [pending.version.stamp]));
  }

  private async untilEntriesWritten(slots: readonly SlotRange[]): Promise<boolean> {
    const { forgotten } = this;
    // `stillness` reads the slots' journals, and waits for pending entries up to a timestamp. No entry is as old as -1,
    // so this call only reads the journals.
    if (this.learned.get(slots) !== forgotten) await this.stillness(slots, -1);
    this.learned.set(slots, forgotten);
    const written = await Promise.all([...this.open.keys()].map((home) => this.whenNonePending(home)));
    // Report failure if `forget` has run during the wait. It removes a journal from `open`, although the journal may
    // still have an entry that has not been applied.
    return !written.includes(false) && forgotten === this.forgotten;
  }

  /**
   * Resolves to true as soon as the journal in slot `home` has no pending entry, or to false on a timeout. The check
   * runs inside the waiter's callback and not after an `await`, because by then a busy journal would have its next
   * pending entry.
   */
  private whenNonePending(home: number): Promise<boolean> {
    return new Promise((resolve) => {
      const again = (): void => {
        const open = this.open.get(home);
        if (open?.pending === undefined) resolve(true);
        else {
          open.readers.add({ again, giveUp: () => resolve(false) });
          this.watcher.provider?.onEntryAwaited(home, open.id);
        }
      };
      again();
    });
  }

  /**
   * Makes sure that no journal entry with a version at or below `floor` will write rows of these slots any more, and
   * returns false if that cannot be ensured now. The method waits for such entries that are already accepted. To refuse
   * future ones, it raises the promise of each open journal's home slot to `floor`, since an ACCEPT of a journal is
   * checked against that promise. Rejects with an `EngineError`.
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

  /**
   * Queues the waiter until the journal's pending entry has been written to the rows. Requires: the slot's journal is
   * open.
   */
  waitForRows(slot: number, waiter: Waiter): void {
    const { home, id, readers } = this.mustBeOpen(slot);
    readers.add(waiter);
    this.watcher.provider?.onEntryAwaited(home, id);
  }

  /**
   * If a pending journal entry writes the row, queues the waiter until that entry is resolved, and returns true.
   * Otherwise returns false.
   */
  waitForRow(row: RowName, waiter: Waiter): boolean {
    const slot = slotOfRow(row);
    const isPending = this.isPending(slot, row);
    if (isPending) this.waitForRows(slot, waiter);
    return isPending;
  }

  /**
   * Queues the waiter until the slot's journal is closed, which ends the lease, and asks for the journal to be closed.
   * The caller passes `isPatient` if the journal is probably being closed already; the replica then asks only after a
   * timeout. Requires: the slot's journal is open.
   */
  waitForEnd(slot: number, waiter: Waiter, isPatient: boolean): void {
    this.mustBeOpen(slot).others.add(waiter);
    if (!isPatient) this.end(slot);
  }

  /** Asks for the slot's journal to be closed. Requires: it is open. */
  end(slot: number): void {
    const { home, id } = this.mustBeOpen(slot);
    this.watcher.provider?.onCloseWanted(home, id);
  }

  private mustBeOpen(slot: number): Open {
    return must(this.openFor(slot), 'the slot has an open journal');
  }

  // --- ACCEPT ------------------------------------------------------------------------------------------------------

  /**
   * Prepares to accept a new state of the slot's journal. The method applies the previously accepted entry if the new
   * state shows that it was chosen, and checks that the new entry could be applied too. Returns undefined if the state
   * may be accepted. `votesOn` says whether this replica may vote on a slot now. Throws `EngineError` or
   * `DamagedError`.
   */
  prepare(slot: number, journal: Journal | undefined, votesOn: (slot: number) => boolean): Blocker | undefined {
    assert(this.states[slot] !== slotState.UNKNOWN, 'a stored entry is read before a new state replaces it');
    const open = this.open.get(slot);
    const pending = open?.pending;
    let isHeld = false;
    if (open !== undefined && pending !== undefined) {
      if (journal === undefined) return 'lacking';
      isHeld = equalVersions(pending.version, versionOfEntry(journal.last));
      const chosen = isHeld ? undefined : asChosen(pending, open.id, journal);
      const blocker = chosen === undefined ? undefined : this.entries.write(chosen);
      if (blocker === 'lacking') open.unwritable = pending;
      if (blocker !== undefined) return blocker;
      if (chosen !== undefined) this.resolve(open, chosen);
    }
    // Reads that waited for the previous entry are served before the next entry is accepted. Otherwise a row that every
    // entry writes would always be pending, and could never be read.
    const served = open?.pending === undefined ? open?.readers.served() : undefined;
    if (served !== undefined) return served;
    if (journal?.isOpen !== true) return undefined;
    const isNew = open === undefined || !equalVersions(open.id, journal.id);
    const entry = journal.last === undefined ? undefined : decodeEntry(journal.last);
    if (!isNew && open.isLeft && entry !== undefined && !isHeld) return 'lacking';
    // An entry that is in the rows already breaks no promise that was made since, for example for a transaction record.
    if (!isNew && entry !== undefined && equalVersions(open.written, entry.version)) return undefined;
    const span = this.spanOf(slot, journal, entry);
    const blocker = isNew ? this.canOpen(slot, journal.id, span) : undefined;
    if (blocker !== undefined || entry === undefined || isHeld) return blocker;
    const own = this.ownPartOf(entry);
    for (const row of own.writes.keys()) {
      const each = slotOfRow(row);
      const isCovered = span?.has(each) === true && (isNew || this.openFor(each) === open);
      if (!isCovered || !votesOn(each)) return 'lacking';
      if (compareVersions(entry.version, this.deps.promises.highestOfRows(each)) < 0) return 'lacking';
    }
    return this.entries.canRepeat(own) ?? this.entries.canWrite(own);
  }

  /** Whether the journal is a revocation that a later promise has overtaken, so that its revoker must begin anew. */
  isOvertaken(journal: Journal): boolean {
    if (journal.last === undefined || !isRevocation(journal)) return false;
    return [...this.ownPartOf(decodeEntry(journal.last)).writes.keys()].some(
      (row) => compareVersions(journal.id, this.deps.promises.highestOfRows(slotOfRow(row))) < 0,
    );
  }

  /**
   * Returns the entry without the rows of which this node is no replica. If only a wide journal's home slot moves here, its
   * revocation may need this node's vote on the last entry. A majority of the home's current replicas must vote too, and has
   * the rows.
   */
  private ownPartOf(entry: Entry): Entry {
    if (entry.was.length === 0) return entry;
    const { topology, self } = this.deps.view;
    const isOwn = ([row]: [RowName, unknown]): boolean => {
      const replicas = topology?.slots[slotOfRow(row)]?.replicas;
      return replicas === undefined || distinctReplicas(replicas).includes(self);
    };
    return { ...entry, writes: new Map([...entry.writes].filter(isOwn)) };
  }

  private resolve(open: Open, written: Entry): void {
    assert(written.writes === open.pending?.writes, 'only the pending entry is written to the rows');
    open.pending = undefined;
    open.written = written.version;
    this.watcher.provider?.onUpdated(open.home);
  }

  /**
   * Called after this replica has refused a state of the slot's journal. If it has missed the opening, it may never be
   * able to accept the journal, and asks for a renewal.
   *
   * `isFound` means that the state does not come from the leaseholder: a slot move or a repair found it at another
   * replica and proposed it unchanged. The move or repair will keep proposing it, so the journal has to be closed if
   * nobody can renew it. Throws `DamagedError`.
   */
  refused(slot: number, { isOpen, id, last }: Journal, isFound: boolean): void {
    if (last !== undefined) this.entries.keepRefused(decodeEntry(last));
    const { provider } = this.watcher;
    if (!isOpen || this.has(slot, id) || provider?.onOpeningMissed(slot, id) === true) return;
    if (isFound) provider?.onCloseWanted(slot, id);
  }

  /**
   * Returns the slots that the journal covers. Returns undefined for a wide journal that does not fit the current
   * topology. Moving slots are normally left out. But if the journal proposes an entry again, as during the revocation
   * of a lease, all slots of that entry are included.
   */
  private spanOf(home: number, { isWide }: Journal, entry: Entry | undefined): Span | undefined {
    if (!isWide) return spanOfSlot(home);
    if (entry === undefined || entry.was.length === 0) return this.spans.at(home);
    return this.spans.including(home, [...entry.writes.keys()].map(slotOfRow));
  }

  /**
   * Checks whether this replica can accept the journal of a lease that it has not seen before. Returns undefined if it
   * can.
   */
  private canOpen(home: number, id: Version, span: Span | undefined): Blocker | undefined {
    const { promises, claims } = this.deps;
    if (span === undefined || span.ranges.some(({ from, end }) => promises.isAnyKeyAbove(from, end, id)))
      return 'lacking';
    const claim = claims.anyWhere(span.has);
    if (claim !== undefined) return new Promise((resolve) => claims.wait(claim, resolve));
    if (!span.isWide) return undefined;
    if (!this.homes.has(home)) return this.homes.add(home);
    if (!this.learnSome(span.ranges)) return this.learnAll(span.ranges);
    for (const other of this.open.values()) {
      // Another open journal has to be closed before the new one can cover its slots.
      const slot = other.home === home ? undefined : this.slotCoveredBy(other, span);
      if (slot !== undefined)
        return new Promise((resolve) => this.waitForEnd(slot, { again: resolve, giveUp: resolve }, false));
    }
    return undefined;
  }

  /** Returns a slot of the span, other than its home, that the journal covers. */
  private slotCoveredBy(open: Open, { home, has }: Span): number | undefined {
    for (const { from, end } of withSlots(open.slots, [open.home])) {
      for (let slot = from; slot < end; slot++)
        if (slot !== home && has(slot) && this.openFor(slot) === open) return slot;
    }
    return undefined;
  }

  /**
   * Updates the in-memory state of the slot's journal after a new state has been stored or read. This object keeps a
   * reference to the journal's entry, so `journal.last` must not point into a buffer that will be reused.
   */
  follow(slot: number, journal: Journal | undefined, isRestored = false): void {
    const before = this.open.get(slot);
    if (journal?.isOpen !== true) {
      this.drop(slot, slotState.FREE);
      this.states[slot] = this.covers[slot] === 0 ? slotState.FREE : slotState.OPEN;
    } else {
      const { id, last } = journal;
      const isSame =
        last !== undefined && equalVersions(before?.pending?.version ?? ZERO_VERSION, versionOfEntry(last));
      const pending = isSame ? before?.pending : last === undefined ? undefined : decodeEntry(last);
      const acceptedMs = monotonicMs(this.deps.clock);
      if (before !== undefined && equalVersions(before.id, id)) {
        before.pending = equalVersions(before.written, pending?.version ?? ZERO_VERSION) ? undefined : pending;
        before.acceptedMs = acceptedMs;
      } else {
        this.drop(slot, slotState.FREE);
        const slots = journal.isWide ? this.slotsFor(slot, pending) : NO_SLOTS;
        const { timers, view } = this.deps;
        const readers = new WaitingLine(timers, view.remoteRttMs(), (waitedMs) =>
          this.watcher.provider?.onEntryOverdue(slot, id, waitedMs),
        );
        const others = new WaitingLine(timers, view.remoteRttMs(), () =>
          this.watcher.provider?.onCloseWanted(slot, id),
        );
        this.open.set(slot, {
          home: slot,
          id,
          slots,
          pending,
          acceptedMs,
          written: ZERO_VERSION,
          isLeft: false,
          isRestored,
          readers,
          others,
        });
        for (const { from, end } of slots) {
          this.covers.fill(slot + 1, from, end);
          this.states.fill(slotState.OPEN, from, end);
        }
        this.states[slot] = slotState.OPEN;
      }
    }
    this.watcher.provider?.onUpdated(slot);
    if (before === undefined) return;
    if (before.slots !== NO_SLOTS && this.open.get(slot)?.id.actor !== before.id.actor)
      this.watcher.provider?.onWideClosed(slot, before.id, before.slots);
    takeUp(before);
  }

  /**
   * Returns the slots that a wide journal covers. They include the slots that its pending entry writes, even if those
   * slots have different replicas by now.
   */
  private slotsFor(home: number, entry: Entry | undefined): readonly SlotRange[] {
    return withSlots(this.spans.at(home)?.ranges ?? [], Array.from(entry?.writes.keys() ?? [], slotOfRow));
  }

  /**
   * Removes the open journal that is stored in `slot` from memory, and returns it. If it was a wide journal, the slots
   * that it covered get the value `state` in `states`.
   */
  private drop(slot: number, state: number): Open | undefined {
    const open = this.open.get(slot);
    if (open === undefined) return undefined;
    this.open.delete(slot);
    stopTimers(open);
    // When a data centre is declared lost, slots that had different replicas can end up with the same ones, while
    // their leases are still open. A wide journal that is read from disk afterwards then seems to cover slots that
    // have an open journal of their own. So the journals of these slots must be read again.
    const mayHide = open.slots !== NO_SLOTS && (this.deps.view.topology?.lost.length ?? 0) > 0;
    const uncovered = mayHide ? slotState.UNKNOWN : state;
    const { covers, states } = this;
    for (const { from, end } of open.slots) {
      for (let each = from; each < end; each++) {
        if (covers[each] !== slot + 1) continue;
        covers[each] = 0;
        states[each] = uncovered;
      }
    }
    if (mayHide) this.homesKnown = 0;
    return open;
  }

  /**
   * Called when the entry with this version is known to be chosen. If that is the entry that this replica has accepted
   * but not yet applied (the pending entry), the method writes it to the rows and returns true.
   *
   * Returns false if the pending entry does not have this version, or cannot be written, as on a full disk. A request
   * that needs the entry's rows will then ask for the journal to be closed.
   *
   * Returns a `Promise` if a row must be read from disk first. It resolves to true if the caller should call again.
   */
  chosen(slot: number, version: Version): boolean | Promise<boolean> {
    const open = this.open.get(slot);
    const pending = open?.pending;
    if (open !== undefined && equalVersions(open.written, version)) return true;
    if (open === undefined || pending === undefined || !equalVersions(pending.version, version)) return false;
    try {
      const blocker = this.entries.write(pending);
      if (blocker === 'lacking') return false;
      if (blocker !== undefined) return blocker.then(() => true, failedOnDisk);
    } catch (thrown) {
      return failedOnDisk(thrown);
    }
    this.resolve(open, pending);
    takeUp(open);
    return true;
  }

  // --- rows written in other ways ----------------------------------------------------------------------------------

  /**
   * Runs `write`, which stores a new state of a journal. Normally a write to a journal's row makes this object discard
   * its in-memory state of that journal; this method suppresses that. The caller must pass the new state to `follow`
   * afterwards.
   */
  writing<T>(write: () => T): T {
    assert(!this.isWriting, 'one journal is stored at a time');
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

  changedInBulk(slot: number): void {
    this.forget(slot);
  }

  private forget(slot: number): void {
    this.forgotten++;
    const open = this.drop(slot, slotState.UNKNOWN);
    this.states[slot] = slotState.UNKNOWN;
    if (this.homes.has(slot)) {
      // This slot may be the home of a wide journal now, which could cover any other slot.
      this.homesKnown = 0;
      this.states.fill(slotState.UNKNOWN);
    }
    // This method runs while a write is being reported to the row listeners. The waiting requests resume only at the
    // end of the tick, because they would overwrite that write's buffers before the other listeners have seen them.
    if (open !== undefined) this.deps.timers.atTickEnd(() => takeUp(open));
    this.watcher.provider?.onUpdated(slot);
  }

  close(): void {
    for (const open of this.open.values()) stopTimers(open);
  }
}

/** Whether the journal has a pending entry that was first proposed at or before the HLC timestamp `stamp`. */
function isPendingUpTo(open: Open | undefined, stamp: number): boolean {
  const pending = open?.pending;
  return pending !== undefined && (pending.was[0] ?? pending.version).stamp <= stamp;
}

/** Returns false for an error of the disk or the engine, and rethrows any other error, which is a bug. */
function failedOnDisk(thrown: unknown): false {
  if (isStorageError(thrown)) return false;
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
