/**
 * LZF, the compression of strings in RDB (Marc Lehmann's LibLZF; written from the description of the format):
 *
 * ```
 * 000LLLLL                      L + 1 literal bytes follow
 * LLLooooo oooooooo             copy L + 2 bytes (L from 1 to 6) from o + 1 bytes back
 * 111ooooo LLLLLLLL oooooooo    copy L + 9 bytes from o + 1 bytes back
 * ```
 *
 * A copy may overlap its destination. The stream is valid if it fills the announced length exactly and no copy
 * reaches before the start.
 */

const MAX_LITERALS = 32;
const MAX_OFFSET = 8192;
const MIN_MATCH = 3;
const MAX_MATCH = 264;
const HASH_BITS = 14;

/** Highest compression ratio: 3 bytes stand for 264. */
const MAX_RATIO = 88;

/**
 * Position at which a sequence of three bytes was last seen, by its hash, plus `base`. Entries below `base` are from
 * earlier strings, so that the table need not be cleared for each string.
 */
const seen = new Int32Array(1 << HASH_BITS);
let base = 1;

/** `base` starts over before positions overflow the table's integers. */
const MAX_BASE = 2 ** 30;

/** The compressed form of `bytes`. Returns undefined if it would exceed `limit` bytes. */
export function compressLzf(bytes: Uint8Array, limit: number): Uint8Array | undefined {
  if (base > MAX_BASE) {
    seen.fill(0);
    base = 1;
  }
  const found = compress(bytes, limit);
  base += bytes.length;
  return found;
}

/**
 * Compresses a part of a long string, even if that makes it longer. The streams of consecutive parts together are a
 * valid stream of the whole.
 */
export function compressLzfPart(bytes: Uint8Array): Uint8Array {
  return compressLzf(bytes, 2 * bytes.length) as Uint8Array;
}

function compress(bytes: Uint8Array, limit: number): Uint8Array | undefined {
  const out = new Uint8Array(limit + MAX_LITERALS + 4);
  let end = 0;
  let literals = 0;
  for (let at = 0; at < bytes.length;) {
    const match = findMatch(bytes, at);
    if (match === undefined) {
      at++;
      literals++;
      if (literals === MAX_LITERALS || at === bytes.length) {
        end = writeLiterals(out, end, bytes, at - literals, literals);
        literals = 0;
      }
    } else {
      if (literals > 0) end = writeLiterals(out, end, bytes, at - literals, literals);
      literals = 0;
      end = writeCopy(out, end, match.offset, match.length);
      const next = at + match.length;
      // Sequences inside the copy can be matched too; adding the first few is enough.
      for (let i = at + 1; i < Math.min(at + 4, next, bytes.length - 2); i++) remember(bytes, i);
      at = next;
    }
    if (end > limit) return undefined;
  }
  return out.slice(0, end);
}

/** Decompresses a stream into `length` bytes. Returns undefined if it is invalid. */
export function decompressLzf(stream: Uint8Array, length: number): Uint8Array | undefined {
  // No memory is allocated for a length that the stream cannot have.
  if (length > stream.length * MAX_RATIO) return undefined;
  // Filled wholly, or thrown away.
  const out = Buffer.allocUnsafe(length);
  const places = { at: 0, end: 0 };
  return expand(stream, out, places, Infinity) && places.end === length ? out : undefined;
}

/**
 * Like `decompressLzf`, but yields the result in parts of about `partBytes`, each valid until the next. Returns false
 * if the stream is invalid.
 */
export function* decompressLzfInParts(
  stream: Uint8Array,
  length: number,
  partBytes: number,
): Generator<Uint8Array, boolean> {
  const out = new Uint8Array(MAX_OFFSET + partBytes + MAX_MATCH);
  const places = { at: 0, end: 0 };
  let left = length;
  while (places.at < stream.length) {
    const start = places.end;
    if (!expand(stream, out, places, start + partBytes)) return false;
    const { end } = places;
    left -= end - start;
    if (left < 0) return false;
    yield out.subarray(start, end);
    // Later copies may reach back into this part.
    places.end = Math.min(end, MAX_OFFSET);
    out.copyWithin(0, end - places.end, end);
  }
  return left === 0;
}

/**
 * Decodes from stream[places.at] to out[places.end] and advances both, until the stream ends or the output reaches
 * `enough`. Returns false if the stream is invalid or `out` is too short.
 */
function expand(stream: Uint8Array, out: Uint8Array, places: { at: number; end: number }, enough: number): boolean {
  const { length } = out;
  let { at, end } = places;
  while (at < stream.length && end < enough) {
    const control = stream[at++] as number;
    if (control < MAX_LITERALS) {
      const count = control + 1;
      if (at + count > stream.length || end + count > length) return false;
      for (const to = end + count; end < to;) out[end++] = stream[at++] as number;
      continue;
    }
    let count = (control >> 5) + 2;
    if (count === 9) count += stream[at++] ?? length;
    const low = stream[at++];
    if (low === undefined) return false;
    const from = end - (((control & 0x1f) << 8) | low) - 1;
    if (from < 0 || end + count > length) return false;
    // A byte that repeats is the most frequent copy.
    if (from === end - 1) out.fill(out[from] as number, end, end + count);
    else for (let i = 0; i < count; i++) out[end + i] = out[from + i] as number;
    end += count;
  }
  places.at = at;
  places.end = end;
  return true;
}

function findMatch(bytes: Uint8Array, at: number): { offset: number; length: number } | undefined {
  if (at + MIN_MATCH > bytes.length) return undefined;
  const from = remember(bytes, at);
  if (from < 0 || at - from > MAX_OFFSET) return undefined;
  const longest = Math.min(bytes.length - at, MAX_MATCH);
  let length = 0;
  while (length < longest && bytes[from + length] === bytes[at + length]) length++;
  return length < MIN_MATCH ? undefined : { offset: at - from, length };
}

/** Remembers the position of the three bytes at `at`, and returns their previous one, or −1. */
function remember(bytes: Uint8Array, at: number): number {
  const key = ((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number);
  const hash = Math.imul(key, 0x9e37_79b1) >>> (32 - HASH_BITS);
  const before = (seen[hash] as number) - base;
  seen[hash] = base + at;
  return before < 0 ? -1 : before;
}

function writeLiterals(out: Uint8Array, end: number, bytes: Uint8Array, from: number, count: number): number {
  if (end + 1 + count > out.length) return out.length;
  out[end] = count - 1;
  out.set(bytes.subarray(from, from + count), end + 1);
  return end + 1 + count;
}

function writeCopy(out: Uint8Array, end: number, offset: number, length: number): number {
  const back = offset - 1;
  const count = length - 2;
  let at = end;
  if (count < 7) out[at++] = (count << 5) | (back >> 8);
  else {
    out[at++] = 0xe0 | (back >> 8);
    out[at++] = count - 7;
  }
  out[at++] = back & 0xff;
  return at;
}
