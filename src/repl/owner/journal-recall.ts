/**
 * How a recovering replica (recovery/slot-recovery.ts) restores a journal. It cannot wait until the other replicas have
 * applied their pending entries: that takes a majority, and after a power failure a majority may be recovering. So it
 * reads the journal's register at the other replicas, and ends up as if it had accepted the states that they hold:
 *
 * ```
 * an entry that any of the states shows to be chosen    is written to the rows
 * the newest state                                      is stored, so that its entry is pending here too
 * ```
 *
 * Once a majority votes again, the journal is closed in the usual way (lease/lease-revoker.ts).
 *
 * No chosen entry is lost, because one of the replicas that are asked has accepted it. If that replica has applied it,
 * the recovery copies its rows afterwards. Otherwise the entry is pending there, and either it is the entry of the
 * newest state, or a newer state says that it was chosen.
 *
 * A state is skipped if no replica could ever accept its entry again, since the journal could then never be closed:
 * - The entry changes a large collection whose previous version all replicas have lost.
 * - It repeats an entry of a journal that another replica has closed, and a row has changed since
 *   (`EntryRows.canRepeat`).
 */

import { lookup } from '../../engine/store.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { Acceptor } from '../register/acceptor.ts';
import { journalRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { EntryRows, type EntryRowsDeps, type Blocker } from './entry-rows.ts';
import { asChosen, decodeEntry, decodeJournal, type Entry, type Journal } from './journal-state.ts';

/** One replica's state of a journal's register. */
export interface JournalCopy {
  readonly version: Version;
  readonly value: Uint8Array | undefined;
  readonly journal: Journal | undefined;
  readonly entry: Entry | undefined;
}

/** Decodes a state. Throws `DamagedError`. */
export function journalCopy(version: Version, value: Uint8Array | undefined): JournalCopy {
  const journal = decodeJournal(value);
  return { version, value, journal, entry: journal?.last === undefined ? undefined : decodeEntry(journal.last) };
}

/**
 * Returns the rows that must be fetched from the other replicas before `writeChosen` and `newest` look at these states.
 */
export function rowsToJudge(copies: readonly JournalCopy[]): ReadonlySet<RowName> {
  const rows = new Set<RowName>();
  for (const { entry } of copies) {
    for (const [row, state] of entry?.writes ?? []) {
      if (entry?.was.length !== 0 || baseOf(state) !== undefined) rows.add(row);
    }
  }
  return rows;
}

export interface JournalRecallDeps extends EntryRowsDeps {
  readonly acceptor: Acceptor;
  /** Whether the replica has stopped writing, because it is closed or the engine refuses writes. */
  isStopped(): boolean;
}

/** All methods may reject with an `EngineError` or a `DamagedError`. */
export class JournalRecall {
  private readonly deps: JournalRecallDeps;
  private readonly entries: EntryRows;

  constructor(deps: JournalRecallDeps) {
    this.deps = deps;
    this.entries = new EntryRows(deps);
  }

  /** Returns this replica's state of the journal. */
  async own(home: number): Promise<JournalCopy> {
    const { rows } = this.deps;
    const row = journalRowOf(home);
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readState()) await rows.fetch(row);
    return journalCopy(rows.held, rows.stateRead);
  }

  /**
   * Writes to the rows each entry that one of these states shows to be chosen, and the entry `known`, if there is one.
   * Returns false if that has to be tried again later.
   */
  async writeChosen(copies: readonly JournalCopy[], known: Entry | undefined): Promise<boolean> {
    const chosen = copies.flatMap((copy) => chosenEntryOf(copy, copies) ?? []).concat(known ?? []);
    for (const entry of chosen.sort((a, b) => compareVersions(a.version, b.version))) {
      if (await this.hasLostBase(entry)) continue;
      if (!this.observe(entry) || !(await this.succeeds(() => this.entries.write(entry)))) return false;
    }
    return true;
  }

  /** Returns the newest of these states that does not have to be skipped. */
  async newest(copies: readonly JournalCopy[]): Promise<JournalCopy | undefined> {
    for (const copy of copies.toSorted((a, b) => compareVersions(b.version, a.version))) {
      const { entry } = copy;
      if (entry === undefined) return copy;
      if (await this.hasLostBase(entry)) continue;
      if (!wasClosedSince(entry, copies) || (await this.succeeds(() => this.entries.canRepeat(entry)))) return copy;
    }
    return undefined;
  }

  /**
   * Whether the entry has a delta whose base is lost. Requires: this replica has the newest surviving version of its
   * rows.
   */
  private async hasLostBase({ writes }: Entry): Promise<boolean> {
    const { rows } = this.deps;
    for (const [row, state] of writes) {
      const base = baseOf(state);
      if (base === undefined) continue;
      while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
      if (compareVersions(rows.held, base) < 0) return true;
    }
    return false;
  }

  /**
   * Advances the clock to the entry, since no row may be newer than the clock. Returns false if it is too far ahead for
   * now.
   */
  private observe({ version, writes }: Entry): boolean {
    const [row] = writes.keys();
    return row === undefined || this.deps.acceptor.prepare(row, version, ZERO_VERSION).kind !== 'unable';
  }

  /**
   * Runs the step, and again after each disk read that it needs. Returns false if it is refused or the replica stops.
   */
  private async succeeds(step: () => Blocker | undefined): Promise<boolean> {
    while (!this.deps.isStopped()) {
      const blocker = step();
      if (blocker === undefined || blocker === 'lacking') return blocker === undefined;
      await blocker;
    }
    return false;
  }
}

function baseOf(state: Uint8Array | undefined): Version | undefined {
  return state === undefined ? undefined : decodeRowState(state).cells?.base;
}

/** Returns the entry of this state as it was chosen, if one of the states shows that it was. */
function chosenEntryOf({ journal, entry }: JournalCopy, copies: readonly JournalCopy[]): Entry | undefined {
  if (journal === undefined || entry === undefined) return undefined;
  for (const other of copies) {
    const chosen = other.journal === undefined ? undefined : asChosen(entry, journal.id, other.journal);
    if (chosen !== undefined) return chosen;
  }
  return undefined;
}

/** Whether the entry is a repetition, and a replica has seen the journal closed since the entry was first proposed. */
function wasClosedSince({ was: [first] }: Entry, copies: readonly JournalCopy[]): boolean {
  if (first === undefined) return false;
  return copies.some(({ journal, version }) => journal?.isOpen === false && compareVersions(version, first) > 0);
}
