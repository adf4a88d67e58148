/**
 * The topology document: the members, the voters, the policies, and the replicas of each slot. It is the value of a
 * CASPaxos register whose acceptors are the voters that it names (docs/design/topology.md). Each change starts a new
 * epoch.
 *
 * Invariants (checked by `checkTopology`, kept by `applyChanges`):
 * - The epoch grows by one with each document. A slot's `since` is the epoch in which its replicas last changed, so a
 *   request made in epoch e is addressed to the right replicas if and only if e ≥ since.
 * - Every replica and voter is a member, and member numbers are never reused.
 * - A slot has at most one move at a time, which is either finished or cancelled as a whole.
 * - Voters change by one member at a time, so any majority of the old voters intersects any majority of the new ones.
 *   The exception is `lose-members`, which all surviving voters must accept (docs/design/centres.md).
 *
 * Documents are immutable. A slot whose replicas do not change keeps its `Replicas` object, and a document in which
 * no slot changes keeps the array `slots`.
 */

import { assert, unreachable } from '../util/assert.ts';
import type { Feature } from '../schema/capabilities.ts';
import { membersToPlace } from './former-selves.ts';
import { machineOf } from './machines.ts';
import type { Member, MemberId } from './member.ts';
import {
  distinctReplicas,
  hasQuorumWithout,
  isSafeToShrink,
  sameList,
  sameMembers,
  sameReplicas,
  type Replicas,
} from './replicas.ts';
import { planTableInSteps } from './placement.ts';
import { defaultScatterOf, MAX_SCATTER_WIDTH, type Scatter } from './scatter.ts';
import { atOnce, type SlotTable, type Steps } from './slot-table.ts';
import type { Policy } from '../schema/policy.ts';
import { rackName } from './share.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { changedStretches, type SlotEntry, slotsOf, stretchesOf, withStretches } from './slot-stretches.ts';
import { layoutText, NOT_STEERED, positionOf, type Steering } from './steering.ts';

/** Far more than any intended cluster. The limit bounds the memory that a document from a peer can use. */
export const MAX_MEMBERS = 1_024;
const MAX_POLICIES = 1_024;
export const MAX_REPLICAS = 9;
const MAX_LOST_MEMBERS = 2 * MAX_MEMBERS;

/** A cluster with at least this many machines has five voters instead of three. */
const MACHINES_FOR_FIVE_VOTERS = 7;

const SECOND_ID = 2;

const PLANNED_PER_STEP = 1_024;

export type { SlotEntry };

export type LostMember = Pick<Member, 'identity' | 'dataCentre'>;

export interface Topology {
  /** 32 hexadecimal digits, drawn at random when the cluster is founded. */
  readonly clusterId: string;
  readonly epoch: number;
  /** The replication factor. A slot has fewer replicas while there are fewer machines. */
  readonly replicas: number;
  /** Sorted by id. */
  readonly members: readonly Member[];
  /** The next new member's number. */
  readonly nextId: MemberId;
  readonly voters: Replicas;
  readonly policies: readonly Policy[];
  /** The stored formats that are switched on. Every member supports them, and none is ever removed. */
  readonly features: readonly Feature[];
  /** The nodes that were declared lost with their data centre, and may never return. Needs `lost-centres`. */
  readonly lost: readonly LostMember[];
  /** How replica sets are chosen. Any but the cluster's default needs `scatter-width`. */
  readonly scatter: Scatter;
  /** An operator's settings for rebalancing. Needs `steering`. */
  readonly steering: Steering;
  /** One entry for each of the 16,384 slots. */
  readonly slots: readonly SlotEntry[];
}

/** A slot and its new replicas. */
export interface Move {
  readonly slot: number;
  readonly to: readonly MemberId[];
}

