/**
 * Ballots that a majority has promised along with an ACCEPT, so that the next change of the row is one round trip.
 *
 * Invariants: a ballot is handed out at most once (`take` removes it), whatever becomes of the attempt; an entry
 * older than `CACHED_BALLOT_MS`, or for a former set of owners, is never handed out. A lost entry costs one PREPARE.
 *
 * Two rows may share an entry, if their names have the same hash (row-records.ts). So a ballot is used only for a row
 * that is held in the entry's version, which is a ballot that only one row was ever accepted under.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Owners } from '../../cluster/owners.ts';
import { FIRST_FIELD, RowRecords } from './row-records.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** Older entries are dropped. */
const CACHED_BALLOT_MS = 3_600_000;

/**
 * A change carries the stamp of its ballot as the time of the row's last modification. Under an older ballot it gets a stamp of
 * its own: else it would lose to writes below quorum that were made before it, and that only a hint has. Clocks may be as far apart.
 */
const STAMP_MS = 250;

/**
 * Rows whose ballot is kept, about 72 bytes each; the oldest are dropped. However many coordinators there are, an owner is
 * asked to keep promises for three times as many rows at most, if slots have three owners; it keeps more than that
 * (promise-table.ts). So ballots are dropped here before owners forget them. An owner that has forgotten refuses, and where
 * only some have, the change is in doubt.
 */
const MAX_CACHED_BALLOTS = 250_000;

export interface CachedBallot {
  readonly ballot: Version;
  /** The version that was accepted when the ballot was promised: still the row's, if the ballot still stands. */
  readonly version: Version;
  readonly owners: Owners;
  /** When a majority was known to have promised, on the monotonic clock. */
  readonly sinceMs: number;
}

/** Whether a change under this ballot needs a stamp of its own: see STAMP_MS. */
export function isOld({ sinceMs }: Pick<CachedBallot, 'sinceMs'>, nowMs: number): boolean {
  return nowMs - sinceMs >= STAMP_MS;
}

/** Fields of a record, as offsets from its start. `OWNERS`: number of the owners' object; 0: taken. */
const field = {
  BALLOT_STAMP: FIRST_FIELD,
  BALLOT_ACTOR: FIRST_FIELD + 1,
  VERSION_STAMP: FIRST_FIELD + 2,
  VERSION_ACTOR: FIRST_FIELD + 3,
  SINCE_MS: FIRST_FIELD + 4,
  OWNERS: FIRST_FIELD + 5,
} as const;
const FIELDS = 6;

export class BallotCache {
  private readonly rows: RowRecords;
  private readonly maxAgeMs: number;
  /** Owners by the number that entries know them by, from 1. */
  private readonly numbers = new WeakMap<Owners, number>();
  private lastNumber = 0;

  constructor(options: { limit?: number; maxAgeMs?: number } = {}) {
    this.rows = new RowRecords({ limit: options.limit ?? MAX_CACHED_BALLOTS, fields: FIELDS });
    this.maxAgeMs = options.maxAgeMs ?? CACHED_BALLOT_MS;
  }

  put(row: RowName, { ballot, version, owners, sinceMs }: CachedBallot): void {
    const { rows } = this;
    let at = rows.find(row);
    if (at < 0) at = rows.add(row);
    const { numbers } = rows;
    numbers[at + field.BALLOT_STAMP] = ballot.stamp;
    numbers[at + field.BALLOT_ACTOR] = ballot.actor;
    numbers[at + field.VERSION_STAMP] = version.stamp;
    numbers[at + field.VERSION_ACTOR] = version.actor;
    numbers[at + field.SINCE_MS] = sinceMs;
    numbers[at + field.OWNERS] = this.numberOf(owners);
  }

  /** Takes the row's ballot out of the cache; undefined: there is none that may be used. */
  take(row: RowName, owners: Owners, nowMs: number): CachedBallot | undefined {
    const at = this.rows.find(row);
    if (at < 0) return undefined;
    const { numbers } = this.rows;
    const cached = numbers[at + field.OWNERS] as number;
    numbers[at + field.OWNERS] = 0;
    const sinceMs = numbers[at + field.SINCE_MS] as number;
    if (cached === 0 || nowMs - sinceMs >= this.maxAgeMs || cached !== this.numberOf(owners)) return undefined;
    return {
      ballot: {
        stamp: numbers[at + field.BALLOT_STAMP] as number,
        actor: numbers[at + field.BALLOT_ACTOR] as number,
      },
      version: {
        stamp: numbers[at + field.VERSION_STAMP] as number,
        actor: numbers[at + field.VERSION_ACTOR] as number,
      },
      owners,
      sinceMs,
    };
  }

  drop(row: RowName): void {
    const at = this.rows.find(row);
    if (at >= 0) this.rows.numbers[at + field.OWNERS] = 0;
  }

  /** As in `RowRecords`. */
  expect(bytes: Uint8Array, start: number, end: number): void {
    this.rows.expect(bytes, start, end);
  }

  touchExpected(): void {
    this.rows.touchExpected();
  }

  clear(): void {
    this.rows.clear();
  }

  private numberOf(owners: Owners): number {
    let number = this.numbers.get(owners);
    if (number === undefined) {
      number = ++this.lastNumber;
      this.numbers.set(owners, number);
    }
    return number;
  }
}
