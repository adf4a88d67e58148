/** The size of a request and of its reply in RESP2, for HOTKEYS and COMMANDLOG. It is computed for every command. */

import type { Args } from '../../commands/args.ts';
import { replyBytes } from '../../commands/reply-size.ts';
import {
  DoubleReply,
  EntriesReply,
  ErrorReply,
  MapReply,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../commands/reply.ts';
import { StreamedBulk } from '../../commands/streamed-bulk.ts';

/** A type byte, and CR LF. */
const LINE = 3;

/** An estimate, because printing a double only to measure it would be slow. */
const DOUBLE_BYTES = 20;

/** `:5`, and the first line of an array or a string. */
function lineBytes(number: number): number {
  let bytes = LINE + (number < 0 ? 2 : 1);
  for (let above = 10; above <= Math.abs(number) && above < Infinity; above *= 10) bytes++;
  return bytes;
}

function bulkBytes(length: number): number {
  return lineBytes(length) + length + 2;
}

function arrayBytes(items: readonly Reply[]): number {
  let bytes = lineBytes(items.length);
  for (const item of items) bytes += replyWireBytes(item);
  return bytes;
}

function pairsBytes(pairs: readonly (readonly [Reply, Reply])[]): number {
  let bytes = lineBytes(2 * pairs.length);
  for (const pair of pairs) bytes += replyWireBytes(pair[0]) + replyWireBytes(pair[1]);
  return bytes;
}

export function requestWireBytes(args: Args): number {
  let bytes = lineBytes(args.count);
  for (let i = 0; i < args.count; i++) bytes += bulkBytes(args.length(i));
  return bytes;
}

export function replyWireBytes(reply: Reply): number {
  if (reply === null) return LINE + 2;
  if (typeof reply === 'number' || typeof reply === 'bigint') return lineBytes(Number(reply));
  if (typeof reply === 'string') return bulkBytes(Buffer.byteLength(reply));
  if (reply instanceof Uint8Array) return bulkBytes(reply.length);
  if (reply instanceof SimpleString) return LINE + reply.text.length;
  if (Array.isArray(reply)) return arrayBytes(reply as readonly Reply[]);
  if (reply instanceof SetReply) return arrayBytes(reply.members);
  if (reply instanceof MapReply || reply instanceof EntriesReply) return pairsBytes(reply.entries);
  if (reply instanceof PairsReply) return pairsBytes(reply.pairs);
  if (reply instanceof StreamedBulk) return bulkBytes(reply.length);
  if (reply instanceof VerbatimReply) return bulkBytes(reply.text.length);
  if (reply instanceof DoubleReply) return DOUBLE_BYTES;
  if (reply instanceof ErrorReply) return LINE + reply.message.length;
  // The others are rare, or long.
  return replyBytes(reply);
}
