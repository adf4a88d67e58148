/**
 * Decides whether a set of replicas is a quorum.
 *
 * While a slot moves it has two sets of replicas, and a quorum must be a majority of both (a joint quorum). Answers are
 * counted in bit masks with one bit per replica, so that a repeated answer cannot count twice.
 */

import { assert } from '../../util/assert.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';

/** The number of bits in a mask. A slot has far fewer replicas, even during a move. */
const MAX_REPLICAS = 30;

/** Assigns a bit to each replica of a slot, and evaluates masks of these bits. */
export class Tally {
  readonly members: readonly MemberId[];
  /**
   * The mask of the slot's current replicas. It excludes the nodes that the slot is moving to, which may not have the
   * slot's rows yet.
   */
  readonly currentMask: number;
  private readonly incomingMask: number;
  private readonly all: number;

  constructor(replicas: Replicas) {
    this.members = distinctReplicas(replicas);
    assert(replicas.current.length > 0 && this.members.length <= MAX_REPLICAS, 'a slot must have 1 to 30 replicas');
    this.currentMask = this.maskOf(replicas.current);
    this.incomingMask = this.maskOf(replicas.incoming);
    this.all = this.currentMask | this.incomingMask;
  }

  get isJoint(): boolean {
    return this.incomingMask !== 0;
  }

  /** The replicas that a move adds or removes. */
  get changingMask(): number {
    return this.isJoint ? this.currentMask ^ this.incomingMask : 0;
  }

  /** Returns the member's bit, or 0 if it is not a replica. */
  bitOf(member: MemberId): number {
    const place = this.placeOf(member);
    return place < 0 ? 0 : 1 << place;
  }

  /** Returns the member's index in `members`, or -1 if it is not a replica. */
  placeOf(member: MemberId): number {
    const { members } = this;
    for (let place = 0; place < members.length; place++) if (members[place] === member) return place;
    return -1;
  }

  /**
   * Whether `mask` is a majority of the current replicas and, while the slot moves, also of the replicas it moves to.
   */
  isQuorum(mask: number): boolean {
    return isMajority(mask, this.currentMask) && (this.incomingMask === 0 || isMajority(mask, this.incomingMask));
  }

  isAll(mask: number): boolean {
    return (mask & this.all) === this.all;
  }

  /**
   * Whether a quorum has become impossible, given that the replicas in the bit mask `no` will not vote for the request.
   */
  isHopeless(no: number): boolean {
    return !this.isQuorum(this.all & ~no);
  }

  maskOf(members: readonly MemberId[]): number {
    let mask = 0;
    for (const member of members) mask |= this.bitOf(member);
    return mask;
  }
}

const tallies = new WeakMap<Replicas, Tally>();

/**
 * Returns the `Tally` (the assignment of mask bits to replicas) for a replica set. It is immutable, so all requests
 * share one.
 */
export function tallyOf(replicas: Replicas): Tally {
  let tally = tallies.get(replicas);
  if (tally === undefined) {
    tally = new Tally(replicas);
    tallies.set(replicas, tally);
  }
  return tally;
}

class UnanimousTally extends Tally {
  override isQuorum(mask: number): boolean {
    return this.isAll(mask);
  }
}

/** Returns a set of acceptors whose only quorum is all of them. */
export function unanimous(members: readonly MemberId[]): Replicas {
  const replicas = { current: members, incoming: [] };
  tallies.set(replicas, new UnanimousTally(replicas));
  return replicas;
}

/** Whether the members in `mask` are a majority of those in `of`. Returns false if `of` is empty. */
export function isMajority(mask: number, of: number): boolean {
  return 2 * bitCount(mask & of) > bitCount(of);
}

export function bitCount(mask: number): number {
  let count = 0;
  for (let rest = mask; rest !== 0; rest &= rest - 1) count++;
  return count;
}

/** Whether a majority of the slot's replicas is healthy. This node always counts as healthy. */
export function hasHealthyMajority(view: Pick<ClusterView, 'replicas' | 'isHealthy'>, slot: number): boolean {
  const tally = tallyOf(view.replicas(slot));
  return !tally.isHopeless(downOf(view, tally));
}

/** Returns the unhealthy replicas, as a mask. */
export function downOf(view: Pick<ClusterView, 'isHealthy'>, tally: Tally): number {
  let down = 0;
  for (const member of tally.members) if (!view.isHealthy(member)) down |= tally.bitOf(member);
  return down;
}

/** Returns the late replicas other than this node, as a mask. Returns 0 if there is no majority without them. */
export function lateOf(view: Pick<ClusterView, 'self' | 'isHealthy' | 'isLate'>, tally: Tally): number {
  let late = 0;
  let prompt = 0;
  for (const member of tally.members) {
    if (member !== view.self && view.isLate(member)) late |= tally.bitOf(member);
    else if (view.isHealthy(member)) prompt |= tally.bitOf(member);
  }
  return tally.isQuorum(prompt) ? late : 0;
}
