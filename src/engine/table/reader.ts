/**
 * Reads one table on the event loop: what is in memory is answered at once, anything else is reported as missing.
 *
 * Invariants: without `tail` the table answers nothing but MISS; cached blocks are in `blocks` by ordinal, partitions in
 * `partitions` by number. `damage` is never unset; from then on every look-up throws it, unless the filter says no.
 */

import type { BlockHit } from './block-reader.ts';
import { findInBlock } from './block-reader.ts';
import type { CachedBlock } from './block-cache.ts';
import { isFilter, mayContain } from './bloom-filter.ts';
import type { EngineError } from '../engine-error.ts';
import { KeyIndex } from './key-index.ts';
import { kind } from '../log/record.ts';
import {
  decodeFooter,
  decodeProperties,
  FOOTER_BYTES,
  openPiece,
  PARTITION_BLOCKS,
  tableDamage,
  type Handle,
  type Properties,
  type TableMeta,
} from './format.ts';
import { textOf } from '../../util/bytes.ts';

/** What a table knows of a key; the first three agree with `lookup`. */
export const tableAnswer = { ABSENT: 0, FOUND: 1, MISS: 2, DELETED: 3 } as const;
export type TableAnswer = (typeof tableAnswer)[keyof typeof tableAnswer];

/** What is missing of a table: its tail, a partition of its index (as -2 - number), or a block (its ordinal). */
export const MISSING_TAIL = -1;

function missingPartition(partition: number): number {
  return -2 - partition;
}

/** The last part of a table, decoded. */
export interface TableTail {
  readonly bytes: Uint8Array;
  /** The filter is bytes[filterStart, filterEnd); empty: there is none. */
  readonly filterStart: number;
  readonly filterEnd: number;
  readonly index: KeyIndex;
  readonly twoLevel: boolean;
  readonly blockCount: number;
  readonly properties: Properties;
  /** Name of the rule by which prefixes are in the filter (`KeyPrefix`). Undefined if the filter has none. */
  readonly prefix: string | undefined;
  /** As `decodeRangeTombstones` takes them. Undefined if there are none. */
  readonly rangeTombstones: Uint8Array | undefined;
}

/** Reads a tail: the last `bytes.length` bytes of the file. Throws `corruption`. */
export function parseTail(bytes: Uint8Array, fileNumber: number, fileBytes: number): TableTail {
  const start = fileBytes - bytes.length;
  const footer = decodeFooter(bytes.subarray(bytes.length - FOOTER_BYTES), fileNumber, fileBytes);
  const piece = (handle: Handle): Uint8Array => {
    const from = handle.offset - start;
    if (from < 0 || from + handle.length > bytes.length)
      throw tableDamage(fileNumber, handle.offset, 'a block handle points outside the metadata section');
    return openPiece(bytes, from, from + handle.length, fileNumber, handle.offset);
  };
  const properties = decodeProperties(piece(footer.properties));
  const prefix = properties.get('prefix');
  let filterStart = 0;
  let filterEnd = 0;
  if (footer.filter.length > 0) {
    const filter = piece(footer.filter);
    filterStart = filter.byteOffset - bytes.byteOffset;
    filterEnd = filterStart + filter.length;
    if (!isFilter(filterStart, filterEnd)) throw tableDamage(fileNumber, footer.filter.offset, 'invalid bloom filter');
  }
  return {
    bytes,
    filterStart,
    filterEnd,
    index: KeyIndex.parse(piece(footer.index)),
    twoLevel: footer.twoLevel,
    blockCount: Number(textOf(properties.get('blocks') ?? new Uint8Array(0))),
    properties,
    prefix: prefix === undefined ? undefined : textOf(prefix),
    rangeTombstones: footer.rangeTombstones.length > 0 ? piece(footer.rangeTombstones) : undefined,
  };
}

export class Table {
  readonly meta: TableMeta;
  tail: TableTail | undefined = undefined;
  /** Set by every use, cleared by the table cache when it looks for a tail to evict. */
  tailUsed = false;
  tailPinnedUntil = 0;
  /** Readers that are still loading other things, and will need the tail after that. */
  tailHolds = 0;
  /** Cached blocks and partitions; allocated when the tail is loaded for the first time. */
  blocks: (CachedBlock | undefined)[] = [];
  partitions: (CachedBlock | undefined)[] = [];
  damage: EngineError | undefined = undefined;
  /** How often a block or partition was asked for and was in memory. */
  uses = 0;
  /** After MISS: what is missing. */
  missing = MISSING_TAIL;

