/** Topology documents in which nothing is left to move, for tests of pure functions. */

import { CLUSTER_ID_RANDOM_BYTES, newClusterId } from '../../src/cluster/cluster-id.ts';
import { applyChanges, foundTopology, type Move, planMoves, type Topology } from '../../src/cluster/topology.ts';
import { times } from '../bench/patterns/pattern.ts';

export interface ClusterShape {
  readonly machines: number;
  readonly shards?: number;
  readonly racks?: number;
  /** By machine. */
  readonly weights?: readonly number[];
  readonly centres?: readonly string[];
}

export function balancedCluster({ machines, shards = 1, racks = 1, weights, centres }: ClusterShape): Topology {
  const identityOf = (index: number): string => (index + 1).toString(16).padStart(8, '0').repeat(5);
  const [founder, ...others] = times(machines * shards, (index) => {
    const machine = Math.floor(index / shards);
    return {
      identity: identityOf(index),
      host: 'host',
      port: index,
      busPort: index,
      weight: weights?.[machine] ?? 1,
      rack: String(machine % racks),
      dataCentre: centres?.[machine] ?? '',
      ...(index % shards === 0 ? {} : { machine: identityOf(machine * shards) }),
    };
  });
  if (founder === undefined) throw new Error('a cluster has a member');
  let topology = applyChanges(foundTopology(newClusterId(new Uint8Array(CLUSTER_ID_RANDOM_BYTES)), founder, 3), [
    { kind: 'add-feature', feature: 'machines' },
    ...others.map((member) => ({ kind: 'add-member', member }) as const),
  ]);
  for (let moves = planMoves(topology); moves.length > 0; moves = planMoves(topology))
    topology = moved(topology, moves);
  return topology;
}

/** Starts and finishes the moves. */
export function moved(topology: Topology, moves: readonly Move[]): Topology {
  const started = applyChanges(topology, [{ kind: 'start-moves', moves }]);
  const slots = started.slots.flatMap(({ replicas }, slot) => (replicas.incoming.length > 0 ? [slot] : []));
  return applyChanges(started, [{ kind: 'finish-moves', slots }]);
}
