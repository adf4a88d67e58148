/**
 * A stream as the elements of a row. Format 1:
 *
 * ```
 * tag ELEMENT   key: id (u64 BE ms, u64 BE sequence)     value: varint number of words, then each word:
 *                                                        varint length | bytes   (fields and values in turn)
 * other tags    groups, consumers and pending entries (stream-group.ts), idempotent producers (stream-producers.ts)
 * meta          last id 16 | greatest id that XDEL deleted 16 | u64 BE entries ever added | start 16 | u32 BE groups ever made
 * ```
 *
 * Varints are LEB128. `start` is not after the first entry's id, and no other entry is before it: walks begin there,
 * and so never meet the tombstones of trimming.
 *
 * Invariants: no entry's id is above the last id; new entries are.
 */

import { compareBytes, copyInto, copyOf, pooledBytes } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { varintBytes, writeVarint, varintAt, varintEnd } from '../../engine/varint.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { type Elements, ELEMENT, keyAfter } from '../../keyspace/cells/elements.ts';
import type { ElementSteps, TagRange } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { commandsOf, docsOf, typedRowAt } from '../collections/collection-row.ts';
import type { Run } from '../command.ts';
import { ID_BYTES, idAfter, idIn, LEAST_ID, type StreamId } from './stream-id.ts';
import { checkStored, CommandError, NO_SUCH_KEY } from '../errors.ts';

export const streamCommand = commandsOf('stream');
export const streamDoc = docsOf('stream');

const MAX_DELETED_AT = ID_BYTES;
const ADDED_AT = 2 * ID_BYTES;
const START_AT = ADDED_AT + 8;
const GROUPS_AT = START_AT + ID_BYTES;
const META_BYTES = GROUPS_AT + 4;

/**
 * More entries than this at the beginning are deleted as a range, which slows readers down until it is compacted
 * away.
 */
const DROPPED_ONE_BY_ONE = 500;

const NEW_META = new Uint8Array(META_BYTES);

export class Stream {
  readonly elements: Elements;
  /** Undefined until it is first needed. */
  private last: StreamId | undefined = undefined;

  constructor(elements: Elements) {
    this.elements = elements;
    checkStored(this.metaNow().length === META_BYTES, 'the metadata of a stream');
  }

  get lastId(): StreamId {
    return (this.last ??= idIn(this.metaNow(), 0));
  }

  get length(): number {
    return this.elements.count;
  }

  /** The highest id deleted by XDEL. */
  get maxDeletedId(): StreamId {
    return idIn(this.metaNow(), MAX_DELETED_AT);
  }

  /** Number of entries ever added. */
  get added(): number {
    return readStamp(this.metaNow(), ADDED_AT);
  }

  /** Where walks over all entries begin. */
  get start(): StreamId {
    return idIn(this.metaNow(), START_AT);
  }

  /** Sets the meta bytes to those of a new stream. */
  begin(): void {
    this.elements.meta = NEW_META;
  }

  /** Adds an entry. Requires: the id is above the last one. */
  append(id: StreamId, entry: Uint8Array): void {
    const wasEmpty = this.length === 0;
    this.elements.add(ELEMENT, id, entry);
    this.change((meta) => {
      meta.set(id, 0);
      writeStamp(meta, ADDED_AT, readStamp(meta, ADDED_AT) + 1);
      if (wasEmpty) meta.set(id, START_AT);
    });
    this.last = id;
  }

  /** An entry in its stored form, valid until the tick ends. Throws `Miss`. */
  entry(id: StreamId): Uint8Array | undefined {
    return this.elements.get(ELEMENT, id);
  }

  /** Deletes an entry for XDEL. Returns true if it existed. Throws `Miss`. */
  delete(id: StreamId): boolean {
    if (!this.remove(id)) return false;
    this.change((meta) => {
      if (compareBytes(id, this.maxDeletedId) > 0) meta.set(id, MAX_DELETED_AT);
    });
    return true;
  }

  /** Deletes an entry for trimming, which does not count as a deletion. Returns true if it existed. Throws `Miss`. */
  remove(id: StreamId): boolean {
    if (!this.elements.delete(ELEMENT, id)) return false;
    if (this.length === 0 || compareBytes(id, this.start) <= 0) this.startAfter(id);
    return true;
  }

