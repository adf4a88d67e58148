/** Converts a stream to its RDB value and back, and KV.XRESTORE, which completes a stream that arrives in parts. */

import { copyOf } from '../../util/bytes.ts';
import { isIntact, restoreValue } from '../../rdb/payload.ts';
import type { GroupImage, IdempotencyImage, PendingImage, StreamImage } from '../../rdb/stream.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { noEvents } from '../events.ts';
import { OK, type Reply } from '../reply.ts';
import { shownDeliveries, storedDeliveries } from './stream-deliveries.ts';
import { type Consumer, entriesUpTo, Group, NACKED } from './stream-group.ts';
import { GREATEST_ID, LEAST_ID, type StreamId } from './stream-id.ts';
import { Producers } from './stream-producers.ts';
import { entryOf, existingStreamAt, type Stream, streamCommand, streamDoc, wordsOfEntry } from './stream-row.ts';

export const imageStreamCommands: readonly Command[] = [
  streamCommand({
    name: 'kv.xrestore',
    syntax: 'key serialized-value',
    keyFlags: 'RW update',
    events: noEvents,
    arity: 3,
    flags: ['write', 'denyoom'],
    access: 'update',
    categories: ['stream', 'dangerous'],
    doc: streamDoc(
      'Adds the groups, pending entries and producers of a DUMP payload to a stream. Used by imports.',
      '0.1.0',
      'O(N) for a payload of N bytes',
    ),
    run: restoreState,
  }),
];

/** Throws `Miss`. */
export function imageOfStream(stream: Stream, nowMs: number): StreamImage {
  const entries: { id: Uint8Array; words: Uint8Array[] }[] = [];
  stream.each(LEAST_ID, GREATEST_ID, (id, entry) => {
    entries.push({ id: copyOf(id), words: wordsOfEntry(entry) });
  });
  return { ...imageWithoutEntries(stream, nowMs), entries };
}

/** Throws `Miss`. */
export function imageWithoutEntries(stream: Stream, nowMs: number): StreamImage {
  const { lastId, maxDeletedId, added } = stream;
  const producers = Producers.find(stream, nowMs);
  const idempotency = producers === undefined ? undefined : imageOfProducers(producers);
  return { entries: [], lastId, maxDeletedId, added, groups: Group.all(stream).map(imageOfGroup), idempotency };
}

function imageOfProducers(producers: Producers): IdempotencyImage {
  const { limits, added, duplicates } = producers;
  return { ...limits, added, duplicates, producers: producers.images() };
}

function imageOfGroup(group: Group): GroupImage {
  const { name, lastId, entriesRead } = group;
  const imageOf = (id: StreamId): PendingImage => {
    const known = group.pendingAt(id);
    return { id, deliveredMs: known?.deliveredMs ?? 0, deliveries: shownDeliveries(known?.deliveries ?? 1) };
  };
  const consumers = group.allConsumers().map((consumer) => ({
    name: consumer.name,
    seenMs: consumer.seenMs,
    activeMs: consumer.activeMs,
    pending: group.pendingIdsOf(consumer.name, LEAST_ID).map(imageOf),
  }));
  return { name, lastId, entriesRead, consumers, nacked: group.nackedIds().map(imageOf) };
}

/** Fills a new stream. Returns false if the image names a group, consumer or pending entry twice. Throws `Miss`. */
export function fillStream(stream: Stream, image: StreamImage, nowMs: number): boolean {
  stream.begin();
  for (const { id, words } of image.entries) stream.append(id, entryOf(words));
  stream.setId(image.lastId, image.added, image.maxDeletedId);
  return addState(stream, image, nowMs, true);
}

/** `mustBeNew`: returns false if the stream already has a group, consumer or pending entry of the image. */
function addState(stream: Stream, image: StreamImage, nowMs: number, mustBeNew: boolean): boolean {
  if (image.idempotency !== undefined) addProducers(stream, image.idempotency, nowMs);
  return image.groups.every((group) => {
    const entriesRead = image.isUncounted === true ? entriesUpTo(stream, group.lastId) : group.entriesRead;
    return addGroup(stream, { ...group, entriesRead }, mustBeNew);
  });
}

function addGroup(stream: Stream, image: GroupImage, mustBeNew: boolean): boolean {
  const found = Group.find(stream, image.name);
  if (found !== undefined && mustBeNew) return false;
  const group = found ?? Group.create(stream, image.name, image.lastId, image.entriesRead);
  const nacked = image.nacked.length === 0 ? [] : [{ name: NACKED, seenMs: 0, activeMs: 0, pending: image.nacked }];
  for (const { name, seenMs, activeMs, pending } of [...image.consumers, ...nacked]) {
    const known = group.consumer(name);
    if (known !== undefined && mustBeNew) return false;
    const consumer: Consumer = known ?? group.createConsumer(name, seenMs);
    consumer.activeMs = activeMs;
    for (const { id, deliveredMs, deliveries } of pending) {
      const before = group.pendingAt(id);
      if (before !== undefined && mustBeNew) return false;
      group.assign(id, consumer, deliveredMs, storedDeliveries(deliveries), before);
    }
  }
  group.save();
  return true;
}

function addProducers(stream: Stream, image: IdempotencyImage, nowMs: number): void {
  const { durationS, maxSize } = image;
  const producers = new Producers(stream, nowMs, { durationS, maxSize });
  for (const { name, messages } of image.producers) {
    for (const { iid, id } of messages) {
      if (!producers.hasExpired(id) && producers.entryOf(name, iid) === undefined) producers.record(name, iid, id);
    }
  }
  producers.added = image.added;
  producers.duplicates = image.duplicates;
  producers.save();
}

/** Unlike XCLAIM, XNACK and XIDMPRECORD, it also restores state that refers to deleted entries. It may be repeated. */
function restoreState(view: View, args: Args): Reply {
  const stream = existingStreamAt(view, args);
  const value = isIntact(args.at(2)) ? restoreValue(args.at(2)) : undefined;
  if (value?.kind !== 'stream' || value.stream.entries.length > 0) {
    throw new CommandError('ERR the payload must be a stream without entries');
  }
  addState(stream, value.stream, view.nowMs, false);
  return OK;
}
