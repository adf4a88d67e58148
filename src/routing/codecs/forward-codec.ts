/**
 * The wire format of a forwarded command or EXEC on one key (bus method FORWARD). Numbers are big-endian.
 *
 * ```
 * request   u8 format (1) | u8 flags: 1 RESP3, 2 EXEC, 4 compact | u32 ms left until the client's deadline
 *           u32 the origin's member number if it can act as a learner (repl/coordinator/learner-reply.ts), else 0
 *           u32 length | row name
 *           [u16 watched versions, each: u8 live | u64 stamp | u32 actor]     only with EXEC
 *           u16 commands, each: u16 logical database | u32 arguments, each: u32 length | bytes
 * answer    u8 0                                       declined: the write was not started
 *           u8 1 | u64 stamp | u32 actor | run         done, with the key's modification version (run-codec.ts)
 *             messages, to the end, each: u8 kind of channel | u32 length | channel | u32 length | message
 *           u8 2                                       no quorum: nothing was written
 *           u8 3                                       uncertain
 *           u8 4                                       overloaded: nothing was written
 * ```
 *
 * A request without EXEC has one command. With EXEC the answer has the runs of its commands. In a compact request, and in
 * its answer, every u16 and u32 but a member or an actor is compact. Only earlier releases send `messages`. A request or an
 * answer is valid if and only if its format and flags are known, its lengths fit, and no bytes remain. Otherwise
 * decoding throws `DamagedError`.
 */

import { pooledCopy } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isRowName, type RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import { Args } from '../../commands/args.ts';
import { type Ran, Run } from '../../dispatch/effects/run.ts';
import { ONLY_KEY, readMessage, readRan, readRun, type RunContext, writeRan } from './run-codec.ts';

const FORMAT = 1;
const flag = { RESP3: 1, EXEC: 2, COMPACT: 4 } as const;

const NOT_NOW = 0;
const DONE = 1;

/** The most commands in a forwarded EXEC. */
export const MAX_FORWARDED_COMMANDS = 0xffff;

export interface ForwardedCommand {
  readonly database: number;
  readonly args: Args;
}

export interface ForwardedRequest {
  readonly isResp3: boolean;
  readonly isExec: boolean;
  readonly isCompact: boolean;
  readonly leftMs: number;
  readonly learner: MemberId;
  readonly row: RowName;
  readonly marks: readonly RowMark[];
  readonly commands: readonly ForwardedCommand[];
}

export interface ForwardFailed {
  readonly kind: 'no-quorum' | 'uncertain' | 'overloaded';
}

export type ForwardedOutcome<T> =
  | { readonly kind: 'done'; readonly version: Version; readonly result: T }
  | ForwardFailed;

const FAILURES = { 'no-quorum': 2, uncertain: 3, overloaded: 4 } as const;

const NO_MARKS: readonly RowMark[] = [];

const scratch = new ByteWriter();

export function encodeForward({
  isResp3,
  isExec,
  isCompact,
  leftMs,
  learner,
  row,
  marks,
  commands,
}: ForwardedRequest): Uint8Array {
  const out = scratch.clear().compact(isCompact);
  out.u8(FORMAT).u8((isResp3 ? flag.RESP3 : 0) | (isExec ? flag.EXEC : 0) | (isCompact ? flag.COMPACT : 0));
  out
    .count(Math.max(0, Math.min(0xffff_ffff, Math.ceil(leftMs))))
    .u32(learner)
    .name(row);
  if (isExec) writeMarks(out, marks);
  out.shortCount(commands.length);
  for (const command of commands) writeCommandTo(out, command);
  return pooledCopy(out.written());
}

export function writeMarks(out: ByteWriter, marks: readonly RowMark[]): void {
  out.shortCount(marks.length);
  for (const { live, stamp, actor } of marks) out.u8(Number(live)).u64(stamp).u32(actor);
}

/**
 * Decodes a forwarded request. The arguments of its commands point into `payload`, so `payload` must not change while
 * they are in use. Throws `DamagedError`.
 */
