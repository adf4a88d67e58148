/** The size of a reply, without encoding it. */

import { BulksReply } from './collections/bulks-reply.ts';
import {
  BigNumberReply,
  EntriesReply,
  ErrorReply,
  MapReply,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
  VerbatimReply,
} from './reply.ts';

/** An upper bound on the encoded length of a number, null or other reply of fixed size. */
const SMALL_BYTES = 64;

/** Returns an upper bound on the encoded length of a reply. The bound is close for large replies. */
export function replyBytes(reply: Reply): number {
  if (reply instanceof Uint8Array) return 5 + reply.length;
  if (typeof reply === 'string') return 5 + 3 * reply.length;
  if (Array.isArray(reply)) return manyBytes(reply as readonly Reply[]);
  if (reply instanceof ErrorReply) return 5 + reply.message.length;
  if (reply instanceof SetReply) return manyBytes(reply.members);
  if (reply instanceof MapReply || reply instanceof EntriesReply) return manyBytes(reply.entries.flat());
  if (reply instanceof PairsReply) return manyBytes(reply.pairs.flat());
  if (reply instanceof VerbatimReply || reply instanceof SimpleString) return 9 + 3 * reply.text.length;
  if (reply instanceof BigNumberReply) return 5 + 3 * reply.digits.length;
  if (reply instanceof BulksReply) return 10 + reply.byteLength;
  return SMALL_BYTES;
}

function manyBytes(replies: readonly Reply[]): number {
  let bytes = 5;
  for (const each of replies) bytes += replyBytes(each);
  return bytes;
}
