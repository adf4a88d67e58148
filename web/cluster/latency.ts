/** Reads LATENCY HISTOGRAM. The difference between two replies describes the commands in between. */

import type { Value } from '../../src/console/api.ts';
import { sumOf } from '../lib/format.ts';
import { bytesIn, numberIn, pairsIn, ReplyMap } from '../lib/replies.ts';

/** The number of calls by the upper bound of their time, which is a power of two in microseconds. */
export type Histogram = ReadonlyMap<number, number>;

/** The commands with which the console and other monitors watch a node. They do not count as its load. */
export const MONITORING =
  /^(?:info|cluster|latency|slowlog|client|kv\.(?:members|ring|hotkeys|repair|rebalance|backup|link|events|history))\b/i;

/** The time of these commands says nothing about the node. */
const BLOCKING = /^(?:b[lrz]|wait|xread)/;

export function monitorCallsIn(reply: Value): number {
  const monitoring = pairsIn(reply).filter(([command]) => MONITORING.test(bytesIn(command)));
  return sumOf(monitoring, ([, details]) => new ReplyMap(details).number('calls'));
}

export function histogramIn(reply: Value): Histogram {
  const histogram = new Map<number, number>();
  for (const [command, details] of pairsIn(reply)) {
    if (MONITORING.test(bytesIn(command)) || BLOCKING.test(bytesIn(command))) continue;
    let faster = 0;
    for (const [bound, calls] of pairsIn(new ReplyMap(details).get('histogram_usec'))) {
      histogram.set(numberIn(bound), (histogram.get(numberIn(bound)) ?? 0) + numberIn(calls) - faster);
      faster = numberIn(calls);
    }
  }
  return histogram;
}

/** Interpolates the time that this share of the new calls did not exceed. Returns null if there were none. */
export function percentileUs(before: Histogram, after: Histogram, share: number): number | null {
  const buckets = [...after]
    .map(([bound, calls]) => ({ bound, calls: Math.max(0, calls - (before.get(bound) ?? 0)) }))
    .sort((a, b) => a.bound - b.bound);
  let rank = share * sumOf(buckets, ({ calls }) => calls);
  for (const { bound, calls } of buckets) {
    if (calls > 0 && rank <= calls) return (bound / 2) * (1 + rank / calls);
    rank -= calls;
  }
  return null;
}
