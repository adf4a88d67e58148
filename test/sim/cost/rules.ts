/** Decides which rules the costs of a case break. */

import type { Cost } from './rig.ts';

/** The elements of a key. A small collection is one record. The other two have the same layout, so they can be compared. */
export const SIZES = { small: 16, medium: 300, large: 2_400 } as const;

export type Size = keyof typeof SIZES;

/** How much a count may grow beyond the complexity, which leaves room for a logarithm. */
const TOLERANCE = 2;

/** What a count may vary by at any size: the place of an element in its bucket of ranks, a piece, a chunk of samples. */
const SLACK = {
  bytesSent: 1_024,
  recordsRead: 160,
  bytesRead: 3_072,
  recordsWritten: 16,
  bytesWritten: 2_048,
} as const;

/** The round trips that a read may take, and those that a larger key may add to any command. */
const MAX_READ_TRIPS = 6;
const MAX_ADDED_TRIPS = 3;

/** A read of several busy keys may look in vain, and then queue for its claims (docs/design/reads.md). */
const CONTENDED_TRIPS = 4;

/** A count that grows too fast, a read that `stores` something, or a read that `waits` for too many round trips. */
export type Rule = keyof typeof SLACK | 'roundTrips' | 'stores' | 'waits';

export interface Breach {
  readonly rule: Rule;
  /** The size at which the count is too high. */
  readonly size: Size;
  /** The count at each size, such as `3/-/900`. */
  readonly counts: string;
}

/** A size that has not been measured counts as free, which makes the rules about growth stricter. */
export type Costs = Partial<Record<Size, Cost>>;

export interface Kind {
  readonly isLinear: boolean;
  readonly isRead: boolean;
  /** Whether it uses several keys, or a whole database, beside a writer. */
  readonly isContended: boolean;
}

export function breachesOf(costs: Costs, kind: Kind): Breach[] {
  const sizes = Object.keys(SIZES) as Size[];
  const breaches: Breach[] = [];
  const limit = (rule: Rule, count: keyof Cost, most: number, among: readonly Size[] = ['large']): void => {
    const size = among.find((each) => (costs[each]?.[count] ?? 0) > most);
    if (size !== undefined)
      breaches.push({ rule, size, counts: sizes.map((each) => costs[each]?.[count] ?? '-').join('/') });
  };
  const base = (count: keyof Cost): number => Math.max(costs.small?.[count] ?? 0, costs.medium?.[count] ?? 0);
  const growth = kind.isLinear ? SIZES.large / SIZES.medium : 1;
  for (const count of Object.keys(SLACK) as (keyof typeof SLACK)[]) {
    // What a read writes is judged by `stores`. The rest of these counts is the writer's.
    if (kind.isRead && count.endsWith('Written')) continue;
    limit(count, count, TOLERANCE * growth * (base(count) + SLACK[count]));
  }
  const extraTrips = kind.isRead && kind.isContended ? CONTENDED_TRIPS : 0;
  limit('roundTrips', 'roundTrips', growth * base('roundTrips') + MAX_ADDED_TRIPS + extraTrips);
  if (kind.isRead) {
    limit('stores', 'rowsWritten', 0, ['small', 'large']);
    limit('waits', 'roundTrips', MAX_READ_TRIPS + extraTrips, ['small', 'large']);
  }
  return breaches;
}

export function isAboutGrowth({ rule }: Breach): boolean {
  return rule !== 'stores' && rule !== 'waits';
}
