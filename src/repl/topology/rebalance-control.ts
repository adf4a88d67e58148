/** Carries out KV.REBALANCE at the client's node. Every method rejects with a `TopologyError` if it cannot. */

import { must } from '../../util/assert.ts';
import type { Member } from '../../cluster/member.ts';
import { applyChanges, type Topology, type TopologyChange } from '../../cluster/topology.ts';
import { type Env, monotonicMs } from '../../env/env.ts';
import type { Features } from '../../keyspace/rows/features.ts';
import { bytesToCopy, type PlanDeps, planRebalance, transfersLeft } from './rebalance-plan.ts';
import type { RebalanceProgress } from './rebalance-progress.ts';
import {
  cancelling,
  type LayoutChange,
  limiting,
  needsScatterFeature,
  pausing,
  rearranging,
  resuming,
  withScatterFeature,
} from './steering-plans.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TopologyError, type TopologyPlan, type TopologyRegister } from './topology-register.ts';

/** How long a command may take to change the topology document. */
const CHANGE_TIMEOUT_MS = 10_000;

export interface RebalanceControlOptions {
  readonly env: Pick<Env, 'clock'>;
  readonly keeper: Pick<TopologyKeeper, 'topology' | 'self'>;
  readonly register: Pick<TopologyRegister, 'change'>;
  readonly features: Pick<Features, 'enable' | 'isAvailable'>;
  readonly progress: Pick<RebalanceProgress, 'fetch' | 'slotsLeft'>;
  readonly planning: PlanDeps;
}

/** What a rebalance would do. */
export interface Preview {
  /** The document with the new layout, before any slot has moved. */
  readonly topology: Topology;
  readonly slots: number;
  readonly bytes: number;
  readonly members: readonly {
    readonly member: Member;
    readonly slotsNow: number;
    readonly slotsAfter: number;
    readonly bytesIn: number;
  }[];
}

export class RebalanceControl {
  readonly progress: RebalanceControlOptions['progress'];
  private readonly options: RebalanceControlOptions;

  constructor(options: RebalanceControlOptions) {
    this.options = options;
    this.progress = options.progress;
  }

  /** Plans the moves that `change` would cause in `topology`, which may list members that have not joined yet. */
  async preview(topology: Topology, change: LayoutChange): Promise<Preview> {
    const isLayout = ({ kind }: TopologyChange): boolean => kind !== 'steer';
    const { scatterWidth = topology.scatter.width } = change;
    const isPossible = scatterWidth !== topology.scatter.width || this.options.features.isAvailable('scatter-width');
    const before = isPossible ? withScatterFeature(topology) : topology;
    const next = applyChanges(before, rearranging(change)(before).filter(isLayout));
    const { moves, slotBytes } = await planRebalance(next, this.options.planning);
    const transfers = transfersLeft(next, moves);
    const members = new Map(
      next.members.map((member) => [member.id, { member, slotsNow: 0, slotsAfter: 0, bytesIn: 0 }]),
    );
    const goals = new Map(transfers.map((transfer) => [transfer.slot, transfer]));
    for (const [slot, { replicas }] of next.slots.entries()) {
      const { to = replicas.current, gaining = [] } = goals.get(slot) ?? {};
      for (const id of replicas.current) must(members.get(id), 'a replica is a member').slotsNow++;
      for (const id of to) must(members.get(id), 'a replica is a member').slotsAfter++;
      for (const id of gaining) must(members.get(id), 'a replica is a member').bytesIn += slotBytes[slot] ?? 0;
    }
    const bytes = bytesToCopy(transfers, slotBytes);
    return { topology: next, slots: transfers.length, bytes, members: [...members.values()] };
  }

  /** Without the feature `scatter-width` a machine can still replace another, but more slots move. */
  async apply(change: LayoutChange): Promise<void> {
    const plan = rearranging(change);
    if (this.options.keeper.topology?.features.includes('scatter-width') !== true) {
      const newest = await this.change(() => []);
      if (needsScatterFeature(plan, newest)) {
        const obstacle = await this.options.features.enable('scatter-width');
        if (obstacle !== undefined && (change.scatterWidth ?? newest.scatter.width) !== newest.scatter.width)
          throw new TopologyError('refused', `cannot change the scatter width: ${obstacle}`);
      }
    }
    await this.steer(plan);
  }

  pause(): Promise<void> {
    return this.steer(pausing);
  }

  resume(): Promise<void> {
    return this.steer(resuming);
  }

  limit(bytesPerSecond: number): Promise<void> {
    return this.steer(limiting(bytesPerSecond));
  }

  async cancel(): Promise<void> {
    // This node may not have the newest document, which tells whether there is a layout to return to.
    const topology = await this.change(() => []);
    if (topology.steering.earlier === undefined) {
      const { state, slotsLeft } = (await this.progress.fetch()).report;
      if (state !== 'planning' && slotsLeft === 0) throw new TopologyError('refused', 'no rebalance is in progress');
    }
    await this.steer(cancelling(topology));
  }

  /** Switches the feature `steering` on only for a command that changes something, because there is no way back. */
  private async steer(plan: TopologyPlan): Promise<void> {
    const { topology } = this.options.keeper;
    if (topology?.features.includes('steering') === false) {
      const newest = await this.change(() => []);
      if (plan(newest).length === 0) return;
      const obstacle = await this.options.features.enable('steering');
      if (obstacle !== undefined) throw new TopologyError('refused', `cannot steer rebalancing: ${obstacle}`);
    }
    await this.change(plan);
  }

  private async change(plan: TopologyPlan): Promise<Topology> {
    const { env, keeper, register } = this.options;
    if (keeper.self === 0) throw new TopologyError('refused', 'this node is not a member of a cluster');
    return await register.change(plan, monotonicMs(env.clock) + CHANGE_TIMEOUT_MS);
  }
}
