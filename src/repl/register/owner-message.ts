/**
 * What a coordinator asks an owner about one row, and what the owner answers. `V` is the whole state of the row; a
 * row that was never written, or was purged, has the state `undefined`.
 */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { Version } from './version.ts';

/** Name of a row: its physical head key as a latin1 string. Its first two characters are the slot. */
export type RowName = string;

export function slotOfRow(row: RowName): number {
  return (row.charCodeAt(0) << 8) | row.charCodeAt(1);
}

/** Shortest name of a row: slot, database, terminator. */
const MIN_NAME_LENGTH = 4;

/** Whether this can be the name of a row; for names that come from other nodes. */
export function isRowName(name: string): boolean {
  return name.length >= MIN_NAME_LENGTH && slotOfRow(name) < SLOT_COUNT;
}

/** The name of a slot's flush mark after the slot: database 255, then the key. */
const MARK_SUFFIX = '\u00ffflush\u0000';

/** The row that keeps the flush marks of a slot. */
export function markRowOf(slot: number): RowName {
  return String.fromCharCode(slot >>> 8, slot & 0xff) + MARK_SUFFIX;
}

export function isMarkRow(row: RowName): boolean {
  // Most rows differ in the database already.
  return row.charCodeAt(2) === 0xff && row.length === 2 + MARK_SUFFIX.length && row.endsWith(MARK_SUFFIX);
}

const JOURNAL_SUFFIX = '\u00ffjournal\u0000';

/** The row that keeps the journal of a slot (journal/journal-state.ts). */
export function journalRowOf(slot: number): RowName {
  return String.fromCharCode(slot >>> 8, slot & 0xff) + JOURNAL_SUFFIX;
}

export function isJournalRow(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff && row.length === 2 + JOURNAL_SUFFIX.length && row.endsWith(JOURNAL_SUFFIX);
}

/** Whether a promise for this row is one for every row of its slot. */
export function speaksForSlot(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff && (isMarkRow(row) || isJournalRow(row));
}

/** Whether the row is in the system's database: flush marks, journals, and what `isSystemRow` has. */
export function isInSystem(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff;
}

/** Whether the row is one that nodes keep for themselves, such as the decision of a transaction; flush marks are not. */
export function isSystemRow(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff && !isMarkRow(row);
}

/** What requests at levels other than `quorum` say in addition. Only members that answer TAKES_EVENTUAL are sent this. */
interface LevelRequest {
  /** The request is no part of a register's protocol, so it may park a write or see one (coordinator/parked-writes.ts). */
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
