/** The description of a transaction that callers pass in, and its possible outcomes. */

import type { MemberId } from '../../cluster/member.ts';
import type { RunReceipt } from '../lineage/link-recorder.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { Guess } from './row-guesses.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { States } from './row-locking.ts';
import type { Writes } from './row-op.ts';

export interface TransactionRun {
  /** The declared rows, each with the versions that WATCH recorded for it. */
  readonly rows: ReadonlyMap<RowName, readonly RowMark[]>;
  /** The deadline on the monotonic clock. */
  readonly deadlineMs: number;
  /**
   * Runs the commands on `states`, and on `guess` for any other row. Returns the new states of the rows that it wrote,
   * or what it is missing. It may be called several times, and the client gets the reply of the last call. A large
   * collection may be given as a delta against this node's copy.
   */
  body(states: States, guess: Guess): Writes | Lacking;
  /** Whether the body probably needs undeclared rows. It then runs speculatively first, to discover them. */
  readonly scouts?: boolean;
  /** Called with the version under which a row was locked. The transaction's write to it gets a higher version. */
  locked?(row: RowName, version: Version): void;
  /**
   * If set, a large collection that this node lacks is not fetched. This is called instead, and the outcome is
   * `too-large`.
   */
  readonly lacked?: ((row: RowName) => void) | undefined;
  /** The client's node, if it may get an early reply as a Paxos learner (coordinator/learner-reply.ts). */
  readonly learner?: MemberId | undefined;
  /**
   * Requests an early reply. Once the learner accepts `version` of the journal in the slot `home`, the last run
   * of the body is committed and its rows have the version `written`. This may be called more than once.
   */
  tellLearner?(version: Version, home: number, written: Version): void;
  /**
   * Called when the last run of the body is proposed in the journal of the slot `home`, where its rows get the
   * version `written`. Returns the transaction's receipt if it was forwarded (lineage/link.ts).
   */
  proposedIn?(home: number, written: Version): RunReceipt | undefined;
  /** Called when the transaction will use two-phase commit rather than a lease. */
  takesLocks?(): void;
  /**
   * Called before the last run of the body is committed under this lock. If it resolves to false, the body runs again.
   */
  readonly mayCommit?: ((lock: RowLock) => Promise<boolean>) | undefined;
}

/** What a body is missing: further rows, or local data that is still on disk. `load` never rejects. */
export type Lacking = { readonly missed: ReadonlySet<RowName> } | { readonly load: () => Promise<void> };

/**
 * `stale`: a watched row has changed. `rows`: the body kept asking for more rows. `too-many`: it needs more than
 * MAX_ROWS. `too-large`: a collection is too large to be sent to this node. Unless the outcome is `committed` or
 * `uncertain`, the transaction had no effect.
 */
export type TransactionOutcome =
  | 'committed'
  | 'stale'
  | 'no-quorum'
  | 'overloaded'
  | 'uncertain'
  | 'rows'
  | 'too-many'
  | 'too-large';

/** Runs transactions under a lease, without locks (lease/leases.ts). */
export interface LeasedTransactions {
  /** Returns undefined if this node has no lease on the slots. `elsewhere` means that it cannot run under the lease. */
  run(transaction: TransactionRun): Promise<TransactionOutcome | 'elsewhere'> | undefined;
}
