/**
 * Applies the entries of a lease's journal to this replica's rows, and checks in advance whether an entry can be
 * applied.
 */

import { lookup } from '../../engine/store.ts';
import type { BaseSource, ReplicaRows } from './replica-rows.ts';
import type { RowCopies } from './row-copies.ts';
import { baseOf, decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import type { Entry } from './journal-state.ts';

/**
 * Why a journal entry cannot be written to the rows now. `lacking` means that the replica must refuse the entry, for
 * example because it lacks the base version of a delta. A `Promise` means that the caller should wait for it and then
 * try again.
 */
export type Blocker = 'lacking' | Promise<void>;

export interface EntryRowsDeps {
  readonly rows: ReplicaRows;
  readonly copies: RowCopies | undefined;
  /** Undefined in a tool, which promises nothing. */
  readonly promises: Pick<PromiseTable, 'noteVersion'> | undefined;
  /** Whether this replica stores the slot's rows. */
  isThere(slot: number): boolean;
}

/** All methods may throw `EngineError` or `DamagedError`. Those that return a `Blocker` return undefined on success. */
export class EntryRows {
  private readonly deps: EntryRowsDeps;

  constructor(deps: EntryRowsDeps) {
    this.deps = deps;
  }

  /**
   * Writes a journal entry to the rows. The method skips rows that have a newer version, and slots that this node no
   * longer stores.
   */
  write(entry: Entry): Blocker | undefined {
    for (const [row, state] of entry.writes) {
      if (!this.deps.isThere(slotOfRow(row))) continue;
      const blocker = this.writeRow(row, entry, state);
      if (blocker !== undefined) return blocker;
    }
    return undefined;
  }

  private writeRow(
    row: RowName,
    { version, was }: Pick<Entry, 'version' | 'was'>,
    value: Uint8Array | undefined,
  ): Blocker | undefined {
    const { rows, copies } = this.deps;
    if (rows.lookUp(row) === lookup.MISS) return rows.fetch(row);
    if (compareVersions(rows.held, version) >= 0) return undefined;
    const state = value === undefined ? undefined : decodeRowState(value);
    const base = state?.cells?.base;
    let from: BaseSource | undefined;
    if (base !== undefined) {
      if (isAmong(was, rows.held)) return undefined;
      copies?.note(row, version, value as Uint8Array);
      if (!equalVersions(base, rows.held) || !rows.takesDelta()) {
        const found = this.wayTo(row, value as Uint8Array, version, was);
        if (found === undefined || 'then' in found) return found ?? 'lacking';
        from = found;
      }
    }
    const record = base === undefined ? undefined : copies?.recordOf(row, version, value as Uint8Array);
    rows.apply(version, state, record, from);
    // An entry is promised only in its journal's home slot, but a flush marker must outbid the rows of every slot.
    this.deps.promises?.noteVersion(slotOfRow(row), version);
    copies?.taken(row);
    return undefined;
  }

  /**
   * Finds a way to rebuild the version that a delta applies to (`base`), which this replica lacks. The way is either a
   * chain of logged deltas or a fetched copy of the collection. If neither is available, the method starts to fetch the
   * missing data and returns undefined. It returns a `Promise` if the caller must wait for a disk read and try again.
   */
  private wayTo(
    row: RowName,
    delta: Uint8Array,
    version: Version,
    was: readonly Version[],
  ): BaseSource | Promise<void> | undefined {
    const { rows, copies } = this.deps;
    const base = baseOf(delta);
    const held = rows.isInCells ? rows.held : undefined;
    let way = copies?.wayTo(row, held, base, version);
    // This entry may have been proposed before, under the versions in `was`. The replica from which the collection was
    // copied may have applied the entry then. Such a copy has one of those versions instead of `base`, and is usable
    // too.
    for (const earlier of was) way ??= copies?.wayTo(row, undefined, base, earlier);
    if (way === undefined) {
      copies?.missed(row, held ?? ZERO_VERSION, delta);
      return undefined;
    }
    return rows.lookUp(row) === lookup.MISS ? rows.fetch(row) : way;
  }

  /**
   * A node that revokes a lease proposes the journal's last entry again under a new version. For such an entry, this
   * method checks that none of its rows has been written since the first proposal, because applying the entry would
   * undo that write.
   *
   * Such a write is possible if only one replica saw the journal closed. That replica and one that never saw the
   * journal form a majority, which can accept an ordinary write.
   */
  canRepeat({ version, was, writes }: Entry): Blocker | undefined {
    const { rows } = this.deps;
    const [first] = was;
    if (first === undefined) return undefined;
    for (const row of writes.keys()) {
      if (rows.lookUp(row) === lookup.MISS) return rows.fetch(row);
      if (compareVersions(rows.held, first) > 0 && !isAmong([version, ...was], rows.held)) return 'lacking';
    }
    return undefined;
  }

  /**
   * Adds the deltas in a refused journal entry to the delta log. If this replica is still copying one of the
   * collections, it needs these deltas to bring the copy up to the version on which a later entry builds.
   */
  keepRefused({ version, writes }: Entry): void {
    for (const [row, state] of writes) if (isDelta(state)) this.deps.copies?.deltas.add(row, version, state);
  }

  /**
   * Checks that this replica has the base version of each delta in the journal entry, and starts to fetch the base
   * versions that are missing.
   */
  canWrite({ version, was, writes }: Entry): Blocker | undefined {
    const { rows, copies } = this.deps;
    let blocker: Blocker | undefined;
    for (const [row, value] of writes) {
      if (!isDelta(value)) continue;
      const base = baseOf(value);
      if (rows.lookUp(row) === lookup.MISS) return rows.fetch(row);
      // Skip a row that already has this entry's write. An applied entry can arrive again, because anti-entropy repair
      // proposes a journal's state again, as it does for any other row.
      if (equalVersions(version, rows.held) || isAmong(was, rows.held)) continue;
      if (equalVersions(base, rows.held) && rows.takesDelta()) continue;
      if (copies?.at(row, base) !== undefined) continue;
      const found = this.wayTo(row, value, base, was);
      if (found === undefined) blocker = 'lacking';
      else if ('then' in found) return found;
    }
    return blocker;
  }
}

function isAmong(versions: readonly Version[], version: Version): boolean {
  return versions.some((each) => equalVersions(each, version));
}
