/**
 * Decides when this node replaces a dead member (docs/design/healing.md). A node replaces its own former selves. With
 * `cluster-replace-after`, the rebalancer replaces any member that has been dead for that long.
 *
 * ```
 * dead for long enough ─▶ drain ─▶ the rebalancer moves its slots ─▶ forget
 *                           └─▶ it is heard from again ─▶ reinstate
 * ```
 *
 * This is a pure state machine: `step` looks at the cluster and returns what to do. The topology document shows how far a
 * replacement has come, so another node or process can finish it.
 *
 * Invariants:
 * - No member is drained or forgotten while it is heard from, or while this node lacks a majority.
 * - Unless they are former selves, members are replaced only while all dead ones are on one machine.
 */

import { namesakesOf } from '../../cluster/former-selves.ts';
import { byMachine, isMajorityOfMachines } from '../../cluster/machines.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { ownersOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { rebalancerOf } from './rebalancer-core.ts';

/** How long a former self must be silent. Gossip about it arrives within this time, and a machine's other shards join. */
export const FORMER_SILENCE_MS = 5_000;

/** A longer gap between two looks does not count, because this node would not have heard the member meanwhile. */
const MAX_GAP_MS = 2_000;

export interface HealingView {
  readonly topology: Topology;
  readonly self: MemberId;
  readonly formerSelves: readonly Member[];
  /** 0 means never. */
  readonly replaceAfterMs: number;
  readonly isHealthy: (id: MemberId) => boolean;
  /** Whether this node or, by gossip, another one hears from the member. */
  readonly isHeard: (member: Member) => boolean;
}

export type HealingStep =
  | { readonly kind: 'drain' | 'forget'; readonly members: readonly Member[]; readonly areFormerSelves: boolean }
  /** `members` are the entries from before they were drained. */
  | { readonly kind: 'reinstate'; readonly members: readonly Member[] }
  /** These members are due, but are too many. */
  | { readonly kind: 'refuse'; readonly members: readonly Member[] };

/**
 * Returns the members that this node may take for its former selves when the document `next` follows `previous`. A member
 * that has only moved to another's address has none, because addresses are reused and the other one may just be restarting.
 */
export function newFormerSelves(next: Topology, previous: Topology | undefined, identity: string): Member[] {
  const own = next.members.find((member) => member.identity === identity);
  if (own === undefined) return [];
  const namesakes = namesakesOf(next.members, own);
  const known = previous?.clusterId === next.clusterId ? previous.members : [];
  const before = known.find(({ id }) => id === own.id);
  if (namesakes.length === 0 || before === undefined) return namesakes;
  if (own.weight > 0 && !ownersOf(next.slots).has(own.id)) return namesakes;
  // This node is an old disk that has returned, and finds that an empty one has run in its place meanwhile.
  const hasStayed = before.host === own.host && before.busPort === own.busPort;
  return hasStayed ? namesakes.filter(({ id }) => !known.some((member) => member.id === id)) : [];
}

export class HealingCore {
  /** For how long this node has seen each member stay silent. */
  private silentMs = new Map<MemberId, number>();
  private lookedMs: number | undefined = undefined;
  /** The members that this node has set out to drain, with their entries from before. */
  private drained: readonly Member[] = [];

  /** Whether there is a replacement that this node may yet have to undo. */
  get isBusy(): boolean {
    return this.drained.length > 0;
  }

  /** Must be called before the members are drained, because that change may take effect although it seems to fail. */
  willDrain(members: readonly Member[]): void {
    this.drained = [...this.drained.filter(({ id }) => !members.some((member) => member.id === id)), ...members];
  }

  reinstated(): void {
    this.drained = [];
  }

  /** `nowMs` is on the monotonic clock. */
  step(view: HealingView, nowMs: number): HealingStep | undefined {
    const { topology, self, formerSelves, replaceAfterMs } = view;
    const silent = this.watch(view, nowMs);
    const current = topology.members.filter(({ id }) => this.drained.some((member) => member.id === id));
    this.drained = this.drained.filter(({ id }) => current.some((member) => member.id === id));
    if (current.some(view.isHeard)) return { kind: 'reinstate', members: this.drained };
    const isSilentFor = (ms: number) => (member: Member) => (this.silentMs.get(member.id) ?? -1) >= ms;
    if (formerSelves.length > 0)
      return formerSelves.every(isSilentFor(FORMER_SILENCE_MS)) ? nextFor(topology, formerSelves, true) : undefined;
    if (replaceAfterMs === 0 || rebalancerOf(topology, view.isHealthy) !== self) return undefined;
    const due = silent.filter(isSilentFor(replaceAfterMs));
    if (due.length === 0) return undefined;
    if (byMachine(silent).size > 1) return { kind: 'refuse', members: due };
    return due.length === silent.length ? nextFor(topology, due, false) : undefined;
  }

  /** Returns the members that are silent now. A node without a majority finds none, since the fault may be its own. */
  private watch({ topology, self, formerSelves, isHealthy, isHeard }: HealingView, nowMs: number): Member[] {
    const gapMs = Math.min(MAX_GAP_MS, nowMs - (this.lookedMs ?? nowMs));
    this.lookedMs = nowMs;
    // A former self that is drained stands for the same machine as this node, which must not count twice.
    const counted = topology.members.filter(({ id, weight }) => weight > 0 || !formerSelves.some((it) => it.id === id));
    const hasMajority = isMajorityOfMachines(counted, ({ id }) => isHealthy(id));
    const silent = hasMajority ? topology.members.filter((member) => member.id !== self && !isHeard(member)) : [];
    this.silentMs = new Map(silent.map(({ id }) => [id, (this.silentMs.get(id) ?? -gapMs) + gapMs]));
    return silent;
  }
}

function nextFor(
  { slots, steering }: Topology,
  members: readonly Member[],
  areFormerSelves: boolean,
): HealingStep | undefined {
  if (members.some(({ weight }) => weight > 0)) return { kind: 'drain', members, areFormerSelves };
  const owners = ownersOf(slots);
  if (steering.isPaused || members.some(({ id }) => owners.has(id))) return undefined;
  return { kind: 'forget', members, areFormerSelves };
}
