/**
 * The packed form: the elements of a collection in one byte string. It is used in the head of a small collection, and
 * for a collection of any size in the states that nodes exchange. Format 1:
 *
 * ```
 * varint  number of primary elements (tag ELEMENT)
 * varint  length of the meta bytes      meta bytes
 * each element, by tag and then by key:
 *   u8 tag | varint length of the key | key | varint length of the value | value
 * ```
 *
 * Varints are LEB128, at most 2^53. The head of a collection in cells (element-cells.ts) has only the first two lines.
 * The bytes are valid if and only if the elements strictly ascend and the last one ends at the end of the string.
 */

import { assert } from '../../util/assert.ts';
import { type Bytes, compareRanges, copyInto, copyOf, EMPTY, pooledBytes, Viewer } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { varintBytes, writeVarint, varintAt, varintEnd } from '../../engine/varint.ts';
import { readStamp } from '../rows/row-key.ts';
import type { ElementBase, ElementSteps, PackedElement, TagRange } from './element-steps.ts';

/** The first two lines: count and meta bytes. */
export interface CollectionHead {
  readonly count: number;
  readonly meta: Bytes;
  /** Where the elements begin. */
  readonly end: number;
}

/** Up to this size an element is found by a linear scan; beyond it by binary search, which needs an index. */
const LINEAR_BYTES = 1024;

const GROUP = 0x80;

const viewer = new Viewer();

/** Reads a varint at bytes[at…]; `readEnd` is then where it ends. Throws `DamagedError`. */
function readVarint(bytes: Uint8Array, at: number): number {
  const first = bytes[at] as number;
  if (first >= GROUP || at >= bytes.length) return readLongVarint(bytes, at);
  readEnd = at + 1;
  return first;
}

function readLongVarint(bytes: Uint8Array, at: number): number {
  const value = varintAt(bytes, at);
  if (value < 0) throw new DamagedError('a packed collection has an unterminated varint');
  readEnd = varintEnd(bytes, at);
  return value;
}

let readEnd = 0;

/** The part before the elements in value[at, limit). Throws `DamagedError`. */
export function readCollectionHead(value: Uint8Array, at = 0, limit = value.length): CollectionHead {
  const count = readVarint(value, at);
  const metaLength = readVarint(value, readEnd);
  const start = readEnd;
  if (start + metaLength > limit) throw new DamagedError('the metadata of a packed collection is truncated');
  const end = start + metaLength;
  return { count, meta: metaLength === 0 ? EMPTY : viewer.view(value, start, end), end };
}

/**
 * Returns the u64 at the start of the meta bytes of the collection at value[at], or 0 if they are shorter. Allocates
 * nothing.
 */
export function readMetaStamp(value: Bytes, at: number): number {
  readVarint(value, at);
  return readVarint(value, readEnd) < 8 ? 0 : readStamp(value, readEnd);
}

/** A change of one element. An undefined `value` is a deletion. */
export interface ElementChange {
  readonly tag: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** Packed size of an element in bytes. */
export function elementLength(key: Uint8Array, value: Uint8Array): number {
  return 1 + varintBytes(key.length) + key.length + varintBytes(value.length) + value.length;
}

/** Packed size of a collection with these parts. */
function packedLength(count: number, meta: Uint8Array, elements: readonly PackedElement[]): number {
  let length = collectionHeadLength(count, meta);
  for (const { key, value } of elements) length += elementLength(key, value);
  return length;
}

/** Packs a collection. The elements must ascend. Without elements, the result has only the count and meta bytes. */
export function packCollection(count: number, meta: Uint8Array, elements: readonly PackedElement[]): Uint8Array {
  const bytes = pooledBytes(packedLength(count, meta, elements));
  let at = writeCollectionHead(bytes, count, meta);
  for (const { tag, key, value } of elements) at = writeElement(bytes, at, tag, key, value);
  assert(at === bytes.length, 'a packed collection must have the computed length');
  return bytes;
}

/** Writes the part before the elements at target[0…]; returns its length. Requires: room for it. */
export function writeCollectionHead(target: Uint8Array, count: number, meta: Uint8Array): number {
  const at = writeVarint(target, writeVarint(target, 0, count), meta.length);
  copyInto(target, at, meta);
  return at + meta.length;
}

/** Length of the part before the elements. */
export function collectionHeadLength(count: number, meta: Uint8Array): number {
  return varintBytes(count) + varintBytes(meta.length) + meta.length;
}

function writeElement(target: Uint8Array, start: number, tag: number, key: Uint8Array, value: Uint8Array): number {
  target[start] = tag;
  let at = writeVarint(target, start + 1, key.length);
  copyInto(target, at, key);
  at = writeVarint(target, at + key.length, value.length);
  copyInto(target, at, value);
  return at + value.length;
}

/** The elements of a packed collection: bytes[start, limit). */
export class PackedElements implements ElementBase {
  static readonly NONE = new PackedElements(EMPTY, 0);
  private readonly bytes: Uint8Array;
  private readonly start: number;
  private readonly limit: number;
  private places: number[] | undefined = undefined;

