/** A row as a view sees it. */

import type { Elements, StagedElement } from '../cells/elements.ts';
import { Head, LARGE, linkedType, rowType, type RowType } from './head.ts';
import type { SiblingRow } from '../versions/siblings.ts';
import type { RowEdits } from '../linked/row-edits.ts';

/** What WATCH remembers of a row: whether it was live, and its modification version. */
export interface RowMark {
  readonly live: boolean;
  readonly stamp: number;
  readonly actor: number;
}

/** Whether a row has changed since WATCH recorded `then`. */
export function isRowChanged(then: RowMark, now: RowMark): boolean {
  if (now.live !== then.live) return true;
  // The tombstone may have been purged since: a row that was absent then, and is unknown now, has not changed.
  if (!now.live && now.stamp === 0) return false;
  return now.stamp !== then.stamp || now.actor !== then.actor;
}

/** In place of a deadline, says that a write changes a key's value instead of overwriting the key. */
export const KEEP_DEADLINE = -1;

/** One row as a view sees it: `type`, `expiresAtMs` and the value include the staged changes. */
export class Row {
  /** Physical key of the head: head[0, headLength). */
  readonly head: Uint8Array;
  headLength = 0;
  /** The head in the store; type DELETED if there is none. */
  readonly before: Head = new Head();
  /** Counted as a live row before this view's changes: not deleted or flushed, but it may be past its deadline. */
  counted = false;
  /** Visible to readers: not deleted, expired or flushed. */
  live = false;
  /** It was live, but its deadline has passed. */
  expired = false;
  /** Whether the `expired` event has already been recorded. Several commands may share a view. */
  isExpiryNoted = false;
  /** The keys of the expired fields that the view has removed from this hash, until a keyspace event records them. */
  lostFields: readonly Uint8Array[] | undefined = undefined;
  /** The same for the fields that a command has deleted, or whose deadlines it has set or removed. */
  affectedFields: Uint8Array[] | undefined = undefined;
  /** The same for the changes that a long change has made to the elements. It lists one of each kind. */
  changesAhead: readonly StagedElement[] | undefined = undefined;
  /** The stored head is under a flush marker, so readers never see it. */
  flushed = false;
  /** Never PIECED_STRING; see `storedType`. */
  type: RowType = rowType.DELETED;
  expiresAtMs = LARGE;
  /** The string that this view has set, unless it is in pieces. */
  value: Uint8Array | undefined = undefined;
  /** The elements of a collection or the pieces of a string, once this view has looked at them. */
  elements: Elements | undefined = undefined;
  /** The elements of the first collection that this view has emptied under this key. Their deletion is staged. */
  emptied: Elements | undefined = undefined;
  /** The siblings that this view has set, including `value`. */
  siblings: SiblingRow | undefined = undefined;
  dirty = false;
  /** It tells whether one of the commands that share a view has changed a row that was dirty already. */
  changes = 0;
  /** The last command that has looked the row up, and what it was before the run of that command (row-uses.ts). */
  usedBy = 0;
  changesBefore = 0;
  typeBefore: RowType = rowType.DELETED;
  /** The deadline that the key had when this view last deleted it. */
  lostDeadlineMs = LARGE;
  /** The value or the existence has changed, not just the deadline. */
  replaced = false;
  /** Whether this view has created or overwritten the key, so that it has not kept a deadline or the lack of one. */
  isNew = false;
  /** Whether WATCH and client-side caches see the change. They do not see changes to a stream's consumer groups. */
  isSeen = false;
  /** The row's cells are already in the store (cells-ahead.ts), under a generation that no head refers to yet. */
  isWrittenAhead = false;
  /** Set if the row is linked with other centres, or will be once it is written. */
  link: RowEdits | undefined = undefined;

  constructor(capacity: number) {
    this.head = new Uint8Array(capacity);
    this.expiresAtMs = 0;
  }

  /** Clears everything but the key. */
  reset(): void {
    this.before.reset();
    this.counted = false;
    this.live = false;
    this.expired = false;
    this.isExpiryNoted = false;
    this.lostFields = undefined;
    this.affectedFields = undefined;
    this.changesAhead = undefined;
    this.flushed = false;
    this.type = rowType.DELETED;
    this.expiresAtMs = 0;
    this.value = undefined;
    this.elements = undefined;
    this.emptied = undefined;
    this.siblings = undefined;
    this.dirty = false;
    this.changes = 0;
    this.usedBy = 0;
    this.replaced = false;
    this.isNew = false;
    this.isSeen = false;
    this.isWrittenAhead = false;
    this.link = undefined;
  }

  /** Whether the row is a string whose bytes are in its `elements` (string-pieces.ts). */
  get isInPieces(): boolean {
    if (this.value !== undefined || this.type !== rowType.STRING) return false;
    return this.elements !== undefined || this.before.type === rowType.PIECED_STRING;
  }

  /** The type for the row's head or state. */
  get storedType(): RowType {
    if (this.link?.isSealed === true && this.elements !== undefined) return linkedType(this.type);
    return this.isInPieces ? rowType.PIECED_STRING : this.type;
  }

  hasHeadOf({ head, headLength }: Row): boolean {
    if (headLength !== this.headLength) return false;
    for (let i = headLength - 1; i >= 0; i--) if (head[i] !== this.head[i]) return false;
    return true;
  }

  get mark(): RowMark {
    if (this.flushed) return NEVER_THERE;
    return { live: this.live, stamp: this.before.modifiedStamp, actor: this.before.modifiedActor };
  }
}

const NEVER_THERE: RowMark = { live: false, stamp: 0, actor: 0 };
