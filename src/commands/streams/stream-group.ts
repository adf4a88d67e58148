/**
 * Consumer groups of a stream, as further elements of its row. Numbers are big-endian; a stream never gives a group
 * number twice.
 *
 * ```
 * GROUP             key: name                                  value: u32 number | last id delivered 16 | u64 entries read + 1
 *                                                              (0: unknown) | u64 pending | u32 consumers
 *                                                              | least pending 16 | greatest pending 16
 *                                                              [| u64 assignments | u64 ms of the oldest delivery]
 * CONSUMER          key: u32 group | name                      value: u64 ms when it was seen last | u64 pending
 *                                                              [| u64 ms when it was active last + 1 (0: never)]
 * PENDING           key: u32 group | id                        value: u64 ms of the delivery | u64 deliveries | consumer's name
 * CONSUMER_PENDING  key: u32 group | u32 length | name | id    value: [u32 number of the assignment]
 * ```
 *
 * Earlier releases ignore the parts in brackets, and drop them when they change the record. A consumer without that part
 * was active when it was seen. The other parts speed up and order XREADGROUP CLAIM, and count as 0 where they are missing.
 *
 * An entry that XNACK has released is pending for the consumer `NACKED`, which clients do not see. To earlier releases
 * that is an ordinary consumer, whose entries have been idle since 1970.
 *
 * Invariants: each pending entry has one element under PENDING, and one under CONSUMER_PENDING of its consumer; the
 * counts of the group and the consumers match these elements; every pending id lies between least and greatest
 * pending. Those two save walks over tombstones, and look-ups of ids that cannot be pending. No pending entry was
 * delivered before the group's oldest delivery.
 */

