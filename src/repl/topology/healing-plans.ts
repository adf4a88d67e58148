/**
 * The changes of the topology document with which the cluster replaces a member by itself. They are those of `kvorum
 * cluster replace`, but need no feature. Each function is a plan (topology-register.ts), and checks the newest document.
 */

import { namesakesOf } from '../../cluster/former-selves.ts';
import { machineOf, storingMachines } from '../../cluster/machines.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { hasQuorumWithout } from '../../cluster/replicas.ts';
import { ownersOf, stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology, TopologyChange } from '../../cluster/topology.ts';
import { maxOf, sum } from '../../util/arrays.ts';
import type { Entry } from './join-message.ts';
import { afterRestart, changesForLayout } from './steering-plans.ts';
import { TopologyError, type TopologyPlan } from './topology-register.ts';

/** Returns the number of these members' slots whose other replicas are too few, or too few of them vote. */
export function slotsWithoutMajority(
  { slots }: Topology,
  members: readonly Member[],
  votes: (id: MemberId) => boolean,
): number {
  const isGone = (id: MemberId): boolean => isAmong(members, id);
  return sum(
    stretchesOf(slots).map(({ from, end, entry: { replicas } }) => {
      const isShort = !hasQuorumWithout(replicas.current, (id) => isGone(id) || !votes(id));
      return isShort && replicas.current.some(isGone) ? end - from : 0;
    }),
  );
}

/**
 * Drains the `dead` members. With `heir`, they are the former selves of the node with that entry, which gets their weight,
 * rack and place as if they had restarted with its configuration.
 */
export function replacing(
  dead: readonly Member[],
  heir: Entry | undefined,
  votes: (id: MemberId) => boolean,
): TopologyPlan {
  return (topology) => {
    const leaving = topology.members.filter(({ id }) => isAmong(dead, id));
    const former = leaving.find(({ weight }) => weight > 0);
    if (former === undefined) return [];
    if (topology.steering.isPaused) refuse('rebalancing is paused');
    const short = slotsWithoutMajority(topology, leaving, votes);
    if (short > 0) refuse(`${short} of its slots have no majority without it`);
    if (heir === undefined) checkNoneIsDrained(topology, leaving);
    const heirs = heir === undefined ? [] : heirsOf(topology, heir, leaving);
    const members = topology.members.map((member) => {
      if (leaving.includes(member)) return { ...member, weight: 0 };
      if (heir === undefined || !heirs.includes(member)) return member;
      return { ...member, ...afterRestart(topology, former, heir).position, id: member.id };
    });
    const copies = Math.min(topology.replicas, mostCopiesOf(topology, leaving));
    const machines = storingMachines(members).length;
    if (machines < copies) refuse(`its slots need ${copies} machines with a weight, and there would be ${machines}`);
    return layoutChanges(topology, members);
  };
}

/** Undoes `replacing` for members that have turned out to be alive. `members` are their entries from before. */
export function reinstating(members: readonly Member[]): TopologyPlan {
  return (topology) =>
    layoutChanges(
      topology,
      topology.members.map((member) => {
        const isLost = topology.lost.some(({ identity }) => identity === member.identity);
        const before = members.find(({ id }) => id === member.id);
        return before === undefined || isLost || member.weight > 0 ? member : { ...member, weight: before.weight };
      }),
    );
}

/** Returns the members that take the position of the former selves. One that has slots and a weight keeps its own. */
function heirsOf({ members, slots }: Topology, heir: Entry, leaving: readonly Member[]): Member[] {
  const own = members.find(({ identity }) => identity === heir.identity);
  if (own === undefined || !leaving.every((member) => namesakesOf(members, own).includes(member)))
    return refuse('it no longer has the address of this node');
  if (own.weight > 0 && ownersOf(slots).has(own.id)) return [];
  return own.machine === undefined ? members.filter((member) => machineOf(member) === own.identity) : [own];
}

/** Two nodes that disagree about who is dead may both act. The document lets only the first one do so. */
function checkNoneIsDrained({ members, slots }: Topology, leaving: readonly Member[]): void {
  const owners = ownersOf(slots);
  if (members.some((member) => member.weight === 0 && owners.has(member.id) && !leaving.includes(member)))
    refuse('another member is being drained');
}

function mostCopiesOf({ slots }: Topology, members: readonly Member[]): number {
  const sets = stretchesOf(slots).map(({ entry }) => entry.replicas.current);
  return maxOf(
    sets.map((set) => (set.some((id) => isAmong(members, id)) ? set.length : 0)),
    1,
  );
}

/** Without the feature `steering` no operator has set a weight, so there is none to remember. */
function layoutChanges(topology: Topology, members: readonly Member[]): TopologyChange[] {
  const isSteered = topology.features.includes('steering');
  return changesForLayout(topology, members).filter(({ kind }) => isSteered || kind !== 'steer');
}

function isAmong(members: readonly Member[], id: MemberId): boolean {
  return members.some((member) => member.id === id);
}

function refuse(reason: string): never {
  throw new TopologyError('refused', reason);
}