export type TopologyChange =
  | { readonly kind: 'add-member'; readonly member: Omit<Member, 'id'> }
  /** A new weight, address, rack or data centre. */
  | { readonly kind: 'change-member'; readonly member: Member }
  /** Requires: the member owns no slot and is not a voter. */
  | { readonly kind: 'remove-member'; readonly id: MemberId }
  /** Requires: every other member has fenced these, and one of the others has a weight. */
  | { readonly kind: 'lose-members'; readonly ids: readonly MemberId[] }
  | { readonly kind: 'start-moves'; readonly moves: readonly Move[] }
  | { readonly kind: 'finish-moves'; readonly slots: readonly number[] }
  | { readonly kind: 'cancel-moves'; readonly slots: readonly number[] }
  /** Requires: one voter is added or removed. */
  | { readonly kind: 'start-voters'; readonly to: readonly MemberId[] }
  | { readonly kind: 'finish-voters' }
  /** Changes only the goal. The slots reach their new number of replicas by ordinary moves. */
  | { readonly kind: 'set-replicas'; readonly replicas: number }
  /** Changes only the goal too. Requires: the feature `scatter-width` is on. */
  | { readonly kind: 'set-scatter'; readonly scatter: Scatter }
  /** Requires: the feature `steering` is on. */
  | { readonly kind: 'steer'; readonly settings: Partial<Steering> }
  | { readonly kind: 'set-policies'; readonly policies: readonly Policy[] }
  | { readonly kind: 'add-feature'; readonly feature: Feature };

/** Returns the first document of a cluster, in which the founder owns every slot and is the only voter. */
export function foundTopology(clusterId: string, founder: Omit<Member, 'id'>, replicas: number): Topology {
  const founders: Replicas = { current: [1], incoming: [] };
  const entry: SlotEntry = { replicas: founders, since: 1 };
  return {
    clusterId,
    epoch: 1,
    replicas,
    members: [{ ...founder, id: 1 }],
    nextId: SECOND_ID,
    voters: founders,
    policies: [],
    features: [],
    lost: [],
    scatter: defaultScatterOf(clusterId),
    steering: NOT_STEERED,
    slots: slotsOf([{ from: 0, end: SLOT_COUNT, entry }]),
  };
}

/** Returns the document of the next epoch. */
export function applyChanges(topology: Topology, changes: readonly TopologyChange[]): Topology {
  let next: Topology = { ...topology, epoch: topology.epoch + 1 };
  for (const change of changes) next = rememberLayout(next, apply(next, change));
  checkTopology(next);
  return next;
}

/**
 * Whether the members must run commands through the replication protocols. Only a founder that has always been alone may
 * use its store directly, unless it has a policy that those protocols enforce. Once true, this stays true: the protocols
 * leave locks, journals and pending writes behind, which only they resolve.
 */
export function isReplicated({ nextId, policies }: Topology): boolean {
  return nextId > SECOND_ID || policies.some(({ ttlMs, conflict }) => ttlMs !== undefined || conflict === 'siblings');
}

/** Records the layout that a steered cluster leaves, unless it is still on its way from an earlier one. */
function rememberLayout(before: Topology, after: Topology): Topology {
  const { features, steering } = after;
  if (!features.includes('steering') || steering.earlier !== undefined) return after;
  if (layoutText(before) === layoutText(after)) return after;
  const earlier = { replicas: before.replicas, members: before.members.map(positionOf), scatter: before.scatter };
  return { ...after, steering: { ...steering, earlier } };
}

function apply(topology: Topology, change: TopologyChange): Topology {
  switch (change.kind) {
    case 'add-member': {
      const member = { ...change.member, id: topology.nextId };
      return { ...topology, members: [...topology.members, member], nextId: topology.nextId + 1 };
    }
    case 'change-member': {
      assert(
        topology.members.some((each) => each.id === change.member.id),
        'a changed member exists',
      );
      const members = topology.members.map((each) => (each.id === change.member.id ? change.member : each));
      return { ...topology, members };
    }
    case 'remove-member':
      return { ...topology, members: topology.members.filter((each) => each.id !== change.id) };
    case 'lose-members':
      return loseMembers(topology, change.ids);
    case 'start-moves':
      return { ...topology, slots: startMoves(topology, change.moves) };
    case 'finish-moves':
      return { ...topology, slots: endMoves(topology, change.slots, (replicas) => replicas.incoming) };
    case 'cancel-moves':
      return { ...topology, slots: endMoves(topology, change.slots, (replicas) => replicas.current) };
    case 'start-voters': {
      const { current, incoming } = topology.voters;
      assert(incoming.length === 0, 'no voter change is in progress');
      const gained = change.to.filter((id) => !current.includes(id)).length;
      const lost = current.filter((id) => !change.to.includes(id)).length;
      assert(gained + lost === 1, 'voters change by one member');
      return { ...topology, voters: { current, incoming: change.to } };
    }
    case 'finish-voters':
      assert(topology.voters.incoming.length > 0, 'a voter change is in progress');
      return { ...topology, voters: { current: topology.voters.incoming, incoming: [] } };
    case 'set-replicas':
      return { ...topology, replicas: change.replicas };
    case 'set-scatter':
      assert(topology.features.includes('scatter-width'), 'a scatter needs its feature');
      return { ...topology, scatter: change.scatter };
    case 'steer':
      assert(topology.features.includes('steering'), 'steering needs its feature');
      return { ...topology, steering: { ...topology.steering, ...change.settings } };
    case 'set-policies': {
      // A skipped member number keeps `isReplicated` true when the policy that has made it so is removed.
      const nextId = Math.max(topology.nextId, SECOND_ID + Number(isReplicated(topology)));
      return { ...topology, nextId, policies: change.policies };
    }
    case 'add-feature':
      assert(!topology.features.includes(change.feature), 'a feature is switched on once');
      return { ...topology, features: [...topology.features, change.feature] };
    default:
      return unreachable(change);
  }
}

