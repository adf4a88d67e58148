/**
 * The parts of one index, and the log from which a restart restores its tails and its latest deletions.
 *
 * ```
 * change        varint serial of the document that it deletes, or 0 | [varint timestamp | text key | analysis.ts]
 * key's record  search/index/record-header.ts | varint serial of its document
 * ```
 *
 * Invariants:
 * - The live documents are exactly those that the records of the keys name.
 * - The parts are in the order of their serials, and the segments come first.
 * - A change leaves the log only when its document is in a segment, and its deletion in a stored summary.
 * - Memory changes in the tick of the write, so the parts of any moment fit the engine's snapshot of that moment.
 */

import { type Batch, lookup, type Store } from '../../../engine/store.ts';
import { varintAt } from '../../../engine/varint.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import type { IndexDefinition } from '../../query/definition.ts';
import { assert } from '../../../util/assert.ts';
import { EMPTY, pooledCopy } from '../../../util/bytes.ts';
import { Reading, type Sliced } from '../../../keyspace/rows/reading.ts';
import { HEADER_BYTES } from '../record-header.ts';
import type { BlobCache } from './blob-cache.ts';
import { Decoder, Encoder } from './coding.ts';
import { chooseMerge, type SegmentLimits } from './merge-policy.ts';
import { PartView } from './part-view.ts';
import { deletionsOf, type Part } from './part.ts';
import { type Area, area, areaKey, parseKey } from './segment-keys.ts';
import { sizeOf, writeSegment } from './segment-merge.ts';
import { type MergeInput, SegmentWriter } from './segment-writer.ts';
import { Segment, type SegmentOwner, type Summary } from './segment.ts';
import { Tail } from './tail.ts';

/** What the indexes of a node share. */
export interface SegmentHost {
  readonly store: Store;
  readonly cache: BlobCache;
  readonly limits: SegmentLimits;
  /** Called after each change, with the memory that it has added to a tail. */
  noteChange(set: SegmentSet, bytes: number): void;
}

export interface KeyChange {
  readonly key: ByteText;
  /** The key's record. */
  readonly before: Uint8Array | undefined;
  /** Its new analysis. */
  readonly after: Uint8Array | undefined;
  readonly stamp: number;
}

export interface LoggedChange {
  readonly serial: number;
  readonly bytes: Uint8Array;
}

/** With this many full tails, the index takes no further documents. Their keys become pending instead. */
const MAX_FULL_TAILS = 6;

/** A segment with more deletions that are known only by their serials gets a new bitset, even if nobody searches it. */
const MAX_UNRESOLVED = 4096;

const output = new Encoder();

export function serialOf(record: Uint8Array): number {
  return varintAt(record, HEADER_BYTES);
}

export function keyRecordOf(analysis: Uint8Array, serial: number): Uint8Array {
  const { bytes, length } = output.clear().raw(analysis, 0, HEADER_BYTES).varint(serial);
  return pooledCopy(bytes, 0, length);
}

export class SegmentSet implements SegmentOwner {
  readonly number: number;
  readonly definition: IndexDefinition;
  readonly cache: BlobCache;
  readonly parts: Part[] = [];
  /** The last part, unless that is full. */
  tail: Tail | undefined = undefined;
  /** The tails that wait for their flush. */
  readonly fullTails: Tail[] = [];
  private readonly host: SegmentHost;
  private nextSerial = 1;
  private nextId = 0;
  /** The segments with deletions that only the log has. */
  private readonly unsaved = new Set<Segment>();
  /** The segments that were begun and never finished. */
  private abandoned: number[] = [];
  /** For each input of a running merge, the serials that were deleted since the merge began. */
  private readonly merging = new Map<Part, number[]>();

  constructor(host: SegmentHost, number: number, definition: IndexDefinition) {
    this.host = host;
    this.number = number;
    this.definition = definition;
    this.cache = host.cache;
  }

  get segments(): Segment[] {
    return this.parts.filter((part) => part instanceof Segment);
  }

  get isBehind(): boolean {
    return this.fullTails.length >= MAX_FULL_TAILS;
  }

