/**
 * The steps of two-phase commit on a single row. Each is one write to the row's register (docs/design/transactions.md).
 *
 * ```
 * lock     a row      unlocked, or locked by the same transaction: set the lock and return the state
 *                     locked by another transaction: busy          changed since WATCH: stale
 * apply    a row      if it has the transaction's lock: write the new state, if any, and remove the lock;
 *                     the new state may be a delta against a copy with that lock; an uploaded value is written
 *                     without removing the lock (row-rebase.ts)
 * decide   a record   if only earlier transactions have used it: store the decision; otherwise return its content
 * look     a row      a no-op write, for a read whose replicas disagree
 * ```
 *
 * Every operation is idempotent, and a pure function of the row's state. A transaction record stores its decision as a
 * string value, in the following big-endian format. Decoding any other bytes throws a `DamagedError`.
 *
 * ```
 * u8 1 committed, 2 aborted | u64 stamp | u32 actor
 * u32 writes, each: u32 length, row | u8 has a state | u32 length, state
 * ```
 */

import { unreachable } from '../../util/assert.ts';
import { EMPTY } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { markOfState } from '../../keyspace/state/given-rows.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { isSameLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import {
  decodeRowState,
  isLockedState,
  lockedState,
  lockOfState,
  newRowState,
  unlockedState,
} from '../../keyspace/state/row-state.ts';
import { isUploaded } from '../../keyspace/state/row-upload.ts';
import { installedState, writtenState } from './row-rebase.ts';
import {
  type DecidedWrites,
  readDecidedWrites,
  type Writes,
  writesLength,
  writeWrites,
} from '../register/row-writes.ts';
import type { Whole } from '../coordinator/row-tasks.ts';
import { compareVersions, type Version, VERSION_BYTES } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { isRowChanged, type RowMark } from '../../keyspace/rows/row.ts';

export type { Writes } from '../register/row-writes.ts';

/** The outcome of a transaction, as stored in its transaction record. */
export type Decision = { readonly kind: 'committed'; readonly writes: DecidedWrites } | { readonly kind: 'aborted' };

export const ABORTED: Decision = { kind: 'aborted' };

const NO_WRITES: Writes = new Map();

export type RowOp =
  /**
   * Locks the row. `marks` are the versions that WATCH recorded. With `waits`, the row's coordinator may wait briefly
   * if another transaction holds the row.
   *
   * The other two flags choose how a large collection is returned. With `byReference`, the result only refers to the
   * coordinator's copy and has no elements. With `whole`, it has the elements if they fit into a message.
   * With neither, it has them if they are few.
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
  /** With `isBrief`, the caller needs only the kind of the decision, and the result may lack its writes. */
  | { readonly kind: 'decide'; readonly lock: RowLock; readonly decision: Decision; readonly isBrief?: boolean }
  | { readonly kind: 'look'; readonly lock: RowLock; readonly byReference?: boolean; readonly isFence?: boolean };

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
  /** A later transaction has reused the transaction record, so the transaction in question has already ended. */
  | { readonly kind: 'over' };

/** A placeholder for the `lock` field of operations that belong to no transaction. */
const NO_LOCK: RowLock = { id: { stamp: 0, actor: 0 }, slot: 0, lane: 0, deadlineMs: 0 };

export const LOOK: RowOp = { kind: 'look', lock: NO_LOCK };
export const LOOK_BY_REFERENCE: RowOp = { kind: 'look', lock: NO_LOCK, byReference: true };
/** A no-op write that repairs nothing, and so waits only for a majority. It needs the capability `hedging`. */
export const FENCE: RowOp = { kind: 'look', lock: NO_LOCK, byReference: true, isFence: true };

export const STALE: RowOpResult = { kind: 'stale' };
export const APPLIED: RowOpResult = { kind: 'applied' };
export const OVER: RowOpResult = { kind: 'over' };

