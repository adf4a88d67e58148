/**
 * The wire format of a transaction's operations (row-op.ts) that are forwarded to a row's coordinator. Big-endian.
 *
 * ```
 * request   u8 format (2) | u32 ms left | u32 the sender, if it is a learner | u32 length, row
 *           u8 op: 1 lock, 2 apply, 3 decide, 4 look, 5 look by reference, 6 fence, 7 decide briefly
 *           | 24 bytes lock, then by op:
 *           lock     u8 flags: 1 waits, 2 by reference, 4 whole
 *                    u8 watched versions, each: u8 live | u64 stamp | u32 actor
 *           apply    u8 0 no write, 1 a write without a state, 2 a write | the state, to the end
 *           decide   the decision, as a transaction record stores it
 * answer    as in routing/codecs/forward-codec.ts; done: u8 1 | u64 stamp | u32 actor | result
 * result    u8 1 locked | state, if any   2 busy | 24 bytes lock   3 stale   4 applied   5 decided | decision   6 over
 * ```
 *
 * The result of `decide briefly` has no writes. That op needs the capability `brief-decisions`.
 *
 * A result omits a large collection's elements, and only refers to the coordinator's copy, in two cases: the request
 * asked for that, or the collection exceeds a few kilobytes and was not requested whole. Decoding a message
 * that does not match this format throws a `DamagedError`.
 */

import { assert } from '../../util/assert.ts';
import { writeLatin1 } from '../../util/bytes.ts';
import { writeU32 } from '../../util/big-endian.ts';
import { ByteReader, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import { LOCK_BYTES, readLock, type RowLock, writeLock } from '../../keyspace/state/row-lock.ts';
import { type Version, VERSION_BYTES, writeVersion } from '../../keyspace/versions/version.ts';
import { takeVersion } from '../../keyspace/versions/version-codec.ts';
import { readName } from '../register/row-writes.ts';
import { FENCE, APPLIED, decodeDecision, encodeDecision, OVER, type RowOp, type RowOpResult, STALE } from './row-op.ts';

/** The first byte of a forwarded step of two-phase commit. It distinguishes the step from a forwarded command. */
export const ROW_OP_FORMAT = 2;

const opTag = { lock: 1, apply: 2, decide: 3, look: 4, lookByReference: 5, fence: 6, decideBriefly: 7 } as const;
const resultTag = { locked: 1, busy: 2, stale: 3, applied: 4, decided: 5, over: 6 } as const;
const WAITS = 1;
const BY_REFERENCE = 2;
const WHOLE = 4;

/** The total length in bytes of the fixed fields that every request has before, and after, the row's name. */
const BEFORE_NAME = 13;
const BEHIND_NAME = 1 + LOCK_BYTES;
const MARK_BYTES = 1 + VERSION_BYTES;

/** Encodes an operation in a new array. `leftMs` is the time left until its deadline. */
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
  bytes[nameEnd] = tagOf(op);
  writeLock(bytes, nameEnd + 1, op.lock);
  if (op.kind === 'lock') {
    assert(op.marks.length <= 0xff, 'a row must have at most 255 watched versions');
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

/** Decodes an operation. The result shares memory with `bytes`. Throws `DamagedError`. */
export function decodeRowOp(bytes: Uint8Array): {
  readonly row: RowName;
  readonly op: RowOp;
  readonly leftMs: number;
  readonly asker: MemberId;
} {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== ROW_OP_FORMAT) throw new DamagedError('message is not a transaction operation');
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
    case opTag.decideBriefly:
      return { kind: 'decide', lock: held, decision: decodeDecision(reader.raw(reader.left)).decision, isBrief: true };
    case opTag.look:
    case opTag.lookByReference:
    case opTag.fence:
      reader.finish();
      return tag === opTag.fence ? FENCE : { kind: 'look', lock: held, byReference: tag === opTag.lookByReference };
    default:
      throw new DamagedError('unknown kind of transaction operation');
  }
}

/** Encodes an operation's result in a new array. `id` identifies the transaction. */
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

/** Decodes an operation's result, which shares memory with `bytes`. Throws `DamagedError`. */
export function decodeRowOpResult(bytes: Uint8Array): RowOpResult {
  const reader = new ByteReader(bytes);
  const tag = reader.u8();
  const rest = reader.raw(reader.left);
  switch (tag) {
    case resultTag.locked:
      return { kind: 'locked', state: rest.length === 0 ? undefined : rest };
    case resultTag.busy:
      if (rest.length !== LOCK_BYTES) throw new DamagedError('transaction lock has the wrong length');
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
      throw new DamagedError('unknown result of a transaction operation');
  }
}

function tagOf(op: RowOp): number {
  if (op.kind === 'decide' && op.isBrief === true) return opTag.decideBriefly;
  if (op.kind !== 'look' || op.byReference !== true) return opTag[op.kind];
  return op.isFence === true ? opTag.fence : opTag.lookByReference;
}
