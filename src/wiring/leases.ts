/** Leases on the slots that have frequent transactions (repl/lease/). */

import { defineClusterModule } from '../kernel/module.ts';
import { ROW_LEASES } from '../repl/coordinator/coordinator.ts';
import { LEASEHOLDERS } from '../repl/forwarding/forward.ts';
import { decodeMessage, kind, LEASE, LEASE_NEWS } from '../repl/lease/lease-message.ts';
import { LatePeers } from '../repl/lease/late-peers.ts';
import { Leases } from '../repl/lease/leases.ts';
import { coordinatorModule } from './coordinator.ts';
import { feedsModule } from './feeds.ts';
import { repairModule } from './repair.ts';
import { replicaModule } from './replica.ts';
import { fewDifferences } from '../repl/repair/few-differences.ts';
import { WORK_LEASES } from '../repl/lease/round-work.ts';
import { FIRST_HOMES } from '../repl/replica/wide-homes.ts';
import { whenInEpoch } from '../repl/lease/later-epochs.ts';

export const leasesModule = defineClusterModule({
  name: 'leases',
  needs: { replica: replicaModule, coordinator: coordinatorModule, repair: repairModule, feeds: feedsModule },
  methods: [LEASE, LEASE_NEWS],
  create({ env, config, hooks, peers, bus, keeper, server }, needs) {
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
      hadRelay: (member) => bus.lastCapabilitiesOf(keeper.nameOf(member))?.has('parcels') !== false,
      isAllowed: ({ isWide, home }) =>
        isWide
          ? config.get('cluster-leases') === 'all' && (home < FIRST_HOMES || !config.get('preserve-downgrade'))
          : config.get('cluster-leases') !== 'no',
      coordinates: (slot) => forwarder.coordinatorOf(slot) === keeper.self,
      runsAlone(slot) {
        const { current } = keeper.replicas(slot);
        const isSole = current.length === 1 && current[0] === keeper.self;
        return isSole && !server.following.isOn && !server.keyspace.linkedKeys.isOn;
      },
      differences: (member, slots, timeoutMs) => fewDifferences({ env, view: keeper, peers }, member, slots, timeoutMs),
      suspect: (member, slots) => entropy.suspect(member, slots),
      interest,
    });
    hooks.provide(ROW_LEASES, leases);
    hooks.provide(LEASEHOLDERS, leases);
    hooks.provide(WORK_LEASES, leases);
    bus.onHealth((name, isHealthy) => leases.met(name, isHealthy));
    peers.serve(LEASE, (message, { from, epoch }) => {
      const sender = keeper.topology?.members.find(({ identity }) => identity === from)?.id ?? 0;
      return new Promise((answer) =>
        whenInEpoch({ env, view: keeper }, epoch, (isThere) =>
          isThere ? leases.answer(message, sender, answer) : answer(Uint8Array.of(0)),
        ),
      );
    });
    peers.hearBytes(LEASE_NEWS, ({ message: { payload, epoch } }) => {
      const message = decodeMessage(payload);
      if (message.kind === kind.WANTED) whenInEpoch({ env, view: keeper }, epoch, () => leases.hear(message));
      else leases.hear(message);
    });
    return { leases, stop: () => leases.close() };
  },
});
