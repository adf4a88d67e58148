/** Makes samples from the counters that a node keeps anyway. */

import { bucketOf, bucketTop } from '../../dispatch/observe/command-stats.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { type MetricName, METRICS, type Sample } from './metric-log.ts';

/** As in the console's overview, the commands of monitors are no load, and the time of a blocked one is no latency. */
const MONITORING =
  /^(?:info|cluster|latency|slowlog|client|kv\.(?:members|ring|hotkeys|repair|rebalance|backup|link|events|history))\b/;
const BLOCKING = /^(?:b[lrz]|wait|xread)/;

/** The upper bounds of the buckets of latency. Slower commands count as the last. */
const TOPS_US = Array.from({ length: bucketOf(600e6) }, (_, bucket) => bucketTop(bucket));

interface Counters {
  readonly atUs: number;
  readonly commands: number;
  readonly errors: number;
  readonly cpuUs: number;
  readonly networkBytes: number;
  readonly timed: number;
  /** For each of `TOPS_US`, the number of calls that took at most that long. */
  readonly callsUpTo: readonly number[];
}

export class Sampler {
  private readonly server: Server;
  private before: Counters;

  constructor(server: Server) {
    this.server = server;
    this.before = countersOf(server);
  }

  /** Describes the time since the last `take`, and begins a new interval. */
  take(): Sample {
    const now = countersOf(this.server);
    const sample = this.peek(now);
    this.before = now;
    return sample;
  }

  /** Describes the interval so far. */
  peek(now = countersOf(this.server)): Sample {
    const { server, before } = this;
    // A few commands in a very short interval would look like a peak.
    const seconds = Math.max(1, (now.atUs - before.atUs) / 1e6);
    // A counter that has fallen was reset by CONFIG RESETSTAT.
    const rate = (name: Exclude<keyof Counters, 'callsUpTo'>): number =>
      Number(((now[name] < before[name] ? now[name] : now[name] - before[name]) / seconds).toPrecision(4));
    const stored = server.keyspace.store.metrics();
    const values: Record<MetricName, number | null> = {
      'commands-per-second': rate('commands'),
      'p99-us': p99Us(before, now),
      'errors-per-second': rate('errors'),
      clients: server.clients.size,
      'cpu-share': Math.round(rate('cpuUs') / 100) / 1e4,
      'memory-bytes': server.machine.memory().residentBytes,
      'disk-bytes': (stored['tables_bytes'] ?? 0) + (stored['wal_bytes'] ?? 0),
      'network-bytes-per-second': Math.round(rate('networkBytes')),
    };
    return [server.env.clock.wallMs(), ...METRICS.map((name) => values[name])];
  }
}

function countersOf({ env, stats, machine }: Server): Counters {
  const sums = { commands: 0, errors: stats.errors.total, timed: 0, callsUpTo: TOPS_US.map(() => 0) };
  for (const stat of stats.commands.all()) {
    if (MONITORING.test(stat.name)) {
      sums.errors = Math.max(0, sums.errors - stat.failed - stat.rejected);
      continue;
    }
    sums.commands += stat.calls;
    if (!stat.hasTimes || BLOCKING.test(stat.name)) continue;
    sums.timed += stat.timed;
    sums.callsUpTo = stat.callsUpTo(TOPS_US).map((calls, i) => calls + (sums.callsUpTo[i] ?? 0));
  }
  const { userUs, systemUs } = machine.cpu();
  const networkBytes = stats.traffic.bytesIn + stats.traffic.bytesOut;
  return { ...sums, atUs: env.clock.monotonicUs(), cpuUs: userUs + systemUs, networkBytes };
}

function p99Us(before: Counters, now: Counters): number | null {
  const base = now.timed < before.timed ? undefined : before;
  const rank = 0.99 * (now.timed - (base?.timed ?? 0));
  if (rank === 0) return null;
  return TOPS_US.at(now.callsUpTo.findIndex((calls, i) => calls - (base?.callsUpTo[i] ?? 0) >= rank)) ?? null;
}
