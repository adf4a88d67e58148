/**
 * A top-k list: HeavyKeeper (Gong et al., 2018) with the hashes of RedisBloom, and a min-heap of the leading items. Each
 * of those has an id from 1 to k, so that moving it in the heap does not rewrite its name.
 *
 * ```
 * numbers            k | width | depth | decay | ids in use | random numbers drawn
 * array, of u32 LE   `depth` rows of `width` buckets: fingerprint, count
 *                    k places of the heap: count, id (0: empty)
 *                    for each id: its place
 * ITEM_OF_ID, u32 BE id     the item
 * ID_OF_ITEM, item          u32 BE id
 * ```
 */

import { readU32 } from '../../util/big-endian.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { budget } from '../../util/budget.ts';
import { copyOf, latin1 } from '../../util/bytes.ts';
import { hash32 } from '../murmur.ts';
import { isWithin, MAX_COUNTER, PROBE_COST } from './sketch-row.ts';
import { MAX_SKETCH_BYTES, metaNumber, metaOf, numberKey, SparseBytes } from './sparse-bytes.ts';

export const ITEM_OF_ID = ELEMENT + 1;
export const ID_OF_ITEM = ELEMENT + 2;

/** The size of a bucket, and of a place of the heap. */
export const PAIR_BYTES = 8;

/** TOPK.LIST and DUMP hold the whole heap in memory. */
const MAX_K = 2 ** 20;

export interface TopKShape {
  readonly k: number;
  readonly width: number;
  readonly depth: number;
  readonly decay: number;
}

export function bucketBytes({ width, depth }: TopKShape): number {
  return width * depth * PAIR_BYTES;
}

export function isValidTopK(shape: TopKShape): boolean {
  const { k, decay } = shape;
  return isWithin(k, 1, MAX_K) && isWithin(bucketBytes(shape), 1, MAX_SKETCH_BYTES) && decay > 0 && decay <= 1;
}

export function topKMeta({ k, width, depth, decay }: TopKShape, ids = 0, draws = 0): Uint8Array {
  return metaOf([k, width, depth, decay, ids, draws]);
}

export function fingerprintOf(item: Uint8Array): number {
  return hash32(item, 1919);
}

/** The methods throw `Miss`. */
export class HeavyKeeper implements TopKShape {
  readonly array: SparseBytes;
  readonly k: number;
  readonly width: number;
  readonly depth: number;
  readonly decay: number;
  private ids: number;
  private draws: number;
  /** The ids that have got another item, which `save` stages; and the same by the item's text. */
  private readonly newItems = new Map<number, Uint8Array>();
  private readonly newIds = new Map<string, number>();

  constructor(elements: Elements) {
    const { meta } = elements;
    this.array = new SparseBytes(elements);
    this.k = metaNumber(meta, 0);
    this.width = metaNumber(meta, 1);
    this.depth = metaNumber(meta, 2);
    this.decay = metaNumber(meta, 3);
    this.ids = metaNumber(meta, 4);
    this.draws = metaNumber(meta, 5);
  }

  has(item: Uint8Array): boolean {
    return this.array.elements.has(ID_OF_ITEM, item);
  }

  count(item: Uint8Array): number {
    const { array } = this;
    const print = fingerprintOf(item);
    let most = 0;
    for (const at of this.bucketsOf(item)) if (array.word(at) === print) most = Math.max(most, array.word(at + 4));
    // Redis ignores the buckets of a listed item that have decayed below the whole list.
    return most < this.countAt(0) && this.has(item) ? 0 : most;
  }

  /** Returns the item that has left the list for this one, if any. */
  add(item: Uint8Array, increment: number): Uint8Array | undefined {
    const print = fingerprintOf(item);
    let count = 0;
    for (const at of this.bucketsOf(item)) count = Math.max(count, this.contest(at, print, increment));
    if (count < this.countAt(0)) return undefined;
    const known = this.idOf(item);
    if (known !== undefined) {
      this.sink(this.array.word(this.offsetOfId(known)), count, known);
      return undefined;
    }
    const id = this.idAt(0) || ++this.ids;
    const listed = this.newItems.get(id) ?? this.array.elements.get(ITEM_OF_ID, numberKey(id));
    const expelled = listed && copyOf(listed);
    if (expelled !== undefined) this.newIds.delete(latin1(expelled));
    this.newItems.set(id, item);
    this.newIds.set(latin1(item), id);
    this.sink(0, count, id);
    return expelled;
  }

