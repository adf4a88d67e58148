/**
 * A cuckoo filter (Fan et al., 2014) that places items as RedisBloom does. An item is a fingerprint of one byte in one
 * of two buckets of some table. Table n has `buckets × expansion^n` buckets, which is a power of two.
 *
 * ```
 * numbers   tables | buckets | items | deletions | bucket size | iterations | expansion
 * array     the buckets of each table; 0 is a free slot
 * ```
 */

import { MAX_BUCKET_SIZE, MAX_EXPANSION, MAX_ITERATIONS } from './directives.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { sum } from '../../util/arrays.ts';
import { budget } from '../../util/budget.ts';
import { hash64, high, low } from '../murmur.ts';
import { isWithin, PROBE_COST } from './sketch-row.ts';
import { MAX_SKETCH_BYTES, metaNumber, metaOf, SparseBytes } from './sparse-bytes.ts';

const MAX_TABLES = 65_535;

/** Buckets are chosen by the low 32 bits of a hash. */
const MAX_TABLE_BYTES = 2 ** 32;

/** With more tables than this, a command remembers where its items have found no room. */
const FEW_TABLES = 32;

const FREE = 0;
const NOWHERE = -1;

export interface CuckooShape {
  tables: number;
  readonly buckets: number;
  items: number;
  /** Since the last compaction. */
  deletions: number;
  readonly bucketSize: number;
  readonly iterations: number;
  readonly expansion: number;
}

export function cuckooNumbers(shape: CuckooShape): number[] {
  const { tables, buckets, items, deletions, bucketSize, iterations, expansion } = shape;
  return [tables, buckets, items, deletions, bucketSize, iterations, expansion];
}

/** The inverse of `cuckooNumbers`. It asks for the numbers in order. */
export function cuckooOfNumbers(at: (index: number) => number): CuckooShape {
  return {
    tables: at(0),
    buckets: at(1),
    items: at(2),
    deletions: at(3),
    bucketSize: at(4),
    iterations: at(5),
    expansion: at(6),
  };
}

/** Rounds up to a power of two, but leaves 0. */
export function powerOfTwo(value: number): number {
  return 2 ** Math.ceil(Math.log2(value));
}

export function tableLengths({ tables, buckets, bucketSize, expansion }: CuckooShape): number[] {
  const lengths: number[] = [];
  for (let length = buckets * bucketSize; lengths.length < tables; length *= expansion) lengths.push(length);
  return lengths;
}

export function isValidCuckoo(shape: CuckooShape): boolean {
  const { tables, buckets, items, deletions, bucketSize, iterations, expansion } = shape;
  return (
    isWithin(tables, 1, MAX_TABLES) &&
    isWithin(items + deletions, 0, 2 ** 52) &&
    isWithin(bucketSize, 1, MAX_BUCKET_SIZE) &&
    isWithin(iterations, 1, MAX_ITERATIONS) &&
    expansion <= MAX_EXPANSION &&
    [buckets, expansion].every((value) => value === powerOfTwo(value)) &&
    tableLengths(shape).every((length) => isWithin(length, 1, MAX_TABLE_BYTES)) &&
    sum(tableLengths(shape)) <= MAX_SKETCH_BYTES
  );
}

interface Table {
  readonly start: number;
  readonly buckets: number;
}

/** A fingerprint, and a number that selects one of its two buckets in any table. */
interface Entry {
  readonly print: number;
  readonly hash: number;
}

function entryOf(item: Uint8Array): Entry {
  hash64(item, 0, 0);
  // 2^32 is 1 modulo 255.
  return { print: ((high + low) % 255) + 1, hash: low | 0 };
}

function otherHash({ print, hash }: Entry): number {
  return hash ^ Math.imul(print, 0x5bd1e995);
}

export class CuckooFilter {
  readonly array: SparseBytes;
  readonly shape: CuckooShape;
  /** The newest comes first. */
  private tables: Table[];
  private isChanged = false;
  /**
   * For an entry, the number of oldest tables in which both its buckets are full. Adding frees no slot, so a repeated
   * item, which needs a new table for every few copies, does not have to search them again.
   */
  private fullTables: Map<number, number> | undefined = undefined;

  constructor(elements: Elements) {
    this.array = new SparseBytes(elements);
    this.shape = cuckooOfNumbers((i) => metaNumber(elements.meta, i));
    this.tables = this.layOut();
  }

  has(item: Uint8Array): boolean {
    const entry = entryOf(item);
    return this.find(this.tables, entry, entry.print) !== NOWHERE;
  }

  /** As in Redis, a fingerprint counts twice if its two buckets are the same. */
  count(item: Uint8Array): number {
    const entry = entryOf(item);
    let count = 0;
    for (const table of this.tables) {
      for (const start of [this.bucket(table, entry.hash), this.bucket(table, otherHash(entry))])
        for (let i = 0; i < this.shape.bucketSize; i++) if (this.array.byte(start + i) === entry.print) count++;
    }
    return count;
  }

  /** Returns false if there is no room, and the filter cannot grow. */
  add(item: Uint8Array): boolean {
    const entry = entryOf(item);
    const { shape } = this;
    if (!this.placeAnywhere(entry) && !this.displace(entry)) {
      if (!this.grow()) return false;
      this.place(this.tables, entry);
    }
    shape.items++;
    this.isChanged = true;
    return true;
  }

