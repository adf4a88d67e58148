/** One transaction as its client asks for it, and how it may end. */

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
  /** The rows, with their marks of WATCH. */
  readonly rows: ReadonlyMap<RowName, readonly RowMark[]>;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /**
   * Runs on the states of the rows, and if it needs others on what `guess` says of them: returns the new states, or what
   * it lacks. May be called several times; the reply is that of the last run. Rows without a write stay as they are. Large
   * collections may be deltas against this node's copy.
   */
  body(states: States, guess: Guess): Writes | Lacking;
  /** The body probably needs more rows than these: it is run on guesses first, to learn of them. */
  readonly scouts?: boolean;
  /** The row was locked under this version: later writes to it get a higher one. */
  locked?(row: RowName, version: Version): void;
  /**
   * If given, a large collection that this node lacks is not fetched: this is called, and the outcome is `too-large`.
   */
  readonly lacked?: ((row: RowName) => void) | undefined;
  /** The client's node, if it may be told the outcome as a learner (coordinator/learner-reply.ts). */
  readonly learner?: MemberId | undefined;
  /**
   * If the learner accepts this version of the journal in the slot `home`, the outcome is `committed` with what the last run of
   * the body has done, and `written` is the version of the rows. May be called again.
   */
  tellLearner?(version: Version, home: number, written: Version): void;
  /**
   * The last run of the body is proposed in the journal of the slot `home`, where its rows get the version `written`. Returns
   * its receipt if it was forwarded (lineage/link.ts).
   */
  proposedIn?(home: number, written: Version): RunReceipt | undefined;
  /** From now on it runs with locks, not in a journal. */
  takesLocks?(): void;
  /** Is asked before the last run of the body is committed under this lock. If it says no, the body runs again. */
  readonly mayCommit?: ((lock: RowLock) => Promise<boolean>) | undefined;
}

/** What a body lacks: rows, or data on disk of this node's copies; `load` never rejects. */
export type Lacking = { readonly missed: ReadonlySet<RowName> } | { readonly load: () => Promise<void> };

/**
 * `stale`: a mark of WATCH no longer holds. `rows`: the body kept asking for more. `too-many`: more than MAX_ROWS.
 * `too-large`: of a collection, for this node. Unless it is `committed` or `uncertain`, nothing happened.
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

/** What runs transactions without locks, under a lease (lease/leases.ts). */
export interface LeasedTransactions {
  /** Runs a transaction in the journal of its slots; undefined: they have none here. `elsewhere`: it cannot run there. */
  run(transaction: TransactionRun): Promise<TransactionOutcome | 'elsewhere'> | undefined;
}
