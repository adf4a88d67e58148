/** Leases on the slots that have frequent transactions (repl/lease/). */

import { defineClusterModule } from '../kernel/module.ts';
import { ROW_LEASES } from '../repl/coordinator/coordinator.ts';
import { LEASEHOLDERS } from '../repl/forwarding/forward.ts';
import { LEASE, LEASE_NEWS } from '../repl/lease/lease-message.ts';
import { LatePeers } from '../repl/lease/late-peers.ts';
import { Leases } from '../repl/lease/leases.ts';
import { coordinatorModule } from './coordinator.ts';
import { feedsModule } from './feeds.ts';
import { repairModule } from './repair.ts';
import { replicaModule } from './replica.ts';
import { fewDifferences } from '../repl/repair/few-differences.ts';

export const leasesModule = defineClusterModule({
  name: 'leases',
  needs: { replica: replicaModule, coordinator: coordinatorModule, repair: repairModule, feeds: feedsModule },
  methods: [LEASE, LEASE_NEWS],
  create({ env, config, hooks, peers, bus, keeper }, needs) {
    const { replica, trees } = needs.replica;
    const { coordinator, forwarder } = needs.coordinator;
    const { entropy, know } = needs.repair;
    const { interest } = needs.feeds;
    const leases = new Leases({
      env,
      hooks,
      peers,
      view: keeper,
      coordinator,
      replica,
      trees,
      know,
      late: new LatePeers(keeper, env.timers),
      hadLeases: (member) => bus.lastCapabilitiesOf(keeper.nameOf(member))?.has('leases') !== false,
      isAllowed: ({ isWide }) =>
        config.get('cluster-journals') !== 'no' && (!isWide || config.get('cluster-journals') === 'all'),
      coordinates: (slot) => forwarder.coordinatorOf(slot) === keeper.self,
      differences: (member, slots, timeoutMs) => fewDifferences({ env, view: keeper, peers }, member, slots, timeoutMs),
      suspect: (member, slots) => entropy.suspect(member, slots),
      interest,
    });
    hooks.provide(ROW_LEASES, leases);
    hooks.provide(LEASEHOLDERS, leases);
    bus.onHealth((name, isHealthy) => leases.met(name, isHealthy));
    peers.serve(LEASE, (message, { from }) => {
      const sender = keeper.topology?.members.find(({ identity }) => identity === from)?.id ?? 0;
      return new Promise((answer) => leases.answer(message, sender, answer));
    });
    peers.hear(LEASE_NEWS, (message) => leases.hear(message));
    return { leases, stop: () => leases.close() };
  },
});
