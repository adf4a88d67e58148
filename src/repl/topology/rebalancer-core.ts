/**
 * Decides what the rebalancer does next, so that each member stores its share of the slots and the right members vote
 * on the topology.
 *
 * ```
 * members changed ─▶ plan (once) ─▶ start-moves, a batch ─▶ run each slot's move ─▶ finish-moves, a batch ─▶ …
 *                    start-voters ─▶ finish-voters ─▶ …                 cancel-moves, if the new replicas are down
 * ```
 *
 * The rebalancer is the lowest-numbered healthy voter. Each node judges health for itself, so for a while several nodes
 * may take that role. This is safe for two reasons. Moving a slot twice does no harm. And each change is checked again
 * against the current topology document, which identifies a move by the epoch at which the move started.
 *
 * This is a pure state machine: `step(event, nowMs)` returns effects. All its state can be rebuilt from the document.
 *
 * Invariants:
 * - At most `movingSlots` slots move, and this node runs at most `concurrency` moves. This node makes one change of the
 *   topology document at a time.
 * - A slot starts to move only while all its new replicas and a majority of its incoming replicas are healthy, because
 *   during a move every write needs that majority.
 * - A move starts only in a document with the layout for which it was planned, and never while rebalancing is paused.
 */

import { minOf, pushAll } from '../../util/arrays.ts';
import { membersToPlace } from '../../cluster/former-selves.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { addsRedundancy, hasQuorumWithout, type Replicas, sameList, sameMembers } from '../../cluster/replicas.ts';
import { isAnyMoving, ownersOf, stretchesOf } from '../../cluster/slot-stretches.ts';
import { planMoves, planVoters, type Move, type Topology, type TopologyChange } from '../../cluster/topology.ts';
import { obstaclesTo } from './rebalance-plan.ts';
import { concluding } from './steering-plans.ts';
import type { TopologyPlan } from './topology-register.ts';

export interface RebalancerLimits {
  /**
   * `firstSlots` is the number of slots in the first batch of a plan unless the view gives one, and `movingSlots` is
   * the largest batch. Large batches need fewer changes of the topology document, each of which holds up every node for
   * some milliseconds. Small batches lose less work if the rebalancer fails, because a move stores no progress.
   */
  readonly firstSlots: number;
  readonly movingSlots: number;
  /**
   * The number of slots that move at the same time doubles if the last batch of moves took less than this time. It
   * halves if the batch took over three times as long.
   */
  readonly batchTimeMs: number;
  /** How many moves this node runs at once. Moves that start in the same tick share their messages (slot-moves.ts). */
  readonly concurrency: number;
  /**
   * How long the rebalancer waits after a change of the members before it plans moves. Members that join within this
   * time of one another are covered by one plan.
   */
  readonly planDelayMs: number;
  /**
   * The delay before the rebalancer first plans slot moves if the cluster looks balanced already, as after a restart.
   */
  readonly balancedDelayMs: number;
  /** The delay before a failed move is retried. */
  readonly retryMs: number;
  /**
   * A slot move is cancelled once its incoming replicas have been down this long. Until then, writes to the slot fail.
   */
  readonly cancelAfterMs: number;
}

const REBALANCER_LIMITS: RebalancerLimits = {
  firstSlots: 2_048,
  movingSlots: 16_384,
  batchTimeMs: 4_000,
  concurrency: 1_024,
  planDelayMs: 300,
  balancedDelayMs: 3_000,
  retryMs: 500,
  cancelAfterMs: 1_500,
};

/** The smallest batch to which slow moves shrink. */
const MIN_BATCH_SLOTS = 4;

/** The cluster as the rebalancer sees it. */
export interface RebalancerView {
  readonly topology: Topology;
  readonly self: MemberId;
  readonly isHealthy: (id: MemberId) => boolean;
  /**
   * Returns the moves for a document, or undefined while they are being computed. The core then asks for the same
   * document again at later events. By default it computes them itself, at once.
   */
  readonly movesFor?: (topology: Topology) => readonly Move[] | undefined;
  /** The size of the first batch of the moves that `movesFor` has returned, judged by their data. */
  readonly firstSlots?: number | undefined;
  /** Replaces the limit `batchTimeMs`, for the sake of clients. A refill ignores it. */
  readonly batchTimeMs?: number | undefined;
}