  // The element that was read last.
  private tag = 0;
  private keyStart = 0;
  private keyEnd = 0;
  private valueStart = 0;
  private valueEnd = 0;

  constructor(bytes: Uint8Array, start: number, limit = bytes.length) {
    this.bytes = bytes;
    this.start = start;
    this.limit = limit;
  }

  /**
   * Packs the collection after one change, with this count and meta. That is cheaper than packing all elements again.
   * The result is written to `into` if it fits. Returns its length in either case.
   */
  writeChanged(count: number, meta: Uint8Array, { tag, key, value }: ElementChange, into: Uint8Array): number {
    const { bytes, start, limit } = this;
    const at = this.offsetFrom(tag, key);
    const isThere = at < limit && this.compareAt(at, tag, key) === 0;
    const after = isThere ? this.valueEnd : at;
    const length = value === undefined ? 0 : elementLength(key, value);
    const whole = collectionHeadLength(count, meta) + (at - start) + length + (limit - after);
    if (whole > into.length) return whole;
    let end = writeCollectionHead(into, count, meta);
    end = copyInto(into, end, bytes, start, at);
    if (value !== undefined) end = writeElement(into, end, tag, key, value);
    copyInto(into, end, bytes, after, limit);
    return whole;
  }

  /**
   * Like `writeChanged`, but applies several changes, sorted by tag and key, in one pass. Returns undefined, and writes
   * nothing, if `into` might be too short.
   */
  writeMerged(
    count: number,
    meta: Uint8Array,
    changes: readonly ElementChange[],
    into: Uint8Array,
  ): number | undefined {
    const { bytes, start, limit } = this;
    let most = collectionHeadLength(count, meta) + limit - start;
    for (const { key, value } of changes) if (value !== undefined) most += elementLength(key, value);
    if (most > into.length) return undefined;
    let end = writeCollectionHead(into, count, meta);
    let at = start;
    for (const { tag, key, value } of changes) {
      const from = at;
      at = this.offsetFrom(tag, key, from);
      end = copyInto(into, end, bytes, from, at);
      if (at < limit && this.compareAt(at, tag, key) === 0) at = this.valueEnd;
      if (value !== undefined) end = writeElement(into, end, tag, key, value);
    }
    return copyInto(into, end, bytes, at, limit);
  }

  /** Like `writeChanged`, but returns a new array. */
  changed(count: number, meta: Uint8Array, change: ElementChange): Uint8Array {
    const changed = pooledBytes(this.writeChanged(count, meta, change, EMPTY));
    this.writeChanged(count, meta, change, changed);
    return changed;
  }

  /** Returns a copy, for a scan that takes more than one tick. */
  copy(): PackedElements {
    return new PackedElements(copyOf(this.bytes.subarray(this.start, this.limit)), 0);
  }

  find(tag: number, key: Uint8Array): Uint8Array | undefined {
    const { start, limit } = this;
    if (this.isIndexed) {
      const at = this.placeFrom(tag, key);
      const place = this.index()[at];
      if (place === undefined) return undefined;
      this.read(place);
      return this.compare(tag, key) === 0 ? this.value() : undefined;
    }
    for (let at = start; at < limit; at = this.valueEnd) {
      this.read(at);
      if (this.tag === tag && this.keyEnd - this.keyStart === key.length && this.compare(tag, key) === 0) {
        return this.value();
      }
    }
    return undefined;
  }