  get tailChanges(): number {
    return this.tail === undefined ? 0 : this.tail.endSerial - this.tail.firstSerial;
  }

  /** Requires: it is called in the tick of the snapshot. */
  views(reading: Reading): PartView[] {
    return this.parts.filter(({ size }) => size > 0).map((part) => new PartView(part, reading));
  }

  /** Adds a change to the batch. Once that is written, the caller passes the result to `apply`. */
  log(batch: Batch, { key, before, after, stamp }: KeyChange): LoggedChange {
    output.clear().varint(before === undefined ? 0 : serialOf(before));
    if (after !== undefined) output.varint(stamp).text(key).raw(after);
    const change = { serial: this.nextSerial++, bytes: pooledCopy(output.bytes, 0, output.length) };
    batch.put(areaKey(this.number, area.LOG, change.serial), change.bytes);
    return change;
  }

  apply({ serial, bytes }: LoggedChange): void {
    const { parts, host } = this;
    assert(serial >= (parts.at(-1)?.endSerial ?? 0), 'changes must be written in the order of their serials');
    if (this.tail === undefined) parts.push((this.tail = new Tail(this.definition, serial, host.store.lastSequence)));
    const { tail } = this;
    const { heldBytes } = tail;
    const input = new Decoder(bytes);
    const deleted = input.varint();
    if (deleted !== 0) this.delete(deleted);
    if (!input.isAtEnd) tail.add(serial, input.varint(), input.text(), bytes.subarray(input.at));
    tail.endSerial = serial + 1;
    if (this.tailChanges >= host.limits.tailChanges || tail.heldBytes >= host.limits.tailBytes) this.closeTail();
    host.noteChange(this, tail.heldBytes - heldBytes);
  }

  closeTail(): void {
    if (this.tail !== undefined) this.fullTails.push(this.tail);
    this.tail = undefined;
  }

  /** Reads the summaries and replays the log. Rejects with an `EngineError`. */
  async load(): Promise<void> {
    await this.eachRecord(area.SUMMARY, area.LOG, (id, record) => {
      this.nextId = id + 1;
      if (record.length === 0) this.abandoned.push(id);
      else this.parts.push(Segment.decode(this, record));
    });
    this.parts.sort((a, b) => a.firstSerial - b.firstSerial);
    await this.eachRecord(area.LOG, area.BLOB, (serial, bytes) => this.apply({ serial, bytes }));
    this.nextSerial = this.parts.at(-1)?.endSerial ?? 1;
  }

  /** Returns the work that turns the oldest full tail into a segment, if there is one. One may run at a time. */
  nextFlush(): Sliced<void> | undefined {
    const [tail] = this.fullTails;
    return tail && this.rewrite([tail]);
  }

  /** Returns the next work on the segments, if there is any. One may run at a time, beside a flush. */
  nextMerge(): Sliced<void> | undefined {
    const { segments } = this;
    const sizes = segments.map(({ size, deletions, summary }) => ({
      size,
      deleted: deletions.count + deletions.serials.length,
      termBytes: summary.termBytes,
    }));
    const chosen = chooseMerge(sizes, this.host.limits);
    if (chosen !== undefined) return this.rewrite(segments.slice(chosen.from, chosen.to));
    const unresolved = segments.find(({ deletions }) => deletions.serials.length > MAX_UNRESOLVED);
    return unresolved && this.resolve(unresolved);
  }

  private delete(serial: number): void {
    const part = this.parts.findLast(({ firstSerial }) => firstSerial <= serial);
    // The log may repeat a deletion that a merge has carried out.
    if (part === undefined || serial >= part.endSerial) return;
    part.deletions.serials.push(serial);
    this.merging.get(part)?.push(serial);
    if (part instanceof Segment) this.unsaved.add(part);
  }

  private *resolve(segment: Segment): Sliced<void> {
    const reading = new Reading(this.host.store);
    try {
      yield* new PartView(segment, reading).deleted();
    } finally {
      reading.close();
    }
  }

