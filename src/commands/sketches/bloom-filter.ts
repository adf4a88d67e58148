/**
 * A scalable Bloom filter (Almeida et al., 2007) with the sizes and hashes of RedisBloom. When its newest layer is full,
 * it gets a larger one with half the error rate.
 *
 * ```
 * numbers   flags | expansion | for each layer: capacity, error rate, bits per item, bits, power, items
 * array     the bits of each layer, the lowest bit of a byte first
 * ```
 */

import type { Elements } from '../../keyspace/cells/elements.ts';
import { sum } from '../../util/arrays.ts';
import { budget } from '../../util/budget.ts';
import { hash32, hash64, high, low } from '../murmur.ts';
import { isWithin, MAX_COUNTER, PROBE_COST } from './sketch-row.ts';
import { MAX_SKETCH_BYTES, metaNumber, metaOf, SparseBytes } from './sparse-bytes.ts';

/** RedisBloom's flags. Only filters of its first versions lack EXACT_SIZE and WIDE_HASH. */
export const bloomFlag = { EXACT_SIZE: 1, WIDE_HASH: 4, NON_SCALING: 8 } as const;
const MAX_FLAGS = 15;

/** The square of ln 2, rounded as in RedisBloom. Its last digits show in dumps. */
const LN2_SQUARED = 0.480453013918201;
const LN2 = Number(Math.LN2.toFixed(15));

/** The smallest error rate that a double can hold needs fewer. */
const MAX_HASHES = 1100;

export interface Layer {
  readonly capacity: number;
  readonly errorRate: number;
  readonly bitsPerItem: number;
  readonly bits: number;
  /** Unless it is 0, only the first 2^power bits are used. */
  readonly power: number;
  items: number;
}

export interface BloomShape {
  readonly flags: number;
  readonly expansion: number;
  readonly layers: Layer[];
}

export function hashCount({ bitsPerItem }: Layer): number {
  return Math.ceil(LN2 * bitsPerItem);
}

export function newLayer(flags: number, capacity: number, errorRate: number): Layer {
  const bitsPerItem = -Math.log(errorRate) / LN2_SQUARED;
  const needed = capacity * bitsPerItem;
  const power = flags & bloomFlag.EXACT_SIZE ? 0 : Math.floor(Math.log2(needed)) + 1;
  const used = power === 0 ? Math.max(1, Math.floor(needed)) : 2 ** power;
  const spare = power === 0 ? 0 : Math.floor(Math.floor(used - needed) / bitsPerItem);
  return { capacity: capacity + spare, errorRate, bitsPerItem, bits: 64 * Math.ceil(used / 64), power, items: 0 };
}

export function layerLengths({ layers }: BloomShape): number[] {
  return layers.map(({ bits }) => bits / 8);
}

export function itemCount({ layers }: BloomShape): number {
  return sum(layers.map(({ items }) => items));
}

export function isValidBloom(shape: BloomShape): boolean {
  const { flags, expansion, layers } = shape;
  return (
    flags <= MAX_FLAGS &&
    isWithin(expansion, flags & bloomFlag.NON_SCALING ? 0 : 1, MAX_COUNTER) &&
    // Each layer has one more hash than the one before.
    isWithin(layers.length, 1, MAX_HASHES) &&
    layers.every(isValidLayer) &&
    isWithin(sum(layers.map(({ capacity }) => capacity)), 1) &&
    sum(layerLengths(shape)) <= MAX_SKETCH_BYTES
  );
}

function isValidLayer(layer: Layer): boolean {
  const { capacity, errorRate, bits, power, items } = layer;
  const hasRoom = capacity > 0 && items <= capacity && isWithin(bits / 8, 1) && power >= 0 && 2 ** power <= bits;
  return hasRoom && errorRate > 0 && errorRate < 1 && isWithin(hashCount(layer), 1, MAX_HASHES);
}

export function bloomMeta({ flags, expansion, layers }: BloomShape): Uint8Array {
  const numbers = [flags, expansion];
  for (const { capacity, errorRate, bitsPerItem, bits, power, items } of layers)
    numbers.push(capacity, errorRate, bitsPerItem, bits, power, items);
  return metaOf(numbers);
}

