/** Which further failures a cluster survives, judged by the replicas that its slots have now. */

import { groupBy, minOf, sum } from '../util/arrays.ts';
import { machineOf } from './machines.ts';
import type { Member, MemberId } from './member.ts';
import { setNameOf } from './replicas.ts';
import { rackName } from './share.ts';
import { stretchesOf } from './slot-stretches.ts';
import type { Topology } from './topology.ts';

/** Counting more combinations than this would hold up clients. Only a large cluster without a scatter width has so many. */
const MAX_COMBINATIONS = 20_000;

/** The smallest failures that do a certain harm. */
export interface Threshold {
  /** How many machines, racks or data centres must fail together. It is 0 if the harm is done already. */
  readonly size: number;
  /** How many combinations of that size do it. Undefined if there are too many to count. */
  readonly combinations: number | undefined;
}

export interface Survival {
  readonly kind: 'machines' | 'racks' | 'centres';
  /** How many of them have a member that is up. */
  readonly count: number;
  /** Leaves some slot without a majority. */
  readonly stop: Threshold;
  /** Leaves some slot without a copy. */
  readonly loss: Threshold;
}

/** The machine, rack or data centre that has some of the live replicas of a set. */
interface Holder {
  readonly unit: number;
  readonly copies: number;
}

/**
 * Racks and data centres are listed only if there are several. Incoming replicas do not count, because a move whose
 * incoming replicas are down is cancelled.
 */
export function survivalOf({ members, slots }: Topology, isUp: (id: MemberId) => boolean): Survival[] {
  const lists = new Set(stretchesOf(slots).map(({ entry }) => entry.replicas.current));
  const sets = [...new Map(Array.from(lists, (list) => [setNameOf(list), list])).values()];
  const judge = (kind: Survival['kind'], nameOf: (member: Member) => string): Survival => {
    const live = members.filter(({ id }) => isUp(id));
    const units = [...groupBy(live, nameOf).values()];
    const unitOf = new Map(units.flatMap((inside, unit) => inside.map(({ id }) => [id, unit] as const)));
    const held = sets.map((set) => ({ replicas: set.length, holders: holdersOf(set, unitOf) }));
    return {
      kind,
      count: units.length,
      stop: thresholdOf(held, (replicas) => Math.floor(replicas / 2)),
      loss: thresholdOf(held, () => 0),
    };
  };
  const [racks, centres] = [groupBy(members, rackName).size, groupBy(members, ({ dataCentre }) => dataCentre).size];
  return [
    judge('machines', machineOf),
    ...(racks > centres ? [judge('racks', rackName)] : []),
    ...(centres > 1 ? [judge('centres', ({ dataCentre }) => dataCentre)] : []),
  ];
}

/** Those with the most copies come first. */
function holdersOf(set: readonly MemberId[], unitOf: ReadonlyMap<MemberId, number>): Holder[] {
  const units = set.flatMap((id) => unitOf.get(id) ?? []);
  return [...new Set(units)]
    .map((unit) => ({ unit, copies: units.filter((each) => each === unit).length }))
    .sort((a, b) => b.copies - a.copies || a.unit - b.unit);
}

/** The harm is done if a set is left with no more than `tooFew` copies. */
function thresholdOf(
  sets: readonly { readonly replicas: number; readonly holders: readonly Holder[] }[],
  tooFew: (replicas: number) => number,
): Threshold {
  const copiesIn = (holders: readonly Holder[]): number => sum(holders.map(({ copies }) => copies));
  const judged = sets.map(({ replicas, holders }) => {
    const spare = copiesIn(holders) - tooFew(replicas);
    let least = 0;
    for (let gone = 0; gone < spare; least++) gone += holders[least]?.copies ?? 0;
    return { holders, spare, least };
  });
  const size = minOf(judged.map(({ least }) => least));
  const harmful = new Set<string>();
  let tried = 0;
  for (const { holders, spare, least } of judged) {
    if (least > size) continue;
    for (const failed of subsetsOf(holders, size)) {
      if (++tried > MAX_COMBINATIONS) return { size, combinations: undefined };
      if (copiesIn(failed) >= spare) harmful.add(setNameOf(failed.map(({ unit }) => unit)));
    }
  }
  return { size, combinations: harmful.size };
}

function subsetsOf<T>(items: readonly T[], size: number): T[][] {
  if (size === 0) return [[]];
  return items.flatMap((item, at) => subsetsOf(items.slice(at + 1), size - 1).map((rest) => [item].concat(rest)));
}
