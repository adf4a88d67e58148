/**
 * A linked row, and its header. A linked row is always stored as a collection, even if commands see a string or no key
 * at all. So deltas, hints, repair, moves and backups carry its metadata without knowing of it. Its elements are:
 *
 * ```
 * tag      key                        value
 * ELEMENT  as in an ordinary row      what commands see; a string or JSON document has one element, with an empty key
 * RECORD   u8 kind | key              the entries of an element (links/crdt/record.ts)
 * LOG      u64 BE position            the RECORD key of a field or member, in the order of their last changes
 * ```
 *
 * The header takes the place of the meta bytes, so it is part of the head. It is big-endian:
 *
 * ```
 * u64 clock | u64 changedAt | u64 position | u32 epoch | u8 shownKind | u64 deadlineMs | u32 u32 digest
 * u64 garbageAt, and unless that is 0: u64 garbageAfter
 * u64 adoptedAt, and unless that is 0: u32 length, adoptFrom
 * u8 marks, each:  u32 peer | u64 since | u64 sentUpTo
 * u8 kinds, each:  u8 kind | u32 count | u64 newest
 * u8 clears, each: u64 position | u64 at
 * u32 length, siblings
 * ```
 */

import { type Bytes, copyOf, EMPTY } from '../../util/bytes.ts';
import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { readCollectionHead } from '../cells/element-pack.ts';
import type { CentreId } from '../rows/centre.ts';
import { type Head, isLinkedType } from '../rows/head.ts';
import { decodeSiblings } from '../versions/sibling-codec.ts';
import { EMPTY_ROW, type SiblingRow, withoutValues } from '../versions/siblings.ts';

/** Tags from this one on hold metadata, which commands never see and which is not copied to other keys. */
export const RECORD = 0xf0;
export const LOG = 0xf1;

/** The kinds of elements. The numbers are stored and sent. */
export const elementKind = { STRING: 1, JSON: 2, SIBLINGS: 3, DEADLINE: 4, FIELD: 5, MEMBER: 6, SCORE: 7 } as const;
export type Kind = (typeof elementKind)[keyof typeof elementKind];

/** The `since` of a mark that asks for the whole row, including the changes of other centres. */
export const WHOLE = 1;

/** Says that a peer has not confirmed all changes of the row. */
export interface UnsentMark {
  readonly peer: CentreId;
  /** No unsent change has a lower stamp. */
  since: number;
  /** The position in the log up to which the peer has confirmed. */
  sentUpTo: number;
}

/** What a row has of one kind of element. It has several kinds if centres have written different types. */
export interface KindTotal {
  readonly kind: number;
  /** The number of elements that have a value. */
  count: number;
  /** The stamp of the newest write of this kind in any centre. */
  newest: number;
}

/** The deletion of a large collection. The entries of all records up to `position` count as cut at the stamp `at`. */
export interface Clear {
  readonly position: number;
  readonly at: number;
}

const HEADER_BYTES = 160;

export class LinkHeader {
  /** The highest stamp in the row, of any centre. The next local change gets a higher one. */
  clock = 0;
  /** The stamp of the last local change. */
  changedAt = 0;
  /** The last position that was used in the log. */
  position = 0;
  /** The epoch of a topology whose policies link this key. */
  epoch = 0;
  /** The kind of the elements under the tag ELEMENT. */
  shownKind = 0;
  /** The key's deadline, or 0. Unlike the deadline in the head, it stays when the key expires. */
  deadlineMs = 0;
  /** The XOR of the hashes of all entries that are not wholly cut. */
  digestHigh = 0;
  digestLow = 0;
  /** The floor from which on there may be cut entries to remove, or 0 if the row has none. */
  garbageAt = 0;
  /** The log has no cut entries up to this position. */
  garbageAfter = 0;
  /**
   * Not 0 while a collection that was written before its policy is being converted. An element without a record then
   * counts as written by this centre at this stamp. All elements below `adoptFrom` have their records.
   */
  adoptedAt = 0;
  adoptFrom: Uint8Array = EMPTY;
  marks: UnsentMark[] = [];
  readonly kinds: KindTotal[] = [];
  /** Oldest first. */
  clears: Clear[] = [];
  /** The encoded sibling set, or empty. It is here because a replica may be asked for it without the row's cells. */
  siblings: Uint8Array = EMPTY;

