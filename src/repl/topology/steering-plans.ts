/**
 * The changes that KV.REBALANCE makes to the topology document. They only set goals: the rebalancer then moves the slots
 * by its ordinary protocol. Each function is a plan (topology-register.ts), so it changes nothing when it runs again.
 *
 * Requires: the feature `steering` is on.
 */

import { membersToPlace } from '../../cluster/former-selves.ts';
import { byMachine, storingMachines } from '../../cluster/machines.ts';
import type { Member } from '../../cluster/member.ts';
import { placeOf, type Scatter } from '../../cluster/scatter.ts';
import { rackName } from '../../cluster/share.ts';
import { ownersOf } from '../../cluster/slot-stretches.ts';
import { type Layout, layoutText, type Position, positionOf, type Steering } from '../../cluster/steering.ts';
import type { Topology, TopologyChange } from '../../cluster/topology.ts';
import { TopologyError, type TopologyPlan } from './topology-register.ts';

/** The changes of the layout that an operator asks for in one step. */
export interface LayoutChange {
  readonly replicas: number | undefined;
  /** Requires: the feature `scatter-width` is on, unless the cluster has this width. */
  readonly scatterWidth?: number | undefined;
  readonly members: readonly (Pick<Position, 'id'> & Partial<Position>)[];
}

export const pausing: TopologyPlan = ({ steering }) => (steering.isPaused ? [] : [steer({ isPaused: true })]);

export const resuming: TopologyPlan = ({ steering }) => (steering.isPaused ? [steer({ isPaused: false })] : []);

export function limiting(limit: number): TopologyPlan {
  return ({ steering }) => (steering.limit === limit ? [] : [steer({ limit })]);
}

/** Refuses a change that would leave the slots with fewer replicas than the replication factor. */
export function rearranging(change: LayoutChange): TopologyPlan {
  return (topology) => {
    if (!change.members.every(({ id }) => topology.members.some((member) => member.id === id))) {
      throw new TopologyError('refused', 'one of the nodes is no longer a member');
    }
    const members = topology.members.map((member) => ({
      ...member,
      ...change.members.find(({ id }) => id === member.id),
    }));
    const lost = members.find((member) => member.weight > 0 && isLost(topology, member));
    if (lost !== undefined)
      throw new TopologyError('refused', `the data centre of member ${lost.id} was declared lost`);
    const { replicas = topology.replicas } = change;
    const storing = countStoring(members);
    if (storing < replicas && (replicas > topology.replicas || storing < countStoring(topology.members))) {
      const units = members.some(({ machine }) => machine !== undefined) ? 'machines' : 'nodes';
      throw new TopologyError(
        'refused',
        `a replication factor of ${replicas} needs as many ${units} with a weight, and there would be ${storing}`,
      );
    }
    return changesForLayout(topology, members, change);
  };
}

/** `members` has the new entry of each member of the document, in the same order. */
export function changesForLayout(
  topology: Topology,
  members: readonly Member[],
  { replicas = topology.replicas, scatterWidth: width = topology.scatter.width }: Partial<LayoutChange> = {},
): TopologyChange[] {
  const mayInherit = width > 0 && countStoring(members) > replicas && topology.features.includes('scatter-width');
  const places = mayInherit ? placesAfter(topology, members) : topology.scatter.places;
  return changesTo(topology, { replicas, scatter: { width, places } }, members);
}

/** Whether the plan would give a machine another's place, or set another width, if the feature `scatter-width` were on. */
export function needsScatterFeature(plan: TopologyPlan, topology: Topology): boolean {
  if (topology.features.includes('scatter-width')) return false;
  return plan(withScatterFeature(topology)).some(({ kind }) => kind === 'set-scatter');
}

/** Returns the document as it would be with the feature, to see what a change would do then. */
export function withScatterFeature(topology: Topology): Topology {
  return { ...topology, features: [...topology.features, 'scatter-width'] };
}

/**
 * Gives each machine that has no slots yet the place of one in its rack that is being drained. It then gets exactly the
 * slots of that machine, and no others move.
 */
function placesAfter({ scatter, slots }: Topology, members: readonly Member[]): Scatter['places'] {
  const owning = ownersOf(slots);
  const owns = (shards: readonly Member[]): boolean => shards.some(({ id }) => owning.has(id));
  const storing = storingMachines(membersToPlace({ members, slots }));
  const places = new Map([...scatter.places].filter(([id]) => members.some((member) => member.id === id)));
  const taken = new Set(storing.map((machine) => placeOf(scatter, machine)));
  const newcomers = storing.filter(({ id, shards }) => !owns(shards) && !places.has(id));
  for (const shards of byMachine(members).values()) {
    const old = shards[0] as Member;
    if (!owns(shards) || shards.some(({ weight }) => weight > 0) || taken.has(placeOf(scatter, old))) continue;
    const heir = newcomers.find((machine) => rackName(machine) === rackName(old) && !places.has(machine.id));
    if (heir !== undefined) places.set(heir.id, placeOf(scatter, old));
  }
  return places;
}

