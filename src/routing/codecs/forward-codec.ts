/**
 * The wire format of a forwarded command or EXEC on one key (bus method FORWARD). Numbers are big-endian.
 *
 * ```
 * request   u8 format (1) | u8 flags: 1 RESP3, 2 EXEC | u32 ms left until the client's deadline
 *           u32 the origin's member number if it can act as a learner (repl/coordinator/learner-reply.ts), else 0
 *           u32 length | row name
 *           [u16 watched versions, each: u8 live | u64 stamp | u32 actor]     only with EXEC
 *           u16 commands, each: u16 logical database | u32 arguments, each: u32 length | bytes
 * answer    u8 0                                       declined: the write was not started
 *           u8 1 | u64 stamp | u32 actor | reply       done, with the key's modification version (reply-codec.ts)
 *             messages, to the end, each: u8 kind of channel | u32 length | channel | u32 length | message
 *           u8 2                                       no quorum: nothing was written
 *           u8 3                                       uncertain
 *           u8 4                                       overloaded: nothing was written
 * ```
 *
 * A request without EXEC has one command. With EXEC the reply is an array with one element for each command, or a null
 * array if a watched key has changed. `messages` are those that the origin must publish, and need the capability
 * `hedging`. A request or an answer is valid if and only if its format and flags are known, its lengths
 * fit, and no bytes remain. Otherwise decoding throws `DamagedError`.
 */

import { unreachable } from '../../util/assert.ts';
import { copyOf, pooledCopy } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isRowName, type RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import { Args } from '../../commands/args.ts';
import { readReplyValue, writeReplyValue } from './reply-codec.ts';
import type { Reply } from '../../commands/reply.ts';
import type { Publication } from '../../dispatch/pubsub/notify-events.ts';
import { topicKind } from '../../dispatch/pubsub/pubsub-topics.ts';

const FORMAT = 1;
const flag = { RESP3: 1, EXEC: 2 } as const;

const answerTag = { NOT_NOW: 0, DONE: 1, NO_QUORUM: 2, UNCERTAIN: 3, OVERLOADED: 4 } as const;

/** The most commands in a forwarded EXEC. */
export const MAX_FORWARDED_COMMANDS = 0xffff;

export interface ForwardedCommand {
  readonly database: number;
  readonly args: Args;
}

export interface ForwardedRequest {
  readonly isResp3: boolean;
  readonly isExec: boolean;
  readonly leftMs: number;
  readonly learner: MemberId;
  readonly row: RowName;
  readonly marks: readonly RowMark[];
  readonly commands: readonly ForwardedCommand[];
}

export type ForwardedOutcome =
  | {
      readonly kind: 'done';
      readonly version: Version;
      readonly reply: Reply;
      readonly messages?: readonly Publication[] | undefined;
    }
  | { readonly kind: 'no-quorum' | 'uncertain' | 'overloaded' };

const NO_MARKS: readonly RowMark[] = [];

const scratch = new ByteWriter();

export function encodeForward({
  isResp3,
  isExec,
  leftMs,
  learner,
  row,
  marks,
  commands,
}: ForwardedRequest): Uint8Array {
  const out = scratch.clear();
  out.u8(FORMAT).u8((isResp3 ? flag.RESP3 : 0) | (isExec ? flag.EXEC : 0));
  out
    .u32(Math.max(0, Math.min(0xffff_ffff, Math.ceil(leftMs))))
    .u32(learner)
    .name(row);
  if (isExec) writeMarks(out, marks);
  out.u16(commands.length);
  for (const command of commands) writeCommandTo(out, command);
  return pooledCopy(out.written());
}

export function writeMarks(out: ByteWriter, marks: readonly RowMark[]): void {
  out.u16(marks.length);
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
  if (flags > (flag.RESP3 | flag.EXEC)) throw new DamagedError('forwarded command has unknown flags');
  const isExec = (flags & flag.EXEC) !== 0;
  const leftMs = from.u32();
  const learner = from.u32();
  const row = from.name();
  if (!isRowName(row)) throw new DamagedError('forwarded command has an invalid key');
  const marks = isExec ? readMarks(from) : NO_MARKS;
  const count = from.u16();
  if (!isExec && count !== 1) throw new DamagedError('forwarded request without EXEC must have exactly one command');
  const commands: ForwardedCommand[] = [];
  for (let i = 0; i < count; i++) commands.push(readCommand(from, payload));
  from.finish();
  return { isResp3: (flags & flag.RESP3) !== 0, isExec, leftMs, learner, row, marks, commands };
}