  markOf(peer: CentreId): UnsentMark | undefined {
    return this.marks.find((mark) => mark.peer === peer);
  }

  /** No unsent change has a lower stamp. It is Infinity if all peers have everything. */
  get unsentSince(): number {
    let since = Infinity;
    for (const mark of this.marks) since = Math.min(since, mark.since);
    return since;
  }

  /** A safe integer, which is 0 if all entries are cut. */
  get digest(): number {
    return (this.digestHigh >>> 11) * 0x1_0000_0000 + (this.digestLow >>> 0);
  }

  encode(): Uint8Array {
    const out = new ByteWriter(HEADER_BYTES);
    out.u64(this.clock).u64(this.changedAt).u64(this.position).u32(this.epoch).u8(this.shownKind).u64(this.deadlineMs);
    out.u32(this.digestHigh >>> 0).u32(this.digestLow >>> 0);
    out.u64(this.garbageAt);
    if (this.garbageAt !== 0) out.u64(this.garbageAfter);
    out.u64(this.adoptedAt);
    if (this.adoptedAt !== 0) out.block(this.adoptFrom);
    out.u8(this.marks.length);
    for (const { peer, since, sentUpTo } of this.marks) out.u32(peer).u64(since).u64(sentUpTo);
    out.u8(this.kinds.length);
    for (const { kind, count, newest } of this.kinds) out.u8(kind).u32(count).u64(newest);
    out.u8(this.clears.length);
    for (const { position, at } of this.clears) out.u64(position).u64(at);
    return out.block(this.siblings).written();
  }
}

/** `siblings` is a view into `bytes`. Throws `DamagedError`. */
export function decodeLinkHeader(bytes: Bytes): LinkHeader {
  const from = new ByteReader(bytes);
  const header = new LinkHeader();
  header.clock = from.u64();
  header.changedAt = from.u64();
  header.position = from.u64();
  header.epoch = from.u32();
  header.shownKind = from.u8();
  header.deadlineMs = from.u64();
  header.digestHigh = from.u32() | 0;
  header.digestLow = from.u32() | 0;
  header.garbageAt = from.u64();
  if (header.garbageAt !== 0) header.garbageAfter = from.u64();
  header.adoptedAt = from.u64();
  if (header.adoptedAt !== 0) header.adoptFrom = copyOf(from.block());
  for (let left = from.u8(); left > 0; left--)
    header.marks.push({ peer: from.u32(), since: from.u64(), sentUpTo: from.u64() });
  for (let left = from.u8(); left > 0; left--)
    header.kinds.push({ kind: from.u8(), count: from.u32(), newest: from.u64() });
  for (let left = from.u8(); left > 0; left--) header.clears.push({ position: from.u64(), at: from.u64() });
  header.siblings = from.block();
  from.finish();
  return header;
}

/** Returns undefined unless this is the head of a linked row. */
export function linkHeaderOf(head: Head | undefined): LinkHeader | undefined {
  if (head === undefined || !isLinkedType(head.type)) return undefined;
  return decodeLinkHeader(readCollectionHead(head.bytes as Bytes, head.valueStart, head.valueEnd).meta);
}

/**
 * A safe integer that is equal in centres whose rows have the same entries, apart from those that are wholly cut. It is
 * 0 for a row that is not linked or has only such entries.
 */
export function linkDigest(head: Head): number {
  return linkHeaderOf(head)?.digest ?? 0;
}

/** Whether the row has entries that are wholly cut, or may have. */
export function hasCuts(head: Head): boolean {
  return (linkHeaderOf(head)?.garbageAt ?? 0) !== 0;
}

/**
 * Returns the siblings of a linked row, without values unless it `isLive`. Returns undefined if the key exists and is
 * not a set of siblings.
 */
export function siblingsOfHeader({ siblings, shownKind }: LinkHeader, isLive: boolean): SiblingRow | undefined {
  if (isLive) return shownKind === elementKind.SIBLINGS ? decodeSiblings(siblings) : undefined;
  return withoutValues(siblings.length === 0 ? EMPTY_ROW : decodeSiblings(siblings));
}