export function decodeForward(payload: Uint8Array): ForwardedRequest {
  const from = new ByteReader(payload);
  if (from.u8() !== FORMAT) throw new DamagedError('forwarded command has an unknown format');
  const flags = from.u8();
  if (flags >= 2 * flag.COMPACT) throw new DamagedError('forwarded command has unknown flags');
  const isExec = (flags & flag.EXEC) !== 0;
  const { isCompact } = from.compact((flags & flag.COMPACT) !== 0);
  const leftMs = from.count();
  const learner = from.u32();
  const row = from.name();
  if (!isRowName(row)) throw new DamagedError('forwarded command has an invalid key');
  const marks = isExec ? readMarks(from) : NO_MARKS;
  const count = from.shortCount();
  if (!isExec && count !== 1) throw new DamagedError('forwarded request without EXEC must have exactly one command');
  const commands: ForwardedCommand[] = [];
  for (let i = 0; i < count; i++) commands.push(readCommand(from, payload));
  from.finish();
  return { isResp3: (flags & flag.RESP3) !== 0, isExec, isCompact, leftMs, learner, row, marks, commands };
}

/** Reads the versions that WATCH recorded for one key. Throws `DamagedError`. */
export function readMarks(from: ByteReader): RowMark[] {
  const marks: RowMark[] = [];
  const count = from.shortCount();
  for (let i = 0; i < count; i++) marks.push({ live: from.u8() === 1, stamp: from.u64(), actor: from.u32() });
  return marks;
}

/** Reads one command, whose arguments point into `payload`. Throws `DamagedError`. */
export function readCommand(from: ByteReader, payload: Uint8Array): ForwardedCommand {
  const database = from.shortCount();
  const words = from.count();
  if (words === 0 || words > from.left) throw new DamagedError('forwarded command has an invalid argument count');
  const args = new Args(payload, words);
  for (let i = 0; i < words; i++) {
    const length = from.count();
    const start = from.take(length);
    args.push(start, start + length);
  }
  return { database, args };
}

/** Writes what `readCommand` reads. */
export function writeCommandTo(out: ByteWriter, { database, args }: ForwardedCommand): void {
  out.shortCount(database).count(args.count);
  for (let i = 0; i < args.count; i++) out.block(args.bytes, args.starts[i], args.ends[i]);
}

/** The answer that declines a request. This node has not started the request, so another node may run it. */
export const NOT_BEGUN = Uint8Array.of(NOT_NOW);

export function encodeFailure({ kind }: ForwardFailed): Uint8Array {
  return Uint8Array.of(FAILURES[kind]);
}

/** Begins the answer "done" in a writer that is valid until the next call of an encoder in this file. */
export function beginAnswer(version: Version, isCompact: boolean): ByteWriter {
  return scratch.clear().compact(isCompact).u8(DONE).u64(version.stamp).u32(version.actor);
}

/** Encodes the answer "done" for commands on one key. */
export function encodeForwardAnswer(version: Version, ran: Ran, isCompact: boolean): Uint8Array {
  const out = beginAnswer(version, isCompact);
  writeRan(out, ran, ONLY_KEY);
  return pooledCopy(out.written());
}

/** Decodes an answer into new memory. A malformed one counts as uncertain. Requires: it is not `NOT_BEGUN`. */
export function outcomeOf<T>(from: ByteReader, read: (from: ByteReader) => T): ForwardedOutcome<T> {
  try {
    const tag = from.u8();
    if (tag === FAILURES['no-quorum']) return { kind: 'no-quorum' };
    if (tag !== DONE) return { kind: tag === FAILURES.overloaded ? 'overloaded' : 'uncertain' };
    const version = { stamp: from.u64(), actor: from.u32() };
    const result = read(from);
    from.finish();
    return { kind: 'done', version, result };
  } catch (thrown) {
    if (thrown instanceof DamagedError) return { kind: 'uncertain' };
    throw thrown;
  }
}

/** Like `outcomeOf`, for what `encodeForwardAnswer` has written. */
export function outcomeOnRow(from: ByteReader, context: RunContext, isExec: boolean): ForwardedOutcome<Ran> {
  return outcomeOf(from, () => {
    const ran = isExec ? readRan(from, context) : readRun(from, context);
    const first = ran instanceof Run ? ran : ran[0];
    if (first !== undefined) while (from.left > 0) readMessage(from, first);
    return ran;
  });
}
