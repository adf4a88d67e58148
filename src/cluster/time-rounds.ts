/**
 * Reads the clocks of other members, and lets this node's clock follow the verdict (docs/design/time.md).
 *
 * A round asks the neighbours, and enough further members to cover five machines. If that is not every machine, such a
 * round can only confirm the time. Anything else is decided by a *wide* round, which asks one member of each.
 */

import { Lifetime } from '../background/lifetime.ts';
import { Backoff, retryMs } from '../background/retry.ts';
import { type Env, monotonicMs, type Timer } from '../env/env.ts';
import { wire } from '../util/wire.ts';
import type { ClusterClock } from './cluster-clock.ts';
import type { ClusterView } from './cluster-view.ts';
import { priority } from './frame.ts';
import { machineOf } from './machines.ts';
import type { Member } from './member.ts';
import type { Peers } from './peers.ts';
import { method } from './rpc.ts';
import type { NodeName } from './swim-message.ts';
import {
  type Electorate,
  isOutvoted,
  isSettled,
  judge,
  type Reading,
  STAMP_SLACK_MS,
  STANDINGS,
  type Verdict,
} from './time-core.ts';

export const ROUND_INTERVAL_MS = 1_000;

/** How long a starting node waits for the cluster's time, before it serves by its own clock. Simulations change it. */
export const startLimits = { waitMs: 1_000 };

/** It waits this many rounds longer for a member that is connected, but too busy to answer. */
const MAX_MISSED_ROUNDS = 5;

const LEAST_MACHINES = 5;

/** A node whose neighbours are mostly wrong must not keep asking a large cluster. */
const WIDE_PAUSES = { firstMs: 2_000, maxMs: 60_000 };

export const TIME = method({
  name: 'TIME',
  number: 240,
  since: 'next',
  needs: 'cluster-time',
  route: 'member → neighbours; before a step → every machine',
  purpose: 'read the clock, the time and the stamp time',
  priority: priority.CONTROL,
  request: wire.nothing,
  answer: wire.struct({ standing: wire.u8, clock: wire.f64, time: wire.f64, stamp: wire.f64, newest: wire.f64 }),
});

type Told = ReturnType<typeof TIME.answer.decode>;

export interface TimeRoundsOptions {
  readonly env: Pick<Env, 'timers'>;
  readonly clock: ClusterClock;
  readonly peers: Peers;
  readonly view: Pick<ClusterView, 'topology' | 'isHealthy'>;
  isNeighbour(name: NodeName): boolean;
  /** Whether the member was last seen with a release that does not keep the cluster's time. */
  isOlder(name: NodeName): boolean;
  /** Whether the member has `preserve-downgrade yes`. */
  isHolding(name: NodeName): boolean;
  /** The time of the newest stamp that this node has used, or is about to. */
  newestMs(): number;
  /** Called after each verdict. */
  judged(): void;
}

interface Round {
  readonly isWide: boolean;
  /** One or more members of each machine that counts. */
  readonly members: readonly Member[];
  readonly asked: Set<NodeName>;
  readonly heard: Reading[];
  waiting: number;
  /** Whether a member that seemed reachable has not answered. */
  hasMissed: boolean;
}

export class TimeRounds {
  private readonly options: TimeRoundsOptions;
  private readonly widePauses = new Backoff(WIDE_PAUSES);
  private round: Round | undefined = undefined;
  private missedRounds = 0;
  private nextWideMs = 0;
  private nextDoubtMs = 0;
  /** Until then, a node that does not know the time accepts no verdict but the time itself. */
  private patientUntilMs = Infinity;
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(options: TimeRoundsOptions) {
    this.options = options;
    options.peers.serve(TIME, () => this.tell());
    options.clock.onDoubt.listen(() => this.doubt());
  }

  /** Begins to look for the time of this node's cluster. */
  start(): void {
    this.round = undefined;
    this.patientUntilMs = this.nowMs() + startLimits.waitMs;
    this.begin();
  }

  close(): void {
    this.life.end();
    this.round = undefined;
  }

  /** Begins a round, unless one is under way. */
  begin(isWide = false): void {
    const members = this.options.view.topology?.members;
    if (this.life.isOver || this.round !== undefined || members === undefined) return;
    const round: Round = {
      isWide,
      members: this.sourcesIn(members, isWide),
      asked: new Set(),
      heard: [],
      waiting: 1,
      hasMissed: false,
    };
    this.round = round;
    for (const member of round.members) this.ask(round, member);
    this.answered(round);
  }

  /** Called when a member has become reachable. A node that has had only its own clock asks it before it writes again. */
  reached(name: NodeName): void {
    const { clock, view } = this.options;
    const members = view.topology?.members ?? [];
    if (isSettled(clock.standing) || !members.some(({ identity }) => identity === name)) return;
    const { round } = this;
    if (round !== undefined) {
      const member = round.members.find(({ identity }) => identity === name);
      if (member !== undefined) this.ask(round, member);
    } else this.begin();
    if (clock.standing === 'own' && this.round?.isWide === false && this.electorateOf(members).older === 0)
      clock.standing = 'starting';
  }

  private doubt(): void {
    const nowMs = this.nowMs();
    if (nowMs < this.nextDoubtMs) return;
    this.nextDoubtMs = nowMs + retryMs.CATCH_UP;
    // The caller is in the middle of a request, and must not see the time change.
    this.options.env.timers.atTickEnd(() => this.begin());
  }

