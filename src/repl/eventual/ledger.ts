/**
 * The ledger of discarded writes: overwrites at levels below quorum that lost to a newer version, and writes that lost to one of
 * them after a partition (lost-writes.ts). In memory, the newest few; the counter counts them all.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';

/** Writes kept. */
export const MAX_LEDGER_ENTRIES = 1_024;

/** Bytes of a row's state kept with an entry, from the beginning. */
export const MAX_LEDGER_BYTES = 1_024;

export interface Discarded {
  readonly row: RowName;
  readonly version: Version;
  /** The version that won. */
  readonly newer: Version;
  readonly level: string;
  /** When, in ms since 1970. */
  readonly atMs: number;
  /** The discarded state; undefined: none. Cut to `MAX_LEDGER_BYTES`. */
  readonly state: Uint8Array | undefined;
}

export class Ledger {
  /** Since the start. */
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

  /** The newest first. */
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
