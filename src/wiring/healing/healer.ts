/** Carries out the steps of repl/topology/healing-core.ts, with the plans and the removal that an operator's commands use. */

import type { Member, MemberId } from '../../cluster/member.ts';
import { aboutOf } from '../../cluster/membership.ts';
import type { Topology } from '../../cluster/topology.ts';
import { CommandError } from '../../commands/errors.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { ClusterFacade } from '../../dispatch/cluster/cluster-facade.ts';
import { type LogFields, monotonicMs } from '../../env/env.ts';
import type { ClusterKernel } from '../../kernel/kernel.ts';
import { HealingCore, type HealingStep } from '../../repl/topology/healing-core.ts';
import { reinstating, replacing } from '../../repl/topology/healing-plans.ts';
import { needsScatterFeature } from '../../repl/topology/steering-plans.ts';
import type { TopologyFeatures } from '../../repl/topology/topology-features.ts';
import { TopologyError, type TopologyPlan, type TopologyRegister } from '../../repl/topology/topology-register.ts';
import type { Job } from '../../util/jobs.ts';
import type { KnownSelves } from '../member/known-selves.ts';
import { whyNoRoom } from './room.ts';

const LOOK_INTERVAL_MS = 500;
const CHANGE_TIMEOUT_MS = 10_000;

/** Looking for room takes a whole plan of moves, so it is done at most this often. */
const ROOM_INTERVAL_MS = 30_000;

export interface HealerOptions {
  readonly kernel: ClusterKernel;
  readonly selves: KnownSelves;
  readonly facade: Pick<ClusterFacade, 'forget' | 'isRecovering' | 'rebalance' | 'replaced'>;
  readonly register: Pick<TopologyRegister, 'change'>;
  readonly agreement: Pick<TopologyFeatures, 'add'>;
}

export class Healer {
  private readonly options: HealerOptions;
  /** Why the last step failed, so that a reason is logged once. */
  private obstacle: string | undefined = undefined;
  private core = new HealingCore();
  private job: Job | undefined = undefined;
  private noRoom: { readonly reason: string; readonly untilMs: number } | undefined = undefined;

  constructor(options: HealerOptions) {
    this.options = options;
  }

  /** Begins to watch the members if there is a reason to. Most nodes never have one. */
  wake(): void {
    if (!this.isNeeded) return;
    const spec = { name: 'healing', intervalMs: LOOK_INTERVAL_MS, isDetached: true };
    this.job ??= this.options.kernel.jobs.every(spec, () => this.look());
  }

  private get isNeeded(): boolean {
    const { kernel, selves } = this.options;
    return selves.members.length > 0 || kernel.config.get('cluster-replace-after') > 0 || this.core.isBusy;
  }

  private async look(): Promise<void> {
    const { kernel, selves } = this.options;
    const { keeper, config, env } = kernel;
    const { topology, self } = keeper;
    if (!this.isNeeded) {
      this.job?.cancel();
      this.job = this.obstacle = undefined;
      this.core = new HealingCore();
    }
    if (this.job === undefined || topology === undefined || self === 0) return;
    const view = {
      topology,
      self,
      formerSelves: selves.members,
      replaceAfterMs: 1_000 * config.get('cluster-replace-after'),
      isHealthy: (id: MemberId) => keeper.isHealthy(id),
      isHeard: (member: Member) => this.isHeard(member),
    };
    const step = this.core.step(view, this.nowMs());
    try {
      if (step !== undefined) await this.take(step, topology);
      this.obstacle = undefined;
    } catch (error) {
      if (!(error instanceof TopologyError || error instanceof CommandError)) throw error;
      if (error.message !== this.obstacle)
        env.log.warn('cannot replace a dead member yet', { ...fieldsOf(step?.members ?? []), reason: error.message });
      this.obstacle = error.message;
    }
  }

  private isHeard(member: Member): boolean {
    const { keeper, membership } = this.options.kernel;
    const known = membership.get(member.identity);
    const isGossiped = known !== undefined && !membership.isGone(member.identity);
    const epoch = this.options.selves.epochOf(member);
    if (epoch === undefined) return isGossiped || keeper.isHealthy(member.id);
    // Releases up to 0.5 take this node's answers to their probes for those of its former self, and keep that one alive.
    return isGossiped && aboutOf(known.about).epoch >= epoch;
  }

  private async take(step: HealingStep, topology: Topology): Promise<void> {
    const { kernel, facade } = this.options;
    const { members } = step;
    if (step.kind === 'refuse') throw new TopologyError('refused', 'several machines are down');
    if (step.kind === 'reinstate') {
      await this.change(reinstating(members));
      this.core.reinstated();
      kernel.env.log.info('a member that was being replaced is alive, and keeps its weight', fieldsOf(members));
      return;
    }
    if (step.areFormerSelves && !(await kernel.bus.ownsAddress()))
      throw new TopologyError('refused', 'the address that this node announces does not lead to this node');
    if (step.kind === 'drain') {
      await this.drain(members, step.areFormerSelves, topology);
      return;
    }
    await facade.replaced.add(members, step.areFormerSelves ? kernel.entry.identity : null);
    // A machine is recognized by its first shard, so that one goes last.
    for (const { identity } of members.toReversed()) await facade.forget(identity);
    kernel.env.log.info('replaced a dead member', fieldsOf(members));
  }

  private async drain(members: readonly Member[], areFormerSelves: boolean, topology: Topology): Promise<void> {
    const { kernel, facade, agreement } = this.options;
    const { env, keeper, entry } = kernel;
    const ids = members.map(({ id }) => id);
    const votes = (id: MemberId): boolean => keeper.isHealthy(id) && !facade.isRecovering(id);
    const plan = replacing(members, areFormerSelves ? entry : undefined, votes);
    // The plan throws if it is impossible, before anything is changed.
    plan(topology);
    if (!areFormerSelves) await this.checkRoom(ids, topology);
    await facade.replaced.add(members, areFormerSelves ? entry.identity : null);
    if (areFormerSelves && needsScatterFeature(plan, topology)) {
      await agreement.add('scatter-width', ids).catch((error: unknown) => {
        // The member is replaced without the feature too, but more slots move.
        if (!(error instanceof TopologyError && error.code === 'refused')) throw error;
      });
    }
    this.core.willDrain(members);
    await this.change(plan);
    const message = areFormerSelves
      ? 'this node takes the place of the dead member that had its address'
      : 'a member has been dead for cluster-replace-after; its slots move to the others';
    env.log.warn(message, fieldsOf(members));
  }

  private async checkRoom(ids: readonly MemberId[], topology: Topology): Promise<void> {
    const { kernel, facade } = this.options;
    if (this.noRoom === undefined || this.nowMs() >= this.noRoom.untilMs) {
      const change = { replicas: undefined, members: ids.map((id) => ({ id, weight: 0 })) };
      const reason = await whyNoRoom(await facade.rebalance.preview(topology, change), kernel.peers);
      this.noRoom = reason === undefined ? undefined : { reason, untilMs: this.nowMs() + ROOM_INTERVAL_MS };
    }
    if (this.noRoom !== undefined) throw new TopologyError('refused', this.noRoom.reason);
  }

  private async change(plan: TopologyPlan): Promise<void> {
    await this.options.register.change(plan, this.nowMs() + CHANGE_TIMEOUT_MS);
  }

  private nowMs(): number {
    return monotonicMs(this.options.kernel.env.clock);
  }
}

function fieldsOf(members: readonly Member[]): LogFields {
  const [first] = members;
  return { event: 'member', server: first && formatHostPort(first), node: first?.identity };
}
