/** Builds RDB files with what the modules of Redis 8 write, byte by byte and without the product's writer. */

export type Piece = string | readonly number[] | Uint8Array;

/** A number is an integer part, a string a name with its zero byte, and bytes are a string part as they are. */
export type Part = number | bigint | string | Uint8Array | { readonly double: number };

export function bytes(...pieces: readonly Piece[]): Buffer {
  return Buffer.concat(
    pieces.map((piece) => (typeof piece === 'string' ? Buffer.from(piece, 'latin1') : Buffer.from(piece))),
  );
}

export function length(value: number | bigint): Buffer {
  if (value >= 0 && value < 64) return Buffer.of(Number(value));
  const wide = Buffer.alloc(9, 0x81);
  wide.writeBigInt64BE(BigInt(value), 1);
  return wide;
}

export function string(piece: Piece): Buffer {
  return bytes(length(piece.length), piece);
}

export function rdbFile(version: number, ...items: readonly Piece[]): Buffer {
  return bytes(`REDIS${String(version).padStart(4, '0')}`, ...items, [0xff], Buffer.alloc(8));
}

export function moduleId(name: string, version: number): Buffer {
  const letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';
  const bits = name.split('').reduce((all, letter) => all * 64n + BigInt(letters.indexOf(letter)), 0n);
  const id = Buffer.alloc(9, 0x81);
  id.writeBigUInt64BE(bits * 1024n + BigInt(version), 1);
  return id;
}

export function moduleParts(parts: readonly Part[]): Buffer {
  return Buffer.concat(
    parts.map((part) => {
      if (typeof part === 'number' || typeof part === 'bigint') return bytes([2], length(part));
      if (typeof part === 'string') return bytes([5], string(`${part}\0`));
      if (part instanceof Uint8Array) return bytes([5], string(part));
      return bytes([4], new Uint8Array(Float64Array.of(part.double).buffer));
    }),
  );
}

/** The auxiliary data with these indexes. */
export function searchData(version: number, ...indexes: readonly (readonly Part[])[]): Buffer {
  return bytes([247], moduleId('ft_index0', version), [2, 1], moduleParts([indexes.length, ...indexes.flat()]), [0]);
}

/** An index without options over the hashes with the prefix `bike:`, in the versions from 24 on. */
export function plainIndex(name: string, ...fields: readonly (readonly Part[])[]): Part[] {
  return [name, 0x53, fields.length, ...fields.flat(), 'HASH', 1, 'bike:', 0, 0, 0, 0, { double: 1 }, 0, 0, 0, 0];
}

export const KIND_TAG: readonly Part[] = ['kind', 0, 8, 0, -1, 2, bytes(',')];
export const AREA_SHAPE: readonly Part[] = ['area', 0, 32, 0, -1, 1];

/** `bikes`, with the alias `cycles`, the stop word `red`, and the synonyms `fast` and `quick`. */
export const BIKES: readonly Part[] = [
  ['bikes', 0x53 | 0x08 | 0x100, 2, ...KIND_TAG, 'about', 0, 1, 0, -1, 0, { double: 2 }],
  ['HASH', 1, 'bike:', 0, 0, 0, 0, { double: 1 }, 0, 0],
  [1, bytes('red'), 2, 'fast', 1, 'speed', 'quick', 1, 'speed', 0, 1, 'cycles'],
].flat();

export const BIKE_KEY = bytes([4], string('bike:1'), [2], ...['kind', 'road', 'about', 'fast'].map(string));
