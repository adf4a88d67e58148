/** Shows the cluster to CLUSTER and the other commands that describe or change it (dispatch/cluster/). */

import { defineClusterModule } from '../kernel/module.ts';
import { ClusterFacade } from '../dispatch/cluster/cluster-facade.ts';
import { ReplacedMembers } from '../dispatch/cluster/replaced-members.ts';
import { followLayouts } from '../dispatch/cluster/shard.ts';
import { CLUSTER_FACADE } from '../dispatch/node-services.ts';
import { handoffModule } from './handoff.ts';
import { movesModule } from './moves/module.ts';
import { replicaModule } from './replica.ts';
import { shardReachModule } from './shard-reach/module.ts';
import { topologyModule } from './topology/module.ts';

export const clusterFacadeModule = defineClusterModule({
  name: 'cluster-facade',
  needs: {
    replica: replicaModule,
    handoff: handoffModule,
    topology: topologyModule,
    moves: movesModule,
    shardReach: shardReachModule,
  },
  create({ env, server, hooks, shared, bus, keeper, membership }, needs) {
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
      replaced: new ReplacedMembers(shared, env.clock),
      version: server.version,
      ports: () => needs.shardReach.reach.told(),
      isRecovering: needs.replica.isRecovering,
    });
    hooks.provide(CLUSTER_FACADE, facade);
    followLayouts(facade);
    return { facade };
  },
});
