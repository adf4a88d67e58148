/**
 * Makes the node a member of its cluster, and hands its work over when it stops. What must be ready before the node
 * votes is among this module's needs. What uses the cluster needs this module, and so stops before the handover.
 */

import { PING } from '../../cluster/bus-messages.ts';
import { SWIM } from '../../cluster/swim-codec.ts';
import { tickEnd, monotonicMs, sleep } from '../../env/env.ts';
import { seedsOf } from '../../kernel/cluster-config.ts';
import { SELF_DESCRIPTION, type ClusterKernel } from '../../kernel/kernel.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import type { BatchProposer } from '../../repl/batch/batch-proposer.ts';
import type { Leases } from '../../repl/lease/leases.ts';
import type { TopologyJoin } from '../../repl/topology/topology-join.ts';
import { busAddress } from '../../repl/topology/topology-keeper.ts';
import type { ForwardServer } from '../../routing/forward-server.ts';
import { must } from '../../util/assert.ts';
import { batchesModule } from '../batches.ts';
import { foundingModule } from '../founding.ts';
import { leasesModule } from '../leases.ts';
import { recoveryModule } from '../recovery.ts';
import { repairModule } from '../repair.ts';
import { replicaModule } from '../replica.ts';
import { rollbackModule } from '../rollback/module.ts';
import { runnerModule } from '../runner.ts';
import { shardReachModule } from '../shard-reach/module.ts';
import { topologyModule } from '../topology/module.ts';
import { CatchingUp } from './catching-up.ts';
import { KnownSelves } from './known-selves.ts';

/** How long a stopping node may take to finish the changes that it coordinates, and how often it checks. */
const FINISH_TIMEOUT_MS = 1_000;
const FINISH_POLL_MS = 2;

export const memberModule = defineClusterModule({
  name: 'member',
  needs: {
    replica: replicaModule,
    rollback: rollbackModule,
    repair: repairModule,
    recovery: recoveryModule,
    leases: leasesModule,
    batches: batchesModule,
    topology: topologyModule,
    founding: foundingModule,
    runner: runnerModule,
    shardReach: shardReachModule,
  },
  methods: [SWIM],
  create(kernel, needs) {
    const { env, engine, server, hooks, bus, peers, keeper, membership, boot } = kernel;
    const { isRecovering } = needs.replica;
    const catchingUp = new CatchingUp();
    const selves = new KnownSelves(engine, kernel.entry.identity);
    if (keeper.topology !== undefined) selves.follow(keeper.topology, keeper.topology);
    keeper.onTopology((next, previous) => selves.follow(next, previous));
    hooks.provide(SELF_DESCRIPTION, () => ({
      isRecovering: isRecovering(),
      ports: needs.shardReach.reach.told(),
      claimedCluster: needs.founding.founding.claimedCluster,
    }));
    peers.hearBytes(SWIM, membership.onNotice);
    return {
      selves,
      async start() {
        await kernel.listen();
        needs.rollback.rollCall.start();
        if (boot.mayHaveLostWrites) void needs.recovery.recoverLostWrites();
        await enter(kernel, needs.topology.joining);
      },
      async stop({ atOnce }) {
        if (keeper.isShared && !atOnce)
          await handOver(kernel, needs.runner.runner.forwardServer, needs.leases.leases, needs.batches.batches);
        else membership.leave();
        await tickEnd(env.timers);
        membership.close();
      },
      // Once this node has caught up, the others do not count: a load balancer must not take every node out of service
      // because some slots lack a majority.
      whyNotReady() {
        if (keeper.self === 0) return 'the node is not a member of a cluster';
        // An orchestrator sees one node at each address. If all are ready it stops one, though a replica is missing.
        const former = keeper.topology && selves.countedIn(keeper.topology);
        if (former !== undefined)
          return `the node has yet to replace the member ${former.identity}, which had its address`;
        if (isRecovering()) return 'the node is recovering its keys from other replicas';
        if (bus.delays.isLogStuck) return 'the disk is much slower than those of the other nodes';
        const reason = catchingUp.whyBehind(must(server.cluster, 'a cluster is configured'), needs.repair.rowsToCopy());
        // A node is late only while the others can do without it.
        const hasReturned = needs.repair.returning.isBehind && keeper.isLate(keeper.self);
        return (
          reason ?? (hasReturned ? 'the node has been away, and is catching up with the other replicas' : undefined)
        );
      },
    };
  },
});

/** A node that knows its cluster or founds one is a member when this resolves. Any other joins in the background. */
async function enter(
  { config, server, keeper, membership, giveUp }: ClusterKernel,
  joining: TopologyJoin,
): Promise<void> {
  const seeds = seedsOf(config);
  // The seeds are included in case all members have moved.
  const addresses = (): string[] => {
    const others = (keeper.topology?.members ?? []).filter(({ id }) => id !== keeper.self);
    return [...new Set([...others.map((member) => busAddress(member)), ...seeds])];
  };
  // SWIM does not know a node that was added by CLUSTER MEET until it contacts it.
  keeper.onTopology(() => membership.meet(addresses()));
  const entered = joining.enter(seeds, config.get('cluster-bootstrap')).then(() => membership.start(addresses()));
  if (keeper.topology !== undefined || seeds.length === 0) {
    await entered;
    return;
  }
  entered.catch((reason: unknown) => giveUp({ what: 'this node cannot join its cluster', reason }));
  // The machine's clients must not be handed to a shard that cannot serve them yet.
  if ((server.machine.shard?.index ?? 0) > 0) await new Promise((joined) => void keeper.onTopology(joined));
}

/**
 * Stops without making any forwarded write uncertain. This node finishes the writes that it has begun, then tells the
 * other nodes to use the next replica. A member that answers the final ping has received that announcement, and
 * everything that it sent earlier has arrived here.
 */
async function handOver(
  { env, peers, membership }: ClusterKernel,
  forwardServer: ForwardServer,
  leases: Leases,
  batches: BatchProposer,
): Promise<void> {
  const finished = async (): Promise<void> => {
    const untilMs = monotonicMs(env.clock) + FINISH_TIMEOUT_MS;
    while (forwardServer.pending + batches.pending > 0 && monotonicMs(env.clock) < untilMs) {
      await sleep(env.timers, FINISH_POLL_MS);
    }
  };
  forwardServer.finish();
  await finished();
  await leases.finish();
  forwardServer.retire();
  membership.leave();
  await peers.askOthers(PING, null);
  await finished();
}
