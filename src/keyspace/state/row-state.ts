/**
 * The state of a row: the value of its register, which PREPARE and READ return, ACCEPT proposes, and a hint stores.
 * Format 1, big-endian:
 *
 * ```
 * u8   format (1)
 * u8   type, as in a head; 0 = deleted
 * u8   flags: 1 EXPIRES, 2 SIBLINGS, 4 LOCKED, 8 CELLS
 * u64  modified: stamp     u32  modified: actor
 * [u64 deadline in ms]                          flag EXPIRES
 * [24 bytes: lock of a transaction]             flag LOCKED, see row-lock.ts
 * [36 bytes: the base of the delta]             flag CELLS, see row-delta.ts
 * string, JSON: its value, to the end (with flag SIBLINGS several, see sibling-codec.ts)
 * collection: see element-pack.ts
 * deleted: nothing, or with flag SIBLINGS a sibling set without values
 * ```
 *
 * `modified` is the version of the last change of the row's value or existence. WATCH and the level `session` compare
 * it. The version of the state itself (its ballot) is sent separately, so that a no-op write proposes the same bytes
 * again.
 *
 * A state is valid if and only if the format is 1, the type and flags are known, numbers are below 2^53, and a deleted
 * row has no deadline. Anything else is a `DamagedError`. A row that was never written has no state
 * (`undefined`). The encoding is deterministic, so replicas with the same version have the same bytes. With flag CELLS
 * the bytes are a delta, which is a state only together with its base (row-delta.ts).
 */

import { copyInto, EMPTY, pooledBytes, pooledCopy } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import {
  hasElements,
  type Head,
  headFlag,
  isAbsentType,
  isLinkedType,
  isRowType,
  LARGE,
  rowType,
  type RowType,
} from '../rows/head.ts';
import { readStamp, writeStamp } from '../rows/row-key.ts';
import { LOCK_BYTES, readLock, type RowLock, writeLock } from './row-lock.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../versions/version.ts';

const FORMAT = 1;
const EXPIRES = 1;
const SIBLINGS = 2;
const LOCKED = 4;
const CELLS = 8;
const ALL_FLAGS = EXPIRES | SIBLINGS | LOCKED | CELLS;

/**
 * The largest state, in bytes, that a write in a cluster may produce. Together with the row's name it must fit into one
 * bus message (cluster/bus-core.ts), or its replicas could never agree on it.
 */
export const MAX_STATE_BYTES = 31 * 1024 * 1024;

/** Length of a state without a deadline, not counting its value. */
export const STATE_HEADER_BYTES = 15;

/** Offset of the modification version. */
export const MODIFIED_AT = 3;

/** Bytes of a deadline. */
const DEADLINE_BYTES = 8;

/** u64 stamp, u32 actor: base | u64 generation | u64 size before | u64 size after. */
export const CELLS_BYTES = 36;

/** The base of a delta. */
export interface CellsBase {
  /** The version that a replica must hold to apply the delta. */
  readonly base: Version;
  /** The generation of the base's cells on the node that made the delta. Other nodes ignore it. */
  readonly generation: number;
  /** Packed size of the elements: in the base, and after the changes. */
  readonly sizeBefore: number;
  readonly size: number;
}

/** The state that stands in for a row that was never written, when that row is locked. */
export const NEVER_WRITTEN: RowState = {
  type: rowType.DELETED,
  expiresAtMs: LARGE,
  modified: ZERO_VERSION,
  siblings: false,
  lock: undefined,
  cells: undefined,
  value: EMPTY,
};
// Starting from LARGE gives this object the same V8 shape as all decoded states.
Object.assign(NEVER_WRITTEN, { expiresAtMs: 0 });

export interface RowState {
  readonly type: RowType;
  /** Milliseconds since 1970; 0 = never. */
  readonly expiresAtMs: number;
  readonly modified: Version;
  /** The value holds siblings (sibling-codec.ts). */
  readonly siblings?: boolean;
  /** The lock of a transaction, LOCK_BYTES as row-lock.ts writes them. */
  readonly lock?: Uint8Array | undefined;
  /** Set if the value is a delta. */
  readonly cells?: CellsBase | undefined;
  /** Empty in a deleted row, unless that keeps the causal context of its siblings. */
  readonly value: Uint8Array;
}

/** Length of a state with these flags, not counting its value. */
function valueStartOf(flags: number): number {
  let start = STATE_HEADER_BYTES;
  if ((flags & EXPIRES) !== 0) start += DEADLINE_BYTES;
  if ((flags & LOCKED) !== 0) start += LOCK_BYTES;
  if ((flags & CELLS) !== 0) start += CELLS_BYTES;
  return start;
}

/** Where the lock ends. */
function lockEndOf(flags: number): number {
  return valueStartOf(flags & ~CELLS);
}

function writeCells(bytes: Uint8Array, at: number, { base, generation, sizeBefore, size }: CellsBase): void {
  writeStamp(bytes, at, base.stamp);
  writeU32(bytes, at + 8, base.actor);
  writeStamp(bytes, at + 12, generation);
  writeStamp(bytes, at + 20, sizeBefore);
  writeStamp(bytes, at + 28, size);
}

