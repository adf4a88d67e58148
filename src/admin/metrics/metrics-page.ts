/** The page `/metrics`: everything that INFO shows, and the members of the cluster, for Prometheus. */

import { byMachine } from '../../cluster/machines.ts';
import type { Member } from '../../cluster/member.ts';
import type { LoopDelay } from '../../env/env.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { sharedInfo } from '../cluster-answers.ts';
import type { InfoFields } from '../info-format.ts';
import {
  budgetFields,
  clientFields,
  coordinationFields,
  cpuFields,
  engineFields,
  errorStatFields,
  evictionFields,
  keyspaceFields,
  kvorumFields,
  memoryFields,
  persistenceFields,
  replicationFields,
  serverFields,
  statFields,
} from '../info-sections.ts';
import { commandMetrics, longTickMetric, slowlogMetrics } from './command-metrics.ts';
import { type Metric, single } from './exposition.ts';
import { followMetrics } from './follow-metrics.ts';
import { kvorumMetrics } from './kvorum-metrics.ts';
import { redisMetrics } from './redis-metrics.ts';

const SECTIONS: readonly ((server: Server) => InfoFields)[] = [
  serverFields,
  clientFields,
  memoryFields,
  persistenceFields,
  statFields,
  replicationFields,
  cpuFields,
  errorStatFields,
  (server) => keyspaceFields(server),
];

const OWN_SECTIONS: readonly ((server: Server) => InfoFields)[] = [
  kvorumFields,
  budgetFields,
  evictionFields,
  coordinationFields,
  engineFields,
];

const ALONE: InfoFields = [['cluster_enabled', 0]];
const NOT_JOINED: InfoFields = [
  ['cluster_enabled', 1],
  ['cluster_state', 'fail'],
];

/** `loopDelay`: of the event loop since the last page. */
export function metricsOf(server: Server, loopDelay: LoopDelay): Metric[] {
  const { cluster, config, settings } = server;
  const topology = cluster?.topology;
  const shared = cluster === undefined ? ALONE : topology === undefined ? NOT_JOINED : sharedInfo(cluster, topology);
  const members = [...byMachine(topology?.members ?? []).values()].map((shards) => {
    const { host, port } = shards[0] as Member;
    return { address: `${host}:${port}`, isUp: shards.every(({ id }) => cluster?.isHealthy(id) === true) };
  });
  const redis = new Map([...SECTIONS.flatMap((fields) => fields(server)), ...shared]);
  const own = new Map([...OWN_SECTIONS.flatMap((fields) => fields(server)), ...shared]);
  return [
    ...redisMetrics(redis, settings.databases),
    ...followMetrics(redis),
    single('redis_config_maxmemory', 'gauge', config.get('maxmemory')),
    single('redis_config_io_threads', 'gauge', config.given('io-threads')),
    ...commandMetrics(server.stats.commands.all(), config.get('latency-tracking-info-percentiles')),
    ...slowlogMetrics(server.slowlog),
    longTickMetric(server.longTicks),
    ...kvorumMetrics(own, members),
    single('kvorum_event_loop_delay_seconds', 'gauge', loopDelay.highSeconds, '99th percentile since the last scrape'),
    single('kvorum_event_loop_longest_delay_seconds', 'gauge', loopDelay.longestSeconds, 'since the last scrape'),
  ];
}
