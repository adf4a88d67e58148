/**
 * Caches parts of a list in cells, in blocks of positions, so that reading the same range again (LRANGE of a timeline)
 * does not scan its cells. It may be dropped at any time.
 *
 * Invariants: a block holds the elements at positions first … first + values.length - 1, without gaps, within one span
 * of BLOCK_POSITIONS. Their bytes never change. A change that would leave a gap drops the block.
 */

import { copyOf } from '../../util/bytes.ts';
import { readStamp } from '../rows/row-key.ts';

const BLOCK_POSITIONS = 128;
const POSITION_BYTES = 8;

/** Memory of a value besides its bytes: a typed array each. */
const VALUE_OVERHEAD = 150;

interface Block {
  first: number;
  readonly values: Uint8Array[];
}

export class ListBlocks {
  private readonly blocks = new Map<number, Block>();
  /** Memory in use, estimated. */
  bytes = 0;

  /** Adds the elements at [from, end), which must be in one block, to `into`. Returns false if they are not cached. */
  collect(from: number, end: number, into: Uint8Array[]): boolean {
    const block = this.blocks.get(blockOf(from));
    if (block === undefined) return false;
    const { first, values } = block;
    if (from < first || end > first + values.length) return false;
    for (let i = from - first; i < end - first; i++) into.push(values[i] as Uint8Array);
    return true;
  }

  /** Caches `values`, the elements from position `first` on, as the whole content of one block. */
  keep(first: number, values: Uint8Array[]): void {
    const number = blockOf(first);
    this.drop(number);
    for (const value of values) this.bytes += sizeOf(value);
    this.blocks.set(number, { first, values });
  }

  /**
   * Applies a committed change. An undefined `value` is a deletion. `stored` says whether the element existed before.
   */
  changed(key: Uint8Array, value: Uint8Array | undefined, stored: boolean): void {
    // A longer key is between two positions, and no block has its element.
    if (key.length > POSITION_BYTES) return;
    const position = readStamp(key, 0);
    const number = blockOf(position);
    const block = this.blocks.get(number);
    if (block === undefined) return;
    const { first, values } = block;
    const at = position - first;
    if (value === undefined) this.removed(number, block, at);
    else if (stored && at >= 0 && at < values.length) {
      this.bytes += sizeOf(value) - sizeOf(values[at] as Uint8Array);
      values[at] = copyOf(value);
    } else if (!stored && at === values.length) {
      values.push(copyOf(value));
      this.bytes += sizeOf(value);
    } else if (!stored && at === -1) {
      values.unshift(copyOf(value));
      block.first--;
      this.bytes += sizeOf(value);
    } else this.drop(number);
  }

  clear(): void {
    this.blocks.clear();
    this.bytes = 0;
  }

  private removed(number: number, block: Block, at: number): void {
    const { values } = block;
    if (values.length > 1 && (at === 0 || at === values.length - 1)) {
      const gone = (at === 0 ? values.shift() : values.pop()) as Uint8Array;
      if (at === 0) block.first++;
      this.bytes -= sizeOf(gone);
    } else this.drop(number);
  }

  private drop(number: number): void {
    const block = this.blocks.get(number);
    if (block === undefined) return;
    for (const value of block.values) this.bytes -= sizeOf(value);
    this.blocks.delete(number);
  }
}

function blockOf(position: number): number {
  return Math.floor(position / BLOCK_POSITIONS);
}

/** The end of the block that has this position. */
export function blockEnd(position: number): number {
  return (blockOf(position) + 1) * BLOCK_POSITIONS;
}

/** The first position of the block that has this position. */
export function blockStart(position: number): number {
  return blockOf(position) * BLOCK_POSITIONS;
}

function sizeOf(value: Uint8Array): number {
  return value.length + VALUE_OVERHEAD;
}