/**
 * Takes members out of the voters and the replica sets, without a move. A member that remains a replica of some slot
 * (see `replicasAfterLoss`) stays in the document with weight 0, so that the rebalancer drains it.
 */
function loseMembers(topology: Topology, ids: readonly MemberId[]): Topology {
  const isLost = (id: MemberId): boolean => ids.includes(id);
  const survivors = topology.members.filter(({ id }) => !isLost(id));
  const heirs = survivors.filter(({ weight }) => weight > 0);
  assert(heirs.length > 0, 'a survivor has a weight');
  const entries = new Map<string, SlotEntry>();
  const slots = topology.slots.map((entry, slot) => {
    if (!distinctReplicas(entry.replicas).some(isLost)) return entry;
    const left = replicasAfterLoss(entry.replicas, isLost);
    const current = left.length > 0 ? left : [(heirs[slot % heirs.length] as Member).id];
    const next = entries.get(current.join()) ?? { replicas: { current, incoming: [] }, since: topology.epoch };
    entries.set(current.join(), next);
    return next;
  });
  const owning = new Set([...entries.values()].flatMap(({ replicas }) => replicas.current));
  const members = topology.members
    .filter(({ id }) => !isLost(id) || owning.has(id))
    .map((member) => (isLost(member.id) ? { ...member, weight: 0 } : member));
  const voting = topology.voters.current.filter((id) => !isLost(id));
  const voters = { current: voting.length > 0 ? voting : [(heirs[0] as Member).id], incoming: [] };
  const added = topology.members
    .filter(({ id, identity }) => isLost(id) && !topology.lost.some((each) => each.identity === identity))
    .map(({ identity, dataCentre }) => ({ identity, dataCentre }));
  return { ...topology, members, voters, slots, lost: [...topology.lost, ...added] };
}

/**
 * Returns the surviving replicas of a slot, whose move is cancelled. If the slot still has a quorum, but its survivors
 * alone could miss a write, the set stays as it is and an ordinary move replaces the lost replicas.
 */
function replicasAfterLoss({ current, incoming }: Replicas, isLost: (id: MemberId) => boolean): readonly MemberId[] {
  if (hasQuorumWithout(current, isLost) && !isSafeToShrink(current, isLost)) return current;
  return (current.every(isLost) ? incoming : current).filter((id) => !isLost(id));
}

/** If only the order of a slot's replicas changes, no data moves, so neither its quorums nor `since` change. */
function startMoves(topology: Topology, moves: readonly Move[]): SlotEntry[] {
  assert(!topology.steering.isPaused, 'no move starts while rebalancing is paused');
  const slots = [...topology.slots];
  const shared = new Map<string, Replicas>();
  let last: { readonly entry: SlotEntry; readonly to: readonly MemberId[]; readonly moved: SlotEntry } | undefined;
  for (const { slot, to } of moves) {
    const entry = slots[slot];
    assert(
      entry !== undefined && entry.replicas.incoming.length === 0,
      'a slot that starts to move is not moving already',
    );
    // Most slots move like the one before them.
    if (last?.entry === entry && sameList(last.to, to)) {
      slots[slot] = last.moved;
      continue;
    }
    const current = entry.replicas.current;
    const reorders = sameMembers(current, to);
    const name = `${reorders ? '' : current.join()}>${to.join()}`;
    const replicas = shared.get(name) ?? (reorders ? { current: to, incoming: [] } : { current, incoming: to });
    shared.set(name, replicas);
    last = { entry, to, moved: { replicas, since: reorders ? entry.since : topology.epoch } };
    slots[slot] = last.moved;
  }
  return slots;
}

