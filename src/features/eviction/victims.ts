/** Chooses the rows to evict from a sample, as `maxmemory-policy` and `maxmemory-samples` say. */

import { type Env, monotonicMs } from '../../env/env.ts';
import type { Head } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { type KeyUses, lfuRank } from './key-uses.ts';

/** A row to evict, provided that it still has this modification version. */
export interface Victim {
  readonly row: RowName;
  readonly modified: Version;
}

export interface Candidate extends Victim {
  readonly bytes: number;
  /** The hash of its key in `KeyUses`. */
  readonly hash: number;
  /** The higher it is, the sooner the row is evicted. */
  readonly rank: number;
}

export interface RankInputs {
  readonly uses: KeyUses;
  /** The clock is read for each row, because keys are used while a sample is taken. */
  readonly env: Pick<Env, 'clock' | 'random'>;
  readonly stampMs: number;
}

export type Ranking = (head: Head, hash: number, inputs: RankInputs) => number;

const RANKINGS: Readonly<Record<string, Ranking>> = {
  lru: (head, hash, { uses, env, stampMs }) => uses.idleMs(hash, writtenAgoMs(head, stampMs), monotonicMs(env.clock)),
  lfu(head, hash, { uses, env, stampMs }) {
    const nowMs = monotonicMs(env.clock);
    const agoMs = writtenAgoMs(head, stampMs);
    return lfuRank(uses.frequency(hash, agoMs, nowMs), uses.idleMs(hash, agoMs, nowMs));
  },
  lrm: (head, _hash, { stampMs }) => writtenAgoMs(head, stampMs),
  ttl: (head, _hash, { stampMs }) => stampMs - head.expiresAtMs,
  random: (_head, _hash, { env }) => env.random.next(),
};

/** Returns the ranking of a `maxmemory-policy`, or undefined for `noeviction`. */
export function rankingOf(policy: string): Ranking | undefined {
  return RANKINGS[policy.slice(policy.indexOf('-') + 1)];
}

/** Whether a read protects a key under this `maxmemory-policy`. */
export function ranksByUse(policy: string): boolean {
  return policy.endsWith('-lru') || policy.endsWith('-lfu');
}

export function writtenAgoMs({ modifiedStamp }: Head, stampMs: number): number {
  return stampMs - msOfStamp(modifiedStamp);
}

/** The number of earlier samples with which a sample is compared. */
const REMEMBERED_SAMPLES = 64;

/**
 * A sample consists of neighbouring keys, which may all be hot, for example if they share a hash tag. So a victim must
 * also rank at least as high as the typical key of the recent samples.
 */
export class VictimChoice {
  /** The median rank of each recent sample, oldest first. */
  private readonly medians: number[] = [];

  /** Returns at most one in `samples` of the candidates, the first to evict last. */
  choose(candidates: readonly Candidate[], samples: number): Candidate[] {
    if (candidates.length === 0) return [];
    const { medians } = this;
    const sorted = candidates.toSorted((a, b) => a.rank - b.rank);
    if (medians.push(lowerMedian(sorted).rank) > REMEMBERED_SAMPLES) medians.shift();
    const typical = lowerMedian(medians.toSorted((a, b) => a - b));
    return sorted.slice(-Math.ceil(sorted.length / samples)).filter(({ rank }) => rank >= typical);
  }
}

function lowerMedian<T>(sorted: readonly T[]): T {
  return sorted[(sorted.length - 1) >> 1] as T;
}