  /** Replaces consecutive parts by one segment. Throws `EngineError`, and then leaves them as they are. */
  private *rewrite(parts: readonly Part[]): Sliced<void> {
    const id = this.beginSegment();
    const reading = new Reading(this.host.store, { isBulk: true });
    const deletedSince: number[] = [];
    for (const part of parts) this.merging.set(part, deletedSince);
    let isCommitted = false;
    try {
      const summary = yield* this.writeBlobs(reading, id, parts);
      // The blobs have used up this slice, and the summaries may be large too.
      yield undefined;
      if (parts[0] instanceof Tail) yield* this.saveDeletions(reading);
      this.commit(parts, id, summary && new Segment(this, summary, deletionsOf(deletedSince)));
      isCommitted = true;
    } finally {
      if (!isCommitted) this.abandoned.push(id);
      for (const part of parts) this.merging.delete(part);
      reading.close();
    }
  }

  /** Marks a new segment as unfinished, and removes those that a crash or a failure has left. */
  private beginSegment(): number {
    const { store } = this.host;
    const batch = store.newBatch();
    for (const id of this.abandoned) this.putRemoval(batch, id);
    if (batch.count > 0) store.write(batch, true);
    this.abandoned = [];
    batch.clear();
    batch.put(areaKey(this.number, area.SUMMARY, this.nextId), EMPTY);
    store.write(batch);
    return this.nextId++;
  }

  /** Returns undefined if all documents are deleted. */
  private *writeBlobs(reading: Reading, id: number, parts: readonly Part[]): Sliced<Summary | undefined> {
    const inputs: MergeInput[] = [];
    for (const view of parts.map((part) => new PartView(part, reading)))
      inputs.push({ view, docs: yield* view.live(view.all) });
    const size = sizeOf(inputs);
    if (size === 0) return undefined;
    const writer = new SegmentWriter(this.host.store, reading, this, id, this.host.limits.tailBytes);
    const written = yield* writeSegment(writer, inputs);
    const [{ firstSerial }, { endSerial }] = [parts[0] as Part, parts.at(-1) as Part];
    return { id, size, firstSerial, endSerial, traits: [...writer.traits], ...written };
  }

  /** Stores the deletions that have been made so far. */
  private *saveDeletions(reading: Reading): Sliced<void> {
    const { store } = this.host;
    for (const segment of this.segments) {
      if (!this.unsaved.has(segment)) continue;
      const batch = store.newBatch();
      batch.put(areaKey(this.number, area.SUMMARY, segment.summary.id), segment.encode());
      reading.spendItems(batch.byteLength);
      store.write(batch);
      this.unsaved.delete(segment);
      if (reading.isDue) yield* reading.rest();
    }
  }

  private commit(replaced: readonly Part[], id: number, segment: Segment | undefined): void {
    const { number, parts } = this;
    const { store } = this.host;
    const batch = store.newBatch();
    if (segment === undefined) batch.delete(areaKey(number, area.SUMMARY, id));
    else batch.put(areaKey(number, area.SUMMARY, id), segment.encode());
    for (const part of replaced) {
      if (part instanceof Segment) this.putRemoval(batch, part.summary.id);
      else batch.deleteRange(areaKey(number, area.LOG, part.firstSerial), areaKey(number, area.LOG, part.endSerial));
    }
    store.write(batch, true);
    parts.splice(parts.indexOf(replaced[0] as Part), replaced.length, ...(segment === undefined ? [] : [segment]));
    for (const part of replaced) {
      if (part instanceof Segment) {
        this.unsaved.delete(part);
        part.release();
      } else this.fullTails.shift();
    }
  }

  private putRemoval(batch: Batch, id: number): void {
    batch.delete(areaKey(this.number, area.SUMMARY, id));
    batch.deleteRange(areaKey(this.number, area.BLOB, id), areaKey(this.number, area.BLOB, id + 1));
  }

  private async eachRecord(from: Area, to: Area, visit: (number: number, value: Uint8Array) => void): Promise<void> {
    const cursor = this.host.store.cursor({ lower: areaKey(this.number, from, 0), upper: areaKey(this.number, to, 0) });
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) await cursor.load();
        else visit(parseKey(cursor.key).number, cursor.value);
      }
    } finally {
      cursor.close();
    }
  }
}
