/** Byte strings: compare, copy, and the text conversions that Redis's protocol needs. */

/**
 * Read-only bytes that belong to the engine or a connection. Writing to them would change a stored value and its WAL,
 * or another command's arguments, so methods that modify them in place do not compile. Use `copyOf` to get a modifiable
 * copy. Functions that take a `Uint8Array` also accept them, and so must write only to arrays that they have created.
 */
export interface Bytes extends Uint8Array {
  readonly [index: number]: number;
  subarray(start?: number, end?: number): Bytes;
  copyWithin(this: never, target: number, start: number, end?: number): this;
  fill(this: never, value: number, start?: number, end?: number): this;
  reverse(this: never): this;
  set(this: never, source: ArrayLike<number>, offset?: number): void;
  sort(this: never, compare?: (a: number, b: number) => number): this;
}

export const EMPTY = new Uint8Array(0);

const encoder = new TextEncoder();

/** UTF-8 bytes of `text`. */
export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

/** `bytes` as UTF-8 text; invalid sequences become U+FFFD. */
export function textOf(bytes: Uint8Array): string {
  return bufferOf(bytes).toString('utf8');
}

/** Up to this length bytes are copied one by one, which is faster than creating a view. */
const SHORT = 64;

/** What `toString` and `write` call in the end, once they have made out the encoding: that takes as long again. */
export interface Latin1Buffer extends Buffer {
  latin1Slice(start: number, end: number): string;
  latin1Write(text: string, at: number, length: number): number;
}

const short = Buffer.allocUnsafeSlow(SHORT) as Latin1Buffer;

/** Up to this length V8 joins texts at once; a longer one would be a pair of texts, to be joined later. */
export const JOINED_TEXT = 12;

/** Text with one character per byte. */
export function latin1(bytes: Uint8Array, start = 0, end = bytes.length): string {
  const length = Math.min(end, bytes.length) - start;
  if (length <= JOINED_TEXT) return shortText(bytes, start, Math.max(length, 0));
  if (length <= SHORT) {
    for (let i = 0; i < length; i++) short[i] = bytes[start + i] as number;
    return short.latin1Slice(0, length);
  }
  // The method takes any typed array. Wrapping the array in a `Buffer` first would double the time.
  return short.latin1Slice.call(bytes, start, start + length);
}

const characters = String.fromCharCode;

/** Each call has a fixed number of arguments, which V8 turns into a few instructions: a fifth of the time of a `Buffer`. */
function shortText(b: Uint8Array, i: number, length: number): string {
  switch (length) {
    case 0:
      return '';
    case 1:
      return characters(b[i] as number);
    case 2:
      return characters(b[i] as number, b[i + 1] as number);
    case 3:
      return characters(b[i] as number, b[i + 1] as number, b[i + 2] as number);
    case 4:
      return characters(b[i] as number, b[i + 1] as number, b[i + 2] as number, b[i + 3] as number);
    default: {
      const five = characters(
        b[i] as number,
        b[i + 1] as number,
        b[i + 2] as number,
        b[i + 3] as number,
        b[i + 4] as number,
      );
      return length === 5 ? five : five + shortText(b, i + 5, length - 5);
    }
  }
}

