/** The size of a request and of its reply in RESP2, for the network figures of HOTKEYS. */

import type { Args } from '../../commands/args.ts';
import { ErrorReply, MapReply, type Reply, SetReply, SimpleString } from '../../commands/reply.ts';
import { replyBytes } from '../cluster/codecs/reply-codec.ts';

/** A type byte, and CR LF. */
const LINE = 3;

/** `:5`, and the first line of an array or a string. */
function lineBytes(number: number | bigint): number {
  return LINE + String(number).length;
}

function bulkBytes(length: number): number {
  return lineBytes(length) + length + 2;
}

function arrayBytes(items: readonly Reply[]): number {
  return items.reduce<number>((sum, item) => sum + replyWireBytes(item), lineBytes(items.length));
}

export function requestWireBytes(args: Args): number {
  let bytes = lineBytes(args.count);
  for (let i = 0; i < args.count; i++) bytes += bulkBytes(args.length(i));
  return bytes;
}

export function replyWireBytes(reply: Reply): number {
  if (reply === null) return LINE + 2;
  if (typeof reply === 'number' || typeof reply === 'bigint') return lineBytes(reply);
  if (typeof reply === 'string') return bulkBytes(Buffer.byteLength(reply));
  if (reply instanceof Uint8Array) return bulkBytes(reply.length);
  if (Array.isArray(reply)) return arrayBytes(reply as readonly Reply[]);
  if (reply instanceof SetReply) return arrayBytes(reply.members);
  if (reply instanceof MapReply) return arrayBytes(reply.entries.flat());
  if (reply instanceof SimpleString) return LINE + reply.text.length;
  if (reply instanceof ErrorReply) return LINE + reply.message.length;
  // The others are rare, or long.
  return replyBytes(reply);
}
