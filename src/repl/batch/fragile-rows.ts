/**
 * Finds the rows of a batch that the failure of one more node would leave unconfirmed (docs/design/batches.md). No write
 * of another key may follow a command on such a row in its batch, because their order could then not be established.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { BatchRow } from './batch-row.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';

/** A node that has granted nothing to this many batches in a row is itself the one failure that a cluster must bear. */
const FAILING_BATCHES = 8;

export class FragileRows {
  /** For each node, how many batches in a row have had no claim there. */
  private readonly misses = new Map<MemberId, number>();

  /** Sets `isFragile`. `skipped` are the nodes whose answers the batch has not waited for. */
  mark(rows: readonly BatchRow[], self: MemberId, skipped: readonly MemberId[]): void {
    const { misses } = this;
    const missing = new Set<MemberId>();
    const holding = new Set<MemberId>();
    for (const row of rows) {
      const { tally, asked } = row.replicas;
      const { holders } = row;
      // A new replica grants the claim on a large collection that it lacks, but cannot take the delta.
      row.isFragile = tally.isJoint && isDelta(row.before) && !tally.isAll(row.witnesses);
      if (!row.isValid || (misses.size === 0 && tally.isAll(holders))) continue;
      const lacking = asked.filter((member) => (tally.bitOf(member) & holders) === 0);
      for (const member of asked) (lacking.includes(member) ? missing : holding).add(member);
      row.isFragile ||=
        lacking.some((member) => (misses.get(member) ?? 0) < FAILING_BATCHES) &&
        asked.some((member) => member !== self && !tally.isQuorum(holders & ~tally.bitOf(member)));
    }
    for (const member of missing) if (!skipped.includes(member)) misses.set(member, (misses.get(member) ?? 0) + 1);
    for (const member of holding) misses.delete(member);
  }
}
