/** The events, effects and dependencies of the proposer (register-core.ts). */

import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, OwnerAnswer, OwnerRequest } from './owner-message.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** A row's version and state at one replica. */
export interface Held<V> {
  readonly version: Version;
  readonly value: V | undefined;
}

/** What the proposer needs from its node. None of these calls waits. */
export interface RegisterDeps<V, C, R> {
  /** Identifies this node in its ballots. */
  readonly actor: number;
  readonly clock: {
    /**
     * Returns a stamp above all that were issued or observed. Throws an `EngineError` `refused` if the clock cannot
     * issue one at the moment; writes then wait.
     */
    next(): number;
    /** Records another node's stamp. Returns false if it is too far ahead of the wall clock. */
    observe(stamp: number): boolean;
  };
  /** Uniform in [0, 1). */
  random(): number;
  owners(slot: number): Owners;
  /**
   * Whether these replicas, a majority of which has promised, may be asked to accept. That is so if they are still the
   * slot's replicas, or if the request's epoch identifies them.
   */
  mayAccept(slot: number, owners: Owners): boolean;
  /** Returns this node's copy, if it is a replica and the row is in memory. */
  held(row: RowName): Held<V> | undefined;
  /** Returns the nodes that may get an early reply to the write as Paxos learners (coordinator/learner-reply.ts). */
  learnersOf?(change: C): readonly MemberId[];
  /** Whether this is a no-op write, which only returns the state of the chosen version. By default no write is. */
  looks?(change: C): boolean;
  /** Whether a write to this state needs a modification stamp newer than its ballot, even if the ballot is recent. */
  needsNewStamp?(row: RowName, ballot: Version, value: V | undefined): boolean;
  /** Returns the extra time that a phase is allowed for sending this state to the replicas. The default is 0. */
  transferMs?(value: V | undefined): number;
  /**
   * Runs the handlers of these writes in order on `value`, which has the version `built`. `modified` is the writes'
   * modification version: the ballot, or a fresh stamp if the ballot is old. Instead of a result it may return:
   * - `later`: nothing ran because data must be loaded first; the event `loaded` follows.
   * - `moved`: `value` is a delta against a version that this node no longer stores.
   * - `elsewhere`: this node lacks the row's elements, and another replica can run all these writes.
   */
  run(
    row: RowName,
    changes: readonly C[],
    value: V | undefined,
    modified: Version,
    built: Version,
  ): Result<V, R> | 'later' | 'moved' | 'elsewhere';
}

export interface Result<V, R> {
  readonly value: V | undefined;
  /** One reply for each write. */
  readonly replies: readonly R[];
}

export type ChangeOutcome<R> =
  | { readonly kind: 'done'; readonly reply: R; readonly version: Version }
  /** No quorum answered before the deadline. The write had no effect. */
  | { readonly kind: 'no-quorum' }
  /** The write may have taken effect, or may still do so. It is never sent again. */
  | { readonly kind: 'uncertain' }
  /** This coordinator has too many pending writes. The write had no effect. */
  | { readonly kind: 'overloaded' };

export type RegisterEvent<V, C> =
  | { readonly kind: 'submit'; readonly row: RowName; readonly change: C; readonly deadlineMs: number }
  | {
      readonly kind: 'answer';
      readonly attempt: number;
      readonly from: MemberId;
      readonly answer: OwnerAnswer<V>;
    }
  /** The data that the row's handlers wanted to read is in memory. */
  | { readonly kind: 'loaded'; readonly row: RowName }
  /** Starts the writes that were submitted since `hold`. */
  | { readonly kind: 'begin' }
  /** The time `wakeAtMs` has been reached. */
  | { readonly kind: 'wake' };

export type RegisterEffect<V, C, R> =
  /** The shell resends the ACCEPT with the complete state instead of a delta, or reports a refusal if it cannot. */
  | { readonly kind: 'whole'; readonly attempt: number; readonly to: MemberId; readonly request: AcceptRequest<V> }
  | {
      readonly kind: 'ask';
      readonly attempt: number;
      readonly to: readonly MemberId[];
      readonly request: OwnerRequest<V>;
    }
  | { readonly kind: 'reply'; readonly change: C; readonly outcome: ChangeOutcome<R> }
  /** The write had no effect, and the shell should let another replica run it. */
  | { readonly kind: 'pass-on'; readonly change: C }
  /** The write is chosen under this version as soon as the learner, which forwarded it, has accepted that version. */
  | { readonly kind: 'tell-learner'; readonly change: C; readonly version: Version; readonly learner: MemberId }
  /** `from` knows a newer topology. */
  | { readonly kind: 'learn'; readonly from: MemberId; readonly epoch: number };

export interface RegisterLimits {
  readonly phaseTimeoutMs: number;
  readonly maxBatch: number;
  readonly maxChanges: number;
  readonly tickMs: number;
}