function readCells(bytes: Uint8Array, at: number): CellsBase {
  return {
    base: { stamp: readStamp(bytes, at), actor: readU32(bytes, at + 8) },
    generation: readStamp(bytes, at + 12),
    sizeBefore: readStamp(bytes, at + 20),
    size: readStamp(bytes, at + 28),
  };
}

/** Returns a new array. Requires: a deleted row has no deadline. */
export function encodeRowState(state: RowState): Uint8Array {
  const { value } = state;
  const bytes = newRowState(state, value.length);
  bytes.set(value, bytes.length - value.length);
  return bytes;
}

/** Like `encodeRowState`, but leaves `valueLength` bytes at the end for the caller to fill. */
export function newRowState(state: Omit<RowState, 'value'>, valueLength: number): Uint8Array {
  const { type, expiresAtMs, modified, lock, cells } = state;
  let flags = (expiresAtMs === 0 ? 0 : EXPIRES) | (state.siblings === true ? SIBLINGS : 0);
  if (lock !== undefined) flags |= LOCKED;
  if (cells !== undefined) flags |= CELLS;
  const start = valueStartOf(flags);
  const bytes = pooledBytes(start + valueLength);
  bytes[0] = FORMAT;
  bytes[1] = type;
  bytes[2] = flags;
  writeStamp(bytes, 3, modified.stamp);
  writeU32(bytes, 11, modified.actor);
  if (expiresAtMs !== 0) writeStamp(bytes, STATE_HEADER_BYTES, expiresAtMs);
  if (lock !== undefined) bytes.set(lock, lockEndOf(flags) - LOCK_BYTES);
  if (cells !== undefined) writeCells(bytes, start - CELLS_BYTES, cells);
  return bytes;
}

/** The state of a row that was deleted by the change with this version. */
export function deletedRowState(modified: Version, lock?: Uint8Array): Uint8Array {
  return newRowState({ type: rowType.DELETED, expiresAtMs: 0, modified, lock }, 0);
}

/** The returned `value` is a view into `bytes`. Throws `DamagedError`. */
export function decodeRowState(bytes: Uint8Array): RowState {
  if (bytes.length < STATE_HEADER_BYTES || bytes[0] !== FORMAT)
    throw new DamagedError('a row state has an unknown format');
  const type = bytes[1] as number;
  const flags = bytes[2] as number;
  if (!isRowType(type) || flags > ALL_FLAGS) throw new DamagedError('a row state has an unknown type');
  const expires = (flags & EXPIRES) !== 0;
  const siblings = (flags & SIBLINGS) !== 0;
  const start = valueStartOf(flags);
  if (bytes.length < start) throw new DamagedError('a row state is truncated before its expiry or lock');
  const stamp = readStamp(bytes, 3);
  const expiresAtMs = expires ? readStamp(bytes, STATE_HEADER_BYTES) : 0;
  if (!Number.isSafeInteger(stamp) || !Number.isSafeInteger(expiresAtMs) || (expires && expiresAtMs === 0)) {
    throw new DamagedError('a row state has a number out of range');
  }
  if (type === rowType.DELETED && (expires || (bytes.length !== start && !siblings))) {
    throw new DamagedError('a tombstone has a value');
  }
  const value = bytes.length === start ? EMPTY : bytes.subarray(start);
  const modified = { stamp, actor: readU32(bytes, 11) };
  const lockEnd = lockEndOf(flags);
  const lock = (flags & LOCKED) === 0 ? undefined : bytes.subarray(lockEnd - LOCK_BYTES, lockEnd);
  const cells = (flags & CELLS) === 0 ? undefined : readCells(bytes, lockEnd);
  if (cells !== undefined && (!hasElements(type) || !isInRange(cells))) {
    throw new DamagedError('a row state refers to cells but has no base version');
  }
  return { type, expiresAtMs, modified, siblings, lock, cells, value };
}

function isInRange({ base, generation, sizeBefore, size }: CellsBase): boolean {
  const { isSafeInteger } = Number;
  return isSafeInteger(base.stamp) && isSafeInteger(generation) && isSafeInteger(sizeBefore) && isSafeInteger(size);
}

/** Fills `head` from the state, except for its version; creates no object. Throws `DamagedError`. */
export function readRowState(bytes: Uint8Array, head: Head): void {
  const flags = bytes[2] as number;
  if (bytes.length < STATE_HEADER_BYTES || bytes[0] !== FORMAT || flags > ALL_FLAGS) {
    throw new DamagedError('a row state has an unknown format');
  }
  const expires = (flags & EXPIRES) !== 0;
  const start = valueStartOf(flags);
  const type = bytes[1] as number;
  if (!isRowType(type) || bytes.length < start) throw new DamagedError('a row state has an unknown type');
  const stamp = readStamp(bytes, 3);
  const actor = readU32(bytes, 11);
  head.type = type;
  head.stamp = stamp;
  head.actor = actor;
  head.modifiedStamp = stamp;
  head.modifiedActor = actor;
  head.flags = (flags & SIBLINGS) === 0 ? 0 : headFlag.SIBLINGS;
  if ((flags & CELLS) !== 0) {
    head.flags |= headFlag.CELLS;
    head.generation = readStamp(bytes, start - CELLS_BYTES + 12);
  }
  head.expiresAtMs = expires ? readStamp(bytes, STATE_HEADER_BYTES) : 0;
  head.bytes = bytes;
  head.valueStart = start;
  head.valueEnd = bytes.length;
}

