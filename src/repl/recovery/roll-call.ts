/**
 * A node that starts votes on a slot only once enough of its other owners have said that they know of nothing later than its
 * data directory has. The directory might be an older copy, as from a snapshot, and have forgotten votes.
 *
 * ```
 * start ─▶ RUN to all members ─▶ "something later is known"  ─▶ this process ends; the next one recovers what is missing
 *                             └▶ "nothing is"                ─▶ the slots of which enough owners have said so are voted on
 * then again every TELL_MS, and whenever a member is reachable again
 * ```
 *
 * Members know how far this node had written (write-progress.ts), which reveals a copy of any age. They also know how far its
 * clock had come (known-runs.ts), which reveals an older copy to members that missed its writes, and to earlier releases.
 *
 * Enough are so many that they and this node are a quorum; and whoever can be reached is waited for, for one request at
 * most, since only one of them may know better. Answering needs no vote, so nodes that start together hear each other,
 * and a cluster that was shut down as a whole starts once a majority is there. A node that reaches nobody has no quorum
 * anyway; what needs this owner alone (levels `one`, `available`) goes on.
 *
 * A rollback goes undetected while every member that saw the lost part of the run is unreachable.
 *
 * Members of releases that do not know RUN tell of later runs in their first message of membership, and count as having
 * answered.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { Env, Timer } from '../../env/env.ts';

/** Between two requests to members that have not answered. */
const RETRY_MS = 50;

/** Between two reports to members that have. */
const REPORT_INTERVAL_MS = 10_000;

/** After so many rounds without an answer the operator is told. */
const WARN_AFTER_ROUNDS = 40;

/** `later`: the member knows of something that the directory lacks; `missed`: no answer. */
export type RunAnswer = 'later' | 'none' | 'missed';

export interface RollCallOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'owners' | 'onTopology'>;
  readonly recall: {
    readonly unconfirmedSlots: number;
    isUnconfirmed(slot: number): boolean;
    heard(slots: readonly number[]): void;
  };
  /** Tells a member of this run. */
  ask(member: MemberId, answered: (answer: RunAnswer) => void): void;
}

/** What came of the last request to a member. */
interface Called {
  state: 'asked' | RunAnswer;
  isUnderway: boolean;
}

export class RollCall {
  private readonly options: RollCallOptions;
  private readonly called = new Map<MemberId, Called>();
  private timer: Timer | undefined = undefined;
  private stopListening: (() => void) | undefined = undefined;
  private rounds = 0;
  private isClosed = false;

  constructor(options: RollCallOptions) {
    this.options = options;
  }

  /** To be called when the bus listens. */
  start(): void {
    this.stopListening = this.options.view.onTopology(() => this.callNewMembers());
    this.round();
  }

  close(): void {
    this.isClosed = true;
    this.stopListening?.();
    this.timer?.cancel();
  }

  /** Asks a member that is reachable again: it may be the only one that knows of something later. */
  reached(name: string): void {
    const id = this.options.view.topology?.members.find(({ identity }) => identity === name)?.id;
    const called = id === undefined ? undefined : this.called.get(id);
    if (id !== undefined && called?.isUnderway === false && !this.isClosed) this.call(id, called);
  }

  /** Whether this node may vote where these are the owners; without any there is no vote. */
  mayVote(owners: Owners | undefined): boolean {
    const { self } = this.options.view;
    if (owners === undefined) return true;
    return [owners.current, owners.incoming].every((set) => !set.includes(self) || this.isEnough(set, self));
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

  /** A new member may be needed for a vote at once. */
  private callNewMembers(): void {
    const { topology, self } = this.options.view;
    if (topology?.members.every(({ id }) => id === self || this.called.has(id)) !== false) return;
    this.timer?.cancel();
    this.round();
  }

  /** Asks whoever has not answered yet; once nobody is awaited any more, everybody. */
  private round(): void {
    const { env, recall, view } = this.options;
    if (this.isClosed) return;
    const members = (view.topology?.members ?? []).map(({ id }) => id).filter((id) => id !== view.self);
    const isWaiting = this.isWaiting;
    for (const id of members) {
      const called = this.called.get(id) ?? { state: 'asked', isUnderway: false };
      this.called.set(id, called);
      if (!called.isUnderway && !(isWaiting && called.state === 'none')) this.call(id, called);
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
    this.timer = env.timers.after(this.isWaiting ? RETRY_MS : REPORT_INTERVAL_MS, () => this.round());
  }

  /** Whether this node may not vote yet on something that it should. */
  private get isWaiting(): boolean {
    const { recall, view } = this.options;
    return recall.unconfirmedSlots > 0 || !this.mayVote(view.topology?.voters);
  }

  private call(id: MemberId, called: Called): void {
    called.isUnderway = true;
    this.options.ask(id, (answer) => {
      called.isUnderway = false;
      if (this.isClosed) return;
      if (answer !== 'missed' || called.state === 'asked') called.state = answer;
      if (answer !== 'later') this.confirmSlots();
    });
  }

  private confirmSlots(): void {
    const { recall, view } = this.options;
    if (recall.unconfirmedSlots === 0 || view.topology === undefined) return;
    const verdicts = new Map<Owners, boolean>();
    const heard: number[] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (!recall.isUnconfirmed(slot)) continue;
      const owners = view.owners(slot);
      let verdict = verdicts.get(owners);
      if (verdict === undefined) verdicts.set(owners, (verdict = this.mayVote(owners)));
      if (verdict) heard.push(slot);
    }
    recall.heard(heard);
  }
}
