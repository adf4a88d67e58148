/** Runs commands on replicated rows (routing/), for this node's clients and for the nodes that forward them. */

import { stampMs } from '../env/env.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { FORWARD } from '../repl/forwarding/forward.ts';
import { spreadTopology } from '../repl/topology/topology-spread.ts';
import { AFFINITY } from '../repl/transactions/row-affinity.ts';
import { ClusterRunner } from '../routing/cluster-runner.ts';
import { BATCH_EVENTS } from '../routing/pipeline/batch-events.ts';
import { EVALUATE } from '../routing/pipeline/remote-commands.ts';
import { batchesModule } from './batches.ts';
import { coordinatorModule } from './coordinator.ts';
import { eventualModule } from './eventual.ts';
import { feedsModule } from './feeds.ts';
import { largeValuesModule } from './large-values.ts';
import { replicaModule } from './replica.ts';
import { topologyModule } from './topology/module.ts';
import { CHAIN } from '../routing/pipeline/chain-message.ts';
import { must } from '../util/assert.ts';
import { WATCHED_STREAMS } from '../routing/watched-streams.ts';

export const runnerModule = defineClusterModule({
  name: 'runner',
  needs: {
    feeds: feedsModule,
    replica: replicaModule,
    coordinator: coordinatorModule,
    eventual: eventualModule,
    batches: batchesModule,
    largeValues: largeValuesModule,
    topology: topologyModule,
  },
  methods: [FORWARD, AFFINITY, EVALUATE, BATCH_EVENTS, CHAIN, WATCHED_STREAMS],
  create({ env, config, dispatcher, peers, bus, keeper }, needs) {
    const { coordinator, forwarder } = needs.coordinator;
    const { levelRunner, pendingRunner } = needs.eventual;
    const { transfers, streams, longAnswers } = needs.largeValues;
    const { register } = needs.topology;
    const runner = new ClusterRunner({
      host: dispatcher.clusterDeps(),
      view: keeper,
      peers,
      coordinator,
      forwarder,
      levelRunner,
      pending: pendingRunner,
      batches: needs.batches.batches,
      transfers,
      streams,
      longAnswers,
      local: { replica: needs.replica.replica, interest: needs.feeds.interest },
      changePolicies: async (change, deadlineMs) => {
        const changed = await register.change(
          (topology) => [{ kind: 'set-policies', policies: change(topology.policies) }],
          deadlineMs,
        );
        await spreadTopology({ env, peers, view: keeper }, changed, deadlineMs);
      },
      requestTimeoutMs: () => config.get('request-timeout'),
    });
    const { forwardServer, transactions } = runner;
    bus.onHealth((name, isHealthy) => {
      if (isHealthy) transactions.holders.reached(name, stampMs(env.clock));
    });
    peers.serveBytes(FORWARD, forwardServer.serve);
    bus.onBatch(FORWARD.number, (arrival, batch) => {
      keeper.heard(arrival.from, arrival.message.epoch);
      forwardServer.serveAll(arrival, batch);
    });
    runner.handler.watchedStreams.serve(peers);
    peers.hear(AFFINITY, (known) => transactions.redirected(known));
    peers.serve(EVALUATE, (commands, { from }) => runner.evaluate(commands, bus.capabilitiesOf(from)));
    peers.serve(BATCH_EVENTS, (events) => {
      runner.server.notify.publish(events);
      return null;
    });
    const chain = must(runner.chain, 'a runner with a replica takes part in chains');
    peers.serveBytes(CHAIN, ({ message }, answer) => chain.serve(message.payload, answer));
    return { runner };
  },
});