  /** Returns this node, and the members that a round asks if they are reachable. */
  private sourcesIn(members: readonly Member[], isWide: boolean): Member[] {
    const { peers, view } = this.options;
    const sources = members.filter(({ identity }) => identity === peers.self || this.options.isNeighbour(identity));
    const machines = new Set(sources.map(machineOf));
    if (!isWide && machines.size >= LEAST_MACHINES) return sources;
    // Each node begins at its own place, so that no member is asked by all.
    const at = members.findIndex(({ identity }) => identity === peers.self) + 1;
    const inTurn = [...members.slice(at), ...members.slice(0, at)];
    const covered = new Set(sources.filter(({ id }) => view.isHealthy(id)).map(machineOf));
    for (const member of [...inTurn.filter(({ id }) => view.isHealthy(id)), ...inTurn]) {
      const machine = machineOf(member);
      if (covered.has(machine) || (!isWide && machines.size >= LEAST_MACHINES && !machines.has(machine))) continue;
      covered.add(machine);
      machines.add(machine);
      sources.push(member);
    }
    return sources;
  }

  private ask(round: Round, member: Member): void {
    const { peers, view } = this.options;
    const { identity } = member;
    if (identity === peers.self || round.asked.has(identity) || !view.isHealthy(member.id)) return;
    round.asked.add(identity);
    round.waiting++;
    const askedMs = this.nowMs();
    peers.call(identity, TIME, null, {}, (told) => {
      if (told === undefined) {
        round.asked.delete(identity);
        round.hasMissed ||= view.isHealthy(member.id) && !this.options.isOlder(identity);
      } else round.heard.push(readingOf(told, machineOf(member), askedMs, this.nowMs()));
      this.answered(round);
    });
  }

  private answered(round: Round): void {
    if (this.round !== round) return;
    const { clock, peers, view } = this.options;
    const isEnough = !isSettled(clock.standing) && round.heard.some(({ standing }) => isSettled(standing));
    if (--round.waiting > 0 && !isEnough) return;
    this.round = undefined;
    const members = view.topology?.members ?? [];
    // A node that has been removed still has a clock.
    const self = members.find(({ identity }) => identity === peers.self) ?? { identity: peers.self };
    const nowMs = this.nowMs();
    const own = readingOf(this.tell(), machineOf(self), nowMs, nowMs);
    const whole = this.electorateOf([self, ...members]);
    const part = { ...this.electorateOf([self, ...round.members]), mayLead: whole.mayLead };
    const electorate = isOutvoted(whole) ? whole : part;
    const verdict = judge(own, round.heard, electorate);
    // Members that are reachable may form a quorum with this node, which would then expire keys by its clock alone.
    if (round.hasMissed && !isSettled(verdict.standing)) this.missedRounds++;
    else this.missedRounds = 0;
    const isPatient = nowMs < this.patientUntilMs || (round.hasMissed && this.missedRounds <= MAX_MISSED_ROUNDS);
    if (clock.standing === 'starting' && isPatient && !isSettled(verdict.standing) && !isOutvoted(whole)) {
      this.timer?.cancel();
      this.timer = this.life.after(this.options.env.timers, retryMs.CATCH_UP, () => this.begin());
      return;
    }
    if (round.isWide || electorate.machines >= whole.machines) this.follow(verdict, round);
    else if (isConfirmation(verdict, own, whole)) {
      this.widePauses.reset();
      this.follow(verdict, round);
    } else if (nowMs >= this.nextWideMs || clock.standing === 'starting') {
      this.nextWideMs = nowMs + this.widePauses.next();
      this.begin(true);
    }
  }

  private follow(verdict: Verdict, { heard }: Round): void {
    const { clock, view } = this.options;
    clock.follow(verdict);
    const { members = [], replicas } = view.topology ?? {};
    // A node that has no majority needs current stamps only for a weak write, and asks for them then.
    const mayWrite = heard.length > 0 || replicas === 1 || this.electorateOf(members).older > 0;
    if (verdict.standing === 'own' ? mayWrite : clock.isKnown) clock.trust();
    this.options.judged();
  }

  private electorateOf(members: readonly Pick<Member, 'identity' | 'machine'>[]): Electorate {
    const { options } = this;
    const older = new Set(members.filter(({ identity }) => options.isOlder(identity)).map(machineOf)).size;
    const mayLead = older === 0 && !members.some(({ identity }) => options.isHolding(identity));
    return { machines: new Set(members.map(machineOf)).size, older, mayLead };
  }

  private tell(): Told {
    const { clock } = this.options;
    const time = clock.wallMs();
    const stamp = time + clock.leadMs;
    const newest = this.options.newestMs();
    return { standing: STANDINGS.indexOf(clock.standing), clock: clock.ownMs(), time, stamp, newest };
  }

  private nowMs(): number {
    return monotonicMs(this.options.clock);
  }
}

/** The member has read its clocks at some moment between `askedMs` and `heardMs`. */
function readingOf(told: Told, machine: string, askedMs: number, heardMs: number): Reading {
  return {
    machine,
    standing: STANDINGS[told.standing] ?? 'starting',
    clock: told.clock - heardMs,
    time: told.time - heardMs,
    stamp: told.stamp - heardMs,
    newest: told.newest - heardMs,
    slackMs: heardMs - askedMs,
  };
}

/** Whether a part of the machines is enough for this verdict. */
function isConfirmation(verdict: Verdict, own: Reading, { mayLead }: Electorate): boolean {
  if (verdict.isAdopted) return true;
  const isSameStamp = mayLead || Math.abs(verdict.stamp - own.stamp) <= STAMP_SLACK_MS;
  return isSettled(verdict.standing) && isSameStamp && Math.abs(verdict.time - own.time) <= STAMP_SLACK_MS;
}