/**
 * Applies a step of two-phase commit to a row's state. Returns the new state and the step's result; the state is the
 * same array if nothing changes. `whole` expands a delta into the complete state, and throws `Miss` if it must read
 * from disk. Throws `DamagedError` if a state is corrupt.
 */
export function applyRowOp(
  op: RowOp,
  state: Uint8Array | undefined,
  ballot: Version,
  nowMs: number,
  whole: Whole = unchanged,
): { readonly state: Uint8Array | undefined; readonly result: RowOpResult } {
  switch (op.kind) {
    case 'lock':
      return lock(op.lock, op.marks, state, nowMs);
    case 'apply': {
      if (!isLockedState(state) || !isSameLock(lockOfState(state), op.lock)) return { state, result: APPLIED };
      const { write } = op;
      if (write === undefined) return { state: unlockedState(state), result: APPLIED };
      if (isUploaded(write.state, op.lock))
        return { state: installedState(state, write.state, ballot), result: APPLIED };
      const written = write.state === undefined ? undefined : writtenState(state, write.state, ballot, whole);
      return { state: written, result: APPLIED };
    }
    case 'decide': {
      const standing = decisionAt(state, op.lock);
      if (standing !== 'undecided')
        return { state, result: standing === 'over' ? OVER : { kind: 'decided', decision: standing } };
      const header = newRowState({ type: rowType.STRING, expiresAtMs: 0, modified: ballot }, 0);
      const decided = encodeDecision(op.lock.id, op.decision, header);
      return { state: decided, result: { kind: 'decided', decision: op.decision } };
    }
    case 'look':
      return { state, result: { kind: 'locked', state } };
    default:
      return unreachable(op);
  }
}

/** Returns as much of a step's result as its caller needs. */
export function neededResult(op: RowOp, result: RowOpResult): RowOpResult {
  if (op.kind !== 'decide' || op.isBrief !== true) return result;
  const isCommitted = result.kind === 'decided' && result.decision.kind === 'committed';
  return isCommitted ? { kind: 'decided', decision: { kind: 'committed', writes: NO_WRITES } } : result;
}

/**
 * The default for the `whole` parameter of `applyRowOp`. It expands nothing, so it suits only states that are never
 * deltas.
 */
function unchanged(state: Uint8Array): Uint8Array {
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

/**
 * Reads the status of the lock's transaction from the state of its transaction record. Returns `over` if a later
 * transaction has reused the record. Throws `DamagedError`.
 */
export function decisionAt(state: Uint8Array | undefined, { id }: RowLock): Decision | 'undecided' | 'over' {
  if (state === undefined) return 'undecided';
  const { type, value } = decodeRowState(state);
  if (type === rowType.DELETED) return 'undecided';
  const standing = decodeDecision(value);
  const order = compareVersions(standing.id, id);
  if (order === 0) return standing.decision;
  return order < 0 ? 'undecided' : 'over';
}

// --- the stored decision ---------------------------------------------------------------------------------------------

const decisionTag = { committed: 1, aborted: 2 } as const;

/** The result begins with `header`. It is allocated once, because the writes can take tens of megabytes. */
export function encodeDecision(id: Version, decision: Decision, header: Uint8Array = EMPTY): Uint8Array {
  const writes = decision.kind === 'committed' ? decision.writes : NO_WRITES;
  const writer = new ByteWriter(header.length + 1 + VERSION_BYTES + writesLength(writes));
  writer.raw(header).u8(decisionTag[decision.kind]);
  putVersion(writer, id);
  writeWrites(writer, writes);
  return writer.written();
}

export function decodeDecision(bytes: Uint8Array): { readonly id: Version; readonly decision: Decision } {
  const reader = new ByteReader(bytes);
  const tag = reader.u8();
  const id = takeVersion(reader);
  const writes = readDecidedWrites(reader);
  if (tag === decisionTag.committed) return { id, decision: { kind: 'committed', writes } };
  if (tag === decisionTag.aborted) return { id, decision: ABORTED };
  throw new DamagedError('unknown decision in a transaction record');
}
