/** Chooses the replicas that batches ask. A batch of 50 keys meets dozens of replica sets, so a choice is kept for a while. */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { lateOf, tallyOf } from '../register/quorum.ts';
import type { ReplicaSet } from './batch-row.ts';
import { coordinatorOrder } from '../../cluster/staying-replicas.ts';

/** How long a ranking by round trips is kept. A change of a member's health ends it at once. */
const RANKING_MS = 200;

export interface ChosenReplicas {
  /** All that answer promptly. */
  readonly all: ReplicaSet;
  readonly majority: ReplicaSet;
}

export class ReplicaChoice {
  private readonly view: ClusterView;
  private readonly topology: ClusterView['topology'];
  /** One ranking for all replica sets makes the reads of a batch meet at as few nodes as possible. */
  private readonly ranked: readonly MemberId[];
  private readonly conditions: readonly string[];
  private readonly untilMs: number;
  private readonly chosen = new Map<Replicas, ChosenReplicas | null>();

  constructor(view: ClusterView, ranked: readonly MemberId[], nowMs: number) {
    this.view = view;
    this.topology = view.topology;
    this.ranked = ranked;
    this.conditions = ranked.map((member) => this.conditionOf(member));
    this.untilMs = nowMs + RANKING_MS;
  }

  isCurrent(nowMs: number): boolean {
    if (nowMs >= this.untilMs || this.view.topology !== this.topology) return false;
    return this.ranked.every((member, i) => this.conditionOf(member) === this.conditions[i]);
  }

  /** Returns null if the rows of these replicas cannot be part of a batch. */
  of(replicas: Replicas): ChosenReplicas | null {
    let chosen = this.chosen.get(replicas);
    if (chosen === undefined) this.chosen.set(replicas, (chosen = this.choose(replicas)));
    return chosen;
  }

  private choose(replicas: Replicas): ChosenReplicas | null {
    const { view } = this;
    const tally = tallyOf(replicas);
    const late = lateOf(view, tally);
    const asked = this.ranked.filter((id) => (tally.bitOf(id) & ~late) !== 0 && view.isHealthy(id));
    if (replicas.incoming.length > 0) return this.chooseForMove(replicas, asked);
    if (!tally.isQuorum(tally.maskOf(asked))) return null;
    if (!asked.every((member) => view.supports(member, 'claims'))) return null;
    return { all: { tally, asked }, majority: { tally, asked: asked.slice(0, (replicas.current.length >> 1) + 1) } };
  }

  /**
   * A new replica may lack the rows, so the current ones must be a joint quorum without it. It is still asked for claims, so
   * that the batch can afford to lose another. At a node of an earlier release, these claims would keep the move's fence waiting.
   */
  private chooseForMove(replicas: Replicas, prompt: readonly MemberId[]): ChosenReplicas | null {
    const { view } = this;
    const tally = tallyOf(replicas);
    const current = prompt.filter((member) => replicas.current.includes(member));
    if (!tally.isQuorum(tally.maskOf(current)) || !prompt.every((member) => view.supports(member, 'moving-claims')))
      return null;
    // The first replica supplies the states, unless it is this node.
    const isLast = (member: MemberId): number => Number(member !== view.self && !current.includes(member));
    const asked = prompt.toSorted((a, b) => isLast(a) - isLast(b));
    const order = coordinatorOrder(view, replicas);
    return { all: { tally, asked, order }, majority: { tally, asked: current, order } };
  }

  private conditionOf(member: MemberId): string {
    const { view } = this;
    if (!view.isHealthy(member)) return 'down';
    if (view.isLate(member)) return 'late';
    return view.supports(member, 'claims') ? 'ready' : 'earlier release';
  }
}
