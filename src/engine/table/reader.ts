/**
 * Reads one table on the event loop: what is in memory is answered at once, anything else is reported as missing.
 *
 * A *part* of a table is something that is loaded and cached as a unit, and is named by a number: a data block by its
 * ordinal, and the summary and the pages of the filter and the index by negative numbers. The parts of a blob file are its
 * values, which are named by their offsets.
 *
 * Invariant: `damage` is never unset; from then on every look-up throws it, unless a cached page of the filter excludes
 * the key.
 */

import type { BlockHit } from './block-reader.ts';
import { findInBlock } from './block-reader.ts';
import type { CachedBlock, Slots } from './block-cache.ts';
import { lineOffset, lineMayContain } from './bloom-filter.ts';
import type { EngineError } from '../engine-error.ts';
import type { KeyIndex } from './key-index.ts';
import { kind } from '../log/record.ts';
import type { TableMeta } from './format.ts';
import { FILTER_PAGE_BYTES, type TableSummary } from './summary.ts';

/** What a table knows of a key; the first three agree with `lookup`. */
export const tableAnswer = { ABSENT: 0, FOUND: 1, MISS: 2, DELETED: 3 } as const;
export type TableAnswer = (typeof tableAnswer)[keyof typeof tableAnswer];

export const SUMMARY_PART = -1;

export function indexPart(page: number): number {
  return -2 - 2 * page;
}

export function filterPart(page: number): number {
  return -3 - 2 * page;
}

/** The inverse of `indexPart` and `filterPart`. */
export function pageOfPart(part: number): { readonly isFilter: boolean; readonly page: number } {
  return { isFilter: (part & 1) === 1, page: (-2 - part) >> 1 };
}

export class Table {
  readonly meta: TableMeta;
  /** The cached data blocks, and the other cached parts. */
  readonly blocks: Slots = new Map();
  readonly pages: Slots = new Map();
  damage: EngineError | undefined = undefined;
  /** In a blob file: the values that were found to be damaged, by their offsets. The others can still be read. */
  damagedValues: Map<number, EngineError> | undefined = undefined;
  /** No version names the table any more. */
  isForgotten = false;
  /** How often a data block was asked for and was in memory. All tables of a cache share the counter. */
  readonly #uses: { count: number };
  /** After MISS: the part that is missing. */
  missing = SUMMARY_PART;
  #summary: CachedBlock | undefined = undefined;

  constructor(meta: TableMeta, uses = { count: 0 }) {
    this.#uses = uses;
    this.meta = meta;
  }

  /**
   * Looks for the newest record of key[0, keyLength) up to `sequence`; `hash` is the key's. On FOUND the value is
   * `hit.block[hit.valueStart, hit.valueEnd)`; on MISS `missing` says what to load. Range tombstones are not looked at.
   */
  get(key: Uint8Array, keyLength: number, hash: number, sequence: number, hit: BlockHit): TableAnswer {
    const mayContain = this.mayContain(hash);
    if (mayContain === false) return tableAnswer.ABSENT;
    if (this.damage !== undefined) throw this.damage;
    const summary = this.summary();
    if (mayContain === undefined || summary === undefined) return tableAnswer.MISS;
    const ordinal = this.locate(summary, key, 0, keyLength);
    if (ordinal >= summary.blockCount) return tableAnswer.ABSENT;
    if (ordinal < 0) return tableAnswer.MISS;
    return this.find(ordinal, key, keyLength, sequence, hit);
  }

  /** Asks the filter. Returns undefined, and sets `missing`, if a part that it needs is not in memory. */
  mayContain(hash: number): boolean | undefined {
    const summary = this.summary();
    if (summary === undefined) return undefined;
    if (summary.filterLines === 0) return true;
    const offset = lineOffset(hash, summary.filterLines);
    const page = this.#use(this.pages, filterPart(Math.floor(offset / FILTER_PAGE_BYTES)))?.bytes;
    return page === undefined
      ? undefined
      : lineMayContain(page, offset % FILTER_PAGE_BYTES, summary.filterBitsSet, hash);
  }

  /** Whether it is known without the disk that the table says nothing of a key with this hash. */
  denies(hash: number): boolean {
    return this.meta.rangeTombstones.count === 0 && this.mayContain(hash) === false;
  }

  /** The last step of a `get`, in the block that it missed. */
  find(ordinal: number, key: Uint8Array, keyLength: number, sequence: number, hit: BlockHit): TableAnswer {
    const block = this.block(ordinal)?.bytes;
    if (block === undefined) return tableAnswer.MISS;
    hit.block = block;
    if (!findInBlock(block, key, keyLength, sequence, hit)) return tableAnswer.ABSENT;
    return hit.kind === kind.DELETE ? tableAnswer.DELETED : tableAnswer.FOUND;
  }

  /**
   * Ordinal of the block where key[start, end) is or would be; blockCount if it is after all of them; negative:
   * `missing`.
   */
  locate({ top, blockCount, blocksPerPage }: TableSummary, key: Uint8Array, start: number, end: number): number {
    const page = top === undefined ? 0 : top.firstNotBelow(key, start, end);
    if (page === top?.count) return blockCount;
    const index = this.indexPage(page);
    return index === undefined ? this.missing : page * blocksPerPage + index.firstNotBelow(key, start, end);
  }

  /** This and the next two methods return undefined, and set `missing`, if the part is not in memory. */
  summary(): TableSummary | undefined {
    // Every look-up needs the summary, so its entry is remembered until the cache has emptied it.
    if (this.#summary?.decoded === undefined) this.#summary = this.#use(this.pages, SUMMARY_PART);
    else this.#summary.touch();
    return this.#summary?.decoded as TableSummary | undefined;
  }

  indexPage(page: number): KeyIndex | undefined {
    return this.#use(this.pages, indexPart(page))?.decoded as KeyIndex | undefined;
  }

  block(ordinal: number): CachedBlock | undefined {
    const block = this.#use(this.blocks, ordinal);
    if (block !== undefined) this.#uses.count++;
    return block;
  }

  /** Returns a part if it is in memory, without counting that as a use. */
  peek(part: number): CachedBlock | undefined {
    const cached = (part < 0 ? this.pages : this.blocks).get(part);
    return cached?.isEmpty === false ? cached : undefined;
  }

  #use(slots: Slots, part: number): CachedBlock | undefined {
    const cached = slots.get(part);
    if (cached === undefined || cached.isEmpty) {
      this.missing = part;
      return undefined;
    }
    cached.touch();
    return cached;
  }
}