  steps(tag: number, range: TagRange): ElementSteps {
    const places = this.index();
    const first = this.placeFrom(tag, range.lower ?? EMPTY);
    const end = range.upper === undefined ? this.placeFrom(tag + 1, EMPTY) : this.placeFrom(tag, range.upper);
    return new PackedSteps(this, places, first, end, range.reverse === true);
  }

  /** All elements, in order; views of the bytes. */
  *all(): Generator<PackedElement, void> {
    for (const place of this.index()) {
      this.read(place);
      yield { tag: this.tag, key: this.key(), value: this.value() };
    }
  }

  /** Reads the element at bytes[at…]. Throws `DamagedError`. */
  read(at: number): void {
    const { bytes, limit } = this;
    this.tag = bytes[at] as number;
    const keyLength = bytes[at + 1] as number;
    const keyEnd = at + 2 + keyLength;
    const valueLength = keyLength < GROUP && keyEnd < limit ? (bytes[keyEnd] as number) : GROUP;
    if (valueLength < GROUP) {
      this.keyStart = at + 2;
      this.keyEnd = keyEnd;
      this.valueStart = keyEnd + 1;
      this.valueEnd = keyEnd + 1 + valueLength;
    } else this.readLong(at);
    if (this.valueEnd > limit) throw new DamagedError('a packed collection is truncated');
  }

  /** For lengths of more than one byte. */
  private readLong(at: number): void {
    const keyLength = readVarint(this.bytes, at + 1);
    this.keyStart = readEnd;
    this.keyEnd = readEnd + keyLength;
    const valueLength = readVarint(this.bytes, this.keyEnd);
    this.valueStart = readEnd;
    this.valueEnd = readEnd + valueLength;
  }

  key(): Uint8Array {
    return viewer.view(this.bytes, this.keyStart, this.keyEnd);
  }

  value(): Uint8Array {
    return viewer.view(this.bytes, this.valueStart, this.valueEnd);
  }

  /** Whether elements are found by binary search, because there are many or a scan has built the index anyway. */
  private get isIndexed(): boolean {
    return this.places !== undefined || this.limit - this.start > LINEAR_BYTES;
  }

  private index(): number[] {
    let { places } = this;
    if (places === undefined) {
      places = [];
      for (let at = this.start; at < this.limit; at = this.valueEnd) {
        this.read(at);
        places.push(at);
      }
      this.places = places;
    }
    return places;
  }

  /** Returns the offset of the first element at or after (tag, key). Requires: that element is not before `from`. */
  private offsetFrom(tag: number, key: Uint8Array, from = this.start): number {
    const { limit } = this;
    if (this.isIndexed) return this.index()[this.placeFrom(tag, key)] ?? limit;
    let at = from;
    while (at < limit && this.compareAt(at, tag, key) < 0) at = this.valueEnd;
    return at;
  }

  /** Reads the element at bytes[at…] and compares it with (tag, key). */
  private compareAt(at: number, tag: number, key: Uint8Array): number {
    this.read(at);
    return this.compare(tag, key);
  }

  /** Index of the first element at or after (tag, key). */
  private placeFrom(tag: number, key: Uint8Array): number {
    const places = this.index();
    let low = 0;
    let high = places.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      this.read(places[middle] as number);
      if (this.compare(tag, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Compares the element that was read last with (tag, key). */
  private compare(tag: number, key: Uint8Array): number {
    if (this.tag !== tag) return this.tag - tag;
    return compareRanges(this.bytes, this.keyStart, this.keyEnd, key, 0, key.length);
  }
}

class PackedSteps implements ElementSteps {
  private readonly elements: PackedElements;
  private readonly places: readonly number[];
  private at: number;
  private readonly end: number;
  private readonly step: 1 | -1;
  key: Uint8Array = EMPTY;
  value: Uint8Array = EMPTY;

  constructor(elements: PackedElements, places: readonly number[], first: number, end: number, reverse: boolean) {
    this.elements = elements;
    this.places = places;
    this.at = reverse ? end - 1 : first;
    this.end = reverse ? Math.min(first, end) - 1 : Math.max(first, end);
    this.step = reverse ? -1 : 1;
  }

  next(): boolean {
    if (this.at === this.end) return false;
    const { elements } = this;
    elements.read(this.places[this.at] as number);
    this.key = elements.key();
    this.value = elements.value();
    this.at += this.step;
    return true;
  }

  close(): void {}
}
