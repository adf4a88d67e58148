/**
 * How a vector set is stored as elements. Its vectors are in the leaves of a tree of partitions, and a branch has the
 * centroids of its children. Integers are big-endian, and a partition's id is a u32. space.ts defines packed vectors.
 *
 * ```
 * meta                           u8 quantization | u8 height | u16 M | u32 dimensions | u32 input dimensions
 *                                root id | last id | f64 elements with attributes | f64 vectors ever added
 * tag         key                value
 * ELEMENT     member key         none; it counts the element and serves random draws
 * NAME        name               the id of its leaf
 * ENTRY       leaf id, name      packed vector | u8 attributes: 0 none, 1 they follow, 2 they are in ATTRIBUTES
 * ATTRIBUTES  name               long attributes, which would slow down scans and splits
 * SIZE        leaf id            u32 number of entries
 * BRANCH      branch id          each child: packed centroid (f32 up to 64 dimensions, else int8) | id
 * PARENT      id                 the id of its branch; the root has none
 * PROJECTION  none               the matrix of REDUCE, unless it is the usual one (projection.ts)
 * ```
 *
 * Invariants: all leaves are `height` levels below the root, and between commands no partition is empty.
 */

import { readU32, writeU32 } from '../../util/big-endian.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { QUANTIZATIONS, type VectorElement, type VectorShape } from './rdb-form.ts';
import { concatBytes, joinBytes } from '../../util/bytes.ts';
import { checkStored } from '../errors.ts';
import type { Point } from './clustering.ts';
import { numbersIn, Space } from './space.ts';

export const NAME = ELEMENT + 1;
export const ENTRY = ELEMENT + 2;
export const ATTRIBUTES = ELEMENT + 3;
export const SIZE = ELEMENT + 4;
export const BRANCH = ELEMENT + 5;
export const PARENT = ELEMENT + 6;
export const PROJECTION = ELEMENT + 7;

export const ID_BYTES = 4;
const META_BYTES = 36;

export const attributePlace = { NONE: 0, INLINE: 1, APART: 2 } as const;
const MAX_INLINE_ATTRIBUTE_BYTES = 512;

/** With few dimensions, int8 could not tell neighbouring centroids apart. */
const MAX_F32_CENTROID_DIMENSIONS = 64;

/** A partition of long vectors has fewer of them, so that a split works on about this many values at most. */
const PARTITION_VALUES = 2 ** 17;
const MIN_CAPACITY = 8;
const MAX_LEAF_CAPACITY = 64;
const MAX_BRANCH_CAPACITY = 128;

/** A child as its branch stores it. */
export interface Child extends Point {
  readonly id: number;
  readonly bytes: Uint8Array;
}

/** The meta bytes of a set, and the encodings that follow from them. */
export class Layout {
  readonly shape: VectorShape;
  readonly space: Space;
  readonly centroids: Space;
  readonly childBytes: number;
  readonly leafCapacity: number;
  readonly branchCapacity: number;
  height = 0;
  root = 0;
  lastId = 0;
  withAttributes = 0;
  added = 0;

  constructor(shape: VectorShape) {
    const { quantization, dimensions } = shape;
    this.shape = shape;
    this.space = new Space(quantization, dimensions);
    this.centroids = new Space(dimensions <= MAX_F32_CENTROID_DIMENSIONS ? 'f32' : 'int8', dimensions);
    this.childBytes = this.centroids.packedBytes + ID_BYTES;
    const capacity = Math.max(MIN_CAPACITY, Math.floor(PARTITION_VALUES / dimensions));
    this.leafCapacity = Math.min(capacity, MAX_LEAF_CAPACITY);
    this.branchCapacity = Math.min(capacity, MAX_BRANCH_CAPACITY);
  }

  static decode(bytes: Uint8Array): Layout {
    const quantization = QUANTIZATIONS[bytes[0] as number];
    checkStored(bytes.length === META_BYTES && quantization !== undefined, 'a vector set has valid meta bytes');
    const meta = numbersIn(bytes);
    const [m, dimensions, inputDimensions] = [meta.getUint16(2), meta.getUint32(4), meta.getUint32(8)];
    const layout = new Layout({ quantization, dimensions, inputDimensions, m });
    layout.height = meta.getUint8(1);
    layout.root = meta.getUint32(12);
    layout.lastId = meta.getUint32(16);
    layout.withAttributes = meta.getFloat64(20);
    layout.added = meta.getFloat64(28);
    return layout;
  }

  encode(): Uint8Array {
    const bytes = new Uint8Array(META_BYTES);
    const meta = numbersIn(bytes);
    meta.setUint8(0, QUANTIZATIONS.indexOf(this.shape.quantization));
    meta.setUint8(1, this.height);
    meta.setUint16(2, this.shape.m);
    meta.setUint32(4, this.shape.dimensions);
    meta.setUint32(8, this.shape.inputDimensions);
    meta.setUint32(12, this.root);
    meta.setUint32(16, this.lastId);
    meta.setFloat64(20, this.withAttributes);
    meta.setFloat64(28, this.added);
    return bytes;
  }

  newId(): number {
    checkStored(this.lastId < 2 ** 32 - 2, 'a vector set has unused partition ids');
    return ++this.lastId;
  }

  entry(element: VectorElement): Uint8Array {
    const { attributes } = element;
    const isInline = attributes !== undefined && !areApart(attributes);
    const entry = this.space.pack(element, 1 + (isInline ? attributes.length : 0));
    const at = this.space.packedBytes;
    if (attributes !== undefined) entry[at] = isInline ? attributePlace.INLINE : attributePlace.APART;
    if (isInline) entry.set(attributes, at + 1);
    return entry;
  }

  child(id: number, centroid: Float64Array): Child {
    return childOf(concatBytes(this.centroids.packCentroid(centroid), u32(id)));
  }

  children(branch: Uint8Array): Child[] {
    const size = this.childBytes;
    return Array.from({ length: branch.length / size }, (_, i) => childOf(branch.subarray(i * size, (i + 1) * size)));
  }
}

function childOf(bytes: Uint8Array): Child {
  return { id: readU32(bytes, bytes.length - ID_BYTES), bytes, vector: numbersIn(bytes) };
}

export function branchOf(children: readonly Child[]): Uint8Array {
  return joinBytes(children.map(({ bytes }) => bytes));
}

export function areApart(attributes: Uint8Array): boolean {
  return attributes.length > MAX_INLINE_ATTRIBUTE_BYTES;
}

export function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4);
  writeU32(bytes, 0, value);
  return bytes;
}

export function entryKey(leaf: number, name: Uint8Array): Uint8Array {
  return concatBytes(u32(leaf), name);
}

export function entriesOf(leaf: number): TagRange {
  return { lower: u32(leaf), upper: u32(leaf + 1) };
}
