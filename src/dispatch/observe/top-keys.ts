/**
 * The keys with the highest sums among any number of keys, in bounded memory: lossy counting. When there are twice as many
 * as are kept, the smaller half is forgotten, so a key with a small share may be missing or too low, never too high.
 */

import { latin1 } from '../../util/bytes.ts';

export interface TopKey {
  /** latin1. */
  readonly key: string;
  readonly database: number;
  readonly sum: number;
}

/** Separates database and key. */
const MARK = ':';

/** If the keys are longer than this on average, fewer of them are kept. */
const KEPT_BYTES_PER_KEY = 2_048;

export class TopKeys {
  private readonly kept: number;
  private readonly sums = new Map<string, number>();
  private bytes = 0;
  /** The total over all keys, including evicted ones. */
  total = 0;

  constructor(kept: number) {
    this.kept = kept;
  }

  add(database: number, key: Uint8Array, amount: number): void {
    const name = `${database}${MARK}${latin1(key)}`;
    this.total += amount;
    const sum = this.sums.get(name);
    if (sum === undefined) this.bytes += name.length;
    this.sums.set(name, (sum ?? 0) + amount);
    if (Math.max(this.sums.size, this.bytes / KEPT_BYTES_PER_KEY) >= 2 * this.kept) this.forgetHalf();
  }

  /** Highest first. */
  highest(count: number): TopKey[] {
    return this.sorted()
      .slice(0, count)
      .map(([name, sum]) => {
        const mark = name.indexOf(MARK);
        return { database: Number(name.slice(0, mark)), key: name.slice(mark + 1), sum };
      });
  }

  private sorted(): [string, number][] {
    return [...this.sums].sort(([, a], [, b]) => b - a);
  }

  private forgetHalf(): void {
    this.bytes = 0;
    for (const [rank, [name]] of this.sorted().entries()) {
      if (rank < this.kept && this.bytes + name.length <= this.kept * KEPT_BYTES_PER_KEY) this.bytes += name.length;
      else this.sums.delete(name);
    }
  }
}
