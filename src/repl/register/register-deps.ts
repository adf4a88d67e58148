/** The events that the coordinator of changes (register-core.ts) takes, its effects, and what it needs to know. */

import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, OwnerAnswer, OwnerRequest } from './owner-message.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** A row as this node holds it. */
export interface Held<V> {
  readonly version: Version;
  readonly value: V | undefined;
}

/** What the core needs to know of its node. All are plain look-ups. */
export interface RegisterDeps<V, C, R> {
  /** This node's number in every ballot. */
  readonly actor: number;
  readonly clock: {
    /**
     * A stamp above all given and observed before. Throws an `EngineError` `refused` if there is none at the moment;
     * changes then wait.
     */
    next(): number;
    /** See `BallotClock`. */
    observe(stamp: number): boolean;
  };
  /** Uniform in [0, 1). */
  random(): number;
  owners(slot: number): Owners;
  /**
   * Whether a majority of these owners, which have promised, may be asked to accept: they are still the slot's
   * owners, or the epoch of the request says who was meant.
   */
  mayAccept(slot: number, owners: Owners): boolean;
  /** This node's own copy, when it is an owner and the row is in memory. */
  held(row: RowName): Held<V> | undefined;
  /** The nodes that may be told the outcome of a change as learners (learner-reply.ts). */
  learnersOf?(change: C): readonly MemberId[];
  /**
   * Whether a change only reads, and wants the state of the outcome's version (`RowTask.looks`); default: none does.
   */
  looks?(change: C): boolean;
  /** Whether a change of this state needs a newer modification version than its ballot, however young that is. */
  needsNewStamp?(row: RowName, ballot: Version, value: V | undefined): boolean;
  /** How much longer than others a phase may take that sends this state to owners; not at all where this is left out. */
  transferMs?(value: V | undefined): number;
  /**
   * Runs the handlers of these changes one after another on `value`, which has the version `built`. `modified`: the
   * version of the change itself, which is the ballot unless that was promised long ago. `later`: data must be loaded first, and the event `loaded` follows; nothing has happened.
   * `moved`: `value` is a delta against a version that this node no longer holds. `elsewhere`: this node does not have
   * the row's elements yet, and another owner can run all these changes.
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
  /** One for each change. */
  readonly replies: readonly R[];
}

export type ChangeOutcome<R> =
  | { readonly kind: 'done'; readonly reply: R; readonly version: Version }
  /** No quorum before the deadline; nothing happened. */
  | { readonly kind: 'no-quorum' }
  /** It may have happened or may yet happen; it is never sent again. */
  | { readonly kind: 'uncertain' }
  /** Too many changes are waiting here; nothing happened. */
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
  /** Ends `hold`. */
  | { readonly kind: 'begin' }
  /** `wakeAtMs` has come. */
  | { readonly kind: 'wake' };

export type RegisterEffect<V, C, R> =
  /** As `ask`, with the whole value; if that is no longer known, the answer is `unable`. */
  | { readonly kind: 'whole'; readonly attempt: number; readonly to: MemberId; readonly request: AcceptRequest<V> }
  | {
      readonly kind: 'ask';
      readonly attempt: number;
      readonly to: readonly MemberId[];
      readonly request: OwnerRequest<V>;
    }
  | { readonly kind: 'reply'; readonly change: C; readonly outcome: ChangeOutcome<R> }
  /** Let another owner run the change: nothing has happened. */
  | { readonly kind: 'pass-on'; readonly change: C }
  /** The change will be done, with this version, once the node that asked for it has accepted that version. */
  | { readonly kind: 'tell-learner'; readonly change: C; readonly version: Version; readonly learner: MemberId }
  /** `from` knows a newer topology. */
  | { readonly kind: 'learn'; readonly from: MemberId; readonly epoch: number };

export interface RegisterLimits {
  readonly phaseTimeoutMs: number;
  readonly maxBatch: number;
  readonly maxChanges: number;
  readonly tickMs: number;
}