import { bytesOf, compareBytes, copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { keyAfter, keyPastPrefix } from '../../keyspace/cells/elements.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import { GREATEST_ID, ID_BYTES, idAfter, isLeast, LEAST_ID, type StreamId } from './stream-id.ts';
import type { Stream } from './stream-row.ts';

export const GROUP = 0x20;
export const CONSUMER = 0x21;
export const PENDING = 0x22;
const CONSUMER_PENDING = 0x23;

const LAST_ID_AT = 4;
const READ_AT = LAST_ID_AT + ID_BYTES;
const PENDING_AT = READ_AT + 8;
const CONSUMERS_AT = PENDING_AT + 8;
const LEAST_AT = CONSUMERS_AT + 4;
const GREATEST_AT = LEAST_AT + ID_BYTES;
const ASSIGNMENTS_AT = GREATEST_AT + ID_BYTES;
const OLDEST_AT = ASSIGNMENTS_AT + 8;
const GROUP_BYTES = OLDEST_AT + 8;

const ACTIVE_AT = 16;
const CONSUMER_BYTES = ACTIVE_AT + 8;
const PENDING_HEADER = 16;
const ASSIGNMENT_BYTES = 4;

/** The name of the consumer that holds the entries which XNACK has released. */
export const NACKED: Uint8Array = bytesOf('\0kvorum:nacked');

export function isNacked(consumer: Uint8Array): boolean {
  return equalBytes(consumer, NACKED);
}

/** The `activeMs` of a consumer that has had no entry yet. */
export const NEVER_ACTIVE = -1;

export interface Consumer {
  readonly name: Uint8Array;
  seenMs: number;
  /** When it last read or claimed an entry that became pending for it. */
  activeMs: number;
  pending: number;
}

/** An entry that was delivered but not acknowledged. */
export interface Pending {
  readonly consumer: Uint8Array;
  readonly deliveredMs: number;
  /** In its stored form (stream-deliveries.ts). */
  readonly deliveries: number;
}

export interface PendingEntry extends Pending {
  readonly id: StreamId;
}

/** One group as one command sees and changes it; `save` writes the changes. */
export class Group {
  readonly stream: Stream;
  readonly name: Uint8Array;
  readonly number: number;
  lastId: StreamId;
  /** The number of entries up to the last id, including deleted ones, if it is known. */
  entriesRead: number | undefined;
  pending = 0;
  /** Including `NACKED`. */
  consumers = 0;
  /** A lower bound of the delivery times of the pending entries. */
  oldestDeliveryMs = 0;
  /** Counts the calls of `assign`, to order the deliveries of one millisecond. */
  private assignments = 0;
  private leastPending: StreamId = GREATEST_ID;
  private greatestPending: StreamId = LEAST_ID;
  private hasReleased = false;
  /** Consumers that this command has used, by name. */
  private readonly known = new Map<string, Consumer>();

  private constructor(
    stream: Stream,
    name: Uint8Array,
    number: number,
    lastId: StreamId,
    entriesRead: number | undefined,
  ) {
    this.stream = stream;
    this.name = name;
    this.number = number;
    this.lastId = lastId;
    this.entriesRead = entriesRead;
  }

  /** The group with this name. Returns undefined if there is none. Throws `Miss`. */
  static find(stream: Stream, name: Uint8Array): Group | undefined {
    const record = stream.elements.get(GROUP, name);
    return record === undefined ? undefined : Group.decode(stream, name, record);
  }

  /** Requires: there is no group with this name. */
  static create(stream: Stream, name: Uint8Array, lastId: StreamId, entriesRead: number | undefined): Group {
    const group = new Group(stream, name, stream.newGroupNumber(), lastId, entriesRead);
    stream.elements.add(GROUP, name, group.encode());
    return group;
  }

  /** All groups of a stream, by name. Throws `Miss`. */
  static all(stream: Stream): Group[] {
    const groups: Group[] = [];
    stream.elements.each(GROUP, {}, (name, record) => {
      groups.push(Group.decode(stream, copyOf(name), record));
    });
    return groups;
  }

  private static decode(stream: Stream, name: Uint8Array, record: Uint8Array): Group {
    const read = readStamp(record, READ_AT);
    const lastId = record.slice(LAST_ID_AT, READ_AT);
    const group = new Group(stream, name, readU32(record, 0), lastId, read === 0 ? undefined : read - 1);
    group.pending = readStamp(record, PENDING_AT);
    group.consumers = readU32(record, CONSUMERS_AT);
    group.leastPending = record.slice(LEAST_AT, GREATEST_AT);
    group.greatestPending = record.slice(GREATEST_AT, ASSIGNMENTS_AT);
    if (record.length >= GROUP_BYTES) {
      group.assignments = readStamp(record, ASSIGNMENTS_AT);
      group.oldestDeliveryMs = readStamp(record, OLDEST_AT);
    }
    return group;
  }

  private encode(): Uint8Array {
    const record = new Uint8Array(GROUP_BYTES);
    writeU32(record, 0, this.number);
    record.set(this.lastId, LAST_ID_AT);
    writeStamp(record, READ_AT, this.entriesRead === undefined ? 0 : this.entriesRead + 1);
    writeStamp(record, PENDING_AT, this.pending);
    writeU32(record, CONSUMERS_AT, this.consumers);
    record.set(this.leastPending, LEAST_AT);
    record.set(this.greatestPending, GREATEST_AT);
    writeStamp(record, ASSIGNMENTS_AT, this.assignments);
    writeStamp(record, OLDEST_AT, this.oldestDeliveryMs);
    return record;
  }

  /** Writes the group and the consumers that were used. */
  save(): void {
    const { elements } = this.stream;
    elements.replace(GROUP, this.name, this.encode());
    for (const consumer of this.known.values()) {
      elements.replace(CONSUMER, this.keyOf(consumer.name), recordOf(consumer));
    }
  }

  /** Saves the group if `release` was called. */
  saveReleases(): void {
    if (this.hasReleased) this.save();
  }

  /** The consumer with this name. Returns undefined if there is none. Throws `Miss`. */
  consumer(name: Uint8Array): Consumer | undefined {
    const text = Buffer.from(name).toString('latin1');
    let consumer = this.known.get(text);
    if (consumer !== undefined) return consumer;
    const record = this.stream.elements.get(CONSUMER, this.keyOf(name));
    if (record === undefined) return undefined;
    consumer = decodeConsumer(copyOf(name), record);
    this.known.set(text, consumer);
    return consumer;
  }

  /** Requires: there is no consumer with this name. */
  createConsumer(name: Uint8Array, nowMs: number): Consumer {
    const consumer = { name: copyOf(name), seenMs: nowMs, activeMs: NEVER_ACTIVE, pending: 0 };
    this.stream.elements.add(CONSUMER, this.keyOf(name), recordOf(consumer));
    this.known.set(Buffer.from(name).toString('latin1'), consumer);
    this.consumers++;
    return consumer;
  }

  /** The consumer with this name, created if needed, and marked as seen now. Throws `Miss`. */
  seenConsumer(name: Uint8Array, nowMs: number): Consumer {
    const consumer = this.consumer(name) ?? this.createConsumer(name, nowMs);
    consumer.seenMs = nowMs;
    return consumer;
  }

  /** Like `seenConsumer`, for one that gets an entry. Throws `Miss`. */
  activeConsumer(name: Uint8Array, nowMs: number): Consumer {
    const consumer = this.seenConsumer(name, nowMs);
    consumer.activeMs = nowMs;
    return consumer;
  }

  /** All consumers but `NACKED`, by name; without changes that were not saved yet. Throws `Miss`. */
  allConsumers(): Consumer[] {
    const consumers: Consumer[] = [];
    const prefix = this.keyOf(EMPTY);
    this.stream.elements.each(CONSUMER, rangeOfPrefix(prefix), (key, record) => {
      const name = key.slice(prefix.length);
      if (!isNacked(name)) consumers.push(decodeConsumer(name, record));
    });
    return consumers;
  }

  /** The pending entry with this id. Returns undefined if there is none. Throws `Miss`. */
  pendingAt(id: StreamId): Pending | undefined {
    if (compareBytes(id, this.greatestPending) > 0) return undefined;
    const record = this.stream.elements.get(PENDING, this.keyOf(id));
    return record === undefined ? undefined : decodePending(record);
  }

  /** Makes an entry pending for a consumer; `before`: the result of `pendingAt`. Throws `Miss`. */
  assign(id: StreamId, consumer: Consumer, deliveredMs: number, deliveries: number, before: Pending | undefined): void {
    const { elements } = this.stream;
    const record = encodePending(consumer.name, deliveredMs, deliveries);
    const assignment = new Uint8Array(ASSIGNMENT_BYTES);
    writeU32(assignment, 0, ++this.assignments % 2 ** 32);
    if (this.pending === 0 || deliveredMs < this.oldestDeliveryMs) this.oldestDeliveryMs = deliveredMs;
    if (before === undefined) {
      elements.add(PENDING, this.keyOf(id), record);
      if (this.pending === 0 || compareBytes(id, this.leastPending) < 0) this.leastPending = id;
      if (compareBytes(id, this.greatestPending) > 0) this.greatestPending = id;
      this.pending++;
    } else {
      elements.replace(PENDING, this.keyOf(id), record);
      if (compareBytes(before.consumer, consumer.name) === 0) {
        elements.replace(CONSUMER_PENDING, this.keyOfConsumer(consumer.name, id), assignment);
        return;
      }
      this.leave(id, before.consumer);
    }
    elements.add(CONSUMER_PENDING, this.keyOfConsumer(consumer.name, id), assignment);
    consumer.pending++;
  }

  /** The entry is no longer pending. Throws `Miss`. */
  release(id: StreamId, { consumer }: Pick<Pending, 'consumer'>): void {
    this.stream.elements.drop(PENDING, this.keyOf(id));
    this.leave(id, consumer);
    this.hasReleased = true;
    this.pending--;
    if (compareBytes(id, this.leastPending) === 0) this.leastPending = idAfter(id) ?? id;
  }

  private leave(id: StreamId, name: Uint8Array): void {
    this.stream.elements.drop(CONSUMER_PENDING, this.keyOfConsumer(name, id));
    const consumer = this.consumer(name);
    if (consumer !== undefined) consumer.pending--;
  }

  /**
   * Calls `visit` with the pending entries from `first` to `last` until it returns false. Ids may be kept; later
   * changes of this command are not seen. Throws `Miss`.
   */
  eachPending(
    first: StreamId,
    last: StreamId,
    visit: (id: StreamId, pending: Pending) => boolean | void,
    reverse = false,
  ): void {
    const from = compareBytes(first, this.leastPending) < 0 ? this.leastPending : first;
    if (this.pending === 0 || compareBytes(from, last) > 0) return;
    const range: TagRange = { lower: this.keyOf(from), upper: keyAfter(this.keyOf(last)), reverse };
    this.stream.elements.each(PENDING, range, (key, record) => visit(key.slice(4), decodePending(record)));
  }

  /**
   * Calls `visit` with the ids, from `first` on, that are pending for a consumer, until it returns false. Throws
   * `Miss`.
   */
  eachPendingOf(name: Uint8Array, first: StreamId, visit: (id: StreamId) => boolean | void): void {
    const from = compareBytes(first, this.leastPending) < 0 ? this.leastPending : first;
    const range: TagRange = {
      lower: this.keyOfConsumer(name, from),
      upper: keyAfter(this.keyOfConsumer(name, GREATEST_ID)),
    };
    this.stream.elements.each(CONSUMER_PENDING, range, (key) => visit(key.slice(key.length - ID_BYTES)));
  }

  /** Up to `count` ids, from `first` on, that are pending for a consumer. Throws `Miss`. */
  pendingIdsOf(name: Uint8Array, first: StreamId, count = Number.MAX_SAFE_INTEGER): StreamId[] {
    const ids: StreamId[] = [];
    this.eachPendingOf(name, first, (id) => {
      ids.push(id);
      return ids.length < count;
    });
    return ids;
  }

  /** The ids of the entries that XNACK has released, in the order of their release. Throws `Miss`. */
  nackedIds(): StreamId[] {
    if ((this.consumer(NACKED)?.pending ?? 0) === 0) return [];
    const entries = this.pendingIdsOf(NACKED, LEAST_ID).map((id) => ({ id, consumer: NACKED }));
    return this.inOrderOfAssignment(entries).map(({ id }) => id);
  }

  /** Sorts pending entries by when they were assigned to their consumers. Throws `Miss`. */
  inOrderOfAssignment<T extends Pick<PendingEntry, 'id' | 'consumer'>>(entries: readonly T[]): T[] {
    const aged = entries.map((entry) => ({ entry, age: this.ageOf(entry) }));
    return aged.sort((a, b) => b.age - a.age).map(({ entry }) => entry);
  }

  /** Returns the number of assignments since that of a pending entry. Throws `Miss`. */
  ageOf({ id, consumer }: Pick<PendingEntry, 'id' | 'consumer'>): number {
    const record = this.stream.elements.get(CONSUMER_PENDING, this.keyOfConsumer(consumer, id));
    const assignment = record?.length === ASSIGNMENT_BYTES ? readU32(record, 0) : 0;
    // Only the low 32 bits of the counter are stored.
    return (this.assignments - assignment) >>> 0;
  }

  /** Deletes a consumer and its pending entries. Throws `Miss`. */
  removeConsumer({ name }: Pick<Consumer, 'name'>, pending = this.pendingIdsOf(name, LEAST_ID)): void {
    const { elements } = this.stream;
    for (const id of pending) {
      elements.drop(PENDING, this.keyOf(id));
      elements.drop(CONSUMER_PENDING, this.keyOfConsumer(name, id));
      this.pending--;
    }
    elements.drop(CONSUMER, this.keyOf(name));
    this.known.delete(Buffer.from(name).toString('latin1'));
    this.consumers--;
  }

  /** Deletes the group with its consumers and pending entries. Throws `Miss`. */
  destroy(): void {
    const { elements } = this.stream;
    const lower = this.keyOf(EMPTY);
    const upper = keyPastPrefix(lower);
    for (const tag of [CONSUMER, PENDING, CONSUMER_PENDING]) {
      const inOneGo = tag !== CONSUMER && this.stream.dropsAsRange(this.pending);
      if (upper === undefined || !inOneGo)
        elements.each(tag, rangeOfPrefix(lower), (key) => elements.drop(tag, copyOf(key)));
      else elements.dropRange({ tag, lower, upper }, this.pending);
    }
    elements.drop(GROUP, this.name);
  }

  private keyOf(rest: Uint8Array): Uint8Array {
    const key = new Uint8Array(4 + rest.length);
    writeU32(key, 0, this.number);
    key.set(rest, 4);
    return key;
  }

  private keyOfConsumer(name: Uint8Array, id: StreamId): Uint8Array {
    const key = new Uint8Array(8 + name.length + ID_BYTES);
    writeU32(key, 0, this.number);
    writeU32(key, 4, name.length);
    key.set(name, 8);
    key.set(id, 8 + name.length);
    return key;
  }
}

function rangeOfPrefix(prefix: Uint8Array): TagRange {
  const upper = keyPastPrefix(prefix);
  return upper === undefined ? { lower: prefix } : { lower: prefix, upper };
}

function recordOf({ seenMs, activeMs, pending }: Consumer): Uint8Array {
  const record = new Uint8Array(activeMs === seenMs ? ACTIVE_AT : CONSUMER_BYTES);
  writeStamp(record, 0, seenMs);
  writeStamp(record, 8, pending);
  if (activeMs !== seenMs) writeStamp(record, ACTIVE_AT, activeMs + 1);
  return record;
}

function decodeConsumer(name: Uint8Array, record: Uint8Array): Consumer {
  const seenMs = readStamp(record, 0);
  const activeMs = record.length < CONSUMER_BYTES ? seenMs : readStamp(record, ACTIVE_AT) - 1;
  return { name, seenMs, activeMs, pending: readStamp(record, 8) };
}

function encodePending(consumer: Uint8Array, deliveredMs: number, deliveries: number): Uint8Array {
  const record = new Uint8Array(PENDING_HEADER + consumer.length);
  writeStamp(record, 0, deliveredMs);
  writeStamp(record, 8, deliveries);
  record.set(consumer, PENDING_HEADER);
  return record;
}

function decodePending(record: Uint8Array): Pending {
  return {
    deliveredMs: readStamp(record, 0),
    deliveries: readStamp(record, 8),
    consumer: record.slice(PENDING_HEADER),
  };
}

/** How many entries were ever added up to this id, if that can be determined; calculated as in Redis. Throws `Miss`. */
export function entriesUpTo(
  stream: Pick<Stream, 'added' | 'length' | 'lastId' | 'maxDeletedId' | 'firstId'>,
  id: StreamId,
): number | undefined {
  const { added, length, lastId, maxDeletedId } = stream;
  if (added === 0) return 0;
  const toLast = compareBytes(id, lastId);
  if (length === 0 && toLast <= 0) return added;
  if (!isLeast(id) && compareBytes(id, maxDeletedId) < 0) return undefined;
  if (toLast === 0) return added;
  if (toLast > 0) return undefined;
  const first = stream.firstId();
  if (compareBytes(maxDeletedId, LEAST_ID) === 0 || compareBytes(maxDeletedId, first) < 0) {
    const toFirst = compareBytes(id, first);
    if (toFirst < 0) return added - length;
    if (toFirst === 0) return added - length + 1;
  }
  return undefined;
}

/** Whether XDEL may have deleted entries after `start`. Throws `Miss`. */
export function hasGaps(stream: Stream, start: StreamId): boolean {
  const { maxDeletedId } = stream;
  if (stream.length === 0 || compareBytes(maxDeletedId, LEAST_ID) === 0) return false;
  return compareBytes(start, maxDeletedId) <= 0;
}

/** Whether the id is below that of the stream's first entry, so that trimming may have deleted entries after it. Throws `Miss`. */
export function isBeforeFirst(stream: Stream, id: StreamId): boolean {
  const { start } = stream;
  if (compareBytes(id, start) < 0) return true;
  // Unless XDEL has deleted it, an entry at the start saves the walk.
  return stream.entry(start) === undefined && compareBytes(id, stream.firstId()) < 0;
}