export type RebalancerEvent =
  /** The topology document or a member's health may have changed, or time has passed. */
  | { readonly kind: 'look'; readonly view: RebalancerView }
  /** The slot move that a `run` effect started has ended. `done` is false if the move failed. With `hasMore`, another such event follows at once. */
  | {
      readonly kind: 'moved';
      readonly slot: number;
      readonly since: number;
      readonly done: boolean;
      readonly hasMore?: boolean;
    }
  /** The attempt to change the topology document has ended. Only the document itself shows whether it succeeded. */
  | { readonly kind: 'changed' };

export type RebalancerEffect =
  /**
   * Move this slot to its incoming replicas. Report `moved` when the move ends, or when the topology document no longer
   * lists the move.
   */
  | { readonly kind: 'run'; readonly slot: number; readonly since: number }
  /** Change the topology document, then report `changed`. */
  | { readonly kind: 'change'; readonly plan: TopologyPlan };

/** A moving slot and the epoch at which its move started. Together they identify the move. */
interface Running {
  readonly slot: number;
  readonly since: number;
}

export class RebalancerCore {
  private readonly limits: RebalancerLimits;
  private view: RebalancerView | undefined = undefined;
  /** The topology document from which `queue`, the list of slot moves to run, was built. */
  private seen: Topology | undefined = undefined;
  /** The moves that the topology document lists and that this node has yet to run. */
  private queue: Running[] = [];
  private moving = 0;
  private readonly running = new Map<number, number>();
  private readonly finished = new Map<number, number>();
  /** For each slot whose move failed, the time of the next attempt. */
  private readonly failed = new Map<number, number>();
  /** The moves that are planned but not yet in the topology document; undefined if no plan has been made. */
  private planned: readonly Move[] | undefined = undefined;
  private plannedFor = '';
  /** The topology document for which the moves in `planned` were computed, or a later one with the same replicas. */
  private plannedIn: Topology | undefined = undefined;
  /** The topology document whose moves are being computed. */
  private planning: Topology | undefined = undefined;
  private membersSeen = '';
  /** The topology document from which `membersSeen`, a fingerprint of the members and their weights, was computed. */
  private membersIn: Topology | undefined = undefined;
  private planAtMs = 0;
  private readonly unhealthySinceMs = new Map<MemberId, number>();
  /** How many slots may currently move at the same time. `begunMs` is when the last batch of moves started. */
  private batch: number;
  private begunMs = 0;
  private changing = false;
  /** Whether the topology change in progress cancels slot moves. If so, the moves must be planned again afterwards. */
  private cancelling = false;
  private effects: RebalancerEffect[] = [];

  constructor(limits: Partial<RebalancerLimits> = {}) {
    this.limits = { ...REBALANCER_LIMITS, ...limits };
    this.batch = Math.min(this.limits.firstSlots, this.limits.movingSlots);
  }

  /** How many slots are moving, and how many are planned to move. */
  get progress(): { readonly moving: number; readonly planned: number } {
    return { moving: this.moving, planned: this.planned?.length ?? 0 };
  }

  /** The moves that have yet to start, and perhaps some that have. Undefined if there is no plan for the layout. */
  get plannedMoves(): readonly Move[] | undefined {
    return this.planned;
  }

  /** The number of moves whose copying is done, and that the document still lists. */
  get copiedMoves(): number {
    return this.finished.size;
  }

  /** Whether a plan for exactly the current replicas has found nothing to move. */
  get isBalanced(): boolean {
    return this.moving === 0 && this.planned?.length === 0 && this.plannedIn === this.seen;
  }

  /** Handles one event, and returns the effects that the caller must carry out. `nowMs` is on the monotonic clock. */
  step(event: RebalancerEvent, nowMs: number): RebalancerEffect[] {
    switch (event.kind) {
      case 'look':
        this.view = event.view;
        break;
      case 'moved':
        // Ignore a move that was cancelled, or that another rebalancer has finished.
        if (this.running.get(event.slot) !== event.since) break;
        this.running.delete(event.slot);
        if (event.done) this.finished.set(event.slot, event.since);
        else this.failed.set(event.slot, nowMs + this.limits.retryMs);
        break;
      case 'changed':
        this.changing = false;
        this.cancelling = false;
        break;
    }
    if (event.kind === 'moved' && event.hasMore === true) return [];
    if (this.view !== undefined) this.goOn(this.view, event.kind === 'moved', nowMs);
    const effects = this.effects;
    this.effects = [];
    return effects;
  }

