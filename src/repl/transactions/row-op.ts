/**
 * The steps of two-phase commit on a single row. Each is one write to the row's register (docs/design/transactions.md).
 *
 * ```
 * lock     a row      unlocked, or locked by the same transaction: set the lock and return the state
 *                     locked by another transaction: busy          changed since WATCH: stale
 * apply    a row      if it has the transaction's lock: write the new state, if any, and remove the lock;
 *                     the new state may be a delta against a copy with that lock (row-rebase.ts)
 * decide   a record   if only earlier transactions have used it: store the decision; otherwise return its content
 * look     a row      a no-op write, for a read whose replicas disagree
 * ```
 *
 * Every operation is idempotent, and a pure function of the row's state. Forwarded operations are encoded big-endian:
 *
 * ```
 * request   u8 format (2) | u32 ms left | u32 the asker, as in FORWARD | u32 length, row
 *           u8 op: 1 lock, 2 apply, 3 decide, 4 look, 5 look by reference | 24 bytes lock, then by op:
 *           lock     u8 flags: 1 waits, 2 by reference, 4 whole | u8 marks, each u8 live | u64 stamp | u32 actor
 *           apply    u8 writes [the state, to the end]
 *           decide   u8 1 committed, 2 aborted | writes, to the end
 * answer    as FORWARD's (run/cluster/forward-codec.ts); done: u8 1 | u64 stamp | u32 actor | result
 * result    u8 1 locked [u8 1 | state]   2 busy | 24 bytes lock   3 stale   4 applied   5 decided | decision   6 over
 *           asked for by reference, a collection in cells comes as an empty delta; a large one does too, unless it is asked for
 *           whole; all other states are whole
 * decision  u8 1 committed, 2 aborted | u64 stamp | u32 actor
 *           u32 writes, each: u32 length, row | u8 has a state | u32 length, state
 * ```
 *
 * A transaction record stores its decision in the same encoding, as a string value. Decoding anything else throws a
 * `DamagedError`.
 */

import { assert, unreachable } from '../../util/assert.ts';
import { writeLatin1 } from '../../util/bytes.ts';
import { writeU32 } from '../../cluster/big-endian.ts';
import type { MemberId } from '../../cluster/member.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { markOfState } from '../../keyspace/state/given-rows.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isSameLock, LOCK_BYTES, readLock, type RowLock, writeLock } from '../../keyspace/state/row-lock.ts';
import {
  decodeRowState,
  encodeRowState,
  isLockedState,
  lockedState,
  lockOfState,
  unlockedState,
} from '../../keyspace/state/row-state.ts';
import { writtenState } from './row-rebase.ts';
import { readName, readWrites, type Writes, writeWrites } from '../register/row-writes.ts';
import type { Whole } from '../coordinator/row-tasks.ts';
import { compareVersions, type Version, VERSION_BYTES, writeVersion } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { isRowChanged, type RowMark } from '../../keyspace/rows/row.ts';

export type { Writes } from '../register/row-writes.ts';

/** The first byte of a forwarded operation. It distinguishes the operation from a forwarded command. */
export const ROW_OP_FORMAT = 2;

/** The outcome of a transaction, as stored in its transaction record. */
export type Decision = { readonly kind: 'committed'; readonly writes: Writes } | { readonly kind: 'aborted' };

export const ABORTED: Decision = { kind: 'aborted' };

export type RowOp =
  /**
   * `waits`: the row's coordinator may wait briefly if the row is locked. `byReference`: a large collection is returned
   * as a reference to the coordinator's copy, without its elements. `whole`: the elements are returned even if they
   * exceed `cluster-copy-threshold`.
   */
  | {
      readonly kind: 'lock';
      readonly lock: RowLock;
      readonly marks: readonly RowMark[];
      readonly waits: boolean;
      readonly byReference?: boolean;
      readonly whole?: boolean;
    }
  | { readonly kind: 'apply'; readonly lock: RowLock; readonly write: RowWrite | undefined }
  | { readonly kind: 'decide'; readonly lock: RowLock; readonly decision: Decision }
  | { readonly kind: 'look'; readonly lock: RowLock; readonly byReference?: boolean };

/** The new state of a row. */
export interface RowWrite {
  readonly state: Uint8Array | undefined;
}

export type RowOpResult =
  | { readonly kind: 'locked'; readonly state: Uint8Array | undefined }
  | { readonly kind: 'busy'; readonly lock: RowLock }
  | { readonly kind: 'stale' }
  | { readonly kind: 'applied' }
  | { readonly kind: 'decided'; readonly decision: Decision }
  /** A later transaction has reused the record, so this one has already ended. */
  | { readonly kind: 'over' };

/** A placeholder for operations that belong to no transaction. */
const NO_LOCK: RowLock = { id: { stamp: 0, actor: 0 }, slot: 0, lane: 0, deadlineMs: 0 };

