/** Evicts keys when the node stores more than `maxmemory`. */

import { monotonicMs } from '../../env/env.ts';
import { defineClusterModule, defineModule } from '../../kernel/module.ts';
import { EVICT, ClusterEviction } from './cluster-eviction.ts';
import { CLUSTER_EVICTION, Eviction } from './eviction.ts';
import { EVICTION_STATUS } from './member-statuses.ts';
import { KEY_USES, UseFeed, readUses } from './use-feed.ts';
import { USE_FEED } from './use-tracker.ts';
import { EVICTION_CONTROL } from '../../dispatch/node-services.ts';
import { coordinatorModule } from '../../wiring/coordinator.ts';
import { memberModule } from '../../wiring/member/module.ts';

export const evictionModule = defineModule({
  name: 'eviction',
  create({ server, hooks }) {
    const eviction = new Eviction(server);
    hooks.provide(EVICTION_CONTROL, eviction);
    return { eviction };
  },
});

/** Lets the members agree on what may be evicted, and tells replicas which keys are used. */
export const clusterEvictionModule = defineClusterModule({
  name: 'cluster-eviction',
  needs: { local: evictionModule, member: memberModule, coordinator: coordinatorModule },
  methods: [EVICTION_STATUS, EVICT, KEY_USES],
  create({ env, engine, hooks, peers, bus, keeper: view }, needs) {
    const { coordinator, forwarder } = needs.coordinator;
    const eviction = new ClusterEviction({
      env,
      view,
      peers,
      coordinator,
      host: needs.local.eviction,
      values: engine,
      coordinatorOf: (slot) => forwarder.coordinatorOf(slot),
      isNeighbour: (member) => bus.neighbours.has(member),
      isEarlierRelease: (member) => bus.lastCapabilitiesOf(member)?.has('eviction') === false,
    });
    const uses = new UseFeed({ timers: env.timers, view, peers });
    hooks.provide(CLUSTER_EVICTION, eviction);
    hooks.provide(USE_FEED, uses);
    view.onTopology(() => eviction.update());
    bus.onHealth((member) => eviction.doubt(member));
    peers.serve(EVICTION_STATUS, (status, { from }) => eviction.onStatus(from, status));
    peers.serve(EVICT, (victims) => eviction.onEvict(victims));
    peers.hear(KEY_USES, (hashes) => {
      const nowMs = monotonicMs(env.clock);
      readUses(hashes, (hash) => needs.local.eviction.keyUses.table?.use(hash, nowMs));
    });
    return {
      stop() {
        eviction.close();
        uses.close();
      },
    };
  },
});

/** Keys are deleted only while the cluster's part runs, because a member must not delete rows on its own. */
export const evictorModule = defineModule({
  name: 'evictor',
  needs: { local: evictionModule, cluster: clusterEvictionModule },
  create: (_kernel, { local: { eviction } }) => ({ start: () => eviction.start(), stop: () => eviction.stop() }),
});
