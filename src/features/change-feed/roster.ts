/** What the change feed needs to know of a topology. A standalone node counts as the founder of a cluster. */

import { stretchesOf } from '../../cluster/slot-stretches.ts';
import { crc32 } from 'node:zlib';
import { machineOf } from '../../cluster/machines.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Topology } from '../../cluster/topology.ts';

const FOUNDER = 1;

export interface Roster {
  /** Identifies the cluster, and then its founder, whose cursors stay valid when it becomes a cluster. */
  readonly origins: readonly [number, ...number[]];
  readonly epoch: number;
  readonly nextId: MemberId;
  /** The last epoch in which the replicas of any slot changed. */
  readonly movedIn: number;
  readonly members: readonly {
    readonly id: MemberId;
    readonly name: NodeName;
    readonly machine: number;
    readonly hasSlots: boolean;
  }[];
  readonly replicaSets: readonly (readonly MemberId[])[];
  /** Whether some slot has only one replica. */
  readonly isSole: boolean;
}

const rosters = new WeakMap<Topology, Roster>();

const digestOf = (text: string): number => crc32(text);

export function standaloneRoster(name: NodeName): Roster {
  const members = [{ id: FOUNDER, name, machine: 0, hasSlots: true }];
  return {
    origins: [digestOf(name)],
    epoch: 0,
    nextId: FOUNDER + 1,
    movedIn: 0,
    members,
    replicaSets: [[FOUNDER]],
    isSole: true,
  };
}

export function rosterOf(topology: Topology): Roster {
  const known = rosters.get(topology);
  if (known !== undefined) return known;
  const { clusterId, epoch, nextId, members, slots } = topology;
  const entries = stretchesOf(slots).map(({ entry }) => entry);
  const sets = [...new Set(entries.map(({ replicas }) => replicas))];
  const owners = new Set(sets.flatMap(({ current, incoming }) => [...current, ...incoming]));
  const roster: Roster = {
    origins: [
      digestOf(clusterId),
      ...members.flatMap(({ id, identity }) => (id === FOUNDER ? [digestOf(identity)] : [])),
    ],
    epoch,
    nextId,
    movedIn: entries.reduce((newest, { since }) => Math.max(newest, since), 0),
    members: members.map((member) => ({
      id: member.id,
      name: member.identity,
      machine: digestOf(machineOf(member)),
      hasSlots: owners.has(member.id),
    })),
    replicaSets: sets.map(({ current }) => current),
    isSole: sets.some(({ current }) => current.length === 1),
  };
  rosters.set(topology, roster);
  return roster;
}