export const LOOK: RowOp = { kind: 'look', lock: NO_LOCK };
export const LOOK_BY_REFERENCE: RowOp = { kind: 'look', lock: NO_LOCK, byReference: true };

const STALE: RowOpResult = { kind: 'stale' };
const APPLIED: RowOpResult = { kind: 'applied' };
const OVER: RowOpResult = { kind: 'over' };

/**
 * Returns the row's state after the operation, which is the same array if nothing changes, and the result. Throws
 * `DamagedError`, and `Miss` if `whole` needs the disk.
 */
export function applyRowOp(
  op: RowOp,
  state: Uint8Array | undefined,
  ballot: Version,
  nowMs: number,
  whole: Whole = told,
): { readonly state: Uint8Array | undefined; readonly result: RowOpResult } {
  switch (op.kind) {
    case 'lock':
      return lock(op.lock, op.marks, state, nowMs);
    case 'apply': {
      if (!isLockedState(state) || !isSameLock(lockOfState(state), op.lock)) return { state, result: APPLIED };
      const { write } = op;
      if (write === undefined) return { state: unlockedState(state), result: APPLIED };
      const written = write.state === undefined ? undefined : writtenState(state, write.state, ballot, whole);
      return { state: written, result: APPLIED };
    }
    case 'decide': {
      const standing = decisionAt(state, op.lock);
      if (standing !== 'undecided')
        return { state, result: standing === 'over' ? OVER : { kind: 'decided', decision: standing } };
      const value = encodeDecision(op.lock.id, op.decision);
      const decided = encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: ballot, value });
      return { state: decided, result: { kind: 'decided', decision: op.decision } };
    }
    case 'look':
      return { state, result: { kind: 'locked', state } };
    default:
      return unreachable(op);
  }
}

/** The default for `whole`, suitable for states that are never deltas. */
function told(state: Uint8Array): Uint8Array {
  return state;
}

function lock(
  wanted: RowLock,
  marks: readonly RowMark[],
  state: Uint8Array | undefined,
  nowMs: number,
): { readonly state: Uint8Array | undefined; readonly result: RowOpResult } {
  const isLocked = isLockedState(state);
  if (isLocked) {
    const holder = lockOfState(state);
    if (!isSameLock(holder, wanted)) return { state, result: { kind: 'busy', lock: holder } };
  }
  const free = isLocked ? unlockedState(state) : state;
  if (marks.length > 0) {
    const now = markOfState(free, nowMs);
    if (marks.some((then) => isRowChanged(then, now))) return { state, result: STALE };
  }
  return { state: isLocked ? state : lockedState(state, wanted), result: { kind: 'locked', state: free } };
}

/** Reads the status of the lock's transaction from the state of its transaction record. Throws `DamagedError`. */
export function decisionAt(state: Uint8Array | undefined, { id }: RowLock): Decision | 'undecided' | 'over' {
  if (state === undefined) return 'undecided';
  const { type, value } = decodeRowState(state);
  if (type === rowType.DELETED) return 'undecided';
  const standing = decodeDecision(value);
  const order = compareVersions(standing.id, id);
  if (order === 0) return standing.decision;
  return order < 0 ? 'undecided' : 'over';
}

// --- bytes -----------------------------------------------------------------------------------------------------------

const opTag = { lock: 1, apply: 2, decide: 3, look: 4, lookByReference: 5 } as const;
const resultTag = { locked: 1, busy: 2, stale: 3, applied: 4, decided: 5, over: 6 } as const;
const WAITS = 1;
const BY_REFERENCE = 2;
const WHOLE = 4;
const decisionTag = { committed: 1, aborted: 2 } as const;

function encodeDecision(id: Version, decision: Decision): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(decisionTag[decision.kind]);
  putVersion(writer, id);
  writeWrites(writer, decision.kind === 'committed' ? decision.writes : NO_WRITES);
  return writer.finish();
}

const NO_WRITES: Writes = new Map();

function decodeDecision(bytes: Uint8Array): { readonly id: Version; readonly decision: Decision } {
  const reader = new ByteReader(bytes);
  const tag = reader.u8();
  const id = takeVersion(reader);
  const writes = readWrites(reader);
  reader.finish();
  if (tag === decisionTag.committed) return { id, decision: { kind: 'committed', writes } };
  if (tag === decisionTag.aborted) return { id, decision: ABORTED };
  throw new DamagedError('a decision of no known kind');
}

/** The lengths of the common fields before and after the row's name. */
const BEFORE_NAME = 13;
const BEHIND_NAME = 1 + LOCK_BYTES;
const MARK_BYTES = 1 + VERSION_BYTES;