  /** The most frequent item comes first. */
  list(): { readonly item: Uint8Array; readonly count: number }[] {
    const listed: { item: Uint8Array; count: number; place: number }[] = [];
    this.array.elements.each(ITEM_OF_ID, {}, (key, stored) => {
      budget.step();
      const item = copyOf(stored);
      const place = this.array.word(this.offsetOfId(readU32(key, 0)));
      const count = this.countAt(place);
      if (count > 0) listed.push({ item, count, place });
    });
    this.array.confirm();
    return listed.sort((a, b) => b.count - a.count || a.place - b.place);
  }

  save(): void {
    const { elements } = this.array;
    this.array.save(topKMeta(this, this.ids, this.draws));
    for (const id of this.newItems.keys()) {
      const stored = elements.get(ITEM_OF_ID, numberKey(id));
      if (stored !== undefined) elements.delete(ID_OF_ITEM, copyOf(stored));
    }
    for (const [id, item] of this.newItems) {
      elements.set(ITEM_OF_ID, numberKey(id), item);
      elements.add(ID_OF_ITEM, item, numberKey(id));
    }
  }

  private idOf(item: Uint8Array): number | undefined {
    const stored = this.array.elements.get(ID_OF_ITEM, item);
    const id = stored && readU32(stored, 0);
    return id === undefined || this.newItems.has(id) ? this.newIds.get(latin1(item)) : id;
  }

  private *bucketsOf(item: Uint8Array): Generator<number> {
    const { width, depth } = this;
    budget.spend(depth * (4 * PROBE_COST + item.length));
    for (let row = 0; row < depth; row++) yield (row * width + (hash32(item, row) % width)) * PAIR_BYTES;
  }

  /**
   * Counts an item in a bucket, and returns its count there. While another item holds the bucket, each unit of the
   * increment lowers that one's count with the probability decay^count. The unit that empties it is the first to count.
   */
  private contest(at: number, print: number, increment: number): number {
    const { array } = this;
    const before = array.word(at + 4);
    let count = before;
    let left = increment;
    if (count > 0 && array.word(at) !== print) {
      while (count > 0 && left > 0 && (left -= this.trialsUntil(this.decay ** count)) >= 0) count--;
      if (count > 0) {
        if (count < before) array.setWord(at + 4, count);
        return 0;
      }
      left++;
    }
    count = Math.min(count + left, MAX_COUNTER);
    array.setWord(at, print);
    array.setWord(at + 4, count);
    return count;
  }

  /** Draws from the geometric distribution. The generator is part of the key, so a handler that runs again draws the same. */
  private trialsUntil(probability: number): number {
    budget.spend(4 * PROBE_COST);
    this.draws = (this.draws + 1) >>> 0;
    const uniform = (hash32(numberKey(this.draws), 0) + 0.5) / 2 ** 32;
    return Math.floor(Math.log(uniform) / Math.log1p(-probability)) + 1;
  }

  /** Puts an entry at a place or below. As in Redis, only its first step passes an equal count, which decides ties. */
  private sink(start: number, count: number, id: number): void {
    let place = start;
    for (let child = 2 * place + 1; child < this.k; child = 2 * place + 1) {
      if (child + 1 < this.k && this.countAt(child + 1) < this.countAt(child)) child++;
      const below = this.countAt(child);
      if (below > count || (below === count && place !== start)) break;
      this.put(place, below, this.idAt(child));
      place = child;
    }
    this.put(place, count, id);
  }

  private put(place: number, count: number, id: number): void {
    this.array.setWord(this.offsetOfPlace(place), count);
    this.array.setWord(this.offsetOfPlace(place) + 4, id);
    if (id > 0) this.array.setWord(this.offsetOfId(id), place);
  }

  private countAt(place: number): number {
    return this.array.word(this.offsetOfPlace(place));
  }

  private idAt(place: number): number {
    return this.array.word(this.offsetOfPlace(place) + 4);
  }

  private offsetOfPlace(place: number): number {
    return bucketBytes(this) + place * PAIR_BYTES;
  }

  private offsetOfId(id: number): number {
    return this.offsetOfPlace(this.k) + 4 * (id - 1);
  }
}