  constructor(meta: TableMeta) {
    this.meta = meta;
  }

  /** Sets a tail that was loaded. */
  setTail(tail: TableTail): void {
    this.tail = tail;
    this.tailUsed = true;
    if (this.blocks.length > 0 || tail.blockCount === 0) return;
    this.blocks = Array.from<CachedBlock | undefined>({ length: tail.blockCount });
    if (tail.twoLevel) this.partitions = Array.from<CachedBlock | undefined>({ length: tail.index.count });
  }

  /**
   * Looks for the newest record of key[0, keyLength) up to `sequence`; `hash` is the key's. On FOUND the value is
   * `hitBlock[hit.valueStart, hit.valueEnd)`; on MISS `missing` says what to load. Range tombstones are not looked at.
   */
  get(key: Uint8Array, keyLength: number, hash: number, sequence: number, hit: BlockHit): TableAnswer {
    const tail = this.tail;
    if (tail === undefined) {
      if (this.damage !== undefined) throw this.damage;
      this.missing = MISSING_TAIL;
      return tableAnswer.MISS;
    }
    this.tailUsed = true;
    if (tail.filterEnd > 0 && !mayContain(tail.bytes, tail.filterStart, tail.filterEnd, hash))
      return tableAnswer.ABSENT;
    if (this.damage !== undefined) throw this.damage;
    const ordinal = this.locate(tail, key, 0, keyLength);
    if (ordinal >= tail.blockCount) return tableAnswer.ABSENT;
    if (ordinal < 0) return tableAnswer.MISS;
    return this.find(ordinal, key, keyLength, sequence, hit);
  }

  /** Whether it is known without the disk that the table says nothing of a key with this hash. */
  denies(hash: number): boolean {
    const { tail } = this;
    if (tail === undefined || tail.filterEnd === 0 || this.meta.rangeTombstones.count > 0) return false;
    this.tailUsed = true;
    return !mayContain(tail.bytes, tail.filterStart, tail.filterEnd, hash);
  }

  /** The last step of a `get`, in the block that it missed. */
  find(ordinal: number, key: Uint8Array, keyLength: number, sequence: number, hit: BlockHit): TableAnswer {
    const block = this.blocks[ordinal];
    if (block === undefined || block.bytes === undefined) {
      this.missing = ordinal;
      return tableAnswer.MISS;
    }
    block.touch();
    this.uses++;
    this.hitBlock = block.bytes;
    if (!findInBlock(block.bytes, key, keyLength, sequence, hit)) return tableAnswer.ABSENT;
    return hit.kind === kind.PUT ? tableAnswer.FOUND : tableAnswer.DELETED;
  }

  /** The block of the last FOUND. */
  hitBlock: Uint8Array = new Uint8Array(0);

  /**
   * Ordinal of the block where key[start, end) is or would be; blockCount if it is after all of them; negative:
   * `missing`.
   */
  locate(tail: TableTail, key: Uint8Array, start: number, end: number): number {
    const at = tail.index.firstNotBelow(key, start, end);
    if (!tail.twoLevel) return at;
    if (at === tail.index.count) return tail.blockCount;
    const partition = this.partition(at);
    if (partition === undefined) return this.missing;
    return at * PARTITION_BLOCKS + partition.firstNotBelow(key, start, end);
  }

  /** A partition of the index. Returns undefined, and sets `missing`, if it is not in memory. */
  partition(number: number): KeyIndex | undefined {
    const cached = this.partitions[number];
    if (cached === undefined || cached.index === undefined) {
      this.missing = missingPartition(number);
      return undefined;
    }
    cached.touch();
    this.uses++;
    return cached.index;
  }

  /** The block with this ordinal. Returns undefined, and sets `missing`, if it is not in memory. */
  block(ordinal: number): Uint8Array | undefined {
    const cached = this.blocks[ordinal];
    if (cached === undefined || cached.bytes === undefined) {
      this.missing = ordinal;
      return undefined;
    }
    cached.touch();
    this.uses++;
    return cached.bytes;
  }
}
