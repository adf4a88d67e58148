/**
 * Restores a lease's journal at a replica that is recovering lost writes (recovery/slot-recovery.ts). The replica
 * cannot wait until the other replicas have applied their pending (accepted but undecided) entries. Deciding an entry
 * takes a majority, and after a power failure a majority may be recovering. So the replica reads the journal's register
 * at the other replicas, and ends up as if it had accepted the states that they hold:
 *
 * ```
 * an entry that any of the states shows to be chosen    is written to the rows
 * the newest state                                      is stored, so that its entry is pending here too
 * ```
 *
 * Once a majority votes again, the journal is closed in the usual way (lease/lease-revoker.ts).
 *
 * No chosen entry is lost, because one of the replicas that are asked has accepted it. If that replica has applied the
 * entry, the recovery copies the entry's rows afterwards. Otherwise the entry is still pending at that replica. In that
 * case either the entry belongs to the newest state, or a newer state says that the entry was chosen.
 *
 * The replica skips a state whose entry no replica could ever accept again, because the journal could then never be
 * closed. There are two such cases:
 * - The entry changes a large collection whose previous version all replicas have lost.
 * - The entry is being proposed again, although another replica has closed the journal and one of the entry's rows has
 *   changed since (`EntryRows.canRepeat`).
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

/** Decodes one replica's state of a journal's register. Throws `DamagedError`. */
export function journalCopy(version: Version, value: Uint8Array | undefined): JournalCopy {
  const journal = decodeJournal(value);
  return { version, value, journal, entry: journal?.last === undefined ? undefined : decodeEntry(journal.last) };
}

/**
 * Returns the rows that a recovering replica must fetch from the other replicas before it restores a journal from these
 * states. They are the rows that an entry changes by a delta, and all rows of an entry that was proposed more than
 * once. `writeChosen` and `newest` check the local versions of these rows.
 */
export function rowsToJudge(copies: readonly Pick<JournalCopy, 'entry'>[]): ReadonlySet<RowName> {
  const rows = new Set<RowName>();
  for (const { entry } of copies) {
    for (const [row, state] of entry?.writes ?? []) {
      if (entry?.was.length !== 0 || baseOf(state) !== undefined) rows.add(row);
    }
  }
  return rows;
}

export interface JournalRecoveryDeps extends EntryRowsDeps {
  readonly acceptor: Acceptor;
  /** Whether the replica has stopped writing, because it is closed or the engine refuses writes. */
  isStopped(): boolean;
}

/** All methods may reject with an `EngineError` or a `DamagedError`. */
export class JournalRecovery {
  private readonly deps: JournalRecoveryDeps;
  private readonly entries: EntryRows;

  constructor(deps: JournalRecoveryDeps) {
    this.deps = deps;
    this.entries = new EntryRows(deps);
  }

  /** Reads this replica's own state of the journal that is stored in the slot `home`. */
  async own(home: number): Promise<JournalCopy> {
    const { rows } = this.deps;
    const row = journalRowOf(home);
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readState()) await rows.fetch(row);
    return journalCopy(rows.held, rows.stateRead);
  }

  /**
   * Applies to the local rows each journal entry that is known to be chosen. `copies` are the journal's states at the
   * replicas, and any of them may show that an entry was chosen. `known` is a further entry that the caller knows to be
   * chosen, if there is one. Returns false if the caller must try again later.
   */
  async writeChosen(copies: readonly JournalCopy[], known: Entry | undefined): Promise<boolean> {
    const chosen = copies.flatMap((copy) => chosenEntryOf(copy, copies) ?? []).concat(known ?? []);
    for (const entry of chosen.sort((a, b) => compareVersions(a.version, b.version))) {
      if (await this.hasLostBase(entry)) continue;
      if (!this.observe(entry) || !(await this.succeeds(() => this.entries.write(entry)))) return false;
    }
    return true;
  }

  /**
   * Returns the newest of the replicas' journal states (`copies`), or undefined if none is usable. A state is unusable
   * if no replica could accept its entry again: the entry has a delta whose base version is lost, or it would undo a
   * write that was made after the journal was closed.
   */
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
   * Whether the entry has a delta whose base version all replicas have lost. Requires: this replica has already fetched
   * the newest surviving version of each of the entry's rows.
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
   * Advances this node's hybrid logical clock to the entry's version, because a node must not store a version that is
   * ahead of its clock. Returns false if the version is too far in the future to be adopted yet.
   */
  private observe({ version, writes }: Entry): boolean {
    const [row] = writes.keys();
    return row === undefined || this.deps.acceptor.prepare(row, version, ZERO_VERSION).kind !== 'unable';
  }

  /**
   * Runs `step`, and repeats it after each disk read that it needs. Returns false if `step` refuses the entry
   * (`lacking`), or if the replica has stopped writing.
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

/**
 * Returns the entry of the given journal state, with the version under which the entry was chosen. Returns undefined if
 * none of the states in `copies` shows that it was chosen.
 */
export function chosenEntryOf({ journal, entry }: JournalCopy, copies: readonly JournalCopy[]): Entry | undefined {
  if (journal === undefined || entry === undefined) return undefined;
  for (const other of copies) {
    const chosen = other.journal === undefined ? undefined : asChosen(entry, journal.id, other.journal);
    if (chosen !== undefined) return chosen;
  }
  return undefined;
}

/**
 * Whether the entry has been proposed more than once, and a replica has seen the journal closed since the entry was
 * first proposed.
 */
function wasClosedSince({ was: [first] }: Entry, copies: readonly JournalCopy[]): boolean {
  if (first === undefined) return false;
  return copies.some(({ journal, version }) => journal?.isOpen === false && compareVersions(version, first) > 0);
}
