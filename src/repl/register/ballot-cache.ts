/**
 * Caches the ballots that a majority promised along with an ACCEPT, so that the row's next write can skip PREPARE.
 *
 * Invariants: a ballot is handed out at most once (`take` removes it), whatever the outcome of the attempt. An entry is
 * never handed out if it is older than `CACHED_BALLOT_MS` or belongs to a former set of replicas. Losing an entry only
 * costs one PREPARE.
 *
 * Two rows share an entry if their names have the same hash (row-records.ts). The caller therefore uses a ballot only
 * if the row's stored version equals the entry's version. Only one row can ever have that version.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { FIRST_FIELD, RowRecords } from './row-records.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** A cached ballot that is older than this is not used. */
const CACHED_BALLOT_MS = 3_600_000;

/**
 * A write normally records its ballot's timestamp as the row's modification time. If the cached ballot is older than
 * this limit, the write records a fresh timestamp instead. Otherwise the write would look older than it is, and could
 * lose under last-write-wins to an earlier eventual write that arrives later as a hint. The limit is about as large as
 * the clock skew that is tolerated anyway.
 */
export const STAMP_MS = 250;

/**
 * The capacity of the ballot cache. Entries take about 72 bytes each, and the oldest are evicted.
 *
 * The cache must evict a ballot before the replicas forget that they promised it. A replica that has forgotten the
 * promise refuses a write under that ballot, and if only some replicas refuse, the write's outcome is unknown. With
 * three replicas per slot, a replica holds promises for at most three nodes' caches, so its promise table
 * (promise-table.ts) is larger than three caches.
 */
const MAX_CACHED_BALLOTS = 250_000;

export interface CachedBallot {
  readonly ballot: Version;
  /**
   * The version that the replicas accepted when they promised the ballot. The ballot is valid only while the row still
   * has this version.
   */
  readonly version: Version;
  readonly replicas: Replicas;
  /** When a majority's promises had arrived, on the monotonic clock. */
  readonly sinceMs: number;
}

/**
 * Whether the cached ballot is too old to serve as a write's modification time, so that the write needs a fresh
 * timestamp (see STAMP_MS).
 */
export function isOld({ sinceMs }: Pick<CachedBallot, 'sinceMs'>, nowMs: number): boolean {
  return nowMs - sinceMs >= STAMP_MS;
}

/**
 * The offsets of the fields in a cache entry. `REPLICAS` holds the number that `numberOf` gave to the row's replica
 * set, or 0 once the ballot has been removed from the cache.
 */
const field = {
  BALLOT_STAMP: FIRST_FIELD,
  BALLOT_ACTOR: FIRST_FIELD + 1,
  VERSION_STAMP: FIRST_FIELD + 2,
  VERSION_ACTOR: FIRST_FIELD + 3,
  SINCE_MS: FIRST_FIELD + 4,
  REPLICAS: FIRST_FIELD + 5,
} as const;
const FIELDS = 6;

export class BallotCache {
  private readonly rows: RowRecords;
  private readonly maxAgeMs: number;
  /** Gives each replica set a number, starting at 1, because a cache entry can hold only numbers. */
  private readonly numbers = new WeakMap<Replicas, number>();
  private lastNumber = 0;

  constructor(options: { limit?: number; maxAgeMs?: number } = {}) {
    this.rows = new RowRecords({ limit: options.limit ?? MAX_CACHED_BALLOTS, fields: FIELDS });
    this.maxAgeMs = options.maxAgeMs ?? CACHED_BALLOT_MS;
  }

  put(row: RowName, { ballot, version, replicas, sinceMs }: CachedBallot): void {
    const { rows } = this;
    let at = rows.find(row);
    if (at < 0) at = rows.add(row);
    const { numbers } = rows;
    numbers[at + field.BALLOT_STAMP] = ballot.stamp;
    numbers[at + field.BALLOT_ACTOR] = ballot.actor;
    numbers[at + field.VERSION_STAMP] = version.stamp;
    numbers[at + field.VERSION_ACTOR] = version.actor;
    numbers[at + field.SINCE_MS] = sinceMs;
    numbers[at + field.REPLICAS] = this.numberOf(replicas);
  }

  /** Removes the row's ballot from the cache and returns it. Returns undefined if there is no usable ballot. */
  take(row: RowName, replicas: Replicas, nowMs: number): CachedBallot | undefined {
    const at = this.rows.find(row);
    if (at < 0) return undefined;
    const { numbers } = this.rows;
    const cached = numbers[at + field.REPLICAS] as number;
    numbers[at + field.REPLICAS] = 0;
    const sinceMs = numbers[at + field.SINCE_MS] as number;
    if (cached === 0 || nowMs - sinceMs >= this.maxAgeMs || cached !== this.numberOf(replicas)) return undefined;
    return {
      ballot: {
        stamp: numbers[at + field.BALLOT_STAMP] as number,
        actor: numbers[at + field.BALLOT_ACTOR] as number,
      },
      version: {
        stamp: numbers[at + field.VERSION_STAMP] as number,
        actor: numbers[at + field.VERSION_ACTOR] as number,
      },
      replicas,
      sinceMs,
    };
  }

  drop(row: RowName): void {
    const at = this.rows.find(row);
    if (at >= 0) this.rows.numbers[at + field.REPLICAS] = 0;
  }

  clear(): void {
    this.rows.clear();
  }

  private numberOf(replicas: Replicas): number {
    let number = this.numbers.get(replicas);
    if (number === undefined) {
      number = ++this.lastNumber;
      this.numbers.set(replicas, number);
    }
    return number;
  }
}