export class BloomFilter implements BloomShape {
  readonly array: SparseBytes;
  readonly flags: number;
  readonly expansion: number;
  readonly layers: Layer[] = [];
  private bytes = 0;
  private isChanged = false;

  constructor(elements: Elements) {
    const { meta } = elements;
    this.array = new SparseBytes(elements);
    this.flags = metaNumber(meta, 0);
    this.expansion = metaNumber(meta, 1);
    for (let i = 2; 8 * i < meta.length;) {
      this.push({
        capacity: metaNumber(meta, i++),
        errorRate: metaNumber(meta, i++),
        bitsPerItem: metaNumber(meta, i++),
        bits: metaNumber(meta, i++),
        power: metaNumber(meta, i++),
        items: metaNumber(meta, i++),
      });
    }
  }

  has(item: Uint8Array): boolean {
    hashItem(item, this.flags);
    for (let i = this.layers.length - 1, start = this.bytes; i >= 0; i--) {
      const layer = this.layers[i] as Layer;
      start -= layer.bits / 8;
      if (this.probe(layer, start, false)) return true;
    }
    return false;
  }

  add(item: Uint8Array): 'added' | 'present' | 'full' | 'too-large' {
    if (this.has(item)) return 'present';
    const { flags, expansion, layers } = this;
    let layer = layers[layers.length - 1] as Layer;
    if (layer.items >= layer.capacity) {
      if (flags & bloomFlag.NON_SCALING) return 'full';
      layer = newLayer(flags, layer.capacity * expansion, layer.errorRate / 2);
      if (!isValidLayer(layer) || !isValidBloom({ flags, expansion, layers: [...layers, layer] })) return 'too-large';
      this.push(layer);
    }
    this.probe(layer, this.bytes - layer.bits / 8, true);
    layer.items++;
    this.isChanged = true;
    return 'added';
  }

  /** Throws `Miss`. */
  save(): void {
    this.array.save(this.isChanged ? bloomMeta(this) : undefined);
  }

  private push(layer: Layer): void {
    this.layers.push(layer);
    this.bytes += layer.bits / 8;
  }

  /** Tests or sets the bits of the item that was hashed last. Returns whether all are set now. */
  private probe(layer: Layer, start: number, sets: boolean): boolean {
    const { array } = this;
    const bits = layer.power === 0 ? layer.bits : 2 ** layer.power;
    let areSet = true;
    let upper = hashes.firstHigh;
    let lower = hashes.firstLow;
    for (let left = hashCount(layer); left > 0; left--) {
      budget.spend(PROBE_COST);
      const bit = remainder(remainder(upper * 0x10000 + (lower >>> 16), bits) * 0x10000 + (lower & 0xffff), bits);
      const at = start + Math.floor(bit / 8);
      const byte = array.byte(at);
      const mask = 1 << (bit & 7);
      if ((byte & mask) === 0) {
        if (sets) array.setByte(at, byte | mask);
        else if (array.elements.base.isIncomplete === true) areSet = false;
        else return false;
      }
      lower += hashes.stepLow;
      upper = (upper + hashes.stepHigh + (lower > MAX_COUNTER ? 1 : 0)) >>> 0;
      lower >>>= 0;
    }
    return areSet;
  }
}

/** Bit i of an item is `first + i × step`, modulo 2^64 and then modulo the size of the layer. */
const hashes = { firstHigh: 0, firstLow: 0, stepHigh: 0, stepLow: 0 };

function hashItem(item: Uint8Array, flags: number): void {
  if (flags & bloomFlag.WIDE_HASH) {
    hash64(item, 0xc6a4a793, 0x5bd1e995);
    hashes.firstHigh = high;
    hashes.firstLow = low;
    hash64(item, high, low);
    hashes.stepHigh = high;
    hashes.stepLow = low;
  } else {
    hashes.firstHigh = hashes.stepHigh = 0;
    hashes.firstLow = hash32(item, 0x9747b28c);
    hashes.stepLow = hash32(item, hashes.firstLow);
  }
}

/** It is exact for safe integers, and faster than `%` on doubles. */
function remainder(value: number, divisor: number): number {
  return value - Math.floor(value / divisor) * divisor;
}
