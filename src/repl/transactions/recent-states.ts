/**
 * Remembers the states in which this node's scripts have left rows of which it is not a replica. They take the place of
 * a local copy when a later script guesses at those rows (row-guesses.ts). A guess is always checked under a lock, so an
 * outdated entry only costs another run of the script.
 */

import { bytesOf, latin1 } from '../../util/bytes.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isDelta, modifiedOfState, modifiedState } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** The memory for all entries. Beyond it, the entries that were set longest ago are dropped. */
const MAX_BYTES = 4 << 20;

/** The largest state that is remembered. */
const MAX_STATE_BYTES = 16 << 10;

/** An estimate of an entry's memory besides its name and state. */
const ENTRY_BYTES = 96;

const ABSENT = { value: undefined } as const;

export class RecentStates {
  /**
   * The states as latin1 text, which unlike a view keeps no message buffer alive. The empty text stands for a row that
   * was never written. When `newer` has half of the memory, it replaces `older`.
   */
  private newer = new Map<RowName, string>();
  private older = new Map<RowName, string>();
  private newerBytes = 0;

  has(row: RowName): boolean {
    return this.newer.has(row) || this.older.has(row);
  }

  get(row: RowName): { readonly value: Uint8Array | undefined } | undefined {
    const text = this.newer.get(row) ?? this.older.get(row);
    if (text === undefined) return undefined;
    return text === '' ? ABSENT : { value: bytesOf(text) };
  }

  set(row: RowName, state: Uint8Array | undefined): void {
    this.delete(row);
    const length = state?.length ?? 0;
    // A delta means nothing without a copy of its collection.
    if (length > MAX_STATE_BYTES || isDelta(state)) return;
    if (this.newerBytes > MAX_BYTES / 2) {
      this.older = this.newer;
      this.newer = new Map();
      this.newerBytes = 0;
    }
    this.newer.set(row, state === undefined ? '' : latin1(state));
    this.newerBytes += ENTRY_BYTES + row.length + length;
  }

  /**
   * Updates a remembered row after a transaction's write was applied under `version`. That is usually also the row's new
   * modification version, which the write itself leaves open as zero (row-rebase.ts).
   */
  applied(row: RowName, write: Uint8Array | undefined, version: Version): void {
    if (!this.has(row)) return;
    this.set(row, write !== undefined && modifiedOfState(write).stamp === 0 ? modifiedState(write, version) : write);
  }

  delete(row: RowName): void {
    this.older.delete(row);
    const text = this.newer.get(row);
    if (text === undefined) return;
    this.newer.delete(row);
    this.newerBytes -= ENTRY_BYTES + row.length + text.length;
  }
}
