/**
 * How an owner that is recovering (recovery/slot-recovery.ts) gets a journal back. It cannot wait until the other owners have
 * written their pending entries to the rows: that takes a majority, and after a power failure a majority may be recovering.
 * So it reads the journal's register at the other owners, and ends up as if it had accepted what they hold:
 *
 * ```
 * an entry that any of the states shows to be chosen    is written to the rows
 * the newest state                                      is stored, so that its entry is pending here too
 * ```
 *
 * Once a majority votes again, the journal is closed in the usual way (lease-revoker.ts).
 *
 * Why no chosen entry is lost: an owner that is asked has accepted it. If that owner has it in its rows, the rows are listed
 * afterwards. Otherwise it is pending there, and either it is the entry of the newest state, or a newer state says that it
 * was chosen.
 *
 * A state is passed over if no owner could ever accept its entry again, since the journal could then never be closed:
 * - The entry changes a large collection whose previous version all owners have lost.
 * - It repeats an entry of a journal that another owner has closed, and a row has changed since (`EntryRows.canRepeat`).
 */

import { lookup } from '../../engine/store.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { Acceptor } from '../register/acceptor.ts';
import { journalRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { EntryRows, type EntryRowsDeps, type Hindrance } from './entry-rows.ts';
import { asChosen, decodeEntry, decodeJournal, type Entry, type Journal } from './journal-state.ts';

/** A state of a journal's register, as one owner holds it. */
export interface JournalCopy {
  readonly version: Version;
  readonly value: Uint8Array | undefined;
  readonly journal: Journal | undefined;
  readonly entry: Entry | undefined;
}

/** Throws `DamagedError`. */
export function journalCopy(version: Version, value: Uint8Array | undefined): JournalCopy {
  const journal = decodeJournal(value);
  return { version, value, journal, entry: journal?.last === undefined ? undefined : decodeEntry(journal.last) };
}

/** The rows that must have been fetched from the other owners before these states are judged. */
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
  /** Whether the owner writes nothing: the engine refuses, or it is closed. */
  isStopped(): boolean;
}

/** All methods reject with an `EngineError` or a `DamagedError`. */
export class JournalRecall {
  private readonly parts: JournalRecallDeps;
  private readonly entries: EntryRows;

  constructor(parts: JournalRecallDeps) {
    this.parts = parts;
    this.entries = new EntryRows(parts);
  }

  /** Returns this owner's state of the journal. */
  async own(home: number): Promise<JournalCopy> {
    const { rows } = this.parts;
    const row = journalRowOf(home);
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readState()) await rows.fetch(row);
    return journalCopy(rows.held, rows.stateRead);
  }

  /**
   * Writes to the rows each entry that one of these states shows to be chosen, and the entry `known`, if there is one. Returns
   * false if that has to be tried again later.
   */
  async writeChosen(copies: readonly JournalCopy[], known: Entry | undefined): Promise<boolean> {
    const chosen = copies.flatMap((copy) => chosenEntryOf(copy, copies) ?? []).concat(known ?? []);
    for (const entry of chosen.sort((a, b) => compareVersions(a.version, b.version))) {
      if (await this.hasLostBase(entry)) continue;
      if (!this.observe(entry) || !(await this.succeeds(() => this.entries.write(entry)))) return false;
    }
    return true;
  }

  /** Returns the newest of these states that this owner should store. */
  async newest(copies: readonly JournalCopy[]): Promise<JournalCopy | undefined> {
    for (const copy of copies.toSorted((a, b) => compareVersions(b.version, a.version))) {
      const { entry } = copy;
      if (entry === undefined) return copy;
      if (await this.hasLostBase(entry)) continue;
      if (!wasClosedSince(entry, copies) || (await this.succeeds(() => this.entries.canRepeat(entry)))) return copy;
    }
    return undefined;
  }

  /** Whether the entry has a delta against a version that is newer than this owner's, which is the newest of all owners. */
  private async hasLostBase({ writes }: Entry): Promise<boolean> {
    const { rows } = this.parts;
    for (const [row, state] of writes) {
      const base = baseOf(state);
      if (base === undefined) continue;
      while (rows.lookUp(row) === lookup.MISS) await rows.fetch(row);
      if (compareVersions(rows.held, base) < 0) return true;
    }
    return false;
  }

  /** No row may have a version above the clock's ceiling. Returns false if the entry is too far ahead for now. */
  private observe({ version, writes }: Entry): boolean {
    const [row] = writes.keys();
    return row === undefined || this.parts.acceptor.prepare(row, version, ZERO_VERSION).kind !== 'unable';
  }

  /** Repeats the step while it waits for the disk. */
  private async succeeds(step: () => Hindrance | undefined): Promise<boolean> {
    while (!this.parts.isStopped()) {
      const hindrance = step();
      if (hindrance === undefined || hindrance === 'lacking') return hindrance === undefined;
      await hindrance;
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

/** Whether the entry is a repetition, and an owner has seen its journal closed since it was first proposed. */
function wasClosedSince({ was: [first] }: Entry, copies: readonly JournalCopy[]): boolean {
  if (first === undefined) return false;
  return copies.some(({ journal, version }) => journal?.isOpen === false && compareVersions(version, first) > 0);
}
