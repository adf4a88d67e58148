/** The samples of this node's metrics, for at least a day. */

import type { Env } from '../../env/env.ts';
import { RecordRing } from './record-ring.ts';

export const SAMPLE_INTERVAL_MS = 30_000;
export const DAY_MS = 86_400_000;

/** Samples are stored and sent in this order, so a new metric goes at the end. */
export const METRICS = [
  'commands-per-second',
  'p99-us',
  'errors-per-second',
  'clients',
  'cpu-share',
  'memory-bytes',
  'disk-bytes',
  'network-bytes-per-second',
] as const;

export type MetricName = (typeof METRICS)[number];

/** A metric is null if it was not measured, as latency is without commands. */
export type Sample = readonly [timeMs: number, ...values: (number | null)[]];

/** Enough for the time and each metric to have 13 characters. */
const SAMPLE_BYTES = 14 * (1 + METRICS.length) + 2;

/** A span of time in equal steps. */
export interface Steps {
  readonly startMs: number;
  readonly stepMs: number;
  readonly count: number;
}

/** For each metric, a value for each step. */
export type Series = (number | null)[][];

export function openMetricLog(env: Pick<Env, 'disk' | 'timers'>, directory: string): RecordRing<Sample> {
  const fileBytes = (DAY_MS / SAMPLE_INTERVAL_MS) * SAMPLE_BYTES;
  return new RecordRing({ env, directory, name: 'metrics', fileBytes, isRecord: isSample });
}

/** Covers a span with about `points` steps. A step holds two samples or more, so that a late one leaves no gap. */
export function stepsOver(sinceMs: number, untilMs: number, points: number): Steps {
  const unitMs = 2 * SAMPLE_INTERVAL_MS;
  const stepMs = unitMs * Math.max(1, Math.ceil((untilMs - sinceMs) / points / unitMs));
  const startMs = sinceMs - (sinceMs % stepMs);
  return { startMs, stepMs, count: Math.floor((untilMs - startMs) / stepMs) + 1 };
}

/** Returns the highest value in each step, because an average would hide the peak that an operator looks for. */
export function seriesOf(samples: readonly Sample[], { startMs, stepMs, count }: Steps): Series {
  const series: Series = METRICS.map(() => Array.from({ length: count }, () => null));
  for (const sample of samples) {
    const step = Math.floor((sample[0] - startMs) / stepMs);
    if (step < 0 || step >= count) continue;
    series.forEach((values, i) => {
      const value = sample[i + 1] ?? null;
      if (value !== null) values[step] = Math.max(values[step] ?? 0, value);
    });
  }
  return series;
}

function isSample(value: unknown): value is Sample {
  if (!Array.isArray(value) || !Number.isSafeInteger(value[0])) return false;
  return value.every((each) => each === null || Number.isFinite(each));
}
