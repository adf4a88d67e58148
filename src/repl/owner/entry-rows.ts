/** An owner writes the entries of journals to its rows. */

import { lookup } from '../../engine/store.ts';
import type { BaseSource, OwnerRows } from './owner-rows.ts';
import type { RowCopies } from './row-copies.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Entry } from './journal-state.ts';

/** Why an entry cannot be written to the rows now; a promise: it may be tried again once that is fulfilled. */
export type Hindrance = 'lacking' | Promise<void>;

export interface EntryRowsDeps {
  readonly rows: OwnerRows;
  readonly copies: RowCopies | undefined;
  /** As `Owner.isThere`. */
  isThere(slot: number): boolean;
}

/** All methods throw `EngineError`, `DamagedError`. */
export class EntryRows {
  private readonly parts: EntryRowsDeps;

  constructor(parts: EntryRowsDeps) {
    this.parts = parts;
  }

  /** Writes an entry to the rows. What has a newer version stays, and what this node no longer owns. */
  write(entry: Entry): Hindrance | undefined {
    for (const [row, state] of entry.writes) {
      if (!this.parts.isThere(slotOfRow(row))) continue;
      const hindrance = this.writeRow(row, entry, state);
      if (hindrance !== undefined) return hindrance;
    }
    return undefined;
  }

  private writeRow(
    row: RowName,
    { version, was }: Pick<Entry, 'version' | 'was'>,
    value: Uint8Array | undefined,
  ): Hindrance | undefined {
    const { rows, copies } = this.parts;
    if (rows.lookUp(row) === lookup.MISS) return rows.fetch(row);
    if (compareVersions(rows.held, version) >= 0) return undefined;
    const state = value === undefined ? undefined : decodeRowState(value);
    const base = state?.cells?.base;
    let from: BaseSource | undefined;
    if (base !== undefined) {
      if (isAmong(was, rows.held)) return undefined;
      copies?.note(row, version, value as Uint8Array);
      if (!equalVersions(base, rows.held) || !rows.takesDelta()) {
        const found = this.wayTo(row, base, version, was);
        if (found === undefined || 'then' in found) return found ?? 'lacking';
        from = found;
      }
    }
    const record = base === undefined ? undefined : copies?.recordOf(row, version, value as Uint8Array);
    rows.apply(version, state, record, from);
    copies?.taken(row);
    return undefined;
  }

  /** How to get to the base of a delta that this owner does not hold; undefined: it lacks something, which it begins to copy. */
  private wayTo(
    row: RowName,
    base: Version,
    version: Version,
    was: readonly Version[],
  ): BaseSource | Promise<void> | undefined {
    const { rows, copies } = this.parts;
    const held = rows.isInCells ? rows.held : undefined;
    let way = copies?.wayTo(row, held, base, version);
    // Owners that have written the entry have its base no longer: what is copied from them has the entry's version of then.
    for (const earlier of was) way ??= copies?.wayTo(row, undefined, base, earlier);
    if (way === undefined) {
      copies?.missed(row, held ?? ZERO_VERSION, base);
      return undefined;
    }
    return rows.lookUp(row) === lookup.MISS ? rows.fetch(row) : way;
  }

  /**
   * Whether none of the rows has changed since the entry was first proposed. One may have, at an owner that has missed the whole
   * journal, with the vote of the only one that has seen it closed: under its new version the entry would undo that change.
   */
  canRepeat({ version, was, writes }: Entry): Hindrance | undefined {
    const { rows } = this.parts;
    const [first] = was;
    if (first === undefined) return undefined;
    for (const row of writes.keys()) {
      if (rows.lookUp(row) === lookup.MISS) return rows.fetch(row);
      if (compareVersions(rows.held, first) > 0 && !isAmong([version, ...was], rows.held)) return 'lacking';
    }
    return undefined;
  }

  /** Keeps the deltas of an entry that is refused: without them a copy that is under way would never reach the base of a later one. */
  keepRefused({ version, writes }: Entry): void {
    for (const [row, state] of writes) if (isDelta(state)) this.parts.copies?.deltas.add(row, version, state);
  }

  /** Whether the entry could be written after those before it: the bases of its deltas are here. All that are not begin to be copied. */
  canWrite({ version, was, writes }: Entry): Hindrance | undefined {
    const { rows, copies } = this.parts;
    let hindrance: Hindrance | undefined;
    for (const [row, value] of writes) {
      const base = value === undefined ? undefined : decodeRowState(value).cells?.base;
      if (base === undefined) continue;
      if (rows.lookUp(row) === lookup.MISS) return rows.fetch(row);
      // It is written already: repair proposes the state of a journal again, as that of any row.
      if (equalVersions(version, rows.held) || isAmong(was, rows.held)) continue;
      if (equalVersions(base, rows.held) && rows.takesDelta()) continue;
      if (copies?.at(row, base) !== undefined) continue;
      const found = this.wayTo(row, base, base, was);
      if (found === undefined) hindrance = 'lacking';
      else if ('then' in found) return found;
    }
    return hindrance;
  }
}

function isAmong(versions: readonly Version[], version: Version): boolean {
  return versions.some((each) => equalVersions(each, version));
}
