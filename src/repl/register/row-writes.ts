/**
 * The new states of several rows. They are encoded as `u32 rows`, followed for each row by `u32 length, name | u8 has a
 * state | u32 length, state`.
 */

import { readU32 } from '../../util/big-endian.ts';
import { ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { isRowName, type RowName } from '../../keyspace/rows/row-name.ts';

/**
 * The new states that a transaction writes, by row. A state of `undefined` makes the row look as if it had never been
 * written.
 */
export type Writes = ReadonlyMap<RowName, Uint8Array | undefined>;

export function readName(reader: ByteReader): RowName {
  const name = reader.name();
  if (!isRowName(name)) throw new DamagedError('invalid row name');
  return name;
}

/** What a transaction record is asked for. */
export interface DecidedWrites
  extends Pick<Writes, 'size' | 'has' | 'get'>, Iterable<readonly [RowName, Uint8Array | undefined]> {}

/** Up to this many writes are decoded at once. */
const MAX_DECODED = 512;

/** The writes of a large transaction, left in their encoding. Each reader of a locked key looks for just one of them. */
class EncodedWrites implements DecidedWrites {
  readonly size: number;
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.size = readU32(bytes, 0);
    this.bytes = bytes;
  }

  has(row: RowName): boolean {
    return this.find(row) !== undefined;
  }

  get(row: RowName): Uint8Array | undefined {
    return this.find(row)?.state;
  }

  [Symbol.iterator](): Iterator<readonly [RowName, Uint8Array | undefined]> {
    return readWrites(new ByteReader(this.bytes))[Symbol.iterator]();
  }

  /** Throws `DamagedError` unless the writes fill the bytes, as far as it has searched them. */
  find(row: RowName): { readonly state: Uint8Array | undefined } | undefined {
    const { bytes, size } = this;
    let at = 4;
    for (let left = size; left > 0 && at + 4 < bytes.length; left--) {
      const name = at + 4;
      const flag = name + readU32(bytes, at);
      at = bytes[flag] === 0 ? flag + 1 : flag + 5 + readU32(bytes, flag + 1);
      if (flag - name === row.length && at <= bytes.length && isNameAt(row, bytes, name))
        return { state: bytes[flag] === 0 ? undefined : bytes.subarray(flag + 5, at) };
    }
    if (at !== bytes.length) throw new DamagedError('the writes of a transaction are truncated');
    return undefined;
  }
}

function isNameAt(row: RowName, bytes: Uint8Array, at: number): boolean {
  for (let i = 0; i < row.length; i++) if (row.charCodeAt(i) !== bytes[at + i]) return false;
  return true;
}

/** Like `readWrites`, for writes that fill the rest of the reader. */
export function readDecidedWrites(reader: ByteReader): DecidedWrites {
  const bytes = reader.raw(reader.left);
  if (bytes.length >= 4 && readU32(bytes, 0) > MAX_DECODED) {
    const writes = new EncodedWrites(bytes);
    writes.find('');
    return writes;
  }
  const own = new ByteReader(bytes);
  const writes = readWrites(own);
  own.finish();
  return writes;
}

/** Returns how many bytes `writeWrites` writes, unless the writer is compact. */
export function writesLength(writes: DecidedWrites): number {
  if (writes instanceof EncodedWrites) return writes.bytes.length;
  let length = 4;
  for (const [row, state] of writes) length += writeLength(row, state);
  return length;
}

export function writeLength(row: RowName, state: Uint8Array | undefined): number {
  return 4 + row.length + 1 + (state === undefined ? 0 : 4 + state.length);
}

export function writeWrites(writer: ByteWriter, writes: DecidedWrites): void {
  if (writes instanceof EncodedWrites) {
    writer.raw(writes.bytes);
    return;
  }
  writer.u32(writes.size);
  for (const [row, state] of writes) {
    writer.name(row);
    writer.u8(state === undefined ? 0 : 1);
    if (state !== undefined) writer.block(state);
  }
}

export function readWrites(reader: ByteReader): Writes {
  const count = reader.u32();
  const writes = new Map<RowName, Uint8Array | undefined>();
  for (let i = 0; i < count; i++) {
    const row = readName(reader);
    writes.set(row, reader.u8() === 0 ? undefined : reader.block());
  }
  return writes;
}
