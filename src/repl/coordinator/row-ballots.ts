/** The coordinator's ballot cache, which adds rules for special rows to register/ballot-cache.ts. */

import type { Replicas } from '../../cluster/replicas.ts';
import { BallotCache, type CachedBallot } from '../register/ballot-cache.ts';
import { isInSystem, isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { CoordinatorReplica } from './coordinator-deps.ts';

/**
 * How long a cached ballot stays usable for an internal row, such as a transaction record. The ballot becomes the row's
 * version. Internal rows are compared by version, so the version must be close to the time of the write.
 */
const SYSTEM_BALLOT_MS = 60_000;

export class RowBallots extends BallotCache {
  private readonly replica: Pick<CoordinatorReplica, 'refusesAll' | 'claims'>;

  constructor(replica: RowBallots['replica']) {
    super();
    this.replica = replica;
  }

  /**
   * Caches a ballot, unless the row is a flush marker. A flush marker's version must be above every version in its
   * slot, so each flush needs a fresh ballot.
   */
  override put(row: RowName, cached: CachedBallot): void {
    if (!isMarkRow(row)) super.put(row, cached);
  }

  override take(row: RowName, replicas: Replicas, nowMs: number): CachedBallot | undefined {
    const cached = super.take(row, replicas, nowMs);
    // The cached ballot is useless if the local replica has since made a higher promise for the whole slot, for example
    // to a purge (purge/purge.ts).
    if (cached !== undefined && this.replica.refusesAll(slotOfRow(row), cached.ballot)) return undefined;
    // A batch is about to outbid it. A replica that the batch has not reached could still accept a write under it, whose
    // outcome would then be uncertain.
    if (cached !== undefined && this.replica.claims.hiding(row) !== undefined) return undefined;
    return cached !== undefined && isInSystem(row) && nowMs - cached.sinceMs >= SYSTEM_BALLOT_MS ? undefined : cached;
  }
}