function bufferOf(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Writes a text with one character per byte to target[at…], and returns where it ends. */
export function writeLatin1(target: Uint8Array, at: number, text: string): number {
  const { length } = text;
  if (length > SHORT) bufferOf(target).write(text, at, 'latin1');
  else for (let i = 0; i < length; i++) target[at + i] = text.charCodeAt(i);
  return at + length;
}

/** The bytes of a text with one character per byte. */
export function bytesOf(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  writeLatin1(bytes, 0, text);
  return bytes;
}

const POOL_BYTES = 16 * 1024;
let pool = new ArrayBuffer(POOL_BYTES);
let pooled = 0;

/**
 * Returns zeroed memory from a pool, for data that lives about as long as a request. An array with its own buffer takes
 * twenty times as long to create. No part is handed out twice, but keeping one part keeps its whole pool alive.
 */
export function pooledBytes(length: number): Uint8Array {
  if (length > POOL_BYTES / 4) return new Uint8Array(length);
  if (pooled + length > POOL_BYTES) {
    pool = new ArrayBuffer(POOL_BYTES);
    pooled = 0;
  }
  const start = pooled;
  pooled += length;
  return new Uint8Array(pool, start, length);
}

/** A copy of bytes[start, end) in `pooledBytes`. */
export function pooledCopy(bytes: Bytes, start = 0, end = bytes.length): Uint8Array {
  const copy = pooledBytes(end - start);
  copyInto(copy, 0, bytes, start, end);
  return copy;
}

/** A longer array is not remembered by a `Viewer` or a `Copier`, which would keep it from the garbage collector. More than a memtable of the usual size. */
const VIEWED_BYTES = 128 * 1024 * 1024;

/**
 * Makes views of an array that is mostly the one of the last call. `subarray` has to ask for the array's buffer and its constructor, and
 * takes more than twice as long.
 */
export class Viewer {
  private bytes: Bytes = EMPTY;
  private buffer: ArrayBufferLike = EMPTY.buffer;
  private offset = 0;

  /** bytes[start, end). Requires: that is within them. */
  view(bytes: Bytes, start: number, end: number): Bytes {
    if (bytes !== this.bytes) {
      if (bytes.length > VIEWED_BYTES) return bytes.subarray(start, end);
      this.bytes = bytes;
      this.buffer = bytes.buffer;
      this.offset = bytes.byteOffset;
    }
    return new Uint8Array(this.buffer, this.offset + start, end - start);
  }
}

/** Up to these lengths a loop copies faster than `set`; for a part of an array, which needs a view, it takes longer. */
const LOOPED_WHOLE = 12;
const LOOPED_PART = 48;

const copied = new Viewer();

/** Copies source[start, end) to target[at…], and returns where the copy ends. */
export function copyInto(target: Uint8Array, at: number, source: Bytes, start = 0, end = source.length): number {
  const length = end - start;
  const isWhole = length === source.length;
  if (length <= (isWhole ? LOOPED_WHOLE : LOOPED_PART)) {
    for (let i = 0; i < length; i++) target[at + i] = source[start + i] as number;
  } else if (isWhole) target.set(source, at);
  else target.set(copied.view(source, start, end), at);
  return at + length;
}

/** From this length on, a call of native code pays for itself. */
const NATIVE_COPY_BYTES = 512;
const buffers = Buffer.prototype as { fill(this: Uint8Array, source: Bytes, start: number, end: number): void };

/**
 * Like `copyInto`, where either array may be shared memory, as a memtable is. V8's `set` copies that byte by byte unless
 * both are aligned alike, whereas Node's `fill` calls memcpy. Requires: the ranges do not overlap.
 */
export function copyShared(target: Uint8Array, at: number, source: Bytes, start = 0, end = source.length): void {
  const length = end - start;
  if (length < NATIVE_COPY_BYTES) copyInto(target, at, source, start, end);
  else buffers.fill.call(target, length === source.length ? source : copied.view(source, start, end), at, at + length);
}

/** From this length on `set` copies faster than a loop over words. */
const WORDS_UP_TO = 256;

/**
 * Copies between two arrays that are mostly those of the last call, four bytes at a time: in a quarter of the time of a loop over
 * bytes, and without the view that `set` needs.
 */
export class Copier {
  private source: Bytes = EMPTY;
  private target: Uint8Array = EMPTY;
  private from: DataView = new DataView(EMPTY.buffer);
  private to: DataView = this.from;

  /** Like `copyInto`. Requires: the ranges do not overlap. */
  copy(target: Uint8Array, at: number, source: Bytes, start: number, end: number): number {
    const last = end - start - 8;
    if (last < 0 || last > WORDS_UP_TO || source.length > VIEWED_BYTES) return copyInto(target, at, source, start, end);
    if (source !== this.source) this.from = wordsOf((this.source = source));
    if (target !== this.target) this.to = wordsOf((this.target = target));
    const { from, to } = this;
    for (let i = 0; ; i += 8) {
      // The last eight bytes may be some of those before them again.
      const step = i < last ? i : last;
      to.setInt32(at + step, from.getInt32(start + step, true), true);
      to.setInt32(at + step + 4, from.getInt32(start + step + 4, true), true);
      if (step === last) return at + last + 8;
    }
  }
}

function wordsOf(bytes: Bytes): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** A copy that owns its memory. */
export function copyOf(bytes: Uint8Array): Uint8Array {
  const copy = new Uint8Array(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Compares as unsigned bytes, with a prefix before anything longer: negative, 0 or positive. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  return compareRanges(a, 0, a.length, b, 0, b.length);
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareRanges(a, 0, a.length, b, 0, b.length) === 0;
}

/** `compareBytes` of a[aStart, aEnd) and b[bStart, bEnd). */
export function compareRanges(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): number {
  const length = Math.min(aEnd - aStart, bEnd - bStart);
  for (let i = 0; i < length; i++) {
    const difference = (a[aStart + i] as number) - (b[bStart + i] as number);
    if (difference !== 0) return difference;
  }
  return aEnd - aStart - (bEnd - bStart);
}

export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  return joinBytes(parts);
}

/** Like `concatBytes`, for a list of any length. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const whole = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** The units for numbers of bytes. */
const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

/** `bytes` in readable form: `3.4 MiB`. */
export function bytesText(bytes: number): string {
  let value = bytes;
  let unit = 0;
  for (; value >= 1024 && unit < units.length - 1; unit++) value /= 1024;
  return `${unit === 0 ? value : value.toFixed(1)} ${units[unit]}`;
}
