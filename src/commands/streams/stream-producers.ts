/**
 * The messages that idempotent producers have added to a stream (XADD IDMP), as further elements of its row. They are
 * therefore committed, replicated and copied with the entries. Numbers are big-endian.
 *
 * ```
 * SETTINGS  key: empty                                value: u32 seconds | u32 messages per producer | u64 added
 *                                                            | u64 duplicates | the producer at which the sweep resumes
 * PRODUCER  key: name                                 value: u64 first position | u64 next position
 * MESSAGE   key: u32 length | name | idempotent id    value: id of the entry 16
 * POSITION  key: u32 length | name | u64 position     value: id of the entry 16 | idempotent id
 * ```
 *
 * A stream that has never used the feature has none of these elements. Releases that do not know the tags keep them.
 *
 * Bounds: a producer has at most `maxSize` messages. A message expires `durationS` after the time in its entry's id, and
 * is ignored from then on. Writes remove expired messages: those of their own producer, and now and then those of others.
 *
 * Invariants: a producer has one POSITION for each number in [first, next), in the order of recording, and at least one.
 * Each MESSAGE has the POSITION that holds the same two ids.
 */

import { createHash } from 'node:crypto';

import { compareBytes, concatBytes, copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import type { MessageImage, ProducerImage } from '../../rdb/stream.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import type { Args } from '../args.ts';
import { checkStored } from '../errors.ts';
import { ID_BYTES, idIn, msOfId, type StreamId } from './stream-id.ts';
import type { Stream } from './stream-row.ts';

const SETTINGS = 0x24;
const PRODUCER = 0x25;
const MESSAGE = 0x26;
export const POSITION = 0x27;

const SETTINGS_BYTES = 24;

/** A sweep follows every so many recorded messages. It visits more producers than they can have created. */
const SWEEP_EVERY = 64;
const SWEPT_PRODUCERS = 2 * SWEEP_EVERY;
/** One write removes at most this many expired messages. */
const MAX_REMOVED = 8 * SWEEP_EVERY;

const CONTENT_ID_BYTES = 16;

export interface ProducerLimits {
  readonly durationS: number;
  readonly maxSize: number;
}

interface Producer {
  readonly name: Uint8Array;
  first: number;
  next: number;
}

/** The producers of one stream as one command sees and changes them; `save` writes the limits and counters. */
export class Producers {
  limits: ProducerLimits;
  /** Messages ever recorded. */
  added = 0;
  /** Calls of XADD that found their message. */
  duplicates = 0;
  private sweepFrom: Uint8Array = EMPTY;
  private removalsLeft = MAX_REMOVED;
  private readonly stream: Stream;
  private readonly elements: Elements;
  private readonly nowMs: number;

  /** The state of a stream that has no stored one yet. */
  constructor(stream: Stream, nowMs: number, limits: ProducerLimits) {
    this.stream = stream;
    this.elements = stream.elements;
    this.nowMs = nowMs;
    this.limits = limits;
  }

  /** Returns undefined if the stream has never used the feature. Throws `Miss`. */
  static find(stream: Stream, nowMs: number): Producers | undefined {
    const record = stream.elements.get(SETTINGS, EMPTY);
    if (record === undefined) return undefined;
    const producers = new Producers(stream, nowMs, { durationS: readU32(record, 0), maxSize: readU32(record, 4) });
    producers.added = readStamp(record, 8);
    producers.duplicates = readStamp(record, 16);
    producers.sweepFrom = copyOf(record.subarray(SETTINGS_BYTES));
    return producers;
  }

  /** Throws `Miss`. */
  save(): void {
    const record = new Uint8Array(SETTINGS_BYTES + this.sweepFrom.length);
    writeU32(record, 0, this.limits.durationS);
    writeU32(record, 4, this.limits.maxSize);
    writeStamp(record, 8, this.added);
    writeStamp(record, 16, this.duplicates);
    record.set(this.sweepFrom, SETTINGS_BYTES);
    this.elements.set(SETTINGS, EMPTY, record);
  }

  /** The id of the entry that this message became; undefined if the message is unknown or has expired. Throws `Miss`. */
  entryOf(name: Uint8Array, iid: Uint8Array): StreamId | undefined {
    const record = this.elements.get(MESSAGE, keyOf(name, iid));
    return record === undefined || this.hasExpired(record) ? undefined : idIn(record, 0);
  }

  /** Records a message, and forgets the producer's oldest one if it has too many. Throws `Miss`. */
  record(name: Uint8Array, iid: Uint8Array, id: StreamId): void {
    const { elements } = this;
    const record = elements.get(PRODUCER, name);
    const producer = record === undefined ? { name: copyOf(name), first: 0, next: 0 } : decodeProducer(name, record);
    while (producer.next - producer.first >= this.limits.maxSize) this.removeOldest(producer);
    this.removeExpired(producer);
    elements.set(MESSAGE, keyOf(name, iid), id);
    elements.add(POSITION, positionKey(name, producer.next++), concatBytes(id, iid));
    this.write(producer);
    if (++this.added % SWEEP_EVERY === 0) this.sweep();
  }

  /** Forgets all messages. Throws `Miss`. */
  clear(): void {
    const { elements } = this;
    const messages = this.stored().reduce((sum, { first, next }) => sum + next - first, 0);
    for (const tag of [PRODUCER, MESSAGE, POSITION]) {
      // The keys of the last two begin with a length, whose first byte is never 0xff.
      if (tag !== PRODUCER && this.stream.dropsAsRange(messages)) {
        elements.dropRange({ tag, lower: Uint8Array.of(0), upper: Uint8Array.of(0xff) }, messages);
      } else elements.each(tag, {}, (key) => elements.drop(tag, copyOf(key)));
    }
    this.sweepFrom = EMPTY;
  }

  /** The number of messages that have not expired, and of the producers that have any. Throws `Miss`. */
  tracked(): { readonly producers: number; readonly messages: number } {
    const counts = this.stored().map((producer) => producer.next - this.firstUnexpired(producer));
    return {
      producers: counts.filter((count) => count > 0).length,
      messages: counts.reduce((sum, count) => sum + count, 0),
    };
  }

  /** All messages that have not expired, the oldest first. Throws `Miss`. */
  images(): ProducerImage[] {
    const images: ProducerImage[] = [];
    for (const { name, first, next } of this.stored()) {
      const messages: MessageImage[] = [];
      for (let position = first; position < next; position++) {
        const message = this.messageAt(name, position);
        if (!this.hasExpired(message.id) && this.isCurrent(name, message)) messages.push(message);
      }
      if (messages.length > 0) images.push({ name, messages });
    }
    return images;
  }

  /** The message under this key of the tag POSITION, unless it is gone or has expired. Throws `Miss`. */
  recordedAt(key: Uint8Array): (MessageImage & { readonly producer: Uint8Array }) | undefined {
    if (!this.elements.has(POSITION, key)) return undefined;
    const producer = key.subarray(4, -8);
    const message = this.messageAt(producer, readStamp(key, key.length - 8));
    return this.hasExpired(message.id) || !this.isCurrent(producer, message) ? undefined : { ...message, producer };
  }

  hasExpired(id: StreamId): boolean {
    return msOfId(id) + this.limits.durationS * 1000 <= this.nowMs;
  }

  private stored(lower: Uint8Array = EMPTY, count = Infinity): Producer[] {
    const producers: Producer[] = [];
    this.elements.each(PRODUCER, lower.length === 0 ? {} : { lower }, (name, record) => {
      return producers.push(decodeProducer(name, record)) < count;
    });
    return producers;
  }

  /** A binary search: XADD records messages in the order of their ids. */
  private firstUnexpired({ name, first, next }: Producer): number {
    let [low, high] = [first, next];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (this.hasExpired(this.messageAt(name, middle).id)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Removes the expired messages of the next few producers, which may never write again. */
  private sweep(): void {
    const producers = this.stored(this.sweepFrom, SWEPT_PRODUCERS + 1);
    this.sweepFrom = EMPTY;
    for (const [i, producer] of producers.entries()) {
      if (i < SWEPT_PRODUCERS && this.removeExpired(producer)) this.write(producer);
      if (i < SWEPT_PRODUCERS && this.removalsLeft > 0) continue;
      this.sweepFrom = producer.name;
      return;
    }
  }

  /** Returns false if there was nothing to remove. */
  private removeExpired(producer: Producer): boolean {
    const { name, first, next } = producer;
    while (producer.first < next && this.removalsLeft > 0 && this.hasExpired(this.messageAt(name, producer.first).id)) {
      this.removeOldest(producer);
      this.removalsLeft--;
    }
    return producer.first > first;
  }

  private removeOldest(producer: Producer): void {
    const { name } = producer;
    const message = this.messageAt(name, producer.first);
    if (this.isCurrent(name, message)) this.elements.drop(MESSAGE, keyOf(name, message.iid));
    this.elements.drop(POSITION, positionKey(name, producer.first++));
  }

  /** Returns false if the same idempotent id was recorded again later, before this message was removed. */
  private isCurrent(name: Uint8Array, { iid, id }: MessageImage): boolean {
    const recorded = this.elements.get(MESSAGE, keyOf(name, iid));
    return recorded !== undefined && equalBytes(recorded, id);
  }

  private messageAt(name: Uint8Array, position: number): MessageImage {
    const record = this.elements.get(POSITION, positionKey(name, position));
    checkStored(record !== undefined, 'an idempotent producer must have a message at each of its positions');
    return { id: idIn(record, 0), iid: copyOf(record.subarray(ID_BYTES)) };
  }

  private write({ name, first, next }: Producer): void {
    if (first === next) {
      this.elements.drop(PRODUCER, name);
      return;
    }
    const record = new Uint8Array(16);
    writeStamp(record, 0, first);
    writeStamp(record, 8, next);
    this.elements.set(PRODUCER, name, record);
  }
}

function decodeProducer(name: Uint8Array, record: Uint8Array): Producer {
  return { name: copyOf(name), first: readStamp(record, 0), next: readStamp(record, 8) };
}

function keyOf(name: Uint8Array, rest: Uint8Array): Uint8Array {
  return concatBytes(lengthOf(name), name, rest);
}

function positionKey(name: Uint8Array, position: number): Uint8Array {
  const bytes = new Uint8Array(8);
  writeStamp(bytes, 0, position);
  return keyOf(name, bytes);
}

function lengthOf(bytes: Uint8Array): Uint8Array {
  const length = new Uint8Array(4);
  writeU32(length, 0, bytes.length);
  return length;
}

/**
 * The idempotent id for IDMPAUTO: a hash of the fields and values from argument `first` on. As in Redis, the order of
 * the pairs does not matter. The result is stored, so it must never change.
 */
export function contentIdOf(args: Args, first: number): Uint8Array {
  const pairs: (readonly [Uint8Array, Uint8Array])[] = [];
  for (let i = first; i < args.count; i += 2) pairs.push([args.at(i), args.at(i + 1)]);
  pairs.sort((a, b) => compareBytes(a[0], b[0]) || compareBytes(a[1], b[1]));
  const hash = createHash('sha256');
  for (const word of pairs.flat()) hash.update(lengthOf(word)).update(word);
  return copyOf(hash.digest().subarray(0, CONTENT_ID_BYTES));
}
