/**
 * Detects at startup that the data directory was rolled back, for example to a snapshot of the machine. Such a
 * directory has lost votes. So a starting node votes on a slot only after enough of the slot's other replicas have
 * confirmed that they know of nothing later than what the directory has.
 *
 * ```
 * start ─▶ RUN to all members ─▶ "something later is known"  ─▶ this process exits; the next one recovers what is missing
 *                             └▶ "nothing later is known"    ─▶ the node votes on the slots with enough such answers
 * RUN is repeated with the neighbours every REPORT_INTERVAL_MS, and with any member that becomes reachable again
 * ```
 *
 * Members know how far this node had written (write-progress.ts), which reveals an older copy of the directory, however
 * recent. They also know how far this node's clock had advanced (known-incarnations.ts). The clock reveals an older
 * copy even to members that missed the node's writes, and to members that run earlier releases.
 *
 * There are enough answers when the replicas that gave them form a quorum with this node. In addition, the node waits
 * until its first request to each replica has been answered or has failed, because the lost writes may be known to just
 * one replica. Answering needs no vote, so nodes that start together confirm each other, and a cluster that was shut
 * down completely starts as soon as a majority is up. A node that reaches no other node has no quorum anyway; it still
 * serves the levels that need only one replica (`one`, `available`).
 *
 * The neighbours (cluster/neighbours.ts) are asked before the other members. Only they are sure to be connected to a
 * running process with this node's identity, so a copy of its directory is refused before it leaves traces elsewhere.
 *
 * A rollback goes undetected while every member that saw the lost part of the incarnation is unreachable.
 *
 * A member whose release does not know RUN counts as having answered, because it reports a later incarnation in its
 * first membership message instead.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Env, Timer } from '../../env/env.ts';

/**
 * The interval at which this node keeps sending RUN after the members have confirmed its data directory. These requests
 * tell its neighbours how far this node's clock has advanced, so that they can detect a later rollback.
 */
const REPORT_INTERVAL_MS = 10_000;

/**
 * A warning is logged if, after this many rounds of requests, too few replicas of some slots have confirmed that this
 * node's data directory was not rolled back.
 */
const WARN_AFTER_ROUNDS = 40;

/**
 * A member's answer to RUN, the request that checks this node's data directory for a rollback. `later` means that the
 * member knows of writes or a process lifetime that the directory lacks. `none` means that the member knows of nothing
 * later. `missed` means that the member did not answer.
 */
export type IncarnationAnswer = 'later' | 'none' | 'missed';

export interface RollCallOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'replicas' | 'onTopology'>;
  readonly recall: {
    readonly unconfirmedSlots: number;
    isUnconfirmed(slot: number): boolean;
    heard(slots: readonly number[]): void;
  };
  isNeighbour(member: MemberId): boolean;
  /** Asks a member whether this node's data directory was rolled back, with a INCARNATION request. */
  ask(member: MemberId, answered: (answer: IncarnationAnswer) => void): void;
}

/** The result of the INCARNATION requests to one member. */
interface Called {
  state: 'asked' | IncarnationAnswer;
  isUnderway: boolean;
  /** Whether the last request was answered. */
  isAnswered: boolean;
}

export class RollCall {
  private readonly options: RollCallOptions;
  private readonly called = new Map<MemberId, Called>();
  private timer: Timer | undefined = undefined;
  private stopListening: (() => void) | undefined = undefined;
  private rounds = 0;
  /** Whether the first request to each neighbour has ended. */
  private hasAskedNeighbours = false;
  private readonly life = new Lifetime();

  constructor(options: RollCallOptions) {
    this.options = options;
  }

  /** Starts the roll call. Must be called after the bus has started listening. */
  start(): void {
    this.stopListening = this.options.view.onTopology(() => this.callNewMembers());
    this.round();
  }

  close(): void {
    this.life.end();
    this.stopListening?.();
  }

  /**
   * Repeats the rollback check (RUN) with a member that is reachable again. If this node's data directory was rolled
   * back, that member may be the only one that has seen the lost writes.
   */
  reached(name: string): void {
    const id = this.options.view.topology?.members.find(({ identity }) => identity === name)?.id;
    const called = id === undefined ? undefined : this.called.get(id);
    if (id !== undefined && called !== undefined && !this.life.isOver) this.call(id, called);
  }

