/**
 * The requests that a coordinator sends to a replica about one row, and the replica's answers. `V` is the row's
 * complete state. A row that was never written, or was purged, has the state `undefined`.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/**
 * Extra fields of requests at consistency levels other than `quorum`. They may be sent only to a node that has
 * announced the capability `eventual-requests`.
 */
interface LevelRequest {
  /**
   * Set if the request is not part of Paxos. A replica that cannot change the row at the moment may then store the
   * write as a hint for itself, and apply it later. A read with this flag may return the value of such a stored write
   * (handoff/parked-writes.ts).
   */
  readonly isEventual?: boolean;
  /**
   * Set if the consistency level needs only one replica, so that the answer is not a vote towards a quorum. Requires:
   * `isEventual`.
   */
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
   * Set only for a direct write, where this request also serves as the PREPARE. It is the version that the sender
   * stores and from which it computed `value`. The sender has itself promised the ballot, and forms a majority with any
   * other replica. In a direct write, `next` equals `ballot`.
   */
  readonly builtOn?: Version | undefined;
}

export interface ReadRequest extends LevelRequest {
  readonly kind: 'read';
  readonly row: RowName;
  /** Asks for the version only. That is enough to compare replicas, because a version identifies one state. */
  readonly digest: boolean;
  /**
   * If the row is a large collection, asks the replica to leave out the elements. The replica then sends only the
   * collection's head and the version of its copy (row-delta.ts).
   */
  readonly byReference?: boolean;
  /**
   * Set if the replica should answer at once from its stored row. Normally a read waits while a leaseholder has
   * proposed a write of the row and the replica does not know whether that write was chosen. Only requests to the local
   * replica have this field; it is not encoded.
   */
  readonly skipsPending?: boolean;
}

export type ReplicaRequest<V> = PrepareRequest | AcceptRequest<V> | ReadRequest;

export function isDirect(request: ReplicaRequest<unknown>): boolean {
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
   * promises. `refused`: the replica cannot serve the request at the moment, for example because its disk is full.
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

export type ReplicaAnswer<V> =
  | {
      readonly kind: 'promised';
      readonly version: Version;
      /** The row's state at `version`. The replica omits the state if the proposer already stores that version. */
      readonly value: V | undefined;
    }
  | { readonly kind: 'accepted' }
  | { readonly kind: 'held'; readonly version: Version; readonly value: V | undefined }
  | NeedsWhole
  | FinalRefusal
  | TemporaryRefusal;