  private goOn(view: RebalancerView, isMoved: boolean, nowMs: number): void {
    const { topology, self } = view;
    this.noteHealth(view, nowMs);
    if (rebalancerOf(topology, (id) => view.isHealthy(id)) !== self) {
      this.dropPlan();
      this.finished.clear();
      this.seen = undefined;
      return;
    }
    if (this.seen !== topology) this.read(topology);
    this.plan(view, nowMs);
    if (!topology.steering.isPaused) this.run(nowMs);
    if (!this.changing) this.change(view, isMoved, nowMs);
  }

  /** Rebuilds the queue from the moves that the topology document lists. */
  private read(topology: Topology): void {
    if (this.plannedIn?.slots === topology.slots) this.plannedIn = topology;
    this.seen = topology;
    for (const moves of [this.finished, this.running]) {
      for (const [slot, since] of moves) {
        const entry = topology.slots[slot];
        if (entry?.since !== since || entry.replicas.incoming.length === 0) moves.delete(slot);
      }
    }
    this.queue = [];
    this.moving = 0;
    for (const { from, end, entry } of stretchesOf(topology.slots)) {
      if (entry.replicas.incoming.length === 0) continue;
      this.moving += end - from;
      for (let slot = from; slot < end; slot++) {
        if (!this.finished.has(slot) && !this.running.has(slot)) this.queue.push({ slot, since: entry.since });
      }
    }
  }

  private run(nowMs: number): void {
    // Wait until half of the running moves have ended, and then start many at once. Moves that start together share
    // their requests for row lists. Starting a new move after each finished one would make those groups ever smaller.
    if (this.running.size > this.limits.concurrency / 2) return;
    let waiting: Running[] | undefined;
    while (this.running.size < this.limits.concurrency) {
      const next = this.queue.pop();
      if (next === undefined) break;
      if (this.running.has(next.slot)) continue;
      if ((this.failed.get(next.slot) ?? 0) > nowMs) {
        (waiting ??= []).push(next);
        continue;
      }
      this.failed.delete(next.slot);
      this.running.set(next.slot, next.since);
      this.effects.push({ kind: 'run', ...next });
    }
    if (waiting !== undefined) pushAll(this.queue, waiting);
  }

  // --- planning ----------------------------------------------------------------------------------------------------

  /**
   * Plans the slot moves. Planning takes a tenth of a second, so it normally runs only once for each set of members. It
   * runs again if all planned moves are done and the slots' replicas have changed, because another rebalancer may have
   * cancelled some of the moves.
   */
  private plan(
    { topology, movesFor = planMoves, firstSlots = this.limits.firstSlots }: RebalancerView,
    nowMs: number,
  ): void {
    const members = this.membersIn === topology ? this.membersSeen : fingerprintOf(topology);
    this.membersIn = topology;
    if (members !== this.membersSeen) {
      const isBalanced = this.membersSeen === '' && isInPlace(topology);
      this.membersSeen = members;
      this.dropPlan();
      // In a cluster of one member, plan at once. Otherwise wait, because more members are likely to join.
      const delayMs = isBalanced ? this.limits.balancedDelayMs : this.limits.planDelayMs;
      this.planAtMs = topology.members.length === 1 ? nowMs : nowMs + delayMs;
    }
    const isIdle = this.moving === 0 && this.planned?.length === 0 && !this.changing;
    const isPlanned = this.plannedFor === members && !(isIdle && this.plannedIn !== topology);
    if (isPlanned || this.cancelling || nowMs < this.planAtMs) return;
    this.planning ??= topology;
    const isSplit = topology.members.length > 1 && topology.members.some((member) => member.weight > 0);
    const moves = isSplit ? movesFor(this.planning) : [];
    if (moves === undefined) return;
    this.batch = Math.min(Math.max(MIN_BATCH_SLOTS, firstSlots), this.limits.movingSlots);
    this.planned = moves;
    this.plannedFor = members;
    this.plannedIn = this.planning;
    this.planning = undefined;
  }

