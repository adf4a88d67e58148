/** Turns replies into the values of api.ts, within a limit that keeps the work for one response short. */

import { latin1 } from '../util/bytes.ts';
import { BulksReply } from '../commands/collections/bulks-reply.ts';
import { doubleText } from '../commands/double-text.ts';
import {
  BigNumberReply,
  BooleanReply,
  DecimalReply,
  DoubleReply,
  EntriesReply,
  ErrorReply,
  MapReply,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../commands/reply.ts';
import { PAGE_BYTES, type Value } from './api.ts';

const MAX_RESPONSE_BYTES = 4 * 2 ** 20;

/** Each value counts this much in addition to its text, which also limits their number. */
const VALUE_BYTES = 64;

const CR = 13;

class TooLong extends Error {}

/** Converts the replies of one response. */
export class ReplyValues {
  private readonly offset: number;
  private leftBytes = MAX_RESPONSE_BYTES;

  /** `offset`: where the page of each long string begins. */
  constructor(offset: number) {
    this.offset = offset;
  }

  of(reply: Reply): Value {
    const { leftBytes } = this;
    try {
      return this.convert(reply);
    } catch (thrown) {
      if (!(thrown instanceof TooLong)) throw thrown;
      this.leftBytes = leftBytes;
      return { error: 'ERR the command has run, but its reply is too long for the console' };
    }
  }

  private convert(reply: Reply): Value {
    this.spend(VALUE_BYTES);
    if (reply === null || typeof reply === 'number') return reply;
    if (typeof reply === 'bigint') return String(reply);
    if (typeof reply === 'string') return this.page(Buffer.from(reply));
    if (reply instanceof Uint8Array) return this.page(reply);
    if (Array.isArray(reply)) return (reply as readonly Reply[]).map((item) => this.convert(item));
    if (reply instanceof ErrorReply) return { error: reply.message };
    if (reply instanceof SimpleString || reply instanceof DecimalReply) return reply.text;
    if (reply instanceof DoubleReply) return doubleText(reply.value);
    if (reply instanceof BooleanReply) return Number(reply.value);
    if (reply instanceof BigNumberReply) return reply.digits;
    // INFO and CLIENT LIST are of no use in pages.
    if (reply instanceof VerbatimReply) return this.text(reply.bytes ?? Buffer.from(reply.text));
    if (reply instanceof MapReply) return this.flat(reply.entries);
    if (reply instanceof PairsReply) return this.flat(reply.pairs);
    if (reply instanceof EntriesReply) return this.convert(reply.entries);
    if (reply instanceof SetReply) return this.convert(reply.members);
    if (reply instanceof BulksReply) return this.bulks(reply);
    // The console's clients get neither streamed replies nor pushes, so this is a null array.
    return null;
  }

  private flat(pairs: readonly (readonly [Reply, Reply])[]): Value {
    return pairs.flatMap(([name, value]) => [this.convert(name), this.convert(value)]);
  }

  private bulks(reply: BulksReply): Value {
    const encoded = Buffer.concat(reply.chunks());
    const values: Value[] = [];
    for (let at = 0; at < encoded.length;) {
      const start = encoded.indexOf(CR, at) + 2;
      const end = start + Number(latin1(encoded, at + 1, start - 2));
      values.push(this.convert(encoded.subarray(start, end)));
      at = end + 2;
    }
    return values;
  }

  private page(bytes: Uint8Array): Value {
    if (bytes.length <= PAGE_BYTES) return this.text(bytes);
    return { part: this.text(bytes.subarray(this.offset, this.offset + PAGE_BYTES)), bytes: bytes.length };
  }

  private text(bytes: Uint8Array): string {
    this.spend(bytes.length);
    return latin1(bytes);
  }

  private spend(bytes: number): void {
    this.leftBytes -= bytes;
    if (this.leftBytes < 0) throw new TooLong();
  }
}