/** Whether bytes[start, end) are the state of a string without flags. Its value then begins at STATE_HEADER_BYTES. */
export function isPlainString(bytes: Uint8Array, start: number, end: number): boolean {
  return (
    start + STATE_HEADER_BYTES <= end &&
    bytes[start] === FORMAT &&
    bytes[start + 1] === rowType.STRING &&
    bytes[start + 2] === 0
  );
}

export function isDeletedState(state: Uint8Array): boolean {
  return isAbsentType(state[1] as number);
}

/** Whether the next write builds on the state even if the key does not exist: it is linked, or has had siblings. */
export function hasCausalHistory(state: Uint8Array | undefined): boolean {
  return state !== undefined && (isLinkedType(state[1] as number) || ((state[2] as number) & SIBLINGS) !== 0);
}

/** Whether the row is locked by a transaction. */
export function isLockedState(state: Uint8Array | undefined): state is Uint8Array {
  return state !== undefined && ((state[2] as number) & LOCKED) !== 0;
}

/** Whether the row is locked by the transaction `id`. */
export function isLockedBy(state: Uint8Array | undefined, id: Version): boolean {
  return isLockedState(state) && equalVersions(lockOfState(state).id, id);
}

/** Whether the bytes are a delta (row-delta.ts). */
export function isDelta(state: Uint8Array | undefined): state is Uint8Array {
  if (state === undefined || ((state[2] as number) & CELLS) === 0 || state[0] !== FORMAT) return false;
  return state.length >= valueStartOf(state[2] as number);
}

/** The version that the delta is against. Requires: isDelta. */
export function baseOf(state: Uint8Array): Version {
  const at = lockEndOf(state[2] as number);
  return { stamp: readStamp(state, at), actor: readU32(state, at + 8) };
}

/** Requires: isLockedState(state). */
export function lockOfState(state: Uint8Array): RowLock {
  const end = lockEndOf(state[2] as number);
  return readLock(state, end - LOCK_BYTES);
}

/** The state with this lock; a row that was never written becomes a deleted one with version zero. */
export function lockedState(state: Uint8Array | undefined, lock: RowLock): Uint8Array {
  const before = state ?? newRowState(NEVER_WRITTEN, 0);
  const flags = flagsOf(before);
  const at = lockEndOf(flags | LOCKED) - LOCK_BYTES;
  const isLocked = (flags & LOCKED) !== 0;
  const bytes = pooledBytes(before.length + (isLocked ? 0 : LOCK_BYTES));
  copyInto(bytes, 0, before, 0, at);
  copyInto(bytes, at + LOCK_BYTES, before, isLocked ? at + LOCK_BYTES : at, before.length);
  bytes[2] = flags | LOCKED;
  writeLock(bytes, at, lock);
  return bytes;
}

/** The state without its lock. */
export function unlockedState(state: Uint8Array): Uint8Array | undefined {
  const flags = flagsOf(state);
  if (state[1] === rowType.DELETED && readStamp(state, 3) === 0) return undefined;
  if ((flags & LOCKED) === 0) return state;
  const end = lockEndOf(flags);
  const bytes = pooledBytes(state.length - LOCK_BYTES);
  copyInto(bytes, 0, state, 0, end - LOCK_BYTES);
  copyInto(bytes, end - LOCK_BYTES, state, end, state.length);
  bytes[2] = flags & ~LOCKED;
  return bytes;
}

/** The state with this modification version. */
export function modifiedState(state: Uint8Array, modified: Version): Uint8Array {
  flagsOf(state);
  const bytes = pooledCopy(state);
  writeStamp(bytes, 3, modified.stamp);
  writeU32(bytes, 11, modified.actor);
  return bytes;
}

/** The flags. Throws `DamagedError` if the fields that they announce do not fit. */
function flagsOf(state: Uint8Array): number {
  const flags = state[2] as number;
  if (
    state.length < STATE_HEADER_BYTES ||
    state[0] !== FORMAT ||
    flags > ALL_FLAGS ||
    state.length < valueStartOf(flags)
  ) {
    throw new DamagedError('a row state has an unknown format');
  }
  return flags;
}

/** The version of the last change. Requires: a state. */
export function modifiedOfState(bytes: Uint8Array): Version {
  return { stamp: readStamp(bytes, 3), actor: readU32(bytes, 11) };
}

/** Whether readers see the row at `nowMs`: written, not deleted, not expired. */
export function isLiveState(state: RowState | undefined, nowMs: number): boolean {
  if (state === undefined || isAbsentType(state.type)) return false;
  return state.expiresAtMs === 0 || state.expiresAtMs > nowMs;
}
