/**
 * Sums up this replica's key counts and Merkle digests over ranges of slots, so that replicas can be compared without
 * going through their slots.
 *
 * Invariant: unless hashes collide, two replicas have equal sums for a range only if each of its slots has the same
 * count at both, and each slot with keys has the same digest, which both know.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { BLOCK_COUNT, BLOCK_SLOTS, blockOf, eachBlockPart } from '../../schema/slot-blocks.ts';
import type { RowCounts } from '../../keyspace/rows/row-counts.ts';
import type { HashTrees } from './hash-trees.ts';
import { ANY_DATABASE, type SlotRange } from './slot-list.ts';

export interface CountSum {
  readonly count: number;
  /** The XOR of `hashOf` over the slots that have keys. */
  readonly hash: number;
}

/** For each slot, the sums from the start of its block up to and including the slot. */
class RunningSums {
  readonly counts = new Float64Array(SLOT_COUNT);
  readonly hashes = new Int32Array(SLOT_COUNT);
  /** The revision at which each block was summed up. */
  readonly revisions = new Float64Array(BLOCK_COUNT).fill(-1);

  /** Requires: the slots [from, end) are in one block. */
  between(from: number, end: number): CountSum {
    const { counts, hashes } = this;
    const isFirst = from % BLOCK_SLOTS === 0;
    return {
      count: (counts[end - 1] as number) - (isFirst ? 0 : (counts[from - 1] as number)),
      hash: ((hashes[end - 1] as number) ^ (isFirst ? 0 : (hashes[from - 1] as number))) >>> 0,
    };
  }
}

/** The sums of a database take 200 kB. This is the default number of databases, and one for `ANY_DATABASE`. */
const MAX_DATABASES = 17;

export class CountSums {
  private readonly counts: RowCounts;
  private readonly trees: Pick<HashTrees, 'revisions' | 'shortDigest'>;
  private readonly unknown: number;
  private readonly byDatabase = new Map<number, RunningSums>();

  /** `unknown` stands for an unknown digest, and must differ between replicas. */
  constructor(counts: RowCounts, trees: CountSums['trees'], unknown: number) {
    this.unknown = unknown;
    this.counts = counts;
    this.trees = trees;
  }

  /** Returns a sum for each part of each range that lies in one block. */
  of(slots: readonly SlotRange[], database: number): CountSum[] {
    const running = this.runningSumsOf(database);
    const databases = database === ANY_DATABASE ? this.counts.databases : [database];
    const sums: CountSum[] = [];
    const add = (from: number, end: number): void => {
      this.refresh(running, blockOf(from), databases);
      sums.push(running.between(from, end));
    };
    for (const { from, end } of slots) eachBlockPart(from, end, add);
    return sums;
  }

  private runningSumsOf(database: number): RunningSums {
    let running = this.byDatabase.get(database);
    if (running !== undefined) return running;
    if (this.byDatabase.size >= MAX_DATABASES) this.byDatabase.clear();
    this.byDatabase.set(database, (running = new RunningSums()));
    return running;
  }

  private refresh(running: RunningSums, block: number, databases: readonly number[]): void {
    const { counts, trees } = this;
    const revision = counts.revisions.of(block) + trees.revisions.of(block);
    if (running.revisions[block] === revision) return;
    running.revisions[block] = revision;
    let total = 0;
    let hash = 0;
    for (let slot = block * BLOCK_SLOTS; slot < (block + 1) * BLOCK_SLOTS; slot++) {
      let count = 0;
      for (const database of databases) count += counts.inSlot(database, slot);
      if (count > 0) {
        total += count;
        hash ^= hashOf(slot, count, trees.shortDigest(slot) || this.unknown);
      }
      running.counts[slot] = total;
      running.hashes[slot] = hash;
    }
  }
}

/** Replicas compare these hashes, so the function is part of the protocol. */
function hashOf(slot: number, count: number, digest: number): number {
  return mixed(mixed(mixed(slot + 1) ^ count) ^ digest);
}

/** The finalizer of Murmur3. */
function mixed(word: number): number {
  const first = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}
