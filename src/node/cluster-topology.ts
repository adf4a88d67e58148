/**
 * Assembles a node's part in the topology: its voter, joining a cluster, the rebalancer and the moves of slots.
 *
 * ```
 * joining, rebalancer ─ plan ─▶ register ─▶ voters, this node's among them ─▶ keeper: the document in force
 *                  └─ moves ─▶ replicas of the slot
 * ```
 */

import { textOf, utf8 } from '../util/bytes.ts';
import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { Policy } from '../cluster/policy.ts';
import type { Engine } from '../engine/engine.ts';
import { SlotSizes } from '../repl/moves/slot-sizes.ts';
import { SlotMoves } from '../repl/moves/slot-moves.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { CentreForget } from '../repl/topology/centre-forget.ts';
import type { LostMembers } from '../repl/topology/lost-members.ts';
import { RebalanceControl } from '../repl/topology/rebalance-control.ts';
import { RebalanceProgress } from '../repl/topology/rebalance-progress.ts';
import { Rebalancer } from '../repl/topology/rebalancer.ts';
import { TopologyFeatures } from '../repl/topology/topology-features.ts';
import { type Entry, RESTORED_POLICIES, TopologyJoin } from '../repl/topology/topology-join.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { TopologyRegister } from '../repl/topology/topology-register.ts';
import { TopologyVoter } from '../repl/topology/topology-voter.ts';
import { BulkEnds } from './cluster-bulk-copy.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { ClusterRows, NodeStorage } from './cluster-rows.ts';
import { moveDeps } from './move-deps.ts';
import { OwnRows } from './own-rows.ts';

export interface ClusterTopologyOptions extends NodeStorage {
  readonly bus: Bus;
  readonly calls: MemberCalls;
  readonly keeper: TopologyKeeper;
  readonly lostMembers: LostMembers;
  /** The entry that this node wants to have in the topology. */
  readonly entry: Entry;
  readonly rows: ClusterRows;
  readonly promisedBefore: Version;
}

export class ClusterTopology {
  readonly register: TopologyRegister;
  readonly joining: TopologyJoin;
  readonly centres: CentreForget;
  readonly rebalance: RebalanceControl;
  private readonly calls: MemberCalls;
  private readonly progress: RebalanceProgress;
  private readonly sizes: SlotSizes;
  private readonly keeper: TopologyKeeper;
  private readonly voter: TopologyVoter;
  private readonly bulk: BulkEnds;
  private readonly moves: SlotMoves;
  private readonly rebalancer: Rebalancer;

  constructor(options: ClusterTopologyOptions) {
    const { env, config, engine, identity, bus, calls, keeper, lostMembers, entry, rows, promisedBefore } = options;
    const { hlc, actor } = identity;
    this.keeper = keeper;
    this.calls = calls;
    // Fenced voters never answer the roll call, and a survivor that has restarted must be able to vote them out.
    const mayVote = (): boolean =>
      rows.rollCall.mayVote(keeper.topology && lostMembers.surviving(keeper.topology.voters));
    const voter = new TopologyVoter({
      values: engine,
      view: keeper,
      clock: hlc,
      log: env.log,
      promisedBefore,
      mayVote,
    });
    voter.load();
    this.voter = voter;
    const register = new TopologyRegister({ env, keeper, voter, bus, hlc, actor: () => actor });
    this.register = register;
    this.centres = new CentreForget({ env, keeper, register, lostMembers, bus, hlc });
    const progress = (this.progress = new RebalanceProgress({ env, keeper, calls }));
    this.bulk = new BulkEnds(options);
    const deps = moveDeps({
      env,
      keeper,
      coordinator: rows.coordinator,
      replica: rows.replica,
      repair: rows.repair,
      ask: this.bulk.ask,
      copied: (slot, bytes) => progress.copied(slot, bytes),
    });
    this.moves = new SlotMoves({ env, view: keeper, deps });
    const { timers } = env;
    this.sizes = new SlotSizes({
      timers,
      store: engine,
      state: options.state,
      view: keeper,
      replica: rows.replica,
      ask: (to, request, answered) => rows.ask(to, request, answered),
    });
    const measure = (): Promise<Float64Array> => this.sizes.measure();
    this.rebalancer = new Rebalancer({
      env,
      keeper,
      register,
      runMove: (slot) => this.moves.run(slot),
      measure,
      looked: (outlook) => progress.looked(outlook),
    });
    const { features } = options.server.keyspace;
    this.rebalance = new RebalanceControl({ env, keeper, register, features, progress, planning: { env, measure } });
    features.agreement = new TopologyFeatures({ env, keeper, register, bus });
    // Each member also lists the cluster's features and policies in its own manifest, from which checkpoints and backups
    // of one node take them.
    keeper.onTopology((next) => {
      for (const feature of next.features) void features.enable(feature);
      listPolicies(engine, next.policies);
    });
    if (keeper.topology !== undefined) listPolicies(engine, keeper.topology.policies);
    const ownRows = new OwnRows(options);
    this.joining = new TopologyJoin({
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
    });
  }

  /** Registers the handlers for topology requests. */
  serve(bus: Bus): void {
    bus.onRequest(busMethod.JOIN, this.joining.onJoin);
    bus.onRequest(busMethod.TOPOLOGY_GET, this.keeper.onGet);
    bus.onRequest(busMethod.TOPOLOGY_ASK, this.voter.onAsk);
    this.bulk.serve();
    this.calls.serve(busMethod.REBALANCE, this.progress.onRequest);
    this.calls.hear(busMethod.REBALANCE, this.progress.onNotice);
    this.calls.serve(busMethod.SLOT_SIZES, ({ message }, answer) => {
      void this.sizes.answer(message.payload).then((sizes) => answer(sizes));
    });
  }

  stopMoves(): void {
    this.rebalancer.close();
    this.moves.close();
    this.bulk.close();
  }
}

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
