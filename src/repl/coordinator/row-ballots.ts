/** The coordinator's ballot cache, which adds rules for special rows to register/ballot-cache.ts. */

import type { Owners } from '../../cluster/owners.ts';
import { BallotCache, type CachedBallot } from '../register/ballot-cache.ts';
import { isInSystem, isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { CoordinatorOwner } from './coordinator-deps.ts';

/**
 * How long a system row's ballot stays usable. These rows are compared by version, which must be close to write time.
 */
const SYSTEM_BALLOT_MS = 60_000;

export class RowBallots extends BallotCache {
  private readonly owner: Pick<CoordinatorOwner, 'refusesAll'>;

  constructor(owner: RowBallots['owner']) {
    super();
    this.owner = owner;
  }

  /** A flush marker must be above every version in its slot, so it always gets a fresh ballot. */
  override put(row: RowName, cached: CachedBallot): void {
    if (!isMarkRow(row)) super.put(row, cached);
  }

  override take(row: RowName, owners: Owners, nowMs: number): CachedBallot | undefined {
    const cached = super.take(row, owners, nowMs);
    // A slot-wide promise, for example that of a purge (purge/purge.ts), has invalidated the ballot.
    if (cached !== undefined && this.owner.refusesAll(slotOfRow(row), cached.ballot)) return undefined;
    return cached !== undefined && isInSystem(row) && nowMs - cached.sinceMs >= SYSTEM_BALLOT_MS ? undefined : cached;
  }
}
