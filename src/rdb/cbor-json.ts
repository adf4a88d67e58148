/**
 * Converts the CBOR (RFC 8949) in which RedisJSON saves a document to JSON text. It has integers, floats of 16 to 64
 * bits, text, arrays, maps with text keys, booleans and null, all of definite length. An array of numbers of one type is
 * a tagged byte string (RFC 8746), little-endian; the private tag 65536 is for bfloat16.
 *
 * The text is written directly, so a document needs no tree on the heap, and 1.0 stays distinct from 1.
 */

import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import { FLOAT_FORMATS, roundArrays } from '../json/float-arrays.ts';
import { MAX_DEPTH, MAX_TEXT_BYTES, MAX_VALUES, TOO_DEEP, TOO_LONG, TOO_MANY_VALUES } from '../json/limits.ts';
import { serializeJson } from '../json/serialize.ts';
import { JsonError } from '../json/value.ts';
import { textOf, utf8 } from '../util/bytes.ts';

const major = { UNSIGNED: 0, NEGATIVE: 1, BYTES: 2, TEXT: 3, ARRAY: 4, MAP: 5, TAG: 6, SIMPLE: 7 } as const;

/** The lower five bits of an item's first byte hold values below this. From here on, 1, 2, 4 or 8 bytes follow. */
const FIRST_WIDE = 24;
const LAST_WIDE = 27;

const SIMPLE_VALUES: Readonly<Record<number, string>> = { 20: 'false', 21: 'true', 22: 'null' };

interface ElementType {
  readonly bytes: number;
  read(from: Buffer, at: number): bigint | number;
  /** The name in `FLOAT_FORMATS`. */
  readonly float?: string;
}

const TYPED_ARRAYS: Readonly<Record<number, ElementType>> = {
  64: { bytes: 1, read: (from, at) => from.readUInt8(at) },
  69: { bytes: 2, read: (from, at) => from.readUInt16LE(at) },
  70: { bytes: 4, read: (from, at) => from.readUInt32LE(at) },
  71: { bytes: 8, read: (from, at) => from.readBigUInt64LE(at) },
  72: { bytes: 1, read: (from, at) => from.readInt8(at) },
  77: { bytes: 2, read: (from, at) => from.readInt16LE(at) },
  78: { bytes: 4, read: (from, at) => from.readInt32LE(at) },
  79: { bytes: 8, read: (from, at) => from.readBigInt64LE(at) },
  84: { bytes: 2, read: (from, at) => shortFloat(from.readUInt16LE(at), 10), float: 'FP16' },
  85: { bytes: 4, read: (from, at) => from.readFloatLE(at), float: 'FP32' },
  86: { bytes: 8, read: (from, at) => from.readDoubleLE(at), float: 'FP64' },
  65536: { bytes: 2, read: (from, at) => shortFloat(from.readUInt16LE(at), 7), float: 'BF16' },
};

/** Throws `DamagedError`, or `JsonError` if the document exceeds a limit. */
export function jsonOfCbor(bytes: Uint8Array): Uint8Array {
  if (bytes.length > MAX_TEXT_BYTES) throw new JsonError(TOO_LONG);
  const from = new ByteReader(bytes);
  const converter = new Converter(from);
  converter.value(0);
  if (from.left > 0) throw new DamagedError('a JSON document is followed by other data');
  return converter.text.finish();
}

class Converter {
  readonly text = new ByteWriter();
  private readonly from: ByteReader;
  private values = 0;

  constructor(from: ByteReader) {
    this.from = from;
  }

  value(depth: number): void {
    if (depth > MAX_DEPTH) throw new JsonError(TOO_DEEP);
    this.count(1);
    const first = this.from.u8();
    const [type, low] = [first >> 5, first & 0x1f];
    if (type === major.SIMPLE) {
      this.write(SIMPLE_VALUES[low] ?? floatJson(this.float(low)));
      return;
    }
    const argument = this.argument(low);
    if (type === major.UNSIGNED) this.write(String(argument));
    else if (type === major.NEGATIVE) this.write(String(-1n - argument));
    else if (type === major.TEXT) this.string(this.from.raw(Number(argument)));
    else if (type === major.ARRAY) this.list('[', Number(argument), () => this.value(depth + 1), ']');
    else if (type === major.MAP) this.list('{', Number(argument), () => this.member(depth + 1), '}');
    else if (type === major.TAG) this.typedArray(Number(argument));
    else throw new DamagedError('a JSON document contains binary data');
  }

