/**
 * This node's part in agreeing on the topology (repl/topology/): its voter, joining a cluster, and declaring a data
 * centre lost.
 */

import { TopologyJoin, JOIN, RESTORED_POLICIES } from '../../repl/topology/topology-join.ts';
import type { Policy } from '../../schema/policy.ts';
import type { Engine } from '../../engine/engine.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { FEATURE_AGREEMENT } from '../../keyspace/rows/features.ts';
import { CentreForget } from '../../repl/topology/centre-forget.ts';
import { LOST_CENTRE } from '../../repl/topology/centre-message.ts';
import { DOWNGRADE_HOLD, DowngradeHolds } from '../../repl/topology/downgrade-holds.ts';
import { TopologyFeatures } from '../../repl/topology/topology-features.ts';
import { busAddress, TOPOLOGY_GET } from '../../repl/topology/topology-keeper.ts';
import { TopologyRegister } from '../../repl/topology/topology-register.ts';
import { TOPOLOGY_ASK, TopologyVoter } from '../../repl/topology/topology-voter.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import { oneLine } from '../../util/one-line.ts';
import { rollbackModule } from '../rollback/module.ts';
import { OwnRows } from './own-rows.ts';

/** INFO names this many of the reasons why members cannot be reached. */
const MAX_REASONS = 3;

export const topologyModule = defineClusterModule({
  name: 'topology',
  needs: { rollback: rollbackModule },
  methods: [JOIN, TOPOLOGY_GET, TOPOLOGY_ASK, LOST_CENTRE, DOWNGRADE_HOLD],
  create(kernel, needs) {
    const { env, config, engine, identity, server, hooks, peers, bus, keeper, lostMembers, entry, promisedBefore } =
      kernel;
    const { hlc, actor } = identity;
    // Fenced voters never answer the roll call, and a survivor that has restarted must be able to vote them out.
    const mayVote = (): boolean =>
      kernel.clock.isKnown &&
      needs.rollback.rollCall.mayVote(keeper.topology && lostMembers.surviving(keeper.topology.voters));
    const voter = new TopologyVoter({
      values: engine,
      view: keeper,
      clock: hlc,
      log: env.log,
      promisedBefore,
      mayVote,
    });
    voter.load();
    const register = new TopologyRegister({ env, keeper, voter, bus, hlc, actor: () => actor });
    const centres = new CentreForget({ env, keeper, register, lostMembers, bus, peers, hlc });
    const { features } = server.keyspace;
    const holds = new DowngradeHolds({ peers, membership: kernel.membership, isHolding: () => features.isHeld });
    config.onChange('preserve-downgrade', () => holds.exchange());
    const agreement = new TopologyFeatures({ env, keeper, register, bus, holds });
    hooks.provide(FEATURE_AGREEMENT, agreement);
    features.onStored.listen((feature) => {
      if (features.isHeld)
        env.log.warn('this node stores a feature despite preserve-downgrade, because its cluster uses it', { feature });
    });
    // Each member also lists the cluster's features and policies in its own manifest, from which checkpoints and
    // backups of one node take them.
    keeper.onTopology((next) => {
      for (const feature of next.features) void features.enable(feature);
      listPolicies(engine, next.policies);
    });
    if (keeper.topology !== undefined) listPolicies(engine, keeper.topology.policies);
    const ownRows = new OwnRows(kernel);
    const { shard } = server.machine;
    const joining = new TopologyJoin({
      env,
      keeper,
      register,
      voter,
      bus,
      entry,
      replicas: config.get('replicas'),
      policies: restoredPolicies(engine),
      features: () => features.names,
      holdsKeys: () => ownRows.exist(),
      clear: () => ownRows.clear(),
      whyAlone: () => ownRows.whyAlone(),
      whySwapped: () => ownRows.whySwapped(),
      shard: shard && {
        isFirst: shard.index === 0,
        enableMachines: () => features.enable('machines'),
        moveMachine: (address) => shard.moveMachine(address),
      },
    });
    const connectFailure = (): string => {
      if (keeper.topology === undefined) return joining.failure;
      const missed = keeper.topology.members.filter(({ id }) => !keeper.isHealthy(id));
      return [...new Set(missed.flatMap((member) => bus.whyMissed(busAddress(member)) ?? []))]
        .slice(0, MAX_REASONS)
        .join('; ');
    };
    peers.serveBytes(JOIN, joining.onJoin);
    peers.serve(TOPOLOGY_GET, keeper.onGet);
    peers.serveBytes(TOPOLOGY_ASK, voter.onAsk);
    peers.serve(LOST_CENTRE, centres.onRequest);
    return {
      voter,
      register,
      centres,
      holds,
      agreement,
      joining,
      info: () => [['connect_failure', oneLine(connectFailure())]],
      stop() {
        joining.close();
        register.close();
      },
    };
  },
});

/** Returns the policies of the cluster from whose backup this node was restored. */
function restoredPolicies(engine: Engine): readonly Policy[] {
  const stored = engine.getValue(RESTORED_POLICIES);
  return stored === undefined ? [] : (JSON.parse(textOf(stored)) as Policy[]);
}

function listPolicies(engine: Engine, policies: readonly Policy[]): void {
  const json = JSON.stringify(policies);
  if (json === JSON.stringify(restoredPolicies(engine))) return;
  // After a failure, the next document or the next start tries again.
  engine.setValue(RESTORED_POLICIES, utf8(json)).catch(() => undefined);
}
