/**
 * A row's head: the record that describes the row. Big-endian:
 *
 * ```
 * u8   format: 1, or 2 for the types after stream
 * u8   type: 0 deleted, 1 string, 2 hash, 3 list, 4 set, 5 sorted set, 6 stream, 7 string in pieces, 8 JSON, 9 vector set,
 *      10 to 14 sketches, 15 time series, 32 array;
 *      16 plus the type that commands see: a linked row (linked/link-header.ts), which is stored as a collection
 * u8   flags
 * u64  version: stamp      u32  version: actor
 * [u64 deadline in ms]                          flag EXPIRES
 * [u64 stamp, u32 actor: modification version]  flag MODIFIED (else it is the version)
 * [u64 generation of its cells]                 flag CELLS: a collection stored in cells, see element-cells.ts
 * [24 bytes: lock of a transaction]             flag LOCKED, see row-lock.ts
 * string:     the value (with flag SIBLINGS several, see sibling-codec.ts)
 * JSON:       the document as compact text, stored like a string
 * collection: element-pack.ts; with flag CELLS only its count and meta bytes. A string in pieces is stored as a
 *             collection (string-pieces.ts)
 * either, with flag APART: u32 length of the value, which is stored in element STRING_ELEMENT
 * ```
 *
 * BORN and DIED are not part of the state: they say what this write did to the number of live rows (+1, -1), so that
 * replaying a WAL restores the counts without reading old values. A head is valid if its type is known, its
 * format is that of its type, and its fixed fields fit; anything else is corruption.
 *
 * The two formats have the same layout. Releases that know only format 1 do not check the type, and would misread a
 * newer one. All eight flag bits are in use; docs/design/capabilities.md says how the format can grow.
 */

import type { TypeTraits } from '../../schema/family-format.ts';
import { FAMILY_TYPE_NUMBERS, FAMILY_TYPES } from '../../schema/family-formats.ts';
import { assert } from '../../util/assert.ts';
import type { Bytes } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { EXPIRY_PREFIX, headEnd, readStamp, writeStamp } from './row-key.ts';
import { LOCK_BYTES } from '../state/row-lock.ts';

export const rowType = {
  DELETED: 0,
  STRING: 1,
  HASH: 2,
  LIST: 3,
  SET: 4,
  SORTED_SET: 5,
  STREAM: 6,
  PIECED_STRING: 7,
  JSON: 8,
  /** A linked key that does not exist, but whose row still has entries or unsent changes. */
  LINKED_ABSENT: 16,
  LINKED_STRING: 17,
  LINKED_HASH: 18,
  LINKED_SET: 20,
  LINKED_SORTED_SET: 21,
  LINKED_JSON: 24,
  ...FAMILY_TYPE_NUMBERS,
} as const;
export type RowType = (typeof rowType)[keyof typeof rowType];

const TRAITS: Readonly<Partial<Record<RowType, TypeTraits>>> = {
  [rowType.DELETED]: { name: 'none' },
  [rowType.STRING]: { name: 'string' },
  [rowType.HASH]: { name: 'hash', isIndexable: true },
  [rowType.LIST]: { name: 'list' },
  [rowType.SET]: { name: 'set' },
  [rowType.SORTED_SET]: { name: 'zset' },
  [rowType.STREAM]: { name: 'stream', isLog: true },
  [rowType.JSON]: { name: 'ReJSON-RL', isIndexable: true },
  ...Object.fromEntries(Object.values(FAMILY_TYPES).map((traits) => [traits.number, traits])),
};

const UNKNOWN: TypeTraits = { name: 'unknown' };

export function traitsOf(stored: RowType): TypeTraits {
  return TRAITS[shownType(stored)] ?? UNKNOWN;
}

const LINKED = rowType.LINKED_ABSENT;

export function isLinkedType(stored: number): boolean {
  return (stored & LINKED) !== 0;
}

/** Whether keys of this type can be merged between centres. */
export function hasLinkedType(shown: RowType): boolean {
  return isRowType(shown | LINKED);
}

/** Requires: `hasLinkedType`. */
export function linkedType(shown: RowType): RowType {
  return (shown | LINKED) as RowType;
}

