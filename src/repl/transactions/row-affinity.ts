/**
 * Steers transactions on contended rows to one node. If each transaction ran on its client's node, the transactions
 * would mostly wait for one another's locks. So when a node finds a row locked by another node, it records whichever of
 * the two nodes has the lower member id, and sends its next transactions on that row to the recorded node. That node
 * runs the transactions in batches (transaction-batcher.ts).
 *
 * A transaction goes to the lowest member id recorded for any of its rows, so transactions that overlap only indirectly
 * converge too. Entries expire, because the contention may have ended.
 *
 * The affinity only affects speed: any node may run any transaction.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';

/**
 * How long this node remembers which node should run the transactions on a row. If the row is still contended
 * afterwards, a few transactions wait for a lock until that is discovered again.
 */
const REMEMBERED_MS = 10_000;

/** The most contended rows that this node remembers. At the limit, it forgets all of them. */
const MAX_ROWS = 10_000;

interface Affinity {
  readonly member: MemberId;
  readonly sinceMs: number;
}

export class RowAffinity {
  private readonly rows = new Map<RowName, Affinity>();

  /** Records that a transaction of `self` found the row locked by a transaction of `holder`. */
  met(row: RowName, self: MemberId, holder: MemberId, nowMs: number): void {
    if (holder === self) return;
    if (this.rows.size >= MAX_ROWS) this.rows.clear();
    const known = this.memberFor(row, nowMs) ?? self;
    this.rows.set(row, { member: Math.min(known, holder, self), sinceMs: nowMs });
  }

  /** Returns the node that should run a transaction on these rows, or undefined if any node will do. */
  of(rows: Iterable<RowName>, nowMs: number): MemberId | undefined {
    if (this.rows.size === 0) return undefined;
    let lowest: MemberId | undefined;
    for (const row of rows) {
      const place = this.memberFor(row, nowMs);
      if (place !== undefined && (lowest === undefined || place < lowest)) lowest = place;
    }
    return lowest;
  }

  private memberFor(row: RowName, nowMs: number): MemberId | undefined {
    const place = this.rows.get(row);
    return place === undefined || nowMs - place.sinceMs > REMEMBERED_MS ? undefined : place.member;
  }
}
