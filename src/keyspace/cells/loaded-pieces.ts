/** Copies in memory of the committed pieces of one string. piece-loader.ts makes them, and commits update them. */

import { type Bytes, pooledCopy } from '../../util/bytes.ts';
import { readU32 } from '../../util/big-endian.ts';

/** The pieces [first, past), and the scan that copies them. */
export interface LoadedRange {
  readonly first: number;
  readonly past: number;
  readonly done: Promise<void>;
  isDone: boolean;
}

export class LoadedPieces {
  readonly ranges = new Set<LoadedRange>();
  /** The bytes that scans have copied. */
  bytes = 0;
  /** The number of loads that need these copies. */
  holds = 0;
  private readonly pieces = new Map<number, Bytes | undefined>();

  get(index: number): Bytes | undefined {
    return this.pieces.get(index);
  }

  /** Called for each piece that a commit has written. */
  changed(key: Bytes, value: Bytes | undefined): void {
    this.pieces.set(readU32(key, 0), value === undefined ? undefined : pooledCopy(value));
  }

  /** Called for each piece that a scan has found. A piece that is known already may be newer than the scan. */
  found(key: Bytes, value: Bytes): void {
    const index = readU32(key, 0);
    if (this.pieces.has(index)) return;
    this.pieces.set(index, pooledCopy(value));
    this.bytes += value.length;
  }

  rangeAround(first: number, past: number): LoadedRange | undefined {
    for (const range of this.ranges) if (range.first <= first && past <= range.past) return range;
    return undefined;
  }
}
