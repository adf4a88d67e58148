/** The ballots that a coordinator keeps for its rows: which of them may be used, and which would be refused. */

import type { Owners } from '../../cluster/owners.ts';
import { BallotCache, type CachedBallot } from '../register/ballot-cache.ts';
import { isInSystem, isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { CoordinatorOwner } from './coordinator-deps.ts';

/** The ballot of a system's row is used for so long. */
const SYSTEM_BALLOT_MS = 60_000;

export class RowBallots extends BallotCache {
  private readonly owner: Pick<CoordinatorOwner, 'refusesAll'>;

  constructor(owner: RowBallots['owner']) {
    super();
    this.owner = owner;
  }

  /** A flush mark must be above every version of its slot, so its ballot is always a fresh one. */
  override put(row: RowName, cached: CachedBallot): void {
    if (!isMarkRow(row)) super.put(row, cached);
  }

  /** Rows of the system are compared by their versions, which must tell when they were written. */
  override take(row: RowName, owners: Owners, nowMs: number): CachedBallot | undefined {
    const cached = super.take(row, owners, nowMs);
    // For instance since deleted rows of the slot are to be removed (purge/purge.ts).
    if (cached !== undefined && this.owner.refusesAll(slotOfRow(row), cached.ballot)) return undefined;
    return cached !== undefined && isInSystem(row) && nowMs - cached.sinceMs >= SYSTEM_BALLOT_MS ? undefined : cached;
  }
}
