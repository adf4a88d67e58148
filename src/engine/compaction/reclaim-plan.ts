/**
 * Decides from samples of records which dead bytes are worth reclaiming, and which tables must be compacted for that.
 * The functions are pure; dead-space.ts takes the samples and runs the compactions.
 *
 * A record is dead because a newer table or a memtable overwrites or deletes its key, or because its own table shows
 * it: it is a tombstone, or the caller's filter drops it. In the first case the newer record must be moved down to it.
 * In the second its table must be rewritten.
 */

import type { Placed, Version } from '../manifest/version.ts';

/** The level above level 0. */
export const MEMTABLES = -1;

/**
 * Moving a record out of a memtable or level 0 rewrites all of levels 0 and 1. That is done only if it frees at least
 * this part of their size.
 */
const UPPER_LEVELS_PART = 1 / 8;

export interface ReclaimLimits {
  /** The part of a table that must be dead. */
  readonly tablePart: number;
  /** How much must be dead in all such tables together. */
  readonly minBytes: number;
}

export interface Sample {
  readonly key: Uint8Array;
  /** The nearest level that has a newer record of the key, `itself` if its table shows that it is dead, or `live`. */
  readonly killer: number | 'itself' | 'live';
}

export interface SampledTable extends Placed {
  readonly samples: readonly Sample[];
  /**
   * The dead bytes that it stands for. In a large store that is more than its size, since the survey that found it
   * has seen only a few of the tables.
   */
  readonly deadBytes: number;
}

export function isDead({ killer }: Sample): boolean {
  return killer !== 'live';
}

/** Returns the tables that are worth reclaiming, each with only the dead samples that are to be acted on. */
export function planReclaim(version: Version, tables: readonly SampledTable[], limits: ReclaimLimits): SampledTable[] {
  const upperBytes = version.bytesIn(0) + version.bytesIn(1);
  const all = wasteful(tables, limits.tablePart, isDead);
  if (deadBytesOf(all) >= Math.max(limits.minBytes, UPPER_LEVELS_PART * upperBytes)) return all;
  const isDeep = ({ killer }: Sample): boolean => killer === 'itself' || (killer !== 'live' && killer > 0);
  const deep = wasteful(
    tables.filter(({ level }) => level > 0),
    limits.tablePart,
    isDeep,
  );
  return deadBytesOf(deep) >= limits.minBytes ? deep : [];
}

function wasteful(tables: readonly SampledTable[], part: number, counts: (sample: Sample) => boolean): SampledTable[] {
  return tables.flatMap((table) => {
    const samples = table.samples.filter(counts);
    // A table whose values are mostly in blob files is cheap to rewrite for what that frees.
    const least = (table.table.blobBytes ?? 0) > table.table.bytes ? part / 2 : part;
    return samples.length > 0 && samples.length >= least * table.samples.length ? [{ ...table, samples }] : [];
  });
}

function deadBytesOf(tables: readonly SampledTable[]): number {
  return tables.reduce((sum, { deadBytes }) => sum + deadBytes, 0);
}

export function needsFlush(plan: readonly SampledTable[]): boolean {
  return plan.some(({ samples }) => samples.some(({ killer }) => killer === MEMTABLES));
}

/** Returns the numbers of the tables in this level that the plan compacts. Requires: the levels above are done. */
export function tablesToCompact(version: Version, plan: readonly SampledTable[], level: number): Set<number> {
  const numbers = new Set<number>();
  for (const victim of plan) {
    for (const { key, killer } of victim.samples) {
      if (killer === 'itself' && victim.level === level) numbers.add(victim.table.number);
      // Within level 0, a record and the one that it kills go down together.
      if (typeof killer !== 'number' || level < killer || level >= Math.max(victim.level, 1)) continue;
      for (const { number } of version.spanning(level, key)) numbers.add(number);
    }
  }
  return numbers;
}
