/**
 * A node's *interest*: what its clients have subscribed to, in the form in which publishing nodes keep it. A channel is
 * known by a hash, so a collision only costs an unnecessary message. The bus method INTEREST carries it, big-endian:
 *
 * ```
 * publisher → subscriber's node   u8 0 (follow) | u32 serial | u8 1          the last byte, if any, asks for subscriber-counts.ts too
 * subscriber's node → publisher   u8 1 (changes) | u32 serial | changes      the first one lists the whole interest
 *                                 u8 2 (cancel) | u32 serial                 the publisher's copy is out of date
 * change                          u8 1: added, 0: removed | u8 kind of topic | u32 hash of a channel, or a pattern
 *                                 | u8 1 | u8 3                              from now on every message is wanted
 * answer to changes               u8 1 if the publisher goes on following, else 0
 * ```
 *
 * A pattern is `u32 length | bytes`. The serial identifies one request to follow. Anything else is a `DamagedError`.
 */

import { crc32c } from '@node-rs/crc32';
import { type ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { globMatches } from '../../util/glob.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import { type TopicKind, topicKind } from './pubsub-topics.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { COUNT_CHANGE, SubscriberCounts } from './subscriber-counts.ts';

export const interestStep = { CHANGES: 1, CANCEL: 2 } as const;

export interface InterestChanges {
  readonly step: number;
  readonly serial: number;
  readonly changes: Uint8Array;
}

export const INTEREST_FOLLOW = method({
  name: 'INTEREST_FOLLOW',
  number: 153,
  tag: 0,
  since: '9acbb08',
  needs: 'pubsub-interest',
  route: "publisher's node → members",
  purpose: "follow a node's subscriptions",
  request: wire.struct({ serial: wire.u32, wantsCounts: wire.optional(wire.flag) }),
  answer: wire.nothing,
});

export const INTEREST = method({
  name: 'INTEREST',
  number: 153,
  since: '9acbb08',
  needs: 'pubsub-interest',
  route: "member → publishers' nodes",
  purpose: 'report changes of its subscriptions',
  request: wire.struct<InterestChanges>({ step: wire.u8, serial: wire.u32, changes: wire.rest }),
  answer: wire.flag,
});

const EVERYTHING = 3;

/** The change after which every message is wanted. */
export const ALL_MESSAGES: Uint8Array = Uint8Array.of(1, EVERYTHING);

/** A longer pattern is announced as `*`. */
const MAX_PATTERN_BYTES = 256;
const ANY_CHANNEL = bytesOf('*');

export function writeChange(writer: ByteWriter, kind: TopicKind, name: Uint8Array, isAdded: boolean): void {
  writer.u8(Number(isAdded)).u8(kind);
  if (kind === topicKind.PATTERN) writer.block(name.length > MAX_PATTERN_BYTES ? ANY_CHANNEL : name);
  else writer.u32(hashOf(kind, name));
}

/** A channel and a shard channel of the same name have different hashes. The result is a small integer for V8. */
export function hashOf(kind: TopicKind, channel: Uint8Array): number {
  return crc32c(channel, kind) >>> 2;
}

/** A publisher's copy of another node's interest. It counts the topics behind each entry, since several may share one. */
export class Interest {
  readonly subscribers = new SubscriberCounts();
  private readonly hashes = new Map<number, number>();
  private readonly patterns = new Map<string, number>();
  private wantsEverything = false;

  /** Applies the changes up to the end of the message. Throws `DamagedError`. */
  apply(reader: ByteReader): void {
    while (reader.left > 0) {
      const step = reader.u8() === 1 ? 1 : -1;
      const kind = reader.u8();
      if (kind === EVERYTHING) {
        this.wantsEverything = true;
        this.subscribers.clear();
      } else if (kind === COUNT_CHANGE) this.subscribers.apply(reader);
      else if (kind === topicKind.PATTERN) count(this.patterns, latin1(reader.block()), step);
      else if (kind === topicKind.CHANNEL || kind === topicKind.SHARD) count(this.hashes, reader.u32(), step);
      else throw new DamagedError('unknown kind of topic in a change of subscriptions');
    }
  }

  /** `hash` is that of the kind and the channel. */
  wants(kind: TopicKind, channel: Uint8Array, hash: number): boolean {
    if (this.wantsEverything || this.hashes.has(hash)) return true;
    if (kind === topicKind.SHARD) return false;
    for (const pattern of this.patterns.keys()) if (globMatches(bytesOf(pattern), channel)) return true;
    return false;
  }
}

function count<K>(counts: Map<K, number>, key: K, step: number): void {
  const next = (counts.get(key) ?? 0) + step;
  if (next > 0) counts.set(key, next);
  else counts.delete(key);
}
