/** Chooses the replicas that a query asks about each bucket, that is, each group of slots (bucket-layout.ts). */

import type { MemberId } from '../../cluster/member.ts';
import { slotOfKey } from '../../keyspace/rows/buckets.ts';
import { type Tally, tallyOf } from '../../repl/register/quorum.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { BucketLayout, BucketRange } from './bucket-layout.ts';

/**
 * Whether it is enough to ask the replicas in `mask`. The mask has one bit for each replica of a slot (see `Tally`).
 */
export type IsEnough = (tally: Tally, mask: number) => boolean;

export class ReplicaChoice implements ReplicaBuckets {
  /** Whether the query gives this choice up if one of its replicas becomes late. */
  untilLate = false;
  readonly layout: BucketLayout;
  /** The buckets that can contain keys of the query, in ascending order. Undefined if any bucket can. */
  private readonly wanted: readonly number[] | undefined;
  /**
   * The replicas to ask, by the number of their replica set in `layout.groups`. Sets without a wanted bucket are
   * omitted.
   */
  private readonly byGroup: ReadonlyMap<number, readonly MemberId[]>;

  private constructor(layout: BucketLayout, wanted: ReplicaChoice['wanted'], byGroup: ReplicaChoice['byGroup']) {
    this.layout = layout;
    this.wanted = wanted;
    this.byGroup = byGroup;
  }

  /**
   * Chooses replicas for every bucket that can contain keys with these prefixes. `ranking` lists the available members,
   * most preferred first. Returns undefined if some bucket has too few available replicas.
   */
  static of(
    layout: BucketLayout,
    prefixes: readonly ByteText[],
    ranking: readonly MemberId[],
    isEnough: IsEnough,
  ): ReplicaChoice | undefined {
    const wanted = taggedBuckets(layout, prefixes);
    const byGroup = new Map<number, readonly MemberId[]>();
    for (const group of wanted?.map((bucket) => layout.groupOf(bucket)) ?? layout.groups.keys()) {
      const chosen = fewestOf(tallyOf(layout.groups[group] as BucketLayout['groups'][number]), ranking, isEnough);
      if (chosen === undefined) return undefined;
      byGroup.set(group, chosen);
    }
    return new ReplicaChoice(layout, wanted, byGroup);
  }

  bucketOf(key: ByteText): number {
    return this.layout.ofSlot[slotOfKey(key)] as number;
  }

  replicasOf(bucket: number): number {
    return this.byGroup.get(this.layout.groupOf(bucket))?.length ?? 0;
  }

  /** Returns the buckets for which this is the most preferred of the chosen members. */
  bucketsLedBy(member: MemberId): number[] {
    const { bucketsPerGroup } = this.layout;
    const buckets: number[] = [];
    for (const [group, [first]] of this.byGroup) {
      if (first === member) for (let i = 0; i < bucketsPerGroup; i++) buckets.push(group * bucketsPerGroup + i);
    }
    return buckets;
  }

  /**
   * Returns the buckets that each chosen member is asked about. If `some` is given, only those buckets are included.
   */
  bucketsByMember(some?: readonly number[]): ReadonlyMap<MemberId, readonly BucketRange[]> {
    const { layout } = this;
    const single = some?.toSorted((a, b) => a - b) ?? this.wanted;
    const size = single === undefined ? layout.bucketsPerGroup : 1;
    const byMember = new Map<MemberId, { from: number; end: number }[]>();
    for (const from of single ?? layout.groups.map((_, group) => group * size)) {
      for (const member of this.byGroup.get(layout.groupOf(from)) ?? []) {
        const ranges = byMember.get(member) ?? [];
        const last = ranges.at(-1);
        if (last?.end === from) last.end += size;
        else ranges.push({ from, end: from + size });
        byMember.set(member, ranges);
      }
    }
    return byMember;
  }
}

/**
 * Returns a minimal set of replicas that satisfies `isEnough`, or undefined if there is none. It starts with all
 * replicas in `ranking`, and drops each one that is not needed, beginning with the least preferred.
 */
function fewestOf(tally: Tally, ranking: readonly MemberId[], isEnough: IsEnough): MemberId[] | undefined {
  const replicas = ranking.filter((member) => tally.bitOf(member) !== 0);
  let mask = replicas.reduce((sum, member) => sum | tally.bitOf(member), 0);
  if (!isEnough(tally, mask)) return undefined;
  for (const member of replicas.toReversed()) {
    if (isEnough(tally, mask & ~tally.bitOf(member))) mask &= ~tally.bitOf(member);
  }
  return replicas.filter((member) => (mask & tally.bitOf(member)) !== 0);
}

const HASH_TAG = /^[^{]*\{[^}]+\}/;

/**
 * If every prefix contains a complete hash tag, their keys are only in the slots of those tags.
 * Returns the buckets of those slots in that case, and undefined otherwise.
 */
function taggedBuckets(layout: BucketLayout, prefixes: readonly ByteText[]): number[] | undefined {
  if (!prefixes.every((prefix) => HASH_TAG.test(prefix))) return undefined;
  const buckets = new Set(prefixes.map((prefix) => layout.ofSlot[slotOfKey(prefix)] as number));
  return [...buckets].sort((a, b) => a - b);
}

/** A bucket is a set of slots for which the same replicas are asked. */
export interface ReplicaBuckets {
  bucketOf(key: ByteText): number;
  /** How many replicas are asked for the bucket. */
  replicasOf(bucket: number): number;
}
