/**
 * The ledger of discarded writes, which KV.LEDGER shows. It lists eventual writes that lost to a newer version,
 * writes that lost to an eventual write after a partition (conflicts.ts), and writes of linked keys that lost to a
 * concurrent one in another centre. Only the latest entries are kept, in memory.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';

export const MAX_LEDGER_ENTRIES = 1_024;

/** The ledger keeps at most this many bytes from the start of a discarded write's state. */
export const MAX_LEDGER_BYTES = 1_024;

export interface Discarded {
  readonly row: RowName;
  readonly version: Version;
  /** The newer version to which this write lost. Undefined if it lost in a merge between linked centres. */
  readonly newer: Version | undefined;
  /** The field or member of a linked key that was written, in latin1. */
  readonly field?: string;
  readonly level: string;
  /** When the loss was recorded, in Unix milliseconds. */
  readonly atMs: number;
  /** The discarded state, if there was one, truncated to `MAX_LEDGER_BYTES`. */
  readonly state: Uint8Array | undefined;
}

export class Ledger {
  /** The number of discarded writes since this node started, including those that are no longer listed. */
  count = 0;
  private readonly ring: Discarded[] = [];
  private next = 0;

  add(entry: Discarded): void {
    this.count++;
    const kept = { ...entry, state: entry.state?.slice(0, MAX_LEDGER_BYTES) };
    this.ring[this.next] = kept;
    this.next = (this.next + 1) % MAX_LEDGER_ENTRIES;
  }

  has(row: RowName, version: Version): boolean {
    return this.ring.some((entry) => entry.row === row && equalVersions(entry.version, version));
  }

  /** Returns the entries, newest first. */
  entries(limit = MAX_LEDGER_ENTRIES): Discarded[] {
    const { ring, next } = this;
    const inOrder = [...ring.slice(next), ...ring.slice(0, next)].reverse();
    return inOrder.slice(0, limit);
  }

  clear(): void {
    this.ring.length = 0;
    this.next = 0;
  }
}
