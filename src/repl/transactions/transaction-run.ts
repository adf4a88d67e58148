/** The description of a transaction that callers pass in, and its possible outcomes. */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Held } from '../register/register-deps.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { Guess } from './row-guesses.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { States } from './row-locking.ts';
import type { Writes } from './row-op.ts';
import type { GivenCells } from '../../keyspace/rows/row-source.ts';

export interface TransactionRun {
  /** The rows that the transaction names in advance, each with the versions that WATCH recorded for it. */
  readonly rows: ReadonlyMap<RowName, readonly RowMark[]>;
  /** The deadline on the monotonic clock. */
  readonly deadlineMs: number;
  /**
   * Runs the transaction's commands. They read rows from `states`, and call `guess` for any row that is not there.
   * Returns the new states of the written rows, or what the commands lacked to finish. This may be called several
   * times, and the client gets the reply of the last call. A large collection may be given as a delta against this
   * node's copy, or against its entry in `cells`.
   */
  body(states: States, guess: Guess, cells?: GivenCells): Writes | Lacking;
  /**
   * Whether `body` probably needs rows that are not declared in `rows`. If so, `body` first runs speculatively, without
   * locks, to discover those rows.
   */
  readonly scouts?: boolean;
  /**
   * Set if `body` is expected to write nothing, so that it is tried without locks. Returns false if its last run has had
   * another effect, which needs `mayCommit`.
   */
  readonly mayEndAsRead?: (() => boolean) | undefined;
  /** Called with the version under which a row was locked. The transaction's write to it gets a higher version. */
  locked?(row: RowName, version: Version): void;
  /**
   * If this callback is set, the transaction does not fetch all of a collection above `RowCopies.resendLimit`.
   * It calls the callback with the collection's row instead, and ends with the outcome `too-large`.
   */
  readonly lacked?: ((row: RowName) => void) | undefined;
  /** Called when the transaction is about to take locks. */
  takesLocks?(): void;
  /**
   * Whether a forwarded transaction can no longer commit here: its origin is
   * late or has refused it. The origin sends it elsewhere, so its locks would only be in the way.
   */
  hasExpired?(): boolean;
  /**
   * Whether a lease on all its rows could run the transaction. It then ends as `leased` instead of
   * taking further locks, each of which would hold up the transactions under the lease for several rounds.
   */
  readonly isLeased?: (() => boolean) | undefined;
  /**
   * Called just before the writes of the last run of `body` are committed under this lock. If the result is false, the
   * attempt is aborted and `body` runs again.
   */
  readonly mayCommit?: ((lock: RowLock) => Promise<boolean>) | undefined;
  /** Called at the commit point of a two-phase commit, before the writes are applied. */
  committed?(): void;
  /** The most rows that it may declare, if that is not MAX_ROWS. */
  readonly maxRows?: number | undefined;
  /** Set if the transaction may read and write values that are too large for a message. */
  readonly inParts?: InParts | undefined;
}

/**
 * Fetches and uploads the values of a transaction that are too large for one message (docs/design/large-values.md).
 * Such a transaction always uses two-phase commit, and is not batched with others. `body` may be given a large value
 * without its cells. If it reads them, it returns `Lacking`, and runs again once this node has fetched the value.
 */
export interface InParts {
  /** The deadline that the transaction has earned by its progress, if that is later than its own. */
  readonly deadlineMs: number;
  /** Called when an attempt begins. */
  begin(lock: RowLock): void;
  readonly noteProgress: () => void;
  /** Returns the copy of a large value that this node has fetched from a replica for the transaction, if any. */
  fetched(row: RowName): Held<Uint8Array> | undefined;
  /**
   * Uploads the large values among the writes, and resolves to writes that refer to the uploads. Resolves to undefined
   * if an upload has failed. It must be called in the tick in which `body` returned the writes.
   */
  upload(writes: Writes, lock: RowLock): Promise<Writes | undefined>;
}

/**
 * Why a transaction's commands could not finish. Either they need further rows (`missed`), or they need local data that
 * is still on disk. `load` reads that data into memory and never rejects. It must be called, like that of a `Miss`.
 */
export type Lacking = { readonly missed: ReadonlySet<RowName> } | { readonly load: () => Promise<void> };

/**
 * How a transaction ended. Unless the outcome is `committed` or `uncertain`, the transaction had no effect.
 * - `stale`: a watched row has changed.
 * - `rows`: the commands kept asking for more rows, round after round.
 * - `too-many`: the transaction needs more than MAX_ROWS rows.
 * - `too-large`: a collection is too large to be sent to this node.
 * - `leased`: the transaction should be routed again (`isLeased`).
 */
export type TransactionOutcome =
  | 'committed'
  | 'stale'
  | 'no-quorum'
  | 'overloaded'
  | 'uncertain'
  | 'rows'
  | 'too-many'
  | 'too-large'
  | 'leased';