  /** Deletes the first entries, which must exist, with no others between them. */
  dropFirst(ids: readonly StreamId[]): void {
    for (const id of ids) this.elements.drop(ELEMENT, id);
    if (ids.length > 0) this.startAfter(ids.at(-1) as StreamId);
  }

  /**
   * Deletes the first `count` entries if their ids are in memory, as they will be once a stream has been trimmed for a
   * while. Returns false if they are not.
   */
  dropQueued(count: number): boolean {
    const { elements, start } = this;
    const { base, staged, dropped } = elements;
    const past = idAfter(this.lastId);
    if (!(base instanceof CellElements) || dropped.length > 0 || past === undefined) return false;
    // Such an entry is still stored, and may be above the last id.
    if (staged.some(({ tag, key, value }) => tag === ELEMENT && value === undefined && compareBytes(key, start) >= 0)) {
      return false;
    }
    const ids = base.queue(this.length, past)?.first(count, start);
    if (ids === undefined) return false;
    elements.dropStored(ELEMENT, ids);
    this.startAfter(ids.at(-1) as StreamId);
    return true;
  }

  /** Whether it is better to delete this many entries as a range than one by one. */
  dropsAsRange(count: number): boolean {
    return count > DROPPED_ONE_BY_ONE && this.elements.base instanceof CellElements;
  }

  /** Deletes all entries before this one at a cost that does not grow with their number, which the caller must know. */
  dropBefore(id: StreamId, count: number): void {
    const lower = this.start;
    this.elements.dropRange({ tag: ELEMENT, lower, upper: id }, count);
    this.change((meta) => meta.set(this.length === 0 ? LEAST_ID : id, START_AT));
  }

  /** XSETID. */
  setId(id: StreamId, added: number | undefined, maxDeletedId: StreamId | undefined): void {
    this.change((meta) => {
      meta.set(id, 0);
      if (added !== undefined) writeStamp(meta, ADDED_AT, added);
      if (maxDeletedId !== undefined) meta.set(maxDeletedId, MAX_DELETED_AT);
    });
    this.last = id;
  }

  /** A number that no group of this stream has ever had. */
  newGroupNumber(): number {
    const number = readU32(this.metaNow(), GROUPS_AT) + 1;
    this.change((meta) => writeU32(meta, GROUPS_AT, number));
    return number;
  }

  /** The keys of the entries from `first` to `last`, both inclusive, as a range for a walk. */
  range(first: StreamId, last: StreamId, reverse = false): TagRange {
    const { start } = this;
    return { lower: compareBytes(first, start) < 0 ? start : first, upper: keyAfter(last), reverse };
  }

  /** Entries from `first` to `last`. Must be closed. */
  walk(first: StreamId, last: StreamId, reverse = false): ElementSteps {
    return this.elements.walk(ELEMENT, this.range(first, last, reverse));
  }

  /**
   * Calls `visit` with the entries from `first` to `last` until it returns false; bytes are valid during the call.
   * Throws `Miss`.
   */
  each(
    first: StreamId,
    last: StreamId,
    visit: (id: Uint8Array, entry: Uint8Array) => boolean | void,
    reverse = false,
  ): void {
    this.elements.each(ELEMENT, this.range(first, last, reverse), visit);
  }

  /** A copy of the first entry's id; of an empty stream the lowest id. Throws `Miss`. */
  firstId(): StreamId {
    return this.edge(false) ?? LEAST_ID;
  }

  /** A copy of the last entry's id. Returns undefined if the stream is empty. Throws `Miss`. */
  lastEntryId(): StreamId | undefined {
    if (this.length === 0) return undefined;
    if (this.entry(this.lastId) !== undefined) return this.lastId;
    return this.edge(true);
  }

  private edge(reverse: boolean): StreamId | undefined {
    if (this.length === 0) return undefined;
    let edge: StreamId | undefined;
    this.each(
      LEAST_ID,
      this.lastId,
      (id) => {
        edge = copyOf(id);
        return false;
      },
      reverse,
    );
    return edge;
  }

