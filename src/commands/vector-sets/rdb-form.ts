/**
 * The vector sets of Redis 8, whose module type is `vectorset`. Integers and strings are parts (foreign.ts).
 *
 * ```
 * header    dimensions | elements | quantization (0 f32, 1 int8, 2 bin) + 256 M | flags: 1 projection, 2 attributes
 *           with a projection: input dimensions | string: one row of f32 LE for each dimension
 * element   string name | with attributes: string, empty if none | string codes | number of integers that follow
 *           id | top layer + 2^24 version | each layer | f32 bits of the norm + 2^32 f32 bits of the range
 * layer     links | room for links | their ids | from version 1 on: the worst link
 * ```
 *
 * Nodes are written in version 0, for which Redis finds the worst links itself. It requires that links are mutual.
 */

import { DamagedError } from '../../util/byte-cursor.ts';
import { EMPTY, equalBytes } from '../../util/bytes.ts';
import { MODULE, moduleId, modulePart } from '../../rdb/foreign.ts';
import { expectPart, stringPart } from '../../rdb/module-parts.ts';
import type { RdbReader } from '../../rdb/reader.ts';
import { RdbWriter } from '../../rdb/writer.ts';

const ID = moduleId('vectorset', 0);
const HAS_PROJECTION = 1;
const HAS_ATTRIBUTES = 2;

/** By their numbers, here and in stored rows. */
export const QUANTIZATIONS = ['f32', 'int8', 'bin'] as const;
export type Quantization = (typeof QUANTIZATIONS)[number];

export const MAX_DIMENSIONS = 65_536;
export const MIN_M = 4;
export const DEFAULT_M = 16;
export const MAX_M = 4096;

/** What the first VADD fixes. */
export interface VectorShape {
  readonly quantization: Quantization;
  readonly dimensions: number;
  /** The dimensions before REDUCE, or 0 without it. */
  readonly inputDimensions: number;
  readonly m: number;
}

/** A vector of length 1, as codes. `norm` is its original length, and `range` the value of the int8 code 127. */
export interface Quantized {
  readonly codes: Uint8Array;
  readonly norm: number;
  readonly range: number;
}

export interface VectorElement extends Quantized {
  readonly name: Uint8Array;
  readonly attributes: Uint8Array | undefined;
}

export interface GraphElement extends VectorElement {
  /** Its encoded node of the HNSW graph, from the number of integers to the last layer. Only Redis uses it. */
  readonly node: Uint8Array;
}

export interface VectorSetHeader {
  readonly shape: VectorShape;
  readonly projection: Uint8Array;
  readonly hasAttributes: boolean;
}

export interface VectorSetValue {
  readonly kind: 'vector-set';
  readonly header: VectorSetHeader;
  readonly elements: readonly GraphElement[];
}

export function codeBytes(quantization: Quantization, dimensions: number): number {
  if (quantization === 'bin') return 8 * Math.ceil(dimensions / 64);
  return quantization === 'f32' ? 4 * dimensions : dimensions;
}

/** Whether the module's value at the reader is a vector set. It reads nothing. Throws `DamagedError`. */
export function isVectorSetAt(from: RdbReader): boolean {
  const { at } = from;
  const id = from.length64();
  from.at = at;
  return equalBytes(id, ID);
}

export function isVectorSetPayload(payload: Uint8Array): boolean {
  return payload[0] === MODULE && equalBytes(payload.subarray(2, 2 + ID.length), ID);
}

/** Reads a value after its first byte. Requires: `isVectorSetAt`. Like the other readers, it throws `DamagedError`. */
export function readVectorSet(from: RdbReader): VectorSetValue {
  const { header, count } = readVectorHeader(from);
  const elements: GraphElement[] = [];
  for (let left = count; left > 0; left--) elements.push(readVectorElement(from, header, left === 1));
  return { kind: 'vector-set', header, elements };
}