/** Whether commands see no key. Only a row of type DELETED is a tombstone, which may be purged. */
export function isAbsentType(stored: number): boolean {
  return (stored & ~LINKED) === rowType.DELETED;
}

/** The type that commands see. To them a string in pieces is a string. */
export function shownType(stored: RowType): RowType {
  return stored === rowType.PIECED_STRING ? rowType.STRING : ((stored & ~LINKED) as RowType);
}

/** Entry n is 1 if n is a type. */
const KNOWN_TYPES = new Uint8Array(256);
for (const type of Object.values(rowType)) {
  assert(KNOWN_TYPES[type] === 0, 'each type has a number of its own');
  KNOWN_TYPES[type] = 1;
}

export function isRowType(type: number): type is RowType {
  return KNOWN_TYPES[type] === 1;
}

/** Whether the value of a live row of this type is made of elements. Otherwise it is one string of bytes. */
export function hasElements(type: RowType): boolean {
  return type > rowType.STRING && type !== rowType.JSON;
}

/** Whether a key of this type exists even without elements. */
export function mayBeEmpty(type: RowType): boolean {
  return type === rowType.PIECED_STRING || traitsOf(type).mayBeEmpty === true;
}

function formatOf(type: number): number {
  return type <= rowType.STREAM ? 1 : 2;
}

export const headFlag = {
  EXPIRES: 1,
  MODIFIED: 2,
  CELLS: 4,
  APART: 8,
  BORN: 16,
  DIED: 32,
  SIBLINGS: 64,
  LOCKED: 128,
} as const;

/**
 * The longest value that is stored in the head. A longer string gets its own record, so that EXPIRE does not rewrite
 * it. The elements of a longer collection are stored in cells.
 */
export const MAX_INLINE_BYTES = 1024;

const FIXED_LENGTH = 15;

/** The offset of the flag byte, which is the same in every format. */
export const FLAGS_AT = 2;

/** Length of the version that precedes an element's value: u64 stamp, u32 actor. */
export const ELEMENT_HEADER = 12;

/**
 * Initial value for fields that sometimes hold large numbers. If they started at 0, V8 would lay them out as small
 * integers, and deoptimize all code that uses the class at the first deadline or large collection.
 */
export const LARGE = Number.MAX_SAFE_INTEGER;

/** A decoded head. An absent row has type DELETED and stamp 0. `bytes` points into the engine's memory; see `Found`. */
export class Head {
  type: RowType = rowType.DELETED;
  flags = 0;
  stamp = LARGE;
  actor = LARGE;
  /** 0 = never. */
  expiresAtMs = LARGE;
  modifiedStamp = LARGE;
  modifiedActor = LARGE;
  /** The generation of the collection's cells. Set only with flag CELLS. */
  generation = LARGE;
  /** Only with flag LOCKED; valid as long as `bytes`. */
  lock: Bytes | undefined = undefined;
  /** Inline value: bytes[valueStart, valueEnd). */
  bytes: Bytes | undefined = undefined;
  valueStart = 0;
  valueEnd = 0;
  /** The length of a value that is stored in its own record. Set only with flag APART. */
  apartLength = 0;

  constructor() {
    this.reset();
  }

  /** Resets this to the head of an absent row. */
  reset(): void {
    this.type = rowType.DELETED;
    this.flags = 0;
    this.stamp = 0;
    this.actor = 0;
    this.expiresAtMs = 0;
    this.modifiedStamp = 0;
    this.modifiedActor = 0;
    this.generation = 0;
    this.lock = undefined;
    this.bytes = undefined;
    this.valueStart = 0;
    this.valueEnd = 0;
    this.apartLength = 0;
  }

  /** Makes this equal to `other`. Both then refer to the same bytes. */
  copy(other: Head): void {
    this.type = other.type;
    this.flags = other.flags;
    this.stamp = other.stamp;
    this.actor = other.actor;
    this.expiresAtMs = other.expiresAtMs;
    this.modifiedStamp = other.modifiedStamp;
    this.modifiedActor = other.modifiedActor;
    this.generation = other.generation;
    this.lock = other.lock;
    this.bytes = other.bytes;
    this.valueStart = other.valueStart;
    this.valueEnd = other.valueEnd;
    this.apartLength = other.apartLength;
  }
}

