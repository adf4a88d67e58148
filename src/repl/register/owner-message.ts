/**
 * The requests that a coordinator sends to a replica about one row, and the replica's answers. `V` is the row's
 * complete state. A row that was never written, or was purged, has the state `undefined`.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** Extra fields for consistency levels other than `quorum`. They need the capability `eventual-requests`. */
interface LevelRequest {
  /** The request is not part of Paxos, so it may park a write or read a parked one (handoff/parked-writes.ts). */
  readonly isEventual?: boolean;
  /** The level needs only one replica, so the answer is not a vote towards a quorum. Requires: `isEventual`. */
  readonly isAlone?: boolean;
}

export interface PrepareRequest extends LevelRequest {
  readonly kind: 'prepare';
  readonly row: RowName;
  readonly ballot: Version;
  /** The version that the proposer stores. A replica with the same version omits the state from its answer. */
  readonly have: Version;
}

export interface AcceptRequest<V> extends LevelRequest {
  readonly kind: 'accept';
  readonly row: RowName;
  readonly ballot: Version;
  readonly value: V | undefined;
  /** The ballot that the replica promises when it accepts: the proposer's next ballot, or `ballot` itself. */
  readonly next: Version;
  /**
   * Set on the fast path, where this request also serves as the PREPARE. The sender has promised the ballot, stores
   * this version, and forms a majority with any other replica. `next` then equals `ballot`.
   */
  readonly builtOn?: Version | undefined;
}

export interface ReadRequest extends LevelRequest {
  readonly kind: 'read';
  readonly row: RowName;
  /** Asks for the version only. That is enough to compare replicas, because a version identifies one state. */
  readonly digest: boolean;
  /** For a large collection, asks for a reference to the replica's copy instead of the elements (row-delta.ts). */
  readonly byReference?: boolean;
  /** The read does not wait for a journal's pending entry. This is never sent to another node. */
  readonly skipsPending?: boolean;
}

export type OwnerRequest<V> = PrepareRequest | AcceptRequest<V> | ReadRequest;

export function isDirect(request: OwnerRequest<unknown>): boolean {
  return request.kind === 'accept' && request.builtOn !== undefined;
}

/** A permanent refusal: the replica will never accept this request, however often it arrives. */
export type FinalRefusal =
  /** The replica has promised or accepted `max`, a ballot at least as high. `held` is its stored version. */
  | { readonly kind: 'conflict'; readonly max: Version; readonly held: Version }
  /** The replica knows a newer topology epoch, in which the slot has different replicas. */
  | { readonly kind: 'stale'; readonly epoch: number }
  /** Reported by the sender's own bus: the request never left this node. */
  | { readonly kind: 'unsent' };

/**
 * A temporary refusal. The replica may still accept a duplicate or delayed copy of the request, so an ACCEPT that is
 * refused in this way has an unknown outcome.
 */
export interface TemporaryRefusal {
  readonly kind: 'unable';
  /**
   * `ahead`: the ballot is too far ahead of the replica's clock. `amnesia`: the replica is recovering and may have lost
   * promises. `refused`: it cannot serve the request at the moment, for example because its disk is full.
   */
  readonly reason: 'ahead' | 'amnesia' | 'refused';
}

/**
 * The proposed state is a delta against a version that the replica does not have. The replica changed nothing and asks
 * for the complete state.
 */
export interface NeedsWhole {
  readonly kind: 'need';
}

export type OwnerAnswer<V> =
  | {
      readonly kind: 'promised';
      readonly version: Version;
      /** Omitted if the proposer already stores this version. */
      readonly value: V | undefined;
    }
  | { readonly kind: 'accepted' }
  | { readonly kind: 'held'; readonly version: Version; readonly value: V | undefined }
  | NeedsWhole
  | FinalRefusal
  | TemporaryRefusal;
