/**
 * What a coordinator asks an owner about one row, and what the owner answers. `V` is the whole state of the row; a
 * row that was never written, or was purged, has the state `undefined`.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** What requests at levels other than `quorum` say in addition. Only members with the capability `eventual-requests` are sent this. */
interface LevelRequest {
  /** The request is no part of a register's protocol, so it may park a write or see one (handoff/parked-writes.ts). */
  readonly isEventual?: boolean;
  /** The answer is no vote: it is enough by itself, at a level that needs one owner only. Requires: `isEventual`. */
  readonly isAlone?: boolean;
}

export interface PrepareRequest extends LevelRequest {
  readonly kind: 'prepare';
  readonly row: RowName;
  readonly ballot: Version;
  /** The version that the asker holds: an owner with the same one sends no state. */
  readonly have: Version;
}

export interface AcceptRequest<V> extends LevelRequest {
  readonly kind: 'accept';
  readonly row: RowName;
  readonly ballot: Version;
  readonly value: V | undefined;
  /** Promised together with the acceptance: the sender's next ballot, or `ballot` itself. */
  readonly next: Version;
  /**
   * Set in a direct change, whose PREPARE is part of this request: the sender has promised the ballot, holds this version, and is a
   * majority together with any other owner. `next` is then the ballot.
   */
  readonly builtOn?: Version | undefined;
}

export interface ReadRequest extends LevelRequest {
  readonly kind: 'read';
  readonly row: RowName;
  /** Only the version is wanted: a version has only one state. */
  readonly digest: boolean;
  /** A collection in cells is answered as a reference, without its elements (row-delta.ts). */
  readonly byReference?: boolean;
  /** The read does not wait for a journal's pending entry. This is never sent to another node. */
  readonly skipsPending?: boolean;
}

export type OwnerRequest<V> = PrepareRequest | AcceptRequest<V> | ReadRequest;

export function isDirect(request: OwnerRequest<unknown>): boolean {
  return request.kind === 'accept' && request.builtOn !== undefined;
}

/** A refusal for good: this very request will never be taken, however often it arrives. */
export type FinalRefusal =
  /** A ballot at least as high stands in the way: `max`, promised or held. `held`: the owner's version. */
  | { readonly kind: 'conflict'; readonly max: Version; readonly held: Version }
  /** The owner knows a newer epoch in which the slot's owners are others. */
  | { readonly kind: 'stale'; readonly epoch: number }
  /** Comes from the sender's own bus: the request never left this node. */
  | { readonly kind: 'unsent' };

/**
 * A refusal for now. A duplicate or delayed copy of the request may still be taken, so an ACCEPT refused this way has
 * an unknown outcome.
 */
export interface PassingRefusal {
  readonly kind: 'unable';
  /** The ballot is too far ahead of the owner's clock; the owner may have forgotten promises; writes are refused. */
  readonly reason: 'ahead' | 'amnesia' | 'refused';
}

/**
 * The state is a delta against a version that the owner does not hold: it changed nothing and wants the whole state.
 */
export interface NeedsWhole {
  readonly kind: 'need';
}

export type OwnerAnswer<V> =
  | {
      readonly kind: 'promised';
      readonly version: Version;
      /** Left out if the asker holds this version. */
      readonly value: V | undefined;
    }
  | { readonly kind: 'accepted' }
  | { readonly kind: 'held'; readonly version: Version; readonly value: V | undefined }
  | NeedsWhole
  | FinalRefusal
  | PassingRefusal;
