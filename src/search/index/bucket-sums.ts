/** For each bucket, a count and a sum of hashes modulo 2^32. Replicas compare their matches and their tables by these. */

import type { Buckets } from '../../keyspace/rows/buckets.ts';

export class BucketSums {
  readonly counts: Uint32Array;
  readonly hashes: Uint32Array;
  private readonly ofSlot: Uint16Array | undefined;

  /** Without buckets, all slots form one, whose hash stays 0. */
  constructor(buckets: Buckets | undefined) {
    this.counts = new Uint32Array(buckets?.count ?? 1);
    this.hashes = new Uint32Array(this.counts.length);
    this.ofSlot = buckets?.ofSlot;
  }

  /** Negative numbers take back what was added. */
  add(slot: number, count: number, hash: number): void {
    const { counts, hashes, ofSlot } = this;
    const bucket = ofSlot === undefined ? 0 : (ofSlot[slot] as number);
    counts[bucket] = (counts[bucket] as number) + count;
    if (ofSlot !== undefined) hashes[bucket] = (hashes[bucket] as number) + hash;
  }
}
