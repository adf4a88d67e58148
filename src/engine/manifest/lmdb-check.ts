/**
 * Checks an LMDB file before LMDB opens it: LMDB trusts its pages, and one that is truncated, zeroed or overwritten
 * makes it read outside of its memory, which ends the process. Here the same damage becomes an error message.
 *
 * Only the structure is checked (contents have checksums of their own, manifest/lmdb.ts): starting at the newer of
 * the two meta pages, every page of the two trees must exist, have the right kind, and contain its nodes. Layout of
 * version 2 of the format, as the `lmdb` package writes it on 64-bit little-endian machines:
 *
 * ```
 * page   number u64 | transaction u64 | pad u16 | flags u16 | lower u16, upper u16 (or: overflow pages u32) | contents
 * meta   magic u32 | version u32 | address u64 | map size u64 | free tree 48 bytes | main tree 48 bytes | last page u64 |
 *        transaction u64
 * tree   page size u32 (free tree only) | flags u16 | depth u16 | 4 × u64 | root u64
 * node   low u16 | high u16 | flags u16 | key length u16 | key | data; a branch: child = low, high, flags; a leaf: length
 *        = low, high, and with flag 1 the data is the number of the first overflow page
 * ```
 */

const HEADER_BYTES = 24;
const NODE_BYTES = 8;
const MAGIC = 0xbeefc0de;
const KNOWN_VERSION = 2;
const NO_ROOT = 0xffff_ffff_ffff_ffffn;
const MIN_PAGE_BYTES = 256;

const flag = { BRANCH: 1, LEAF: 2, OVERFLOW: 4, META: 8 } as const;
const NODE_OVERFLOW = 1;

/** Deeper than any tree of 2^32 pages. */
const MAX_DEPTH = 32;

/**
 * Describes an error in the structure of an LMDB file. Returns undefined if there is none, or the format version is
 * unknown.
 */
export function lmdbDamage(bytes: Uint8Array): string | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  try {
    return new Check(view).run();
  } catch (error) {
    // Reading past the end of the file.
    if (error instanceof RangeError) return 'it is truncated';
    throw error;
  }
}

class Check {
  readonly #view: DataView;
  #pageBytes = 0;
  #pages = 0;
  /** Pages visited so far: one that is reached twice is part of a cycle. */
  readonly #seen = new Set<number>();

  constructor(view: DataView) {
    this.#view = view;
  }

  run(): string | undefined {
    const view = this.#view;
    if (view.getUint32(HEADER_BYTES, true) !== MAGIC) return 'its first page is not an LMDB meta page';
    if (view.getUint32(HEADER_BYTES + 4, true) !== KNOWN_VERSION) return undefined;
    this.#pageBytes = view.getUint32(HEADER_BYTES + 24, true);
    const sane = this.#pageBytes >= MIN_PAGE_BYTES && (this.#pageBytes & (this.#pageBytes - 1)) === 0;
    if (!sane) return `invalid page size of ${this.#pageBytes} bytes`;
    this.#pages = Math.floor(view.byteLength / this.#pageBytes);
    const second = this.#pageBytes;
    if (view.getUint32(second + HEADER_BYTES, true) !== MAGIC) return 'its second page is not an LMDB meta page';
    const newer = this.#transaction(0) >= this.#transaction(second) ? 0 : second;
    const freeRoot = view.getBigUint64(newer + HEADER_BYTES + 64, true);
    const mainRoot = view.getBigUint64(newer + HEADER_BYTES + 112, true);
    return this.#checkTree(freeRoot, 0) ?? this.#checkTree(mainRoot, 0);
  }

  #transaction(meta: number): bigint {
    return this.#view.getBigUint64(meta + HEADER_BYTES + 128, true);
  }

  #checkTree(root: bigint, depth: number): string | undefined {
    if (root === NO_ROOT) return undefined;
    if (depth > MAX_DEPTH) return 'a tree is too deep';
    const number = Number(root);
    const page = number * this.#pageBytes;
    const missing = this.#claim(number, 1);
    if (missing !== undefined) return missing;
    const flags = this.#view.getUint16(page + 18, true);
    const lower = this.#view.getUint16(page + 20, true);
    const isBranch = (flags & flag.BRANCH) !== 0;
    if (isBranch === ((flags & flag.LEAF) !== 0)) return `page ${number} is neither branch nor leaf`;
    // `lower` and `upper` count from after the header.
    if (lower % 2 !== 0 || HEADER_BYTES + lower > this.#pageBytes)
      return `page ${number} has an invalid number of nodes`;
    for (let i = 0; i < lower / 2; i++) {
      const node = HEADER_BYTES + this.#view.getUint16(page + HEADER_BYTES + 2 * i, true);
      const damage = this.#checkNode(number, page + node, this.#pageBytes - node, isBranch, depth);
      if (damage !== undefined) return damage;
    }
    return undefined;
  }

  #checkNode(number: number, at: number, room: number, isBranch: boolean, depth: number): string | undefined {
    const view = this.#view;
    if (room < NODE_BYTES) return `page ${number} has a node that is out of bounds`;
    const size = view.getUint32(at, true);
    const flags = view.getUint16(at + 4, true);
    const keyBytes = view.getUint16(at + 6, true);
    if (isBranch) {
      if (NODE_BYTES + keyBytes > room) return `page ${number} has a node that is out of bounds`;
      return this.#checkTree(BigInt(size) + (BigInt(flags) << 32n), depth + 1);
    }
    const inPage = (flags & NODE_OVERFLOW) === 0 ? size : 8;
    if (NODE_BYTES + keyBytes + inPage > room) return `page ${number} has a node that is out of bounds`;
    if (inPage === size) return undefined;
    const overflow = Number(view.getBigUint64(at + NODE_BYTES + keyBytes, true));
    const pages = Math.ceil((HEADER_BYTES + size) / this.#pageBytes);
    const missing = this.#claim(overflow, pages);
    if (missing !== undefined) return missing;
    const overflowFlags = view.getUint16(overflow * this.#pageBytes + 18, true);
    return (overflowFlags & flag.OVERFLOW) === 0 ? `page ${overflow} is not an overflow page` : undefined;
  }

  /** Checks that pages exist, carry their number, and are reached only once. */
  #claim(number: number, count: number): string | undefined {
    if (number < 2 || number + count > this.#pages) return `page ${number} is missing`;
    const own = this.#view.getBigUint64(number * this.#pageBytes, true);
    if (own !== BigInt(number)) return `page ${number} is labelled as page ${own}`;
    for (let page = number; page < number + count; page++) {
      if (this.#seen.has(page)) return `page ${page} is referenced twice`;
      this.#seen.add(page);
    }
    return undefined;
  }
}
