/** Shows the cluster to CLUSTER and the other commands that describe or change it (run/cluster/layout/). */

import type { Timer } from '../../env/env.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { ClusterFacade } from '../../run/cluster/layout/cluster-facade.ts';
import { followLayouts } from '../../run/cluster/layout/shard.ts';
import { CLUSTER_FACADE } from '../../run/node-services.ts';
import { announceSwitches } from '../../server/sentinel.ts';
import { handoffModule } from '../handoff/module.ts';
import { movesModule } from '../moves/module.ts';
import { replicaModule } from '../replica/module.ts';
import { shardReachModule } from '../shard-reach/module.ts';
import { topologyModule } from '../topology/module.ts';

export const clusterFacadeModule = defineClusterModule({
  name: 'cluster-facade',
  needs: {
    replica: replicaModule,
    handoff: handoffModule,
    topology: topologyModule,
    moves: movesModule,
    shardReach: shardReachModule,
  },
  create({ env, server, hooks, bus, keeper, membership }, needs) {
    const { joining, register, centres } = needs.topology;
    const facade = new ClusterFacade({
      env,
      bus,
      keeper,
      membership,
      joining,
      register,
      centres,
      rebalance: needs.moves.rebalance,
      leaving: needs.handoff.leaving,
      version: server.version,
      ports: () => needs.shardReach.reach.told(),
      isRecovering: needs.replica.isRecovering,
    });
    hooks.provide(CLUSTER_FACADE, facade);
    followLayouts(facade);
    let switches: Timer | undefined;
    return {
      ready() {
        switches = announceSwitches(server);
      },
      drain: () => switches?.cancel(),
    };
  },
});
