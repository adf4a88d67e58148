/**
 * The arithmetic of quantized vectors. The codes are those of VEMB RAW: an f32 LE or an i8 for each dimension, or one bit,
 * which is set for a positive value. A packed vector is `f32 LE norm | f32 LE range | codes`.
 */

import { codeBytes, type Quantization, type Quantized } from './rdb-form.ts';
import { budget } from '../../util/budget.ts';

const { fround } = Math;

const RANGE_AT = 4;
const CODES_AT = 8;
const MAX_CODE = 127;

/** The work of an operation on a vector, besides 2 ns for each dimension. */
const VECTOR_COST = 100;

export function numbersIn(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

export class Space {
  readonly quantization: Quantization;
  readonly dimensions: number;
  readonly packedBytes: number;
  private readonly cost: number;

  constructor(quantization: Quantization, dimensions: number) {
    this.quantization = quantization;
    this.dimensions = dimensions;
    this.packedBytes = CODES_AT + codeBytes(quantization, dimensions);
    this.cost = VECTOR_COST + 2 * dimensions;
  }

  /** Rounds to 32 bits where Redis does, so that VEMB gives its digits. */
  quantize(values: Float64Array): Quantized {
    budget.spend(4 * this.cost);
    const { quantization, dimensions } = this;
    let squares = 0;
    let largest = 0;
    for (let i = 0; i < dimensions; i++) {
      const value = values[i] as number;
      squares = fround(squares + fround(value * value));
      largest = Math.max(largest, Math.abs(value));
    }
    const norm = squares === 0 ? 1 : fround(Math.sqrt(squares));
    const range = quantization === 'int8' ? fround(largest / norm) : 0;
    const scale = fround(MAX_CODE / range);
    const codes = new Uint8Array(this.packedBytes - CODES_AT);
    const numbers = numbersIn(codes);
    for (let i = 0; i < dimensions; i++) {
      const value = fround((values[i] as number) / norm);
      if (quantization === 'f32') numbers.setFloat32(4 * i, value, true);
      else if (quantization === 'int8') codes[i] = Math.sign(value) * Math.round(Math.abs(fround(value * scale)));
      else if (value > 0) codes[i >> 3] = (codes[i >> 3] as number) | (1 << (i & 7));
    }
    return { codes, norm, range };
  }

  /** Packs a centroid. Its length is exactly 1 after rounding, or else the longer of two close ones would always win. */
  packCentroid(values: Float64Array): Uint8Array {
    const quantized = this.quantize(values);
    const length = lengthOf(this.direction(numbersIn(this.pack(quantized))));
    return this.pack({ ...quantized, range: quantized.range / (length || 1) });
  }

  pack({ codes, norm, range }: Quantized, spareBytes = 0): Uint8Array {
    const packed = new Uint8Array(this.packedBytes + spareBytes);
    const numbers = numbersIn(packed);
    numbers.setFloat32(0, norm, true);
    numbers.setFloat32(RANGE_AT, range, true);
    packed.set(codes, CODES_AT);
    return packed;
  }

  unpack(packed: Uint8Array): Quantized {
    const numbers = numbersIn(packed);
    const codes = packed.subarray(CODES_AT, this.packedBytes);
    return { codes, norm: numbers.getFloat32(0, true), range: numbers.getFloat32(RANGE_AT, true) };
  }

  /** Returns the values that were added, as far as the codes still tell them. */
  values({ codes, norm, range }: Quantized): Float64Array {
    const numbers = numbersIn(codes);
    return new Float64Array(this.dimensions).map((_, i) => {
      const code = this.codeAt(numbers, 0, i);
      if (this.quantization === 'bin') return code;
      return fround(norm * (this.quantization === 'f32' ? code : fround(fround(code * range) / MAX_CODE)));
    });
  }

  /** Returns a packed vector at a length of about 1, added to `sum`. Values that are not finite count as 0. */
  direction(packed: DataView, sum: Float64Array = new Float64Array(this.dimensions)): Float64Array {
    budget.spend(2 * this.cost);
    const scale = this.scaleAt(packed, 0);
    for (let i = 0; i < sum.length; i++) {
      const value = scale * this.codeAt(packed, CODES_AT, i);
      if (Number.isFinite(value)) sum[i] = (sum[i] as number) + value;
    }
    return sum;
  }

  /** Returns the dot product with the direction of the packed vector at an offset, or 0 if that is not finite. */
  dot(probe: Float64Array, packed: DataView, at = 0): number {
    budget.spend(this.cost);
    const { quantization } = this;
    const dotOf = quantization === 'int8' ? dotOfBytes : quantization === 'f32' ? dotOfFloats : dotOfBits;
    const dot = dotOf(probe, packed, at + CODES_AT) * this.scaleAt(packed, at);
    return Number.isFinite(dot) ? dot : 0;
  }

  private scaleAt(packed: DataView, at: number): number {
    if (this.quantization === 'int8') return packed.getFloat32(at + RANGE_AT, true) / MAX_CODE;
    return this.quantization === 'f32' ? 1 : 1 / Math.sqrt(this.dimensions);
  }

  private codeAt(codes: DataView, at: number, i: number): number {
    if (this.quantization === 'int8') return codes.getInt8(at + i);
    return this.quantization === 'f32' ? codes.getFloat32(at + 4 * i, true) : signAt(codes, at, i);
  }
}

export function lengthOf(vector: Float64Array): number {
  let squares = 0;
  for (let i = 0; i < vector.length; i++) squares += (vector[i] as number) * (vector[i] as number);
  return Math.sqrt(squares);
}

/** The score of VSIM for a cosine: 1 for the same direction, and 0 for the opposite one. */
export function scoreOf(cosine: number): number {
  return 1 - Math.min(2, Math.max(0, fround(1 - fround(cosine)))) / 2;
}

function dotOfBytes(probe: Float64Array, codes: DataView, at: number): number {
  let sum = 0;
  let i = 0;
  for (; i + 4 <= probe.length; i += 4) {
    const four = codes.getInt32(at + i, true);
    sum +=
      (probe[i] as number) * ((four << 24) >> 24) +
      (probe[i + 1] as number) * ((four << 16) >> 24) +
      (probe[i + 2] as number) * ((four << 8) >> 24) +
      (probe[i + 3] as number) * (four >> 24);
  }
  for (; i < probe.length; i++) sum += (probe[i] as number) * codes.getInt8(at + i);
  return sum;
}

function dotOfFloats(probe: Float64Array, codes: DataView, at: number): number {
  let sum = 0;
  for (let i = 0; i < probe.length; i++) sum += (probe[i] as number) * codes.getFloat32(at + 4 * i, true);
  return sum;
}

function dotOfBits(probe: Float64Array, codes: DataView, at: number): number {
  let sum = 0;
  for (let i = 0; i < probe.length; i++) sum += (probe[i] as number) * signAt(codes, at, i);
  return sum;
}

function signAt(codes: DataView, at: number, i: number): number {
  return 2 * ((codes.getUint8(at + (i >> 3)) >> (i & 7)) & 1) - 1;
}