  /**
   * Returns false if the item is absent. It takes the match in the largest table: if that belongs to another item, then
   * both have the same buckets in all smaller tables, so the remaining fingerprint serves the other one.
   */
  delete(item: Uint8Array): boolean {
    const entry = entryOf(item);
    const at = this.find(this.tables, entry, entry.print);
    if (at === NOWHERE) return false;
    this.array.setByte(at, FREE);
    this.fullTables = undefined;
    this.shape.items = Math.max(0, this.shape.items - 1);
    this.shape.deletions++;
    this.isChanged = true;
    return true;
  }

  /** Moves fingerprints to older tables, and drops the newest while they become empty. Only `isThorough` goes on after that. */
  compact(isThorough: boolean): void {
    const { shape } = this;
    const older = this.tables.toReversed();
    const homeless = older.length > FEW_TABLES ? new Set<number>() : undefined;
    while (older.length > 1) {
      const isEmptied = this.drain(older.pop() as Table, older, homeless);
      if (isEmptied && shape.tables === older.length + 1) shape.tables--;
      else if (!isThorough) break;
    }
    this.tables = this.layOut();
    this.fullTables = undefined;
    shape.deletions = 0;
    this.isChanged = true;
  }

  /** Throws `Miss`. */
  save(): void {
    this.array.save(this.isChanged ? metaOf(cuckooNumbers(this.shape)) : undefined);
  }

  /** Returns false if the filter cannot have another table. */
  private grow(): boolean {
    const { shape } = this;
    const newest = this.tables[0] as Table;
    const table = {
      start: newest.start + newest.buckets * shape.bucketSize,
      buckets: newest.buckets * shape.expansion,
    };
    const length = table.buckets * shape.bucketSize;
    const room = Math.min(MAX_TABLE_BYTES, MAX_SKETCH_BYTES - table.start);
    if (shape.tables === MAX_TABLES || !isWithin(length, 1, room)) return false;
    shape.tables = this.tables.unshift(table);
    return true;
  }

  private placeAnywhere(entry: Entry): boolean {
    const { tables } = this;
    if (tables.length <= FEW_TABLES) return this.place(tables, entry);
    this.fullTables ??= new Map();
    const name = this.nameOf(entry);
    if (this.place(tables, entry, tables.length - (this.fullTables.get(name) ?? 0))) return true;
    this.fullTables.set(name, tables.length);
    return false;
  }

  /** Entries with the same name have the same buckets in every table. Tables of one size use the same bits of a hash. */
  private nameOf({ print, hash }: Entry): number {
    const { expansion, buckets } = this.shape;
    return (expansion === 1 ? hash & (buckets - 1) : hash) * 256 + print;
  }

  private layOut(): Table[] {
    const tables: Table[] = [];
    let start = 0;
    for (const length of tableLengths(this.shape)) {
      tables.push({ start, buckets: length / this.shape.bucketSize });
      start += length;
    }
    return tables.reverse();
  }

  private bucket({ start, buckets }: Table, hash: number): number {
    const { bucketSize } = this.shape;
    budget.spend(PROBE_COST * bucketSize);
    return start + ((hash & (buckets - 1)) >>> 0) * bucketSize;
  }

  private findInBucket(table: Table, hash: number, value: number): number {
    const start = this.bucket(table, hash);
    for (let at = start; at < start + this.shape.bucketSize; at++) if (this.array.byte(at) === value) return at;
    return NOWHERE;
  }

  /** Returns the first slot with this value among the entry's buckets in the first `count` tables. */
  private find(tables: readonly Table[], entry: Entry, value: number, count = tables.length): number {
    for (let i = 0; i < count; i++) {
      const table = tables[i] as Table;
      let at = this.findInBucket(table, entry.hash, value);
      if (at === NOWHERE) at = this.findInBucket(table, otherHash(entry), value);
      if (at !== NOWHERE) return at;
    }
    return NOWHERE;
  }

  private place(tables: readonly Table[], entry: Entry, count = tables.length): boolean {
    const at = this.find(tables, entry, FREE, count);
    if (at !== NOWHERE) this.array.setByte(at, entry.print);
    return at !== NOWHERE;
  }

  /** Looks for a chain of moves in the newest table that ends at a free slot, and makes them only if there is one. */
  private displace({ print, hash }: Entry): boolean {
    const { array, shape } = this;
    const table = this.tables[0] as Table;
    const moves = new Map<number, number>();
    for (let step = 0; step < shape.iterations; step++) {
      const slot = this.bucket(table, hash) + (step % shape.bucketSize);
      const displaced = moves.get(slot) ?? array.byte(slot);
      moves.set(slot, print);
      print = displaced;
      hash = otherHash({ print, hash });
      const free = this.findInBucket(table, hash, FREE);
      if (free === NOWHERE) continue;
      for (const [at, value] of moves.set(free, print)) array.setByte(at, value);
      return true;
    }
    return false;
  }

  /** Returns whether the table has become empty. `homeless` collects the entries that no older table has room for. */
  private drain({ start, buckets }: Table, older: readonly Table[], homeless: Set<number> | undefined): boolean {
    const { bucketSize } = this.shape;
    let isEmptied = true;
    for (const [from, to] of this.array.filledParts(start, start + buckets * bucketSize)) {
      budget.spend(PROBE_COST * (to - from));
      for (let at = from; at < to; at++) {
        const print = this.array.byte(at);
        if (print === FREE) continue;
        const entry = { print, hash: Math.floor((at - start) / bucketSize) };
        if (homeless?.has(this.nameOf(entry)) !== true && this.place(older, entry)) this.array.setByte(at, FREE);
        else {
          homeless?.add(this.nameOf(entry));
          isEmptied = false;
        }
      }
    }
    return isEmptied;
  }
}
