/** Sends each window's samples to the rebalancer, and carries out the effects of gather-core.ts there. */

import { allReachableSupport } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import { sameMembers } from '../../cluster/replicas.ts';
import { notice } from '../../cluster/rpc.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology, TopologyChange } from '../../cluster/topology.ts';
import { monotonicMs } from '../../env/env.ts';
import type { ClusterKernel } from '../../kernel/kernel.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { SlotBytes } from '../../repl/topology/rebalance-plan.ts';
import { rebalancerOf } from '../../repl/topology/rebalancer-core.ts';
import { TopologyError, type TopologyRegister } from '../../repl/topology/topology-register.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { wire } from '../../util/wire.ts';
import { replicasAt } from './exchanges.ts';
import { GatherCore, type GatherEffect, type GatherEvent } from './gather-core.ts';
import { HEAVY_SLOTS } from './heavy-slots.ts';
import { reportIntervalMs } from './limits.ts';
import { type Footprint, footprintsOf, Sampler } from './sampler.ts';
import { UntaggedPrefixes } from './untagged-prefixes.ts';

const CHANGE_TIMEOUT_MS = 5_000;

export const FOOTPRINTS = notice<readonly Footprint[]>({
  name: 'FOOTPRINTS',
  number: 106,
  since: 'faebcdce',
  needs: 'gathering',
  route: "client's node → rebalancer",
  purpose: 'report which slots its transactions use together',
  priority: priority.REPAIR,
  request: wire.list(
    wire.checked(
      wire.struct({ count: wire.f64, slots: wire.list(wire.u16) }),
      'footprint',
      ({ count, slots }) =>
        count > 0 && Number.isFinite(count) && slots.length > 1 && slots.every((slot) => slot < SLOT_COUNT),
    ),
  ),
});

export interface GathererOptions {
  readonly kernel: Pick<ClusterKernel, 'env' | 'config' | 'peers' | 'keeper'>;
  readonly register: Pick<TopologyRegister, 'change'>;
  /** Whether this node is the rebalancer, and has nothing else to do. */
  isAtRest(): boolean;
  measure(): Promise<SlotBytes>;
}

export class Gatherer {
  readonly prefixes = new UntaggedPrefixes();
  /** The slots that this node has begun to gather as the rebalancer. */
  gatheredSlots = 0;
  private readonly options: GathererOptions;
  private readonly sampler = new Sampler();
  private readonly core = new GatherCore();
  /** False while all slots have the same replicas, so that a cluster of three pays nothing. */
  private isSampling = false;
  /** The table of slots for which that was decided. */
  private slots: Topology['slots'] | undefined = undefined;

  constructor(options: GathererOptions) {
    this.options = options;
    options.kernel.peers.hear(FOOTPRINTS, (footprints) => void this.step({ kind: 'report', footprints }));
  }

  note(rows: readonly RowName[]): void {
    if (this.isSampling) this.sampler.note(rows);
  }

  /** Reports the samples, and decides if this node is the rebalancer and a window has ended. */
  async tick(): Promise<void> {
    const { keeper, peers, env } = this.options.kernel;
    const { topology, self } = keeper;
    if (topology === undefined || self === 0) return;
    if (topology.slots !== this.slots) this.isSampling = hasSeveralSets(topology);
    this.slots = topology.slots;
    const window = this.sampler.endWindow();
    const crossing = window.samples.filter(({ slots }) => crosses(topology, slots));
    const elapsedMs = reportIntervalMs();
    this.prefixes.add(crossing, window.weight, elapsedMs);
    const isHealthy = (id: number): boolean => keeper.isHealthy(id);
    const isOn = this.isOn(topology);
    const rebalancer = isOn && window.samples.length > 0 ? rebalancerOf(topology, isHealthy) : undefined;
    if (rebalancer === self) this.step({ kind: 'report', footprints: footprintsOf(window) });
    else if (rebalancer !== undefined) peers.tell(rebalancer, FOOTPRINTS, footprintsOf(window));
    const view = isOn && this.options.isAtRest() ? { topology, isHealthy } : undefined;
    const wanted = this.step({ kind: 'tick', elapsedMs, view });
    if (wanted?.kind !== 'measure') return;
    const replicas = new Set(wanted.slots.flatMap((slot) => replicasAt(topology, slot)));
    const [slotBytes, answers] = await Promise.all([
      this.options.measure(),
      peers.askEach([...replicas], HEAVY_SLOTS, wanted.slots),
    ]);
    const effect = this.step({ kind: 'measured', slotBytes, heavy: answers.flat() });
    if (effect?.kind !== 'start') return;
    try {
      await this.start(effect);
    } catch (error) {
      if (!(error instanceof TopologyError)) throw error;
      env.log.debug('failed to start gathering slots', { reason: error.message });
    } finally {
      this.step({ kind: 'changed' });
    }
  }

  private isOn({ scatter }: Topology): boolean {
    const { config, keeper } = this.options.kernel;
    // An upgrade moves no data, so such a cluster gathers only once an operator has given it a scatter width.
    if (scatter.width === 0 || !config.get('cluster-gathering')) return false;
    // Without wide leases, gathering would gain nothing.
    return config.get('cluster-leases') === 'all' && allReachableSupport(keeper, 'gathering');
  }

  /** The rebalancer finds the moves in the document, and runs them like its own. */
  private async start({ epoch, moves }: Extract<GatherEffect, { kind: 'start' }>): Promise<void> {
    const { env } = this.options.kernel;
    const plan = (topology: Topology): TopologyChange[] =>
      topology.epoch === epoch ? [{ kind: 'start-moves', moves }] : [];
    const { slots } = await this.options.register.change(plan, monotonicMs(env.clock) + CHANGE_TIMEOUT_MS);
    if (!moves.every(({ slot }) => slots[slot]?.since === epoch + 1)) return;
    this.gatheredSlots += moves.length / 2;
    env.log.info('gathering slots that transactions use together; each changes places with an idle slot', {
      event: 'move',
      slots: moves.length / 2,
    });
  }

  private step(event: GatherEvent): GatherEffect | undefined {
    return this.core.step(event, monotonicMs(this.options.kernel.env.clock));
  }
}

function hasSeveralSets(topology: Topology): boolean {
  return crosses(
    topology,
    stretchesOf(topology.slots).map(({ from }) => from),
  );
}

function crosses(topology: Topology, slots: readonly number[]): boolean {
  const first = replicasAt(topology, slots[0] as number);
  return slots.some((slot) => !sameMembers(replicasAt(topology, slot), first));
}