  private member(depth: number): void {
    this.string(this.contents(major.TEXT));
    this.write(':');
    this.value(depth);
  }

  private typedArray(tag: number): void {
    const type = TYPED_ARRAYS[tag];
    if (type === undefined) throw new DamagedError(`a JSON document has the unknown CBOR tag ${tag}`);
    const bytes = bufferOf(this.contents(major.BYTES));
    const length = bytes.length / type.bytes;
    if (!Number.isInteger(length)) throw new DamagedError('a JSON array ends within a number');
    this.count(length);
    const format = FLOAT_FORMATS.get(type.float ?? '');
    const element = (i: number): void => {
      const number = type.read(bytes, i * type.bytes);
      if (format === undefined) {
        this.write(String(number));
        return;
      }
      // RedisJSON shows the fewest digits that identify the number in its format, so that 0.1 stays 0.1.
      const shown = [Number(number)];
      if (Number.isFinite(number)) roundArrays(shown, format);
      this.write(floatJson(shown[0] as number));
    };
    this.list('[', length, element, ']');
  }

  private list(open: string, length: number, item: (i: number) => void, close: string): void {
    this.write(open);
    for (let i = 0; i < length; i++) {
      if (i > 0) this.write(',');
      item(i);
    }
    this.write(close);
  }

  /** Reads a string of bytes or of text. */
  private contents(type: number): Uint8Array {
    const first = this.from.u8();
    if (first >> 5 !== type) throw new DamagedError('a JSON document has a CBOR item of the wrong type');
    return this.from.raw(Number(this.argument(first & 0x1f)));
  }

  private argument(low: number): bigint {
    if (low < FIRST_WIDE) return BigInt(low);
    if (low > LAST_WIDE) throw new DamagedError('a JSON document has a CBOR item without a length');
    return this.from.raw(1 << (low - FIRST_WIDE)).reduce((number, byte) => (number << 8n) | BigInt(byte), 0n);
  }

  private float(low: number): number {
    if (low <= FIRST_WIDE || low > LAST_WIDE) throw new DamagedError('a JSON document has an unknown CBOR value');
    const bytes = bufferOf(this.from.raw(1 << (low - FIRST_WIDE)));
    if (bytes.length === 2) return shortFloat(bytes.readUInt16BE(), 10);
    return bytes.length === 4 ? bytes.readFloatBE() : bytes.readDoubleBE();
  }

  private string(bytes: Uint8Array): void {
    this.write(serializeJson(textOf(bytes)));
  }

  private count(values: number): void {
    this.values += values;
    if (this.values > MAX_VALUES) throw new JsonError(TOO_MANY_VALUES);
  }

  private write(text: string): void {
    if (text.length === 1) this.text.u8(text.charCodeAt(0));
    else this.text.raw(utf8(text));
    if (this.text.length > MAX_TEXT_BYTES) throw new JsonError(TOO_LONG);
  }
}

/** JSON has no infinity and no NaN. RedisJSON loads them as null. */
function floatJson(number: number): string {
  return serializeJson(Number.isFinite(number) ? number : null);
}

/** Decodes a float of 16 bits: a sign, an exponent, and a fraction of this many bits. */
function shortFloat(bits: number, fractionBits: number): number {
  const highest = (1 << (15 - fractionBits)) - 1;
  const exponent = (bits >> fractionBits) & highest;
  if (exponent === highest) return Number.NaN;
  const significand = (bits % 2 ** fractionBits) / 2 ** fractionBits + (exponent === 0 ? 0 : 1);
  return (bits >> 15 === 0 ? 1 : -1) * significand * 2 ** (Math.max(exponent, 1) - (highest >> 1));
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
