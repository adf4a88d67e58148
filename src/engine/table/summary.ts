/**
 * What a reader must know of an SSTable to load its filter and its index page by page. It is made from the table's tail.
 *
 * The pages of an index are its partitions, or the whole index if it has one level. Each has a checksum in the file. The
 * filter has only one checksum for all of it. So the summary computes a checksum for each page of the filter when the
 * whole filter has just been verified, and a page that is read later is verified against that.
 */

import { crc32c } from '@node-rs/crc32';
import { copyOf } from '../../util/bytes.ts';
import { LINE_BYTES } from './bloom-filter.ts';
import { PARTITION_BLOCKS, type Handle } from './format.ts';
import { KeyIndex } from './key-index.ts';
import type { TableTail } from './tail.ts';

/** A whole number of lines, so that a look-up needs only one page. */
export const FILTER_PAGE_BYTES = 64 * LINE_BYTES;

/** An estimate of the heap that the objects of a summary take. */
const OBJECT_BYTES = 1000;

export class TableSummary {
  readonly blockCount: number;
  /** The number of data blocks to which each page of the index but the last refers. */
  readonly blocksPerPage: number;
  /** The top level of the index. Undefined if the index has one level. */
  readonly top: KeyIndex | undefined;
  /** 0 if the table has no filter. */
  readonly filterLines: number;
  readonly filterBitsSet: number;
  /** As in `TableTail`. */
  readonly prefix: string | undefined;
  /** The memory that the summary takes. */
  readonly extraBytes: number;
  readonly #index: Handle;
  readonly #filterOffset: number;
  readonly #filterChecksums: Uint32Array;

  constructor({ footer, filter, indexBytes, twoLevel, blockCount, prefix }: TableTail) {
    this.blockCount = blockCount;
    this.blocksPerPage = twoLevel ? PARTITION_BLOCKS : Math.max(blockCount, 1);
    // A view would keep the whole tail in memory.
    this.top = twoLevel ? KeyIndex.parse(copyOf(indexBytes)) : undefined;
    this.filterLines = filter === undefined ? 0 : (filter.length - 1) / LINE_BYTES;
    this.filterBitsSet = filter?.at(-1) ?? 0;
    this.prefix = prefix;
    this.#index = footer.index;
    this.#filterOffset = footer.filter.offset;
    this.#filterChecksums = Uint32Array.from(filterPages(filter), (page) => crc32c(page));
    const topBytes = this.top === undefined ? 0 : indexBytes.length + this.top.extraBytes;
    this.extraBytes = OBJECT_BYTES + this.#filterChecksums.byteLength + topBytes;
  }

  indexPage(page: number): Handle {
    const { top } = this;
    if (top === undefined) return this.#index;
    return { offset: top.offset(page), length: top.offset(page + 1) - top.offset(page) };
  }

  filterPage(page: number): Handle {
    const start = page * FILTER_PAGE_BYTES;
    const length = Math.min(FILTER_PAGE_BYTES, this.filterLines * LINE_BYTES - start);
    return { offset: this.#filterOffset + start, length };
  }

  isFilterPage(page: number, bytes: Uint8Array): boolean {
    return crc32c(bytes) === this.#filterChecksums[page];
  }
}

/** The pages of a filter, as views. The filter's last byte, which is not part of a line, is in none of them. */
export function filterPages(filter: Uint8Array | undefined): Uint8Array[] {
  if (filter === undefined) return [];
  const lines = filter.subarray(0, -1);
  return Array.from({ length: Math.ceil(lines.length / FILTER_PAGE_BYTES) }, (_, page) =>
    lines.subarray(page * FILTER_PAGE_BYTES, (page + 1) * FILTER_PAGE_BYTES),
  );
}