/**
 * Cancels the rebalance that is going on in `seen`, and ends a pause. The cluster returns to its earlier layout, in
 * which members that have joined since have no weight. If no such layout is recorded, the cluster is only paused.
 */
export function cancelling(seen: Topology): TopologyPlan {
  if (seen.steering.earlier === undefined) return pausing;
  return (topology) => {
    const { earlier } = topology.steering;
    if (earlier === undefined) return [];
    const members = topology.members.map((member) => {
      const position = earlier.members.find(({ id }) => id === member.id) ?? { weight: 0 };
      return isLost(topology, member) ? member : { ...member, ...position };
    });
    const stores = (id: number): boolean => members.some((member) => member.id === id && member.weight > 0);
    const lacksSome = earlier.members.some(({ id, weight }) => weight > 0 && !stores(id));
    if (lacksSome && countStoring(members) < Math.min(earlier.replicas, countStoring(topology.members))) {
      throw new TopologyError('refused', 'too many nodes of the earlier layout have been removed to return to it');
    }
    const back = changesTo(topology, earlier, members);
    return [...abandonMoves(topology), ...back, steer({ isPaused: false, earlier: undefined })];
  };
}

/** Forgets the earlier layout, because the rebalancer has found the cluster balanced in the document `balanced`. */
export function concluding(balanced: Topology): TopologyPlan {
  return (topology) => {
    const isDue = topology.steering.earlier !== undefined && layoutText(topology) === layoutText(balanced);
    return isDue ? [steer({ earlier: undefined })] : [];
  };
}

/**
 * Returns the position of a member that has restarted with this configuration, and the change that records it. A weight
 * or rack that an operator has set stays until the configuration of that property changes. Weight 0 always stays,
 * because the member may be about to be removed.
 */
export function afterRestart(
  { steering }: Topology,
  known: Member,
  { weight, rack }: Omit<Position, 'id'>,
): { position: Position; changes: TopologyChange[] } {
  const { id } = known;
  const before = steering.configured.find((each) => each.id === id);
  const position = {
    id,
    weight: known.weight === 0 || before?.weight === weight ? known.weight : weight,
    rack: before?.rack === rack ? known.rack : rack,
  };
  if (before === undefined || (before.weight === weight && before.rack === rack)) return { position, changes: [] };
  const configured = steering.configured.map((each) => (each === before ? { id, weight, rack } : each));
  return { position, changes: [steer({ configured })] };
}

/**
 * Returns the changes that add a shard to the machine of the member `first`. The shard gets that member's weight and
 * rack, which an operator may have changed.
 */
export function addingShard(
  { steering, nextId }: Topology,
  first: Member,
  entry: Omit<Member, 'id'>,
): TopologyChange[] {
  const member = { ...entry, weight: first.weight, rack: first.rack, machine: first.identity };
  const added: TopologyChange = { kind: 'add-member', member };
  const configured = steering.configured.find(({ id }) => id === first.id);
  if (configured === undefined) return [added];
  return [added, steer({ configured: [...steering.configured, { ...configured, id: nextId }] })];
}

/**
 * Ends the retirement of a shard that its machine wants to keep after all, by giving it the weight of the machine's first
 * shard again. A machine that has been drained as a whole stays drained. This plan does not need the feature `steering`.
 */
export function keepingShard(identity: string): TopologyPlan {
  return ({ members }) => {
    const shard = members.find((member) => member.identity === identity);
    const weight = members.find((member) => member.identity === shard?.machine)?.weight ?? 0;
    return shard?.weight === 0 && weight > 0 ? [{ kind: 'change-member', member: { ...shard, weight } }] : [];
  };
}

/** `members` has the new entry of each member of the document, in the same order. */
function changesTo(
  topology: Topology,
  { replicas, scatter }: Omit<Layout, 'members'>,
  members: readonly Member[],
): TopologyChange[] {
  const changes: TopologyChange[] = replicas === topology.replicas ? [] : [{ kind: 'set-replicas', replicas }];
  if (layoutText({ ...topology, scatter }) !== layoutText(topology)) changes.push({ kind: 'set-scatter', scatter });
  const configured = topology.steering.configured.filter(({ id }) => members.some((member) => member.id === id));
  for (const [i, member] of members.entries()) {
    const before = topology.members[i] as Member;
    if (member.weight === before.weight && member.rack === before.rack) continue;
    changes.push({ kind: 'change-member', member });
    if (!configured.some(({ id }) => id === member.id)) configured.push(positionOf(before));
  }
  return changes.length === 0 ? [] : [...changes, steer({ configured })];
}

function abandonMoves(topology: Topology): TopologyChange[] {
  const slots = topology.slots.flatMap(({ replicas }, slot) => (replicas.incoming.length > 0 ? [slot] : []));
  return slots.length === 0 ? [] : [{ kind: 'cancel-moves', slots }];
}

function steer(settings: Partial<Steering>): TopologyChange {
  return { kind: 'steer', settings };
}

function countStoring(members: readonly Member[]): number {
  return storingMachines(members).length;
}

function isLost({ lost }: Topology, member: Member): boolean {
  return lost.some(({ identity }) => identity === member.identity);
}
