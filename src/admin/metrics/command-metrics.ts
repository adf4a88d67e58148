/** Calls, failures and times of commands as metrics, with the names of redis_exporter, and a histogram of the times. */

import type { LongTicks } from '../../dispatch/observe/long-ticks.ts';
import { pushAll } from '../../util/arrays.ts';
import type { CommandStat } from '../../dispatch/observe/command-stats.ts';
import type { CommandLog } from '../../dispatch/observe/slowlog-ring.ts';
import { type Metric, type Sample, single } from './exposition.ts';

/**
 * 1, 2, 4, … µs up to a minute. The same for every command, even where no call took that long: a sum over commands is
 * a histogram only if all of them have all of its buckets.
 */
const BUCKET_TOPS_US = Array.from({ length: 27 }, (_, exponent) => 2 ** exponent);

export function commandMetrics(all: Iterable<CommandStat>, percentiles: readonly number[]): Metric[] {
  const calls: Sample[] = [];
  const seconds: Sample[] = [];
  const rejected: Sample[] = [];
  const failed: Sample[] = [];
  const slow: Sample[] = [];
  const quantiles: Sample[] = [];
  const buckets: Sample[] = [];
  for (const stat of all) {
    if (stat.calls === 0 && stat.rejected === 0) continue;
    const labels = { cmd: stat.name };
    calls.push({ value: stat.calls, labels });
    seconds.push({ value: stat.totalUs / 1e6, labels });
    rejected.push({ value: stat.rejected, labels });
    failed.push({ value: stat.failed, labels });
    slow.push({ value: stat.slowUs / 1e6, labels });
    if (!stat.hasTimes) continue;
    for (const percentile of percentiles) {
      quantiles.push({ value: stat.percentileUs(percentile), labels: { ...labels, quantile: String(percentile) } });
    }
    quantiles.push({ value: stat.totalUs, labels, suffix: '_sum' }, { value: stat.calls, labels, suffix: '_count' });
    pushAll(buckets, bucketsOf(stat));
  }
  return [
    { name: 'redis_commands_total', type: 'counter', samples: calls },
    { name: 'redis_commands_duration_seconds_total', type: 'counter', samples: seconds },
    { name: 'redis_commands_rejected_calls_total', type: 'counter', samples: rejected },
    { name: 'redis_commands_failed_calls_total', type: 'counter', samples: failed },
    { name: 'redis_latency_percentiles_usec', type: 'summary', samples: quantiles },
    {
      name: 'kvorum_slow_commands_seconds_total',
      type: 'counter',
      help: 'time for which commands in the slow log blocked all other commands',
      samples: slow,
    },
    {
      name: 'kvorum_command_duration_seconds',
      type: 'histogram',
      help: 'time from the start of a command to its reply',
      samples: buckets,
    },
  ];
}

function bucketsOf(stat: CommandStat): Sample[] {
  const labels = { cmd: stat.name };
  const { timed } = stat;
  return [
    ...stat.callsUpTo(BUCKET_TOPS_US).map((calls, i) => ({
      value: calls,
      labels: { ...labels, le: String((BUCKET_TOPS_US[i] as number) / 1e6) },
      suffix: '_bucket',
    })),
    { value: timed, labels: { ...labels, le: '+Inf' }, suffix: '_bucket' },
    { value: stat.totalUs / 1e6, labels, suffix: '_sum' },
    { value: timed, labels, suffix: '_count' },
  ];
}

export function slowlogMetrics(slowlog: CommandLog): Metric[] {
  const [last] = slowlog.latest(1);
  return [
    single('redis_slowlog_length', 'gauge', slowlog.length),
    single('redis_slowlog_last_id', 'gauge', last?.id ?? 0),
    single('redis_last_slow_execution_duration_seconds', 'gauge', (last?.amount ?? 0) / 1e6),
  ];
}

export function longTickMetric({ totalUs }: LongTicks): Metric {
  return {
    name: 'kvorum_long_ticks_seconds_total',
    type: 'counter',
    help: 'time in ticks of the event loop that took 10 ms or more',
    samples: [...totalUs].map(([cause, us]) => ({ value: us / 1e6, labels: { cause } })),
  };
}
