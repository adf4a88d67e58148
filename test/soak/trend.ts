/** Decides whether a resource is flat. */

import { median } from '../bench/statistics.ts';

export interface Point {
  readonly atMs: number;
  readonly value: number;
}

/** How much a resource may grow during a run: an amount, and a share of its usual value. */
export interface Allowance {
  readonly amount: number;
  readonly share: number;
}

export interface Trend {
  readonly usual: number;
  readonly perHour: number;
  readonly growth: number;
  readonly limit: number;
}

/** The slope is the median of those between all pairs (Theil and Sen), which the peaks of faults and compactions hardly move. */
export function trendOf(points: readonly Point[], { amount, share }: Allowance): Trend {
  const slope = median(
    points.flatMap((a, i) => points.slice(0, i).map((b) => (a.value - b.value) / (a.atMs - b.atMs))),
  );
  const usual = median(points.map(({ value }) => value));
  const spanMs = (points.at(-1)?.atMs ?? 0) - (points[0]?.atMs ?? 0);
  return { usual, perHour: slope * 3_600_000, growth: slope * spanMs, limit: amount + share * usual };
}
