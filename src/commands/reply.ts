/**
 * Replies as values. A handler returns one; `resp/reply-writer.ts` turns it into RESP2 or RESP3 bytes.
 *
 * | value | RESP2 | RESP3 |
 * |---|---|---|
 * | `Uint8Array`, `string` | bulk string (a string as UTF-8) | the same |
 * | `number` (safe integer), `bigint` (64 bits) | integer | the same |
 * | `null` | `$-1` | `_` |
 * | `Reply[]` | array | array |
 * | the classes below | as each says | |
 */

import { copyOf } from '../util/bytes.ts';
import { BulksReply } from './collections/bulks-reply.ts';
import { StreamedBulk } from './streamed-bulk.ts';

export type Reply =
  | Uint8Array
  | string
  | number
  | bigint
  | null
  | readonly Reply[]
  | SimpleString
  | ErrorReply
  | NullArray
  | DoubleReply
  | DecimalReply
  | BooleanReply
  | MapReply
  | PairsReply
  | EntriesReply
  | BulksReply
  | StreamedBulk
  | SetReply
  | VerbatimReply
  | BigNumberReply
  | PushReply
  | Replies
  | RawReply
  | NoReply;

/** `+text`. Text has no CR or LF. */
export class SimpleString {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

/**
 * `-message`. The first word is the error code, as in Redis. CR and LF become spaces. The text is latin1, so that
 * quoted parts of the request (`args.text`) are returned unchanged.
 */
export class ErrorReply {
  readonly message: string;
  constructor(message: string) {
    this.message = message;
  }
}

/** `*-1` in RESP2, `_` in RESP3. */
export class NullArray {
  readonly kind = 'null-array';
}

/** The shortest text that parses to the same number: a bulk string in RESP2, `,` in RESP3. */
export class DoubleReply {
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }
}

/** A number with a given text: a bulk string in RESP2, `,` in RESP3. */
export class DecimalReply {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

/** `:1` and `:0` in RESP2, `#t` and `#f` in RESP3. */
export class BooleanReply {
  readonly value: boolean;
  constructor(value: boolean) {
    this.value = value;
  }
}

/** A flat array of keys and values in RESP2, `%` in RESP3. */
export class MapReply {
  readonly entries: readonly (readonly [Reply, Reply])[];
  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
}

/** Members with their scores: a flat array in RESP2, an array of pairs in RESP3. */
export class PairsReply {
  readonly pairs: readonly (readonly [Reply, Reply])[];
  constructor(pairs: readonly (readonly [Reply, Reply])[]) {
    this.pairs = pairs;
  }
}

/** Streams with their entries: an array of pairs in RESP2, `%` in RESP3. */
export class EntriesReply {
  readonly entries: readonly (readonly [Reply, Reply])[];
  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
}

/** An array in RESP2, `~` in RESP3. */
export class SetReply {
  readonly members: readonly Reply[];
  constructor(members: readonly Reply[]) {
    this.members = members;
  }
}

/** A bulk string in RESP2, `=` with its three-letter format in RESP3. */
export class VerbatimReply {
  /** `txt` or `mkd`; of a script any three letters. */
  readonly format: string;
  readonly text: string;
  /** What a script returns, which need not be text. */
  readonly bytes: Uint8Array | undefined;
  constructor(format: string, text: string, bytes?: Uint8Array) {
    this.format = format;
    this.text = text;
    this.bytes = bytes;
  }
}

/** A bulk string in RESP2, `(` in RESP3. */
export class BigNumberReply {
  readonly digits: string;
  constructor(digits: string) {
    this.digits = digits;
  }
}

/** A message that is not a reply: an array in RESP2, `>` in RESP3. */
export class PushReply {
  readonly items: readonly Reply[];
  constructor(items: readonly Reply[]) {
    this.items = items;
  }
}

/** Several replies to one command, as for SUBSCRIBE. Like pushes they ignore CLIENT REPLY. */
export class Replies {
  readonly replies: readonly Reply[];
  constructor(replies: readonly Reply[]) {
    this.replies = replies;
  }
}

/** These bytes as they are: a part of an RDB file, or a reply that is encoded already. */
export class RawReply {
  readonly bytes: Uint8Array;
  /** The bytes never change, so they need not be copied. */
  readonly isLasting: boolean;
  constructor(bytes: Uint8Array, isLasting = false) {
    this.bytes = bytes;
    this.isLasting = isLasting;
  }
}

/** Nothing is sent (CLIENT REPLY OFF, or the connection is closing). */
export class NoReply {
  readonly kind = 'no-reply';
}

export const OK = new SimpleString('OK');
export const PONG = new SimpleString('PONG');
export const QUEUED = new SimpleString('QUEUED');
export const NULL_ARRAY = new NullArray();
export const NO_REPLY = new NoReply();

/** `Array.isArray` that narrows read-only arrays too. */
export function isArray(reply: Reply): reply is readonly Reply[] {
  return Array.isArray(reply);
}

/**
 * A copy of the reply. Its bytes may belong to the engine or to a read buffer, so a reply that has to wait is kept as a
 * copy. The type checker refuses a kind of reply that can hold bytes and is missing here.
 */
export function ownBytes(reply: Reply): Reply {
  if (typeof reply !== 'object' || reply === null) return reply;
  if (reply instanceof Uint8Array) return copyOf(reply);
  if (reply instanceof SimpleString) return withoutBytes(reply);
  if (isArray(reply)) return reply.map(ownBytes);
  if (reply instanceof SetReply) return new SetReply(reply.members.map(ownBytes));
  if (reply instanceof PushReply) return new PushReply(reply.items.map(ownBytes));
  if (reply instanceof Replies) return new Replies(reply.replies.map(ownBytes));
  if (reply instanceof MapReply) return new MapReply(reply.entries.map(ownPair));
  if (reply instanceof PairsReply) return new PairsReply(reply.pairs.map(ownPair));
  if (reply instanceof EntriesReply) return new EntriesReply(reply.entries.map(ownPair));
  if (reply instanceof RawReply) return reply.isLasting ? reply : new RawReply(copyOf(reply.bytes), true);
  if (reply instanceof VerbatimReply)
    return new VerbatimReply(reply.format, reply.text, reply.bytes && copyOf(reply.bytes));
  // One has copied its strings already, and the other reads from a snapshot.
  if (reply instanceof BulksReply || reply instanceof StreamedBulk) return reply;
  return withoutBytes(reply);
}

function ownPair([first, second]: readonly [Reply, Reply]): [Reply, Reply] {
  return [ownBytes(first), ownBytes(second)];
}

/** Accepts only kinds whose fields are all primitive values, which cannot refer to lent memory. */
function withoutBytes<Kind>(
  reply: Kind & ([FieldsOf<Kind>] extends [string | number | boolean] ? unknown : never),
): Kind {
  return reply;
}

type FieldsOf<Kind> = Kind extends object ? Kind[keyof Kind] : never;
