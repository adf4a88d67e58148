/**
 * Caches the keys of a collection in arbitrary order, so that random draws and set operations need no scan.
 * It may be dropped at any time.
 *
 * ```
 * keys     u32 length | key, one after another, including deleted ones
 * places   the offset in `keys` of the key with this number
 * hashes   the hash of the key with this number
 * index    open addressing by the key's hash: its number, counted from 1; 0: free. At most half full
 * ```
 *
 * Invariants: each key has one number below `count`. The bytes of `keys` are never overwritten, so a drawn key stays
 * valid.
 */

import { compareRanges, copyInto, EMPTY } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { hashKey } from '../../engine/table/bloom-filter.ts';
import { ElementGathering } from './element-gathering.ts';
import type { ElementSteps } from './element-steps.ts';

/** The maximum number of elements in a bag, which takes about 40 MB with short keys. */
export const MAX_BAGGED = 1_000_000;

const LENGTH_BYTES = 4;
const FIRST_KEYS = 64;

export class ElementBag {
  count = 0;
  private keys = EMPTY;
  private end = 0;
  /** Bytes of deleted keys. */
  private gone = 0;
  private places = new Uint32Array(FIRST_KEYS);
  private hashes = new Int32Array(FIRST_KEYS);
  private index = new Uint32Array(2 * FIRST_KEYS);
  private gathering: ElementGathering | undefined = undefined;
  private finish: () => void = () => {};

  /** Memory in use, estimated. */
  get bytes(): number {
    return this.keys.length + this.places.byteLength + this.hashes.byteLength + this.index.byteLength;
  }

  /** Whether the bag has been filled with all elements. */
  get isReady(): boolean {
    return this.gathering === undefined;
  }

  /** Fills the bag from a scan, in slices. If `ended` is called with false, the bag is unusable. */
  gather(steps: ElementSteps, rest: () => Promise<void>, ended: (isDone: boolean) => void): void {
    const gathering = new ElementGathering(steps, (key) => this.add(key), rest);
    this.gathering = gathering;
    this.finish = (): void => {
      if (this.gathering === undefined) return;
      this.gathering = undefined;
      for (const { key, by } of gathering.noted ?? []) this.changed(key, by > 0);
      ended(gathering.noted !== undefined);
    };
    gathering.run().then(this.finish, () => ended(false));
  }

  /**
   * Adds up to `count` elements immediately. Otherwise the bag would fill slowly while the ticks are busy with draws.
   */
  hasten(count: number): void {
    if (this.gathering?.advance(count) === true) this.finish();
  }

  /** Applies a committed change. */
  changed(key: Uint8Array, isThere: boolean): void {
    if (this.gathering !== undefined) this.gathering.note(key, isThere ? 1 : -1);
    else if (isThere) this.add(key);
    else this.remove(key);
  }

  /** Requires: 0 ≤ number < count. The caller must not change the bytes. */
  at(number: number): Uint8Array {
    const start = (this.places[number] as number) + LENGTH_BYTES;
    return this.keys.subarray(start, start + readU32(this.keys, start - LENGTH_BYTES));
  }

  /** Returns the keys that are in all of the other bags or, if `wanted` is false, in none. They are in no particular order. */
  select(others: readonly ElementBag[], wanted: boolean): Uint8Array[] {
    const { keys, places, hashes, count } = this;
    const selected: Uint8Array[] = [];
    for (let number = 0; number < count; number++) {
      const start = (places[number] as number) + LENGTH_BYTES;
      const end = start + readU32(keys, start - LENGTH_BYTES);
      let passed = 0;
      for (; passed < others.length; passed++) {
        const isThere = (others[passed] as ElementBag).find(keys, hashes[number] as number, start, end) >= 0;
        if (isThere !== wanted) break;
      }
      if (passed === others.length) selected.push(keys.subarray(start, end));
    }
    return selected;
  }

  private add(key: Uint8Array): void {
    const hash = hashOf(key);
    if (this.find(key, hash) >= 0) return;
    if (this.count === this.places.length) this.growPlaces();
    if (this.end + LENGTH_BYTES + key.length > this.keys.length) this.growKeys(LENGTH_BYTES + key.length);
    const place = this.end;
    writeU32(this.keys, place, key.length);
    copyInto(this.keys, place + LENGTH_BYTES, key);
    this.end += LENGTH_BYTES + key.length;
    this.hashes[this.count] = hash;
    this.places[this.count++] = place;
    this.enter(this.count, hash);
  }

  /** Removes a key, and gives its number to the last key. */
  private remove(key: Uint8Array): void {
    const at = this.find(key, hashOf(key));
    if (at < 0) return;
    const number = (this.index[at] as number) - 1;
    this.free(at);
    this.count--;
    this.gone += LENGTH_BYTES + key.length;
    if (number === this.count) return;
    const { index, hashes, count } = this;
    const mask = index.length - 1;
    let last = (hashes[count] as number) & mask;
    while (index[last] !== count + 1) last = (last + 1) & mask;
    index[last] = number + 1;
    hashes[number] = hashes[count] as number;
    this.places[number] = this.places[this.count] as number;
  }

  /** Returns the position of key[from, to) in the index, or -1. */
  private find(key: Uint8Array, hash: number, from = 0, to = key.length): number {
    const { index, keys, places, hashes } = this;
    const mask = index.length - 1;
    for (let at = hash & mask; index[at] !== 0; at = (at + 1) & mask) {
      if (hashes[(index[at] as number) - 1] !== hash) continue;
      const start = (places[(index[at] as number) - 1] as number) + LENGTH_BYTES;
      const end = start + readU32(keys, start - LENGTH_BYTES);
      if (end - start === to - from && compareRanges(keys, start, end, key, from, to) === 0) return at;
    }
    return -1;
  }

  private enter(entry: number, hash: number): void {
    const { index } = this;
    const mask = index.length - 1;
    let at = hash & mask;
    while (index[at] !== 0) at = (at + 1) & mask;
    index[at] = entry;
  }

  /** Frees an index slot and moves up displaced entries behind it. */
  private free(at: number): void {
    const { index } = this;
    const mask = index.length - 1;
    let hole = at;
    index[hole] = 0;
    for (let i = (hole + 1) & mask; index[i] !== 0; i = (i + 1) & mask) {
      const home = (this.hashes[(index[i] as number) - 1] as number) & mask;
      if (((i - home) & mask) < ((i - hole) & mask)) continue;
      index[hole] = index[i] as number;
      index[i] = 0;
      hole = i;
    }
  }

  private growPlaces(): void {
    const places = new Uint32Array(2 * this.places.length);
    places.set(this.places);
    this.places = places;
    const hashes = new Int32Array(places.length);
    hashes.set(this.hashes);
    this.hashes = hashes;
    this.index = new Uint32Array(2 * places.length);
    for (let number = 0; number < this.count; number++) this.enter(number + 1, hashes[number] as number);
  }

  /** Makes room for more keys, dropping deleted ones. */
  private growKeys(wanted: number): void {
    const before = this.keys;
    const keys = new Uint8Array(Math.max(1024, 2 * (this.end - this.gone + wanted)));
    let end = 0;
    for (let number = 0; number < this.count; number++) {
      const start = this.places[number] as number;
      const next = start + LENGTH_BYTES + readU32(before, start);
      copyInto(keys, end, before, start, next);
      this.places[number] = end;
      end += next - start;
    }
    this.keys = keys;
    this.end = end;
    this.gone = 0;
  }
}

function hashOf(key: Uint8Array): number {
  return hashKey(key, 0, key.length) | 0;
}