  /**
   * Proposes the next change of the topology document, if one is needed: it may finish, start or cancel slot moves, or
   * change the voters. `isMoved` is true if the only event since the last call is the end of one slot move.
   */
  private change(view: RebalancerView, isMoved: boolean, nowMs: number): void {
    const isEnded = this.running.size === 0 && this.queue.length === 0;
    const { isPaused } = view.topology.steering;
    const finishes = isEnded || isPaused || 2 * this.finished.size >= this.batch;
    const finish = finishes ? new Map(this.finished) : new Map<number, number>();
    if (isMoved && !finishes) return;
    if (finish.size > 0) this.pace(view, nowMs - this.begunMs);
    const room = isPaused ? 0 : this.batch - this.moving + finish.size;
    // Start new moves only when there is room for half a batch, because each start costs a new topology document.
    const start = finishes || 2 * room >= this.batch ? this.nextMoves(view, room) : [];
    if (start.length > 0) this.begunMs = nowMs;
    const cancel = this.movesToCancel(view, nowMs);
    const voters = this.nextVoters(view);
    const isOver = finish.size + start.length + cancel.size === 0 && voters === undefined;
    if (isOver && !(this.isBalanced && view.topology.steering.earlier !== undefined)) return;
    this.changing = true;
    const plan = isOver ? concluding(view.topology) : changing({ finish, start, cancel, voters }, this.membersSeen);
    this.effects.push({ kind: 'change', plan });
    this.cancelling = cancel.size > 0;
    if (this.cancelling) this.dropPlan();
  }

  private isRefilling({ topology, isHealthy }: RebalancerView): boolean {
    const current = (slot: number): readonly MemberId[] => topology.slots[slot]?.replicas.current ?? [];
    const next = this.planned?.slice(0, this.batch) ?? [];
    const isLikeLast = ({ slot, to }: Move, last: Move | undefined): boolean =>
      last?.to === to && current(last.slot) === current(slot);
    return next.some(
      (move, i) =>
        !isLikeLast(move, next[i - 1]) && addsRedundancy({ current: current(move.slot), incoming: move.to }, isHealthy),
    );
  }

  private dropPlan(): void {
    this.planned = this.planning = undefined;
    this.plannedFor = '';
  }

  private pace(view: RebalancerView, tookMs: number): void {
    const { movingSlots } = this.limits;
    const batchTimeMs = (this.isRefilling(view) ? undefined : view.batchTimeMs) ?? this.limits.batchTimeMs;
    if (tookMs < batchTimeMs) this.batch = Math.min(movingSlots, 2 * this.batch);
    else if (tookMs > 3 * batchTimeMs) this.batch = Math.max(MIN_BATCH_SLOTS, this.batch >>> 1);
  }

  /** Returns up to `room` planned moves that can start now, and all that only reorder a slot's replicas. */
  private nextMoves(view: RebalancerView, room: number): Move[] {
    const { planned } = this;
    if (planned === undefined || planned.length === 0 || room <= 0) return [];
    const taken: Move[] = [];
    const left: Move[] = [];
    let transfers = 0;
    const isClear = (from: readonly MemberId[], to: readonly MemberId[]): boolean =>
      this.unhealthySinceMs.size === 0 || obstaclesTo(from, to, view.isHealthy).length === 0;
    let last: { replicas: Replicas; to: readonly MemberId[]; kind: MoveKind } | undefined;
    for (const move of planned) {
      const { to } = move;
      const replicas = view.topology.slots[move.slot]?.replicas;
      if (replicas === undefined) continue;
      // Most slots move like the one before them.
      if (last?.replicas !== replicas || last.to !== to) last = { replicas, to, kind: kindOf(replicas, to, isClear) };
      if (last.kind === 'needless') continue;
      if (last.kind === 'reorder' || (last.kind === 'transfer' && transfers++ < room)) taken.push(move);
      left.push(move);
    }
    // Moves that are about to start stay in `planned` until the topology document lists them, because the change that
    // starts them may fail.
    this.planned = left;
    return taken;
  }

