/** The modules of a node. Their order comes from their needs (kernel/module-set.ts), so a new one may go anywhere. */

import { consoleModule } from '../console/module.ts';
import type { Module } from '../kernel/module.ts';
import { linksModule } from '../link/module.ts';
import { accessModule } from '../modules/access/module.ts';
import { archiveModule } from '../modules/archive/module.ts';
import { backgroundModule } from '../modules/background/module.ts';
import { backupsModule } from '../modules/backups/module.ts';
import { batchesModule } from '../modules/batches/module.ts';
import { blockingModule } from '../modules/blocking/module.ts';
import { clusterFacadeModule } from '../modules/cluster-facade/module.ts';
import { clusterLogModule } from '../modules/cluster-log/module.ts';
import { coordinatorModule } from '../modules/coordinator/module.ts';
import { changesModule } from '../modules/changes/module.ts';
import { deletionsModule } from '../modules/deletions/module.ts';
import { eventualModule } from '../modules/eventual/module.ts';
import { clusterEvictionModule, evictionModule, evictorModule } from '../modules/eviction/module.ts';
import { expiryModule } from '../modules/expiry/module.ts';
import { feedsModule } from '../modules/feeds/module.ts';
import { followingModule } from '../modules/following/module.ts';
import { handoffModule } from '../modules/handoff/module.ts';
import { historyModule } from '../modules/history/module.ts';
import { searchModule } from '../modules/indexes/module.ts';
import { largeStoreModule } from '../modules/large-store/module.ts';
import { largeValuesModule } from '../modules/large-values/module.ts';
import { leasesModule } from '../modules/leases/module.ts';
import { lookupsModule } from '../modules/lookups/module.ts';
import { emulationModule } from '../modules/emulation/module.ts';
import { machineEventsModule } from '../modules/machine-events/module.ts';
import { memberModule } from '../modules/member/module.ts';
import { memoryModule } from '../modules/memory/module.ts';
import { movesModule } from '../modules/moves/module.ts';
import { orderModule } from '../modules/order/module.ts';
import { pubsubModule } from '../modules/pubsub/module.ts';
import { purgeModule } from '../modules/purge/module.ts';
import { recoveryModule } from '../modules/recovery/module.ts';
import { repairControlModule } from '../modules/repair-control/module.ts';
import { repairModule } from '../modules/repair/module.ts';
import { replicaEndpointModule } from '../modules/replica-endpoint/module.ts';
import { replicaModule } from '../modules/replica/module.ts';
import { restoreModule } from '../modules/restore/module.ts';
import { rollbackModule } from '../modules/rollback/module.ts';
import { runnerModule } from '../modules/runner/module.ts';
import { savesModule } from '../modules/saves/module.ts';
import { clusterSearchModule } from '../modules/search/module.ts';
import { seriesLabelsModule } from '../modules/series-labels/module.ts';
import { temporaryIndexesModule } from '../modules/temporary-indexes/module.ts';
import { shardReachModule } from '../modules/shard-reach/module.ts';
import { syncsModule } from '../modules/syncs/module.ts';
import { sharedValuesModule } from '../modules/shared-values/module.ts';
import { topologyModule } from '../modules/topology/module.ts';
import { transferModule } from '../transfer/module.ts';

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
  blockingModule,
  sharedValuesModule,
  restoreModule,
  clusterEvictionModule,
  evictionModule,
  evictorModule,
  expiryModule,
  deletionsModule,
  changesModule,
  linksModule,
  transferModule,
  consoleModule,
  memoryModule,
];
