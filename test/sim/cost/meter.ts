/** Counts what all simulated nodes of this process send to each other, and what they ask of their engines. */

import { FrameWriter, MESSAGE_HEADER_BYTES, priority } from '../../../src/cluster/frame.ts';
import { StoreCursor } from '../../../src/engine/cursor/cursor.ts';
import { Engine } from '../../../src/engine/engine.ts';
import { KEY_LENGTH_MASK, kind, KIND_SHIFT, RECORD_HEADER_BYTES, recordBytes } from '../../../src/engine/log/record.ts';
import { WriteBatch } from '../../../src/engine/log/write-batch.ts';
import { type Lookup, lookup } from '../../../src/engine/store.ts';
import { EXPIRY_PREFIX, headEnd, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { assert } from '../../../src/util/assert.ts';

const totals = {
  /** Heartbeats, gossip and other control messages are left out. */
  messages: 0,
  bytesSent: 0,
  /** Lookups and steps of cursors, whether they find a record or not. */
  recordsRead: 0,
  bytesRead: 0,
  /** New states of rows, which include locks, journals and transaction records, but not a node's own bookkeeping. */
  rowsWritten: 0,
  recordsWritten: 0,
  bytesWritten: 0,
};

export type Work = Readonly<typeof totals>;

export function workSoFar(): Work {
  return { ...totals };
}

export function workSince(before: Work): Work {
  return combine(workSoFar(), before, (now, then) => now - then);
}

let largestBatch = 0;

/** Returns the most records that one write has had since the last call. */
export function takeLargestBatch(): number {
  const records = largestBatch;
  largestBatch = 0;
  return records;
}

/** Applies a function to each pair of counts with the same name. */
export function combine<Name extends string>(
  a: Readonly<Record<Name, number>>,
  b: Readonly<Record<Name, number>>,
  of: (a: number, b: number) => number,
): Record<Name, number> {
  const result: Record<Name, number> = { ...a };
  for (const name in a) result[name] = of(a[name], b[name]);
  return result;
}

function noteRead(outcome: Lookup, bytes: number): Lookup {
  if (outcome !== lookup.MISS) totals.recordsRead++;
  if (outcome === lookup.FOUND) totals.bytesRead += bytes;
  return outcome;
}

function headsIn({ bytes, words, byteLength }: WriteBatch): number {
  let heads = 0;
  for (let at = 0; at < byteLength;) {
    const first = words[at >> 2] as number;
    const start = at + RECORD_HEADER_BYTES;
    const key = bytes.subarray(start, start + (first & KEY_LENGTH_MASK));
    if (first >>> KIND_SHIFT === kind.PUT && slotOfHead(key) < EXPIRY_PREFIX && headEnd(key) === key.length) heads++;
    at += recordBytes(key.length, words[(at >> 2) + 1] as number);
  }
  return heads;
}

const add = Reflect.get(FrameWriter.prototype, 'add');
FrameWriter.prototype.add = function (message, timeLeftMs) {
  if (message.priority !== priority.CONTROL) {
    totals.messages++;
    totals.bytesSent += MESSAGE_HEADER_BYTES + message.payload.length;
  }
  add.call(this, message, timeLeftMs);
};

const get = Reflect.get(Engine.prototype, 'get');
Engine.prototype.get = function (key, length, found, headerOnly) {
  return noteRead(get.call(this, key, length, found, headerOnly), found.end - found.start);
};

const getAt = Reflect.get(Engine.prototype, 'getAt');
Engine.prototype.getAt = function (snapshot, key, length, found, headerOnly) {
  return noteRead(getAt.call(this, snapshot, key, length, found, headerOnly), found.end - found.start);
};

const next = Reflect.get(StoreCursor.prototype, 'next');
StoreCursor.prototype.next = function () {
  return noteRead(next.call(this), this.valueLength);
};

const seek = Reflect.get(StoreCursor.prototype, 'seek');
StoreCursor.prototype.seek = function (key) {
  return noteRead(seek.call(this, key), this.valueLength);
};

const write = Reflect.get(Engine.prototype, 'write');
Engine.prototype.write = function (batch, frees) {
  assert(batch instanceof WriteBatch, 'the batch comes from the engine');
  totals.rowsWritten += headsIn(batch);
  totals.recordsWritten += batch.count;
  largestBatch = Math.max(largestBatch, batch.count);
  totals.bytesWritten += batch.byteLength;
  return write.call(this, batch, frees);
};