/** Reads the versions that WATCH recorded for one key. Throws `DamagedError`. */
export function readMarks(from: ByteReader): RowMark[] {
  const marks: RowMark[] = [];
  const count = from.u16();
  for (let i = 0; i < count; i++) marks.push({ live: from.u8() === 1, stamp: from.u64(), actor: from.u32() });
  return marks;
}

/** Reads one command, whose arguments point into `payload`. Throws `DamagedError`. */
export function readCommand(from: ByteReader, payload: Uint8Array): ForwardedCommand {
  const database = from.u16();
  const words = from.u32();
  if (words === 0 || words > from.left / 4) throw new DamagedError('forwarded command has an invalid argument count');
  const args = new Args(payload, words);
  for (let i = 0; i < words; i++) {
    const length = from.u32();
    const start = from.take(length);
    args.push(start, start + length);
  }
  return { database, args };
}

/** Writes what `readCommand` reads. */
export function writeCommandTo(out: ByteWriter, { database, args }: ForwardedCommand): void {
  out.u16(database).u32(args.count);
  for (let i = 0; i < args.count; i++) out.block(args.bytes, args.starts[i], args.ends[i]);
}

/** The answer that declines a request. This node has not started the request, so another node may run it. */
export const NOT_BEGUN = Uint8Array.of(answerTag.NOT_NOW);

/** Encodes the answer to a forwarded request. An undefined outcome declines the request. */
export function encodeForwardAnswer(outcome: ForwardedOutcome | undefined): Uint8Array {
  if (outcome === undefined) return NOT_BEGUN;
  switch (outcome.kind) {
    case 'no-quorum':
      return Uint8Array.of(answerTag.NO_QUORUM);
    case 'uncertain':
      return Uint8Array.of(answerTag.UNCERTAIN);
    case 'overloaded':
      return Uint8Array.of(answerTag.OVERLOADED);
    case 'done': {
      const out = scratch.clear().u8(answerTag.DONE).u64(outcome.version.stamp).u32(outcome.version.actor);
      writeReplyValue(out, outcome.reply);
      if (outcome.messages !== undefined)
        for (const { kind, channel, message } of outcome.messages) out.u8(kind).block(channel).block(message);
      return pooledCopy(out.written());
    }
    default:
      return unreachable(outcome);
  }
}

/** Decodes an answer into new memory. Throws `DamagedError`. Requires: the answer is not `NOT_BEGUN`. */
export function decodeForwardAnswer(payload: Uint8Array): ForwardedOutcome {
  const from = new ByteReader(payload);
  const kind: number = from.u8();
  switch (kind) {
    case answerTag.DONE: {
      const version = { stamp: from.u64(), actor: from.u32() };
      const reply = readReplyValue(from);
      return from.left === 0
        ? { kind: 'done', version, reply }
        : { kind: 'done', version, reply, messages: readMessages(from) };
    }
    case answerTag.NO_QUORUM:
      return { kind: 'no-quorum' };
    case answerTag.UNCERTAIN:
      return { kind: 'uncertain' };
    case answerTag.OVERLOADED:
      return { kind: 'overloaded' };
    default:
      throw new DamagedError('answer to a forwarded command has an unknown type');
  }
}

/** The encoded size of a message, without its channel and its text. */
const MESSAGE_BYTES = 9;

export function messagesBytes(messages: readonly Publication[]): number {
  return messages.reduce((sum, { channel, message }) => sum + MESSAGE_BYTES + channel.length + message.length, 0);
}

function readMessages(from: ByteReader): Publication[] {
  const messages: Publication[] = [];
  while (from.left > 0) {
    const kind = from.u8();
    if (kind !== topicKind.CHANNEL && kind !== topicKind.SHARD)
      throw new DamagedError('a forwarded message has an unknown kind of channel');
    messages.push({ kind, channel: copyOf(from.block()), message: copyOf(from.block()) });
  }
  return messages;
}

/** Decodes the answer in payload[start, end). A malformed answer counts as uncertain. */
export function outcomeOf(payload: Uint8Array, start: number, end: number): ForwardedOutcome {
  try {
    return decodeForwardAnswer(payload.subarray(start, end));
  } catch (thrown) {
    if (thrown instanceof DamagedError) return { kind: 'uncertain' };
    throw thrown;
  }
}