  private startAfter(id: StreamId): void {
    const start = this.length === 0 ? LEAST_ID : (idAfter(id) ?? LEAST_ID);
    this.change((meta) => meta.set(start, START_AT));
  }

  private metaNow(): Uint8Array {
    const { meta } = this.elements;
    return meta.length === 0 ? NEW_META : meta;
  }

  private change(edit: (meta: Uint8Array) => void): void {
    const meta = copyOf(this.metaNow());
    edit(meta);
    this.elements.meta = meta;
  }
}

/** The stream in the key of word i. Returns undefined if the key does not exist. Throws `Miss`, `CommandError`. */
export function streamAt(view: View, args: Args, i = 1): Stream | undefined {
  const row = typedRowAt(view, args, i, rowType.STREAM);
  return row.live ? new Stream(view.elements(row)) : undefined;
}

/** The stream in the key of word i, which must exist. Throws `Miss`, `CommandError`. */
export function existingStreamAt(view: View, args: Args, i = 1): Stream {
  const stream = streamAt(view, args, i);
  if (stream === undefined) throw new CommandError(NO_SUCH_KEY);
  return stream;
}

/** Like `streamAt`; a missing key becomes an empty stream. */
export function streamToFill(view: View, args: Args, i = 1): Stream {
  const row = typedRowAt(view, args, i, rowType.STREAM);
  if (row.live) return new Stream(view.elements(row));
  const stream = new Stream(view.create(row, rowType.STREAM));
  stream.begin();
  return stream;
}

/**
 * A handler whose changes WATCH and client-side caches do not see, as in Redis: those of consumer groups. A stream that
 * it has made is seen.
 */
export function unseen(handler: Run): { readonly run: Run; readonly isUnseen: true } {
  const run: Run = (view, args, context) => {
    const seen = new Set(view.rows.filter((row, i) => i < view.rowCount && row.isSeen));
    const reply = handler(view, args, context);
    for (let i = 0; i < view.rowCount; i++) {
      const row = view.rows[i] as Row;
      const { expiresAtMs } = row.before;
      const wasLive = row.counted && (expiresAtMs === 0 || expiresAtMs > view.expiryMs);
      if (row.isSeen && !seen.has(row)) row.isSeen = !wasLive;
    }
    return reply;
  };
  return { run, isUnseen: true };
}

/** Word i as quoted in Redis's errors: up to its first zero byte. */
export function quoted(args: Args, i: number): string {
  const text = args.text(i);
  const end = text.indexOf('\0');
  return end < 0 ? text : text.slice(0, end);
}

/** The stored form of words first … end - 1. */
export function entryOfWords(args: Args, first: number, end: number): Uint8Array {
  let length = varintBytes(end - first);
  for (let i = first; i < end; i++) length += varintBytes(args.length(i)) + args.length(i);
  const entry = pooledBytes(length);
  let at = writeVarint(entry, 0, end - first);
  for (let i = first; i < end; i++) {
    at = writeVarint(entry, at, args.length(i));
    at = copyInto(entry, at, args.bytes, args.starts[i], args.ends[i]);
  }
  return entry;
}

/** The stored form of these fields and values. */
export function entryOf(words: readonly Uint8Array[]): Uint8Array {
  let length = varintBytes(words.length);
  for (const word of words) length += varintBytes(word.length) + word.length;
  const entry = new Uint8Array(length);
  let at = writeVarint(entry, 0, words.length);
  for (const word of words) {
    at = writeVarint(entry, at, word.length);
    entry.set(word, at);
    at += word.length;
  }
  return entry;
}

/** Copies of the fields and values of an entry. */
export function wordsOfEntry(entry: Uint8Array): Uint8Array[] {
  const bytes = copyOf(entry);
  const { buffer } = bytes;
  const words: Uint8Array[] = [];
  const count = varintAt(bytes, 0);
  let at = varintEnd(bytes, 0);
  for (let i = 0; i < count; i++) {
    const length = varintAt(bytes, at);
    checkStored(length >= 0, 'the length of a field or value of a stream entry');
    at = varintEnd(bytes, at);
    words.push(new Uint8Array(buffer, at, length));
    at += length;
  }
  checkStored(count >= 0 && at === bytes.length, 'a stream entry that ends after its last field');
  return words;
}