/** Whether the bytes are a valid head; for heads that come from other nodes. */
export function isHead(bytes: Bytes): boolean {
  const type = bytes[1] ?? -1;
  return isRowType(type) && bytes[0] === formatOf(type) && bytes.length >= headLength(bytes[FLAGS_AT] ?? 0, 0);
}

/** Fills `head` from bytes[start, end). */
export function readHead(head: Head, bytes: Bytes, start: number, end: number): void {
  const type = bytes[start + 1] as RowType;
  assert(end - start >= FIXED_LENGTH && bytes[start] === formatOf(type), 'a head must have the format of its type');
  const flags = bytes[start + 2] as number;
  head.type = type;
  head.flags = flags;
  head.stamp = readStamp(bytes, start + 3);
  head.actor = readU32(bytes, start + 11);
  let at = start + FIXED_LENGTH;
  head.expiresAtMs = 0;
  if ((flags & headFlag.EXPIRES) !== 0) {
    head.expiresAtMs = readStamp(bytes, at);
    at += 8;
  }
  head.modifiedStamp = head.stamp;
  head.modifiedActor = head.actor;
  if ((flags & headFlag.MODIFIED) !== 0) {
    head.modifiedStamp = readStamp(bytes, at);
    head.modifiedActor = readU32(bytes, at + 8);
    at += 12;
  }
  head.generation = 0;
  if ((flags & headFlag.CELLS) !== 0) {
    head.generation = readStamp(bytes, at);
    at += 8;
  }
  head.lock = undefined;
  if ((flags & headFlag.LOCKED) !== 0) {
    head.lock = bytes.subarray(at, at + LOCK_BYTES);
    at += LOCK_BYTES;
  }
  head.apartLength = 0;
  if ((flags & headFlag.APART) !== 0) {
    head.apartLength = readU32(bytes, at);
    at += 4;
  }
  head.bytes = bytes;
  head.valueStart = at;
  head.valueEnd = end;
}

/** Length of a head with these flags and `payloadLength` bytes of inline value. */
export function headLength(flags: number, payloadLength: number): number {
  let length = FIXED_LENGTH + payloadLength;
  if ((flags & headFlag.EXPIRES) !== 0) length += 8;
  if ((flags & headFlag.MODIFIED) !== 0) length += 12;
  if ((flags & headFlag.CELLS) !== 0) length += 8;
  if ((flags & headFlag.LOCKED) !== 0) length += LOCK_BYTES;
  if ((flags & headFlag.APART) !== 0) length += 4;
  return length;
}

/** Writes the fixed and optional fields at target[at…]; returns where the inline value begins. */
export function writeHead(target: Uint8Array, at: number, head: Head): number {
  target[at] = formatOf(head.type);
  target[at + 1] = head.type;
  target[at + 2] = head.flags;
  writeStamp(target, at + 3, head.stamp);
  writeU32(target, at + 11, head.actor);
  let end = at + FIXED_LENGTH;
  if ((head.flags & headFlag.EXPIRES) !== 0) {
    writeStamp(target, end, head.expiresAtMs);
    end += 8;
  }
  if ((head.flags & headFlag.MODIFIED) !== 0) {
    writeStamp(target, end, head.modifiedStamp);
    writeU32(target, end + 8, head.modifiedActor);
    end += 12;
  }
  if ((head.flags & headFlag.CELLS) !== 0) {
    writeStamp(target, end, head.generation);
    end += 8;
  }
  if ((head.flags & headFlag.LOCKED) !== 0) {
    target.set(head.lock as Uint8Array, end);
    end += LOCK_BYTES;
  }
  if ((head.flags & headFlag.APART) !== 0) {
    writeU32(target, end, head.apartLength);
    end += 4;
  }
  return end;
}

/** Whether the record with key[keyStart, keyEnd), whose value begins at value[valueStart], is the head of a deleted row. */
export function isDeletedHead(key: Bytes, keyStart: number, keyEnd: number, value: Bytes, valueStart: number): boolean {
  if (key[keyEnd - 1] !== 0 || (key[keyStart] as number) >= EXPIRY_PREFIX >> 8) return false;
  return value[valueStart + 1] === rowType.DELETED && headEnd(key, keyStart, keyEnd) === keyEnd;
}