function endMoves(
  topology: Topology,
  ended: readonly number[],
  replicasAfter: (replicas: Replicas) => readonly MemberId[],
): SlotEntry[] {
  const slots = [...topology.slots];
  const shared = new Map<string, SlotEntry>();
  const after = new Map<Replicas, SlotEntry>();
  for (const slot of ended) {
    const entry = slots[slot];
    assert(entry !== undefined && entry.replicas.incoming.length > 0, 'a slot whose move ends is moving');
    let next = after.get(entry.replicas);
    if (next === undefined) {
      const current = replicasAfter(entry.replicas);
      next = shared.get(current.join()) ?? { replicas: { current, incoming: [] }, since: topology.epoch };
      shared.set(current.join(), next);
      after.set(entry.replicas, next);
    }
    slots[slot] = next;
  }
  return slots;
}

/** Returns the replicas that each slot will have once the current moves are done. */
export function tableOf(topology: Topology): SlotTable {
  const table = Array<readonly MemberId[]>(SLOT_COUNT);
  for (const { from, end, entry } of stretchesOf(topology.slots)) {
    const { current, incoming } = entry.replicas;
    table.fill(incoming.length > 0 ? incoming : current, from, end);
  }
  return table;
}

/** Returns the moves that give each member its share. Slots that are already moving are left alone. */
export function planMoves(topology: Topology): Move[] {
  return atOnce(planMovesInSteps(topology));
}

/**
 * Slots that have a replica without a weight come first, since that member may be dead. Neighbours that move to the same
 * replicas share one list of them, so that later comparisons are quick.
 */
export function* planMovesInSteps(topology: Topology): Steps<Move[]> {
  const table = yield* planTableInSteps(
    membersToPlace(topology),
    topology.replicas,
    tableOf(topology),
    topology.scatter,
  );
  const drained = new Set(topology.members.flatMap(({ id, weight }) => (weight === 0 ? [id] : [])));
  const urgent: Move[] = [];
  const others: Move[] = [];
  let to: readonly MemberId[] = [];
  for (let slot = 0; slot < SLOT_COUNT; slot++) {
    if (slot % PLANNED_PER_STEP === 0) yield;
    const wanted = table[slot] as readonly MemberId[];
    if (!sameList(to, wanted)) to = wanted;
    const { replicas } = topology.slots[slot] as SlotEntry;
    if (replicas.incoming.length > 0 || sameList(replicas.current, to)) continue;
    (replicas.current.some((id) => drained.has(id)) ? urgent : others).push({ slot, to });
  }
  return urgent.concat(others);
}

/**
 * Returns the next single step towards the ideal voters, or undefined if they are ideal or already changing.
 *
 * There should be three voters, five in a large cluster, and one below three machines. No machine has two. The
 * preferences are, in order: members that are not being drained, an even spread over data centres, then over racks, current voters. Only members
 * that pass `mayVote` are considered; if none does, nothing changes.
 */
export function planVoters(
  topology: Topology,
  mayVote: (member: Member) => boolean = () => true,
): Extract<TopologyChange, { kind: 'start-voters' }> | undefined {
  const { current, incoming } = topology.voters;
  const members = membersToPlace(topology).filter(mayVote);
  if (incoming.length > 0 || members.length === 0) return undefined;
  const machines = new Set(members.map(machineOf)).size;
  const wanted = machines >= MACHINES_FOR_FIVE_VOTERS ? 5 : machines >= 3 ? 3 : 1;
  const chosen: Member[] = [];
  while (chosen.length < wanted) {
    const racks = chosen.map(rackName);
    const better = (a: Member, b: Member): boolean => {
      if (a.weight > 0 !== b.weight > 0) return a.weight > 0;
      const inCentre = ({ dataCentre }: Member): number =>
        chosen.filter((each) => each.dataCentre === dataCentre).length;
      if (inCentre(a) !== inCentre(b)) return inCentre(a) < inCentre(b);
      const [inA, inB] = [a, b].map((each) => racks.filter((rack) => rack === rackName(each)).length) as [
        number,
        number,
      ];
      if (inA !== inB) return inA < inB;
      const [votesA, votesB] = [current.includes(a.id), current.includes(b.id)];
      return votesA === votesB ? a.id < b.id : votesA;
    };
    const open = members.filter((each) => !chosen.some((voter) => machineOf(voter) === machineOf(each)));
    chosen.push(open.reduce((best, each) => (better(each, best) ? each : best)));
  }
  const right = chosen.map((each) => each.id);
  const missing = right.find((id) => !current.includes(id));
  // Remove ineligible voters first, because they may be down and the others must form a majority without them.
  const leaving = current.filter((id) => !right.includes(id));
  const surplus = leaving.find((id) => !members.some((member) => member.id === id)) ?? leaving[0];
  if (surplus !== undefined && (missing === undefined || current.length > wanted)) {
    return { kind: 'start-voters', to: current.filter((id) => id !== surplus) };
  }
  return missing === undefined ? undefined : { kind: 'start-voters', to: [...current, missing] };
}