  /**
   * Returns the moves to cancel, as a map from the slot to the epoch at which its move started. A move is cancelled if
   * its incoming replicas have lost their majority while the slot's current replicas still have one. So is a move to a
   * member that is down and drained, which would only take the slot from a live replica. A pause
   * cancels all unfinished moves, so that no slot needs a joint quorum for as long as it lasts.
   */
  private movesToCancel(view: RebalancerView, nowMs: number): Map<number, number> {
    const cancel = new Map<number, number>();
    const { slots, steering } = view.topology;
    const gone = [...this.unhealthySinceMs].flatMap(([id, sinceMs]) =>
      nowMs - sinceMs >= this.limits.cancelAfterMs ? [id] : [],
    );
    if (this.moving === 0 || (gone.length === 0 && !steering.isPaused)) return cancel;
    const drained = new Set(view.topology.members.flatMap(({ id, weight }) => (weight === 0 ? [id] : [])));
    const isStuck = ({ current, incoming }: Replicas): boolean =>
      (!hasQuorumWithout(incoming, (id) => gone.includes(id)) ||
        incoming.some((id) => gone.includes(id) && drained.has(id) && !current.includes(id))) &&
      hasQuorumWithout(current, (id) => !view.isHealthy(id));
    for (const { from, end, entry } of stretchesOf(slots)) {
      if (entry.replicas.incoming.length === 0 || !(steering.isPaused || isStuck(entry.replicas))) continue;
      for (let slot = from; slot < end; slot++) if (!this.finished.has(slot)) cancel.set(slot, entry.since);
    }
    return cancel;
  }

  private nextVoters(view: RebalancerView): VoterStep | undefined {
    const { topology } = view;
    if (topology.voters.incoming.length > 0) return 'finish';
    const step = planVoters(topology, (member) => mayVote(member, view));
    if (step === undefined) return undefined;
    // While the voters change, every change of the topology document needs a majority of both the old and the new
    // voters. That includes the change that completes the switch, so both majorities must be healthy before it starts.
    const { current } = topology.voters;
    const isMajority = (ids: readonly MemberId[]): boolean => 2 * ids.filter(view.isHealthy).length > ids.length;
    const areThere = step.to.every((id) => current.includes(id) || view.isHealthy(id));
    if (!canGoOn(view, step.to)) return undefined;
    return areThere && isMajority(current) && isMajority(step.to) ? step : undefined;
  }

  private noteHealth(view: RebalancerView, nowMs: number): void {
    for (const { id } of view.topology.members) {
      if (view.isHealthy(id)) this.unhealthySinceMs.delete(id);
      else if (!this.unhealthySinceMs.has(id)) this.unhealthySinceMs.set(id, nowMs);
    }
    for (const id of this.unhealthySinceMs.keys()) {
      if (!view.topology.members.some((member) => member.id === id)) this.unhealthySinceMs.delete(id);
    }
  }
}

/** A move is `needless` if the document lists it already, or the slot has arrived. */
type MoveKind = 'needless' | 'blocked' | 'reorder' | 'transfer';

function kindOf(
  { current, incoming }: Replicas,
  to: readonly MemberId[],
  isClear: (from: readonly MemberId[], to: readonly MemberId[]) => boolean,
): MoveKind {
  if (sameList(incoming.length > 0 ? incoming : current, to)) return 'needless';
  if (incoming.length > 0) return 'blocked';
  if (sameMembers(current, to)) return 'reorder';
  return isClear(current, to) ? 'transfer' : 'blocked';
}

/**
 * Whether the cluster looks balanced: no slot is moving, and the members that own slots are exactly those with a
 * positive weight. A plan would then change little, so a process that has just started delays planning and serves its
 * clients first.
 */
function isInPlace({ members, slots }: Topology): boolean {
  if (isAnyMoving(slots)) return false;
  const owning = ownersOf(slots);
  const weighty = members.filter(({ weight }) => weight > 0);
  return owning.size === weighty.length && weighty.every(({ id }) => owning.has(id));
}

type VoterStep = 'finish' | Extract<TopologyChange, { kind: 'start-voters' }>;

