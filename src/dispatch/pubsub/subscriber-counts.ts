/**
 * How many subscribers each topic has at another node, so that PUBLISH can count them without asking. The counts travel among
 * the changes of that node's interest (pubsub-interest.ts), big-endian:
 *
 * ```
 * u8 1 | u8 4 | u32 subscribers | u8 kind of topic | u64 hash of a channel, or a pattern
 * ```
 */

import { crc32, crc32c } from '@node-rs/crc32';
import type { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import { globMatches } from '../../util/glob.ts';
import { type TopicKind, topicKind } from './pubsub-topics.ts';

export const COUNT_CHANGE = 4;

/** The subscribers of a longer pattern are counted only at their own node. */
const MAX_PATTERN_BYTES = 4_096;

export function writeCount(writer: ByteWriter, kind: TopicKind, name: Uint8Array, subscribers: number): void {
  const isPattern = kind === topicKind.PATTERN;
  if (isPattern && name.length > MAX_PATTERN_BYTES) return;
  writer.u8(1).u8(COUNT_CHANGE).u32(subscribers).u8(kind);
  if (isPattern) writer.block(name);
  else writer.u64(longHashOf(kind, name));
}

/** Returns how many bytes of a pattern its count carries. */
export function countedBytesOf(pattern: Uint8Array): number {
  return pattern.length > MAX_PATTERN_BYTES ? 0 : pattern.length;
}

/** It has 53 bits, because a collision would give a wrong count. */
function longHashOf(kind: TopicKind, channel: Uint8Array): number {
  return crc32c(channel, kind) * 2 ** 21 + (crc32(channel) >>> 11);
}

export class SubscriberCounts {
  private readonly channels = new Map<number, number>();
  private readonly patterns = new Map<string, number>();

  /** Applies one count, whose first two bytes have been read. Throws `DamagedError`. */
  apply(reader: ByteReader): void {
    const subscribers = reader.u32();
    if (reader.u8() === topicKind.PATTERN) put(this.patterns, latin1(reader.block()), subscribers);
    else put(this.channels, reader.u64(), subscribers);
  }

  clear(): void {
    this.channels.clear();
    this.patterns.clear();
  }

  of(kind: TopicKind, channel: Uint8Array): number {
    let sum = this.channels.size === 0 ? 0 : (this.channels.get(longHashOf(kind, channel)) ?? 0);
    if (kind === topicKind.SHARD) return sum;
    for (const [pattern, subscribers] of this.patterns) if (globMatches(bytesOf(pattern), channel)) sum += subscribers;
    return sum;
  }
}

function put<Key>(counts: Map<Key, number>, key: Key, subscribers: number): void {
  if (subscribers > 0) counts.set(key, subscribers);
  else counts.delete(key);
}