/** Whether a request for `slot` made in `epoch` is addressed to the replicas in this document. */
export function isCurrent(topology: Topology, slot: number, epoch: number): boolean {
  // The first test nearly always decides, which saves a cache miss on the slot's entry.
  return epoch >= topology.epoch || epoch >= (topology.slots[slot] as SlotEntry).since;
}

/** Returns the decoded document `next`, reusing the `Replicas` objects of `previous` where nothing has changed. */
export function adoptTopology(previous: Topology | undefined, next: Topology): Topology {
  if (previous === undefined) return next;
  const changed = changedStretches(next.slots, previous.slots).filter(
    ({ entry, before }) => entry.since !== before.since || !sameReplicas(entry.replicas, before.replicas),
  );
  const slots = changed.length === 0 ? previous.slots : withStretches(previous.slots, changed);
  const voters = sameReplicas(previous.voters, next.voters) ? previous.voters : next.voters;
  // A spread would not have the shape of a decoded document (docs/design/performance.md#stable-shapes).
  const { clusterId, epoch, replicas, members, nextId, policies, features, lost, scatter, steering } = next;
  return { clusterId, epoch, replicas, members, nextId, voters, policies, features, lost, scatter, steering, slots };
}

/** Throws if the document violates an invariant. */
export function checkTopology(topology: Topology): void {
  const { members, slots } = topology;
  assert(members.length >= 1 && members.length <= MAX_MEMBERS, `1 to ${MAX_MEMBERS} members`);
  assert(topology.policies.length <= MAX_POLICIES, `at most ${MAX_POLICIES} policies`);
  assert(topology.replicas >= 1 && topology.replicas <= MAX_REPLICAS, `1 to ${MAX_REPLICAS} replicas`);
  assert(topology.scatter.width <= MAX_SCATTER_WIDTH, `a scatter width of at most ${MAX_SCATTER_WIDTH}`);
  assert(topology.lost.length <= MAX_LOST_MEMBERS, `at most ${MAX_LOST_MEMBERS} lost members`);
  assert(topology.lost.length === 0 || topology.features.includes('lost-centres'), 'lost members need their feature');
  assert(
    topology.features.includes('machines') || members.every(({ machine }) => machine === undefined),
    'shards need their feature',
  );
  const ids = new Set(members.map((member) => member.id));
  assert(ids.size === members.length && members.every((member) => member.id < topology.nextId), 'members are distinct');
  assert(new Set(members.map((member) => member.identity)).size === members.length, 'identities are distinct');
  checkReplicas(topology.voters, ids);
  const checked = new Set<Replicas>();
  for (const { entry } of stretchesOf(slots)) {
    assert(entry.since <= topology.epoch, 'no slot changed after the epoch of the document');
    if (checked.has(entry.replicas)) continue;
    checked.add(entry.replicas);
    checkReplicas(entry.replicas, ids);
  }
  assert(slots.length === SLOT_COUNT, 'the document lists every slot');
}

function checkReplicas(replicas: Replicas, members: ReadonlySet<MemberId>): void {
  assert(replicas.current.length > 0, 'each slot has a replica and there is a voter');
  for (const ids of [replicas.current, replicas.incoming]) {
    for (let i = 0; i < ids.length; i++) {
      const id = ids[i] as MemberId;
      assert(ids.indexOf(id) === i, 'the replicas of a slot are distinct');
      assert(members.has(id), 'replicas and voters are members');
    }
  }
}