  /**
   * Whether enough of these replicas have confirmed that this node's data directory was not rolled back, so that this
   * node may vote with them. Also true if `replicas` is undefined, or if this node is not one of the replicas.
   */
  mayVote(replicas: Replicas | undefined): boolean {
    const { self } = this.options.view;
    if (replicas === undefined) return true;
    return [replicas.current, replicas.incoming].every((set) => !set.includes(self) || this.isEnough(set, self));
  }

  private isEnough(set: readonly MemberId[], self: MemberId): boolean {
    let answered = 0;
    for (const id of set) {
      if (id === self) continue;
      const state = this.called.get(id)?.state ?? 'asked';
      if (state === 'asked' || state === 'later') return false;
      if (state === 'none') answered++;
    }
    return answered >= Math.floor(set.length / 2);
  }

  /**
   * Runs the rollback check (RUN) with new members immediately, because this node may need their answers before it can
   * vote.
   */
  private callNewMembers(): void {
    const { topology, self } = this.options.view;
    if (topology?.members.every(({ id }) => id === self || this.called.has(id)) !== false) return;
    this.timer?.cancel();
    this.round();
  }

  /**
   * Sends RUN to the members that have not yet confirmed that this node's data directory was not rolled back, and
   * schedules the next round. Once this node has all the confirmations that it needs, each round goes to its
   * neighbours, and to the members that have missed a request.
   */
  private round(): void {
    const { env, recall } = this.options;
    if (this.life.isOver) return;
    const members = this.others();
    const isWaiting = this.isWaiting;
    this.hasAskedNeighbours ||= this.haveNeighboursEnded();
    for (const id of members) {
      const called = this.called.get(id) ?? { state: 'asked', isUnderway: false, isAnswered: false };
      this.called.set(id, called);
      const isDue = isWaiting ? called.state !== 'none' : !called.isAnswered || this.options.isNeighbour(id);
      if (isDue) this.call(id, called);
    }
    this.confirmSlots();
    if (recall.unconfirmedSlots > 0 && ++this.rounds === WARN_AFTER_ROUNDS) {
      env.log.warn(
        'waiting for other replicas to confirm that this data directory is current; until then this node joins no quorum for these slots',
        {
          slots: recall.unconfirmedSlots,
        },
      );
    }
    this.timer = this.life.after(
      env.timers,
      this.isWaiting || !this.hasAskedNeighbours ? retryMs.STEP : REPORT_INTERVAL_MS,
      () => this.round(),
    );
  }

  /**
   * Whether this node may not vote yet on one of its slots or on the topology, because too few members have confirmed
   * that its data directory was not rolled back.
   */
  private get isWaiting(): boolean {
    const { recall, view } = this.options;
    return recall.unconfirmedSlots > 0 || !this.mayVote(view.topology?.voters);
  }

  private others(): MemberId[] {
    const { topology, self } = this.options.view;
    return (topology?.members ?? []).map(({ id }) => id).filter((id) => id !== self);
  }

  /** It is true at once if there are no other members than the neighbours, since nobody has to wait for them then. */
  private haveNeighboursEnded(): boolean {
    const others = this.others();
    const neighbours = others.filter((id) => this.options.isNeighbour(id));
    return (
      neighbours.length === others.length ||
      neighbours.every((id) => (this.called.get(id)?.state ?? 'asked') !== 'asked')
    );
  }

  private call(id: MemberId, called: Called): void {
    if (called.isUnderway || !(this.hasAskedNeighbours || this.options.isNeighbour(id))) return;
    called.isUnderway = true;
    this.options.ask(id, (answer) => {
      called.isUnderway = false;
      called.isAnswered = answer !== 'missed';
      if (this.life.isOver) return;
      if (answer !== 'missed' || called.state === 'asked') called.state = answer;
      if (answer !== 'later') this.confirmSlots();
    });
  }

  private confirmSlots(): void {
    const { recall, view } = this.options;
    if (recall.unconfirmedSlots === 0 || view.topology === undefined) return;
    const verdicts = new Map<Replicas, boolean>();
    const heard: number[] = [];
    for (const { from, end, entry } of stretchesOf(view.topology.slots)) {
      const { replicas } = entry;
      let verdict = verdicts.get(replicas);
      if (verdict === undefined) verdicts.set(replicas, (verdict = this.mayVote(replicas)));
      if (verdict) for (let slot = from; slot < end; slot++) if (recall.isUnconfirmed(slot)) heard.push(slot);
    }
    recall.heard(heard);
  }
}