export function readVectorHeader(from: RdbReader): { header: VectorSetHeader; count: number } {
  from.length64();
  const [dimensions, count, options, flags] = [unsigned(from), unsigned(from), unsigned(from), unsigned(from)];
  const inputDimensions = flags & HAS_PROJECTION ? unsigned(from) : 0;
  const projection = flags & HAS_PROJECTION ? stringPart(from) : EMPTY;
  const quantization = QUANTIZATIONS[options & 0xff];
  const m = options >>> 8 || DEFAULT_M;
  const isValid =
    dimensions > 0 &&
    Math.max(dimensions, inputDimensions) <= MAX_DIMENSIONS &&
    m >= MIN_M &&
    m <= MAX_M &&
    flags <= HAS_PROJECTION + HAS_ATTRIBUTES &&
    projection.length === 4 * dimensions * inputDimensions;
  if (quantization === undefined || !isValid) throw new DamagedError('a vector set has an invalid header');
  if (count === 0) expectPart(from, modulePart.END);
  const shape = { quantization, dimensions, inputDimensions, m };
  return { header: { shape, projection, hasAttributes: (flags & HAS_ATTRIBUTES) !== 0 }, count };
}

export function readVectorElement(from: RdbReader, header: VectorSetHeader, isLast: boolean): GraphElement {
  const name = stringPart(from);
  const attributes = header.hasAttributes ? stringPart(from) : EMPTY;
  const codes = stringPart(from);
  if (codes.length !== codeBytes(header.shape.quantization, header.shape.dimensions))
    throw new DamagedError('a vector has the wrong length');
  const start = from.at;
  for (let left = unsigned(from); left > 1; left--) unsigned(from);
  const node = from.bytes.subarray(start, from.at);
  expectPart(from, modulePart.UNSIGNED);
  const scales = Buffer.from(from.length64());
  if (isLast) expectPart(from, modulePart.END);
  // Redis writes arbitrary bits as the range of the other quantizations.
  const range = header.shape.quantization === 'int8' ? scales.readFloatBE(0) : 0;
  const norm = scales.readFloatBE(4);
  return { name, attributes: attributes.length > 0 ? attributes : undefined, codes, norm, range, node };
}

function unsigned(from: RdbReader): number {
  expectPart(from, modulePart.UNSIGNED);
  return from.length();
}

export function writeVectorSet(out: RdbWriter, { header, elements }: VectorSetValue): void {
  writeVectorHeader(out, header, elements.length);
  for (const element of elements) writeVectorElement(out, header, element);
  out.length(modulePart.END);
}

export function writeVectorHeader(out: RdbWriter, header: VectorSetHeader, count: number): void {
  const { dimensions, inputDimensions, quantization, m } = header.shape;
  const flags = (inputDimensions > 0 ? HAS_PROJECTION : 0) | (header.hasAttributes ? HAS_ATTRIBUTES : 0);
  out.u8(MODULE).length64(ID);
  writeIntegers(out, [dimensions, count, QUANTIZATIONS.indexOf(quantization) + 256 * m, flags]);
  if (inputDimensions > 0) writeUncompressed(writeIntegers(out, [inputDimensions]), header.projection);
}

export function writeVectorElement(out: RdbWriter, header: VectorSetHeader, element: GraphElement): void {
  writeUncompressed(out, element.name);
  if (header.hasAttributes) writeUncompressed(out, element.attributes ?? EMPTY);
  writeUncompressed(out, element.codes);
  const scales = Buffer.alloc(8);
  scales.writeFloatBE(element.range, 0);
  scales.writeFloatBE(element.norm, 4);
  out.raw(element.node).length(modulePart.UNSIGNED).length64(scales);
}

/** The links that a node may have in a layer. */
export function roomForLinks(m: number, layer: number): number {
  return layer === 0 ? 2 * m : m;
}

/** Encodes `GraphElement.node`. Elements are given by their indexes, and layers from the lowest up. */
export function encodeNode(index: number, layers: readonly (readonly number[])[], m: number): Uint8Array {
  const integers = layers.flatMap((links, layer) => [links.length, roomForLinks(m, layer), ...links.map((i) => i + 1)]);
  return writeIntegers(new RdbWriter(), [integers.length + 3, index + 1, layers.length - 1, ...integers]).bytes(0);
}

function writeIntegers(out: RdbWriter, integers: readonly number[]): RdbWriter {
  for (const integer of integers) out.length(modulePart.UNSIGNED).length(integer);
  return out;
}

function writeUncompressed(out: RdbWriter, bytes: Uint8Array): void {
  out.length(modulePart.STRING).length(bytes.length).raw(bytes);
}
