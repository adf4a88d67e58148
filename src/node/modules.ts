/** The modules of a node. Their order comes from their needs (kernel/module-set.ts), so a new one may go anywhere. */

import { consoleModule } from '../console/module.ts';
import type { Module } from '../kernel/module.ts';
import { linksModule } from '../links/module.ts';
import { accessModule } from '../wiring/access.ts';
import { archiveModule } from '../features/archive/module.ts';
import { backgroundModule } from '../wiring/background.ts';
import { backupsModule } from '../features/backups/module.ts';
import { batchesModule } from '../wiring/batches.ts';
import { blockingModule } from '../wiring/blocking.ts';
import { clusterFacadeModule } from '../wiring/cluster-facade.ts';
import { clusterLogModule } from '../wiring/cluster-log/module.ts';
import { coordinatorModule } from '../wiring/coordinator.ts';
import { cutOffModule } from '../wiring/cut-off.ts';
import { changesModule } from '../features/change-feed/module.ts';
import { deletionsModule } from '../features/deletions/module.ts';
import { eventualModule } from '../wiring/eventual.ts';
import { clusterEvictionModule, evictionModule, evictorModule } from '../features/eviction/module.ts';
import { expiryModule } from '../wiring/expiry/module.ts';
import { feedsModule } from '../wiring/feeds.ts';
import { followingModule } from '../wiring/following.ts';
import { foundingModule } from '../wiring/founding.ts';
import { fullDisksModule } from '../wiring/full-disks.ts';
import { handoffModule } from '../wiring/handoff.ts';
import { healingModule } from '../wiring/healing/module.ts';
import { healthModule } from '../features/health/module.ts';
import { historyModule } from '../features/history/module.ts';
import { searchModule } from '../search/module.ts';
import { largeStoreModule } from '../wiring/large-store.ts';
import { largeValuesModule } from '../wiring/large-values.ts';
import { leasesModule } from '../wiring/leases.ts';
import { lookupsModule } from '../wiring/lookups.ts';
import { emulationModule } from '../wiring/emulation.ts';
import { machineEventsModule } from '../wiring/machine-events.ts';
import { memberModule } from '../wiring/member/module.ts';
import { memoryModule } from '../wiring/memory/module.ts';
import { movesModule } from '../wiring/moves/module.ts';
import { orderModule } from '../features/order/module.ts';
import { pubsubModule } from '../wiring/pubsub.ts';
import { purgeModule } from '../wiring/purge/module.ts';
import { recoveryModule } from '../wiring/recovery.ts';
import { repairControlModule } from '../wiring/repair-control.ts';
import { repairModule } from '../wiring/repair.ts';
import { replicaEndpointModule } from '../wiring/replica-endpoint.ts';
import { replicaModule } from '../wiring/replica.ts';
import { restoreModule } from '../features/restore/module.ts';
import { rollbackModule } from '../wiring/rollback/module.ts';
import { runnerModule } from '../wiring/runner.ts';
import { savesModule } from '../wiring/saves.ts';
import { clusterSearchModule } from '../search/cluster/module.ts';
import { sentinelModule } from '../features/sentinel/module.ts';
import { seriesLabelsModule } from '../features/series-labels/module.ts';
import { temporaryIndexesModule } from '../search/temporary/module.ts';
import { shardReachModule } from '../wiring/shard-reach/module.ts';
import { syncsModule } from '../wiring/syncs.ts';
import { sharedValuesModule } from '../wiring/shared-values/module.ts';
import { timeModule } from '../wiring/time/module.ts';
import { topologyModule } from '../wiring/topology/module.ts';
import { transferModule } from '../migration/module.ts';
import { followersModule } from '../migration/psync/module.ts';
import { oneServerModule } from '../features/one-server/module.ts';
import { gatheringModule } from '../features/gathering/module.ts';

export const MODULES: readonly Module[] = [
  historyModule,
  archiveModule,
  accessModule,
  backgroundModule,
  backupsModule,
  savesModule,
  largeStoreModule,
  searchModule,
  feedsModule,
  fullDisksModule,
  replicaModule,
  rollbackModule,
  coordinatorModule,
  handoffModule,
  repairModule,
  purgeModule,
  recoveryModule,
  repairControlModule,
  eventualModule,
  replicaEndpointModule,
  leasesModule,
  batchesModule,
  largeValuesModule,
  topologyModule,
  foundingModule,
  runnerModule,
  lookupsModule,
  syncsModule,
  pubsubModule,
  machineEventsModule,
  emulationModule,
  clusterSearchModule,
  seriesLabelsModule,
  orderModule,
  temporaryIndexesModule,
  followingModule,
  shardReachModule,
  clusterLogModule,
  memberModule,
  movesModule,
  clusterFacadeModule,
  cutOffModule,
  sentinelModule,
  gatheringModule,
  blockingModule,
  sharedValuesModule,
  oneServerModule,
  restoreModule,
  clusterEvictionModule,
  evictionModule,
  evictorModule,
  expiryModule,
  deletionsModule,
  changesModule,
  linksModule,
  transferModule,
  followersModule,
  consoleModule,
  memoryModule,
  healingModule,
  healthModule,
  timeModule,
];
