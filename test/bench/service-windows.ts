/** Judges a load at a fixed rate by the service level, in windows of five seconds. */

import type { Outcome } from './fixed-rate-load.ts';
import { quantile } from './statistics.ts';

export const WINDOW_SECONDS = 5;

/** The limits on p99 within a window. */
export const SERVICE_LEVEL_MS = { reads: 10, writes: 20 };

/** The service level holds if this share of the windows is good. */
export const GOOD_SHARE = 0.99;

export interface Window {
  readonly readsP99Ms: number;
  readonly writesP99Ms: number;
  readonly errors: number;
}

type Requests = Pick<Outcome, 'latenciesMs' | 'isWrite' | 'hasFailed'>;

/** Judges the requests from `start` up to `end`. Without reads or without writes, their p99 is 0. */
export function windowOf({ latenciesMs, isWrite, hasFailed }: Requests, start: number, end: number): Window {
  const p99Of = (kind: number): number => {
    const sorted = latenciesMs.subarray(start, end).filter((_, i) => isWrite[start + i] === kind);
    return sorted.length === 0 ? 0 : quantile(sorted.sort(), 0.99);
  };
  const errors = hasFailed.subarray(start, end).reduce((sum, each) => sum + each, 0);
  return { readsP99Ms: p99Of(0), writesP99Ms: p99Of(1), errors };
}

/** A request belongs to the window in which it was due. */
export function windowsOf(requests: Requests, perSecond: number): Window[] {
  const size = Math.round(perSecond * WINDOW_SECONDS);
  const length = Math.round(requests.latenciesMs.length / size);
  return Array.from({ length }, (_, i) => windowOf(requests, i * size, (i + 1) * size));
}

/** `slack` multiplies the limits. */
export function isGood({ readsP99Ms, writesP99Ms, errors }: Window, slack = 1): boolean {
  return errors === 0 && readsP99Ms < slack * SERVICE_LEVEL_MS.reads && writesP99Ms < slack * SERVICE_LEVEL_MS.writes;
}