/**
 * Returns whether the set of members that vote on the topology should change to `to` now. Growing to an even number of
 * voters reduces availability, because a majority then needs one more voter. So such a step starts only if the voter to
 * be added after it, which makes the number odd again, is healthy too.
 */
function canGoOn(view: RebalancerView, to: readonly MemberId[]): boolean {
  const { topology } = view;
  if (to.length % 2 !== 0 || to.length < topology.voters.current.length) return true;
  const then = { ...topology, voters: { current: to, incoming: [] } };
  const next = planVoters(then, (member) => mayVote(member, view));
  if (next === undefined || next.to.length < to.length) return true;
  return next.to.every((id) => to.includes(id) || view.isHealthy(id));
}

/**
 * Whether a member may be a voter of the topology. A member of weight 0 may be one only while it is reachable, because
 * it may be about to be removed with CLUSTER FORGET.
 */
function mayVote(member: Member, view: RebalancerView): boolean {
  return member.weight > 0 || view.isHealthy(member.id);
}

/** Returns the member that plans and runs moves, or undefined if no voter is healthy. */
export function rebalancerOf(topology: Topology, isHealthy: (id: MemberId) => boolean): MemberId | undefined {
  const voters = [...topology.voters.current, ...topology.voters.incoming].filter(isHealthy);
  return voters.length === 0 ? undefined : minOf(voters);
}

/**
 * Returns a fingerprint of everything that the planning of moves depends on, apart from the slots' current replicas.
 */
function fingerprintOf(topology: Topology): string {
  const members = membersToPlace(topology).map(({ id, weight, rack, dataCentre }) => [id, weight, rack, dataCentre]);
  return JSON.stringify([topology.replicas, members, topology.scatter.width, [...topology.scatter.places]]);
}

/**
 * Returns a function that, given a topology document, lists the changes to make to it. The document may be newer than
 * the one from which `wanted` was derived, so the function keeps only the changes that are still possible and
 * necessary. `plannedFor` is the fingerprint of the document for which the new moves were planned.
 */
function changing(
  wanted: {
    readonly finish: ReadonlyMap<number, number>;
    readonly start: readonly Move[];
    readonly cancel: ReadonlyMap<number, number>;
    readonly voters: VoterStep | undefined;
  },
  plannedFor: string,
): TopologyPlan {
  return (topology) => {
    const changes: TopologyChange[] = [];
    const isMove = ([slot, since]: readonly [number, number]): boolean => {
      const entry = topology.slots[slot];
      return entry !== undefined && entry.since === since && entry.replicas.incoming.length > 0;
    };
    const finish = [...wanted.finish].filter(isMove).map(([slot]) => slot);
    const cancel = [...wanted.cancel].filter(([slot]) => !wanted.finish.has(slot)).filter(isMove);
    if (finish.length > 0) changes.push({ kind: 'finish-moves', slots: finish });
    if (cancel.length > 0) changes.push({ kind: 'cancel-moves', slots: cancel.map(([slot]) => slot) });
    const start = wanted.start.filter(({ slot, to }) => {
      const replicas = topology.slots[slot]?.replicas;
      return replicas !== undefined && replicas.incoming.length === 0 && !sameList(replicas.current, to);
    });
    const mayStart = fingerprintOf(topology) === plannedFor && !topology.steering.isPaused;
    if (start.length > 0 && mayStart) changes.push({ kind: 'start-moves', moves: start });
    const { voters } = wanted;
    if (voters === 'finish') {
      if (topology.voters.incoming.length > 0) changes.push({ kind: 'finish-voters' });
    } else if (voters !== undefined && isVoterStep(topology, voters.to)) changes.push(voters);
    return changes;
  };
}

/** Whether `to` differs from the current voters by exactly one member. */
function isVoterStep(topology: Topology, to: readonly MemberId[]): boolean {
  const { current, incoming } = topology.voters;
  const gained = to.filter((id) => !current.includes(id));
  const lost = current.filter((id) => !to.includes(id));
  const areMembers = gained.every((id) => topology.members.some((member) => member.id === id));
  return incoming.length === 0 && gained.length + lost.length === 1 && areMembers;
}
