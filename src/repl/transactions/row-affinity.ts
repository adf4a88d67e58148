/**
 * Where transactions of several nodes on the same rows run. If each ran at its client's node, they would meet one another's
 * locks again and again, and mostly wait. So a node that has met another's lock on a row remembers which of the two has
 * the lower number; there the next transactions on the row are sent, gather (transaction-batcher.ts) and run together.
 *
 * Transactions that share rows only by way of others come together too: each goes to the lowest place of its rows, and
 * whoever finds a row busy from there learns of it. After a while a place is forgotten, since the rows may be shared no more.
 *
 * A place is only a hint: any node may run any transaction.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';

/** How long a row's place is remembered, in ms: finding it again costs a few transactions that wait for locks. */
const REMEMBERED_MS = 10_000;

/** Rows remembered; beyond that all are forgotten. */
const MAX_ROWS = 10_000;

interface Place {
  readonly member: MemberId;
  readonly sinceMs: number;
}

export class RowAffinity {
  private readonly rows = new Map<RowName, Place>();

  /** A transaction of `self` has found the row locked by one of `holder`'s. */
  met(row: RowName, self: MemberId, holder: MemberId, nowMs: number): void {
    if (holder === self) return;
    if (this.rows.size >= MAX_ROWS) this.rows.clear();
    const known = this.placeOf(row, nowMs) ?? self;
    this.rows.set(row, { member: Math.min(known, holder, self), sinceMs: nowMs });
  }

  /** Where a transaction on these rows should run; undefined: wherever it is. */
  of(rows: Iterable<RowName>, nowMs: number): MemberId | undefined {
    if (this.rows.size === 0) return undefined;
    let lowest: MemberId | undefined;
    for (const row of rows) {
      const place = this.placeOf(row, nowMs);
      if (place !== undefined && (lowest === undefined || place < lowest)) lowest = place;
    }
    return lowest;
  }

  private placeOf(row: RowName, nowMs: number): MemberId | undefined {
    const place = this.rows.get(row);
    return place === undefined || nowMs - place.sinceMs > REMEMBERED_MS ? undefined : place.member;
  }
}
