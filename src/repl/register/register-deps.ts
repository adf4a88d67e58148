/** The events, effects and dependencies of the proposer (register-core.ts). */

import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer, ReplicaRequest } from './replica-message.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Tally } from './quorum.ts';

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
     * Returns a timestamp above all that this node has issued or observed. Throws an `EngineError` with the code
     * `refused` if the clock cannot issue one at the moment; writes then wait.
     */
    next(): number;
    /** Records another node's timestamp. Returns false if the timestamp is too far ahead of the wall clock. */
    observe(stamp: number): boolean;
  };
  /** Returns a uniformly distributed number in [0, 1). */
  random(): number;
  replicas(slot: number): Replicas;
  /**
   * Whether the proposer may send its ACCEPT to `replicas`, the replica set in which a majority answered its PREPARE.
   * It may if they are still the slot's replicas, or if the ACCEPT will carry the topology epoch in which they were.
   */
  mayAccept(slot: number, replicas: Replicas): boolean;
  /** Returns this node's copy of the row, or undefined if this node is not a replica or the row is not in memory. */
  held(row: RowName): Held<V> | undefined;
  /**
   * Returns the replicas that forwarded this write to this node. They can be sent the reply before the write is chosen,
   * and pass it to their client once they have accepted the proposal themselves (coordinator/learner-reply.ts).
   */
  learnersOf?(change: C): readonly MemberId[];
  /**
   * Whether `change` is a no-op write, which only returns the state of the chosen version. If this method is omitted,
   * no write counts as a no-op.
   */
  looks?(change: C): boolean;
  /** Whether a majority is enough for a no-op write, which otherwise waits a little for all replicas. */
  isFence?(change: C): boolean;
  /** Whether `change` writes a journal, and had better fail than wait for a late replica. */
  isImpatient?(change: C): boolean;
  /**
   * Whether a write on the state `value` must record a fresh timestamp as the row's modification time, although its
   * ballot is recent. For example, modification times must rise, so a ballot that is not newer than the state's
   * modification time cannot be used (lineage/edge-recorder.ts).
   */
  needsNewStamp?(row: RowName, ballot: Version, value: V | undefined): boolean;
  /** Returns the extra time that a phase is allowed for sending this state to the replicas. The default is 0. */
  transferMs?(value: V | undefined): number;
  /** Returns how many queued writes may run on this state in one proposal, which is at least one. */
  maxBatchOn?(row: RowName, value: V | undefined): number;
  /** Returns the other replicas that are late, as a mask, provided that the prompt ones are a majority. The default is 0. */
  lateOf?(tally: Tally): number;
  /** Returns how long the member has owed the answer to a PING. The default is 0. */
  silentMs?(member: MemberId): number;
  /** Returns the unhealthy replicas, as a mask. The default is 0. */
  downOf?(tally: Tally): number;
  /** Whether another node coordinates the row, and these writes can be sent there. The default is false. */
  mayPassOn?(row: RowName, changes: readonly C[]): boolean;
  /** Returns the round trip to the farthest data centre. The default is 0. */
  remoteRttMs?(): number;
  /**
   * Runs the handlers of these writes in order on `value`, which has the version `built`. `modified` is the version to
   * record as the row's modification time: the ballot, or a fresh version if the ballot is old. Instead of a result,
   * this method may return:
   * - `later`: nothing ran because data must be loaded first; the event `loaded` follows.
   * - `moved`: `value` is a delta against a version that this node no longer stores.
   * - `behind`: the local copy is older than `value`, but catches up when it accepts a proposal of that value.
   * - `elsewhere`: this node lacks the row's elements, and another replica can run all these writes.
   */
  run(
    row: RowName,
    changes: readonly C[],
    value: V | undefined,
    modified: Version,
    built: Version,
  ): Result<V, R> | 'later' | 'moved' | 'behind' | 'elsewhere';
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
      readonly answer: ReplicaAnswer<V>;
    }
  /** The data that the row's handlers wanted to read is in memory. */
  | { readonly kind: 'loaded'; readonly row: RowName }
  /**
   * Starts the writes that have been delayed since the call of `RegisterCore.hold`, so that those of one row share an
   * ACCEPT.
   */
  | { readonly kind: 'begin' }
  /** The time that `RegisterCore.wakeAtMs` asked for has been reached. */
  | { readonly kind: 'wake' };

export type RegisterEffect<V, C, R> =
  /**
   * The caller must resend the ACCEPT with the complete state instead of a delta. If it cannot, it must report a
   * refusal as the replica's answer.
   */
  | { readonly kind: 'whole'; readonly attempt: number; readonly to: MemberId; readonly request: AcceptRequest<V> }
  | {
      readonly kind: 'ask';
      readonly attempt: number;
      readonly to: readonly MemberId[];
      readonly request: ReplicaRequest<V>;
    }
  | {
      readonly kind: 'reply';
      readonly change: C;
      readonly outcome: ChangeOutcome<R>;
      readonly chosen?: Chosen<V> | undefined;
    }
  /** The write had no effect, and the caller should let another replica run it. */
  | { readonly kind: 'pass-on'; readonly change: C }
  /**
   * The caller should send an early reply to `learner`, the replica that forwarded the write. Only that replica's vote
   * is missing, so the write is chosen as soon as the learner has accepted `version`.
   */
  | { readonly kind: 'tell-learner'; readonly change: C; readonly version: Version; readonly learner: MemberId }
  /** The replica `from` has reported a newer topology epoch. The caller should fetch that topology. */
  | { readonly kind: 'learn'; readonly from: MemberId; readonly epoch: number };

export interface RegisterLimits {
  readonly phaseTimeoutMs: number;
  readonly maxBatch: number;
  readonly maxChanges: number;
  readonly tickMs: number;
}

/** The state in which a successful proposal has left its row. */
export interface Chosen<V> {
  readonly row: RowName;
  readonly version: Version;
  readonly value: V | undefined;
}
