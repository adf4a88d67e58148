/**
 * What the two kinds of large simulated cluster have in common. Both start all their nodes at once from a planned
 * topology, as after a shutdown of the whole cluster, because joining one by one would take most of a run's time.
 */

import type { Bus } from '../../../src/cluster/bus.ts';
import { CLUSTER_ID_RANDOM_BYTES, newClusterId } from '../../../src/cluster/cluster-id.ts';
import type { Membership } from '../../../src/cluster/membership.ts';
import { applyChanges, foundTopology, planMoves, planVoters, type Topology } from '../../../src/cluster/topology.ts';
import type { TopologyKeeper } from '../../../src/repl/topology/topology-keeper.ts';
import { EventLoop } from '../event-loop.ts';
import { CLIENT_PORT } from '../node/setting.ts';
import { SimCluster } from '../node/sim-cluster.ts';
import { counterOf } from '../../support/counters.ts';

export const BUS_PORT = CLIENT_PORT + 10_000;

const STEP_MS = 100;
const WAITING_MS = 60_000;

/** The parts of a running node that know its cluster. */
export interface Mesh {
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly membership: Membership;
}

export function hostOf(index: number): string {
  return `10.0.${Math.floor(index / 250)}.${(index % 250) + 1}`;
}

/**
 * Returns the topology of a balanced cluster with three replicas. Member number i + 1 runs on `hostOf(i)`. With `isScattered`
 * it has the placement of a cluster that release 0.5 has founded.
 */
export function plannedTopology(identities: readonly string[], isScattered = false): Topology {
  const [founder, ...others] = identities.map((identity, index) => {
    return { identity, host: hostOf(index), port: CLIENT_PORT, busPort: BUS_PORT, weight: 1, rack: '', dataCentre: '' };
  });
  if (founder === undefined) throw new Error('a cluster needs a member');
  const joins = others.map((member) => ({ kind: 'add-member', member }) as const);
  const clusterId = isScattered ? '5c'.repeat(16) : newClusterId(new Uint8Array(CLUSTER_ID_RANDOM_BYTES));
  let topology = applyChanges(foundTopology(clusterId, founder, 3), joins);
  for (let moves = planMoves(topology); moves.length > 0; moves = planMoves(topology)) {
    topology = applyChanges(topology, [{ kind: 'start-moves', moves }]);
    const slots = topology.slots.flatMap(({ replicas }, slot) => (replicas.incoming.length > 0 ? [slot] : []));
    topology = applyChanges(topology, [{ kind: 'finish-moves', slots }]);
  }
  for (let step = planVoters(topology); step !== undefined; step = planVoters(topology)) {
    topology = applyChanges(topology, [step, { kind: 'finish-voters' }]);
  }
  return topology;
}

export abstract class LargeCluster extends SimCluster {
  readonly identities: string[] = [];

  constructor(seed: number) {
    super(seed, { loop: new EventLoop(Number.POSITIVE_INFINITY) });
  }

  /** Returns undefined while the node is down. */
  abstract meshOf(index: number): Mesh | undefined;

  /** Stops a node without a word to the others, which is the slowest kind of failure to detect. */
  abstract cutPower(index: number): void;

  get running(): Mesh[] {
    return this.identities.flatMap((_, index) => this.meshOf(index) ?? []);
  }

  /** The mean number of open bus connections of a running node. */
  get connections(): number {
    const counts = this.running.map(({ bus }) => counterOf(bus.metrics(), 'peers_connected'));
    return counts.reduce((sum, count) => sum + count, 0) / counts.length;
  }

  /** Lets time pass until `isSo`, and returns how many milliseconds that took. Throws if it never comes to that. */
  async until(isSo: () => boolean, what: string): Promise<number> {
    const startUs = this.loop.nowUs;
    if (!(await this.reaches(isSo, { withinMs: WAITING_MS, stepMs: STEP_MS })))
      throw new Error(`it never comes to this: ${what}`);
    return (this.loop.nowUs - startUs) / 1_000;
  }

  /** Waits until every node runs, has heard of every member by gossip, and finds it healthy. */
  untilAllAreUp(): Promise<number> {
    const { identities } = this;
    const seesAll = (mesh: Mesh | undefined): boolean =>
      mesh !== undefined &&
      identities.every(
        (name, index) => mesh.membership.get(name)?.status === 'alive' && mesh.keeper.isHealthy(index + 1),
      );
    return this.until(() => identities.every((_, index) => seesAll(this.meshOf(index))), 'all members see each other');
  }

  /** Cuts the power of these nodes, and returns the milliseconds until every other node has declared them dead. */
  fail(indices: readonly number[]): Promise<number> {
    for (const index of indices) this.cutPower(index);
    const { identities, running } = this;
    const knows = ({ membership, keeper }: Mesh): boolean =>
      indices.every((index) => membership.isGone(identities[index] ?? '') && !keeper.isHealthy(index + 1));
    return this.until(() => running.every(knows), 'the failure is known everywhere');
  }
}