/** Returns a new array. */
export function encodeRowOp(row: RowName, op: RowOp, leftMs: number, asker: MemberId): Uint8Array {
  const decision = op.kind === 'decide' ? encodeDecision(op.lock.id, op.decision) : undefined;
  const write = op.kind === 'apply' ? op.write : undefined;
  const rest = decision ?? write?.state;
  const nameEnd = BEFORE_NAME + row.length;
  let at = nameEnd + BEHIND_NAME;
  const own = op.kind === 'lock' ? 2 + op.marks.length * MARK_BYTES : Number(op.kind === 'apply');
  const bytes = Buffer.allocUnsafe(at + own + (rest?.length ?? 0));
  bytes[0] = ROW_OP_FORMAT;
  writeU32(bytes, 1, Math.max(0, Math.min(0xffff_ffff, Math.ceil(leftMs))));
  writeU32(bytes, 5, asker);
  writeU32(bytes, BEFORE_NAME - 4, row.length);
  writeLatin1(bytes, BEFORE_NAME, row);
  bytes[nameEnd] = op.kind === 'look' && op.byReference === true ? opTag.lookByReference : opTag[op.kind];
  writeLock(bytes, nameEnd + 1, op.lock);
  if (op.kind === 'lock') {
    assert(op.marks.length <= 0xff, 'few marks of one row');
    bytes[at] = Number(op.waits) | (op.byReference === true ? BY_REFERENCE : 0) | (op.whole === true ? WHOLE : 0);
    bytes[at + 1] = op.marks.length;
    at += 2;
    for (const mark of op.marks) {
      bytes[at] = Number(mark.live);
      writeVersion(bytes, at + 1, mark);
      at += MARK_BYTES;
    }
  } else if (op.kind === 'apply') bytes[at++] = write === undefined ? 0 : write.state === undefined ? 1 : 2;
  if (rest !== undefined) bytes.set(rest, at);
  return bytes;
}

/** The result contains views into `bytes`. Throws `DamagedError`. */
export function decodeRowOp(bytes: Uint8Array): {
  readonly row: RowName;
  readonly op: RowOp;
  readonly leftMs: number;
  readonly asker: MemberId;
} {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== ROW_OP_FORMAT) throw new DamagedError('no op on a row');
  const leftMs = reader.u32();
  const asker = reader.u32();
  const row = readName(reader);
  const tag = reader.u8();
  return { row, op: readOp(reader, tag, readLock(reader.raw(LOCK_BYTES), 0)), leftMs, asker };
}

function readOp(reader: ByteReader, tag: number, held: RowLock): RowOp {
  switch (tag) {
    case opTag.lock: {
      const marks: RowMark[] = [];
      const flags = reader.u8();
      for (let left = reader.u8(); left > 0; left--) marks.push({ live: reader.u8() !== 0, ...takeVersion(reader) });
      reader.finish();
      const op = { kind: 'lock', lock: held, marks, waits: (flags & WAITS) !== 0 } as const;
      if ((flags & BY_REFERENCE) !== 0) return { ...op, byReference: true };
      return (flags & WHOLE) === 0 ? op : { ...op, whole: true };
    }
    case opTag.apply: {
      const writes = reader.u8();
      const rest = reader.raw(reader.left);
      return {
        kind: 'apply',
        lock: held,
        write: writes === 0 ? undefined : { state: writes === 1 ? undefined : rest },
      };
    }
    case opTag.decide:
      return { kind: 'decide', lock: held, decision: decodeDecision(reader.raw(reader.left)).decision };
    case opTag.look:
    case opTag.lookByReference:
      reader.finish();
      return { kind: 'look', lock: held, byReference: tag === opTag.lookByReference };
    default:
      throw new DamagedError('an op of no known kind');
  }
}

/** Returns a new array. */
export function encodeRowOpResult(result: RowOpResult, id: Version): Uint8Array {
  const rest =
    result.kind === 'locked'
      ? result.state
      : result.kind === 'decided'
        ? encodeDecision(id, result.decision)
        : undefined;
  const lock = result.kind === 'busy' ? result.lock : undefined;
  const bytes = Buffer.allocUnsafe(1 + (rest?.length ?? 0) + (lock === undefined ? 0 : LOCK_BYTES));
  bytes[0] = resultTag[result.kind];
  if (lock !== undefined) writeLock(bytes, 1, lock);
  if (rest !== undefined) bytes.set(rest, 1);
  return bytes;
}

/** The result contains views into `bytes`. Throws `DamagedError`. */
export function decodeRowOpResult(bytes: Uint8Array): RowOpResult {
  const reader = new ByteReader(bytes);
  const tag = reader.u8();
  const rest = reader.raw(reader.left);
  switch (tag) {
    case resultTag.locked:
      return { kind: 'locked', state: rest.length === 0 ? undefined : rest };
    case resultTag.busy:
      if (rest.length !== LOCK_BYTES) throw new DamagedError('a lock of another length');
      return { kind: 'busy', lock: readLock(rest, 0) };
    case resultTag.stale:
      return STALE;
    case resultTag.applied:
      return APPLIED;
    case resultTag.decided:
      return { kind: 'decided', decision: decodeDecision(rest).decision };
    case resultTag.over:
      return OVER;
    default:
      throw new DamagedError('a result of no known kind');
  }
}
