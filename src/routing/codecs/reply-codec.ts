/**
 * Encoding of replies to commands that another node has run; the client's node then writes them in the client's
 * protocol. Each u32 and i32 is a count (util/byte-cursor.ts), and other numbers are big-endian:
 *
 * ```
 * u8 tag | …
 *   1 bytes, 2 text (UTF-8)                     u32 length | bytes
 *   3 integer that fits 32 bits                 i32
 *   4 safe integer, 5 a double                  f64
 *   6 bigint, 8 error, 9 simple string, 10 big number   as 2
 *   7 null   11 null array   12 OK   13 no reply   14 true   15 false
 *   16 array, 17 set, 18 map (keys and values in turn)  u32 number of replies | replies
 *   19 verbatim text                            u8 (0 txt, 1 mkd, 2 from a script) | as 2
 *   20 pairs, 21 entries                        as 18
 *   22 decimal                                  as 2
 *   23 long reply (bulks-reply.ts)              u8 (0 array, 1 set, 2 map) | u32 number of strings | as 1, encoded
 * ```
 *
 * An encoded reply is valid if and only if every tag is known, all lengths fit and no bytes remain. Otherwise decoding
 * throws `DamagedError`. New tags below 64 may be added, but existing tags must keep their numbers.
 */

import { assert } from '../../util/assert.ts';
import { bytesOf, copyOf, latin1, pooledCopy, textOf, utf8 } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { BulksReply } from '../../commands/collections/bulks-reply.ts';
import {
  BigNumberReply,
  BooleanReply,
  DecimalReply,
  DoubleReply,
  EntriesReply,
  ErrorReply,
  MapReply,
  NO_REPLY,
  NoReply,
  NULL_ARRAY,
  NullArray,
  OK,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../commands/reply.ts';

const tag = {
  BYTES: 1,
  TEXT: 2,
  INT32: 3,
  SAFE: 4,
  DOUBLE: 5,
  BIGINT: 6,
  NULL: 7,
  ERROR: 8,
  SIMPLE: 9,
  BIG_NUMBER: 10,
  NULL_ARRAY: 11,
  OK: 12,
  NO_REPLY: 13,
  TRUE: 14,
  FALSE: 15,
  ARRAY: 16,
  SET: 17,
  MAP: 18,
  VERBATIM: 19,
  PAIRS: 20,
  ENTRIES: 21,
  DECIMAL: 22,
  BULKS: 23,
} as const;

export const ARRAY_TAG = tag.ARRAY;

/** The deepest nesting of replies. Scripts return at most a thousand levels (lua-values.ts), and EXEC adds a few. */
const MAX_DEPTH = 1024;

/**
 * The format code of a verbatim reply from a script. The encoded text of such a reply begins with the three letters of
 * its format, such as `txt`.
 */
const OF_SCRIPT = 2;
const FORMAT_BYTES = 3;

const BULKS_KINDS = ['array', 'set', 'map'] as const;

/** Appends an encoded reply. Requires: the reply is not a RESP3 push message. */
export function writeReplyValue(out: ByteWriter, reply: Reply): void {
  if (reply === OK) out.u8(tag.OK);
  else if (reply === null) out.u8(tag.NULL);
  else if (typeof reply === 'number') writeInteger(out, reply);
  else if (typeof reply === 'string') out.u8(tag.TEXT).block(utf8(reply));
  else if (typeof reply === 'bigint') out.u8(tag.BIGINT).block(utf8(reply.toString()));
  else if (reply instanceof Uint8Array) out.u8(tag.BYTES).block(reply);
  else if (reply instanceof ErrorReply) out.u8(tag.ERROR).block(Buffer.from(reply.message, 'latin1'));
  else writeRare(out, reply);
}

type RareReply = Exclude<Reply, null | number | string | bigint | Uint8Array | ErrorReply>;

function writeRare(out: ByteWriter, reply: RareReply): void {
  if (isArray(reply)) writeMany(out, tag.ARRAY, reply);
  else if (reply instanceof SimpleString) out.u8(tag.SIMPLE).block(utf8(reply.text));
  else if (reply instanceof NullArray) out.u8(tag.NULL_ARRAY);
  else if (reply instanceof NoReply) out.u8(tag.NO_REPLY);
  else if (reply instanceof DoubleReply) out.u8(tag.DOUBLE).f64(reply.value);
  else if (reply instanceof DecimalReply) out.u8(tag.DECIMAL).block(utf8(reply.text));
  else if (reply instanceof BooleanReply) out.u8(reply.value ? tag.TRUE : tag.FALSE);
  else if (reply instanceof BigNumberReply) out.u8(tag.BIG_NUMBER).block(utf8(reply.digits));
  else if (reply instanceof SetReply) writeMany(out, tag.SET, reply.members);
  else if (reply instanceof MapReply) writeMany(out, tag.MAP, reply.entries.flat());
  else if (reply instanceof PairsReply) writeMany(out, tag.PAIRS, reply.pairs.flat());
  else if (reply instanceof EntriesReply) writeMany(out, tag.ENTRIES, reply.entries.flat());
  else if (reply instanceof BulksReply) {
    out.u8(tag.BULKS).u8(BULKS_KINDS.indexOf(reply.kind)).count(reply.count).count(reply.byteLength);
    for (const chunk of reply.chunks()) out.raw(chunk);
  } else {
    assert(reply instanceof VerbatimReply, 'a forwarded reply is not a push message');
    const { format, text, bytes } = reply;
    out.u8(tag.VERBATIM);
    if (bytes === undefined) out.u8(Number(format === 'mkd')).block(utf8(text));
    else out.u8(OF_SCRIPT).block(Buffer.concat([bytesOf(format), bytes]));
  }
}

/** `Array.isArray` that narrows read-only arrays too. */
function isArray(reply: RareReply): reply is readonly Reply[] {
  return Array.isArray(reply);
}

function writeInteger(out: ByteWriter, value: number): void {
  if ((value | 0) === value) out.u8(tag.INT32).count(value >>> 0);
  else out.u8(tag.SAFE).f64(value);
}

function writeMany(out: ByteWriter, kind: number, replies: readonly Reply[]): void {
  out.u8(kind).count(replies.length);
  for (const each of replies) writeReplyValue(out, each);
}

/** Reads the next reply into new memory. `kind` is given if its tag has been read. Throws `DamagedError`. */
export function readReplyValue(from: ByteReader, depth = 0, kind: number = from.u8()): Reply {
  switch (kind) {
    case tag.OK:
      return OK;
    case tag.NULL:
      return null;
    case tag.INT32:
      return from.count() | 0;
    case tag.SAFE:
      return from.f64();
    case tag.BYTES:
      return pooledCopy(from.block());
    case tag.TEXT:
      return textOf(from.block());
    case tag.ERROR:
      return new ErrorReply(Buffer.from(from.block()).toString('latin1'));
    default:
      if (depth >= MAX_DEPTH) throw new DamagedError('forwarded reply is nested too deeply');
      return readRare(from, kind, depth);
  }
}

function readRare(from: ByteReader, kind: number, depth: number): Reply {
  switch (kind) {
    case tag.ARRAY:
      return readMany(from, depth);
    case tag.SET:
      return new SetReply(readMany(from, depth));
    case tag.MAP:
      return new MapReply(pairsOf(readMany(from, depth)));
    case tag.PAIRS:
      return new PairsReply(pairsOf(readMany(from, depth)));
    case tag.ENTRIES:
      return new EntriesReply(pairsOf(readMany(from, depth)));
    case tag.SIMPLE:
      return new SimpleString(textOf(from.block()));
    case tag.BULKS: {
      const form = BULKS_KINDS[from.u8()];
      if (form === undefined) throw new DamagedError('forwarded bulk reply has an unknown type');
      const count = from.count();
      return BulksReply.of(form, count, Buffer.from(from.block()));
    }
    case tag.DECIMAL:
      return new DecimalReply(textOf(from.block()));
    case tag.NULL_ARRAY:
      return NULL_ARRAY;
    case tag.NO_REPLY:
      return NO_REPLY;
    case tag.DOUBLE:
      return new DoubleReply(from.f64());
    case tag.TRUE:
    case tag.FALSE:
      return new BooleanReply(kind === tag.TRUE);
    case tag.BIG_NUMBER:
      return new BigNumberReply(textOf(from.block()));
    case tag.BIGINT:
      return bigintOf(textOf(from.block()));
    case tag.VERBATIM: {
      const format = from.u8();
      const block = from.block();
      if (format !== OF_SCRIPT) return new VerbatimReply(format === 1 ? 'mkd' : 'txt', textOf(block));
      const bytes = copyOf(block.subarray(FORMAT_BYTES));
      return new VerbatimReply(latin1(block, 0, FORMAT_BYTES), textOf(bytes), bytes);
    }
    default:
      throw new DamagedError(`forwarded reply has the unknown tag ${kind}`);
  }
}

function readMany(from: ByteReader, depth: number): Reply[] {
  const count = from.count();
  // Each reply takes at least one byte. This check keeps a corrupt count from allocating memory.
  if (count > from.left) throw new DamagedError('forwarded reply has an invalid element count');
  const replies: Reply[] = [];
  for (let i = 0; i < count; i++) replies.push(readReplyValue(from, depth + 1));
  return replies;
}

function pairsOf(flat: readonly Reply[]): [Reply, Reply][] {
  if (flat.length % 2 !== 0) throw new DamagedError('forwarded map reply has an odd number of elements');
  const entries: [Reply, Reply][] = [];
  for (let i = 0; i < flat.length; i += 2) entries.push([flat[i] as Reply, flat[i + 1] as Reply]);
  return entries;
}

function bigintOf(digits: string): bigint {
  if (!/^-?\d{1,20}$/.test(digits)) throw new DamagedError('forwarded reply has an invalid integer');
  return BigInt(digits);
}
