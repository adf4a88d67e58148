/**
 * Chooses the machine that all nodes name to Sentinel clients. It is a pure state machine; docs/design/sentinel.md
 * describes the protocol. Every node serves every key, so a wrong choice costs reconnections, but never data.
 *
 * Invariants:
 * - A node's choice only grows, in the order of `compareChoices`. So connected nodes converge.
 * - A term begins only with the votes of a majority of the machines, to each of which the master was lost or had resigned.
 * - A node names only a choice that its peers have confirmed since it last started, paused or lacked a majority.
 */

import { isMajorityOfMachines } from '../../cluster/machines.ts';
import { assert } from '../../util/assert.ts';

export const TICK_MS = 250;

/** How long the master must be unhealthy before it is replaced. Voters need half of it, since they notice at different times. */
export const DOWN_AFTER_MS = 2_000;

/** A node in a minority falls silent well before the others can elect a master. */
const MINORITY_GRACE_MS = DOWN_AFTER_MS / 2;

/** Each machine stands this much later than the one before it, so that there is usually one candidate. */
const STAGGER_MS = 2 * TICK_MS;

/** All hear of a resignation at once, and the stopping master waits for its successor. */
const HANDOVER_STAGGER_MS = TICK_MS / 2;

/** A node that is not ready lets this many others go first. */
const UNREADY_PLACES = 3;

const CAMPAIGN_MS = 1_000;

/** A vote binds for longer than a campaign counts it, so two campaigns cannot both win. */
const VOTE_MS = CAMPAIGN_MS + TICK_MS;

export interface Choice {
  readonly term: number;
  /** The name of a machine. */
  readonly master: string;
  /** The master has begun to stop. */
  readonly hasResigned: boolean;
}

/** In a request, `vote` asks for a vote to succeed the choice. In an answer, it grants that. */
export interface Report extends Choice {
  readonly vote: boolean;
}

/** A member as this node sees it. */
export interface Seat {
  readonly identity: string;
  readonly machine: string;
  readonly isHealthy: boolean;
  readonly isNeighbour: boolean;
  /** False for a member of an earlier release, which counts as agreeing while it is healthy. */
  readonly takesPart: boolean;
}

/** The shell passes each one back to `answered`, exactly once. */
export interface Request {
  readonly to: string;
  readonly report: Report;
  readonly sentMs: number;
}

export function compareChoices(a: Choice, b: Choice): number {
  if (a.term !== b.term) return a.term - b.term;
  // Nothing is stored, so restarts can give one term two masters.
  if (a.master !== b.master) return a.master < b.master ? -1 : 1;
  return Number(a.hasResigned) - Number(b.hasResigned);
}

export class MasterCore {
  choice: Choice;
  private readonly self: Pick<Seat, 'identity' | 'machine'>;
  private seats: readonly Seat[] = [];
  private isReady = (): boolean => true;
  private isStopping = false;
  private named: Choice | undefined = undefined;
  /** The members that are known to have `choice`. */
  private readonly agreeing = new Set<string>();
  private readonly asked = new Set<string>();
  private observedMs = Number.NEGATIVE_INFINITY;
  private majorityMs = Number.NEGATIVE_INFINITY;
  /** Answers to requests from before this time may be outdated. */
  private awakeMs = 0;
  /** When the master is, or was, due to be replaced. Undefined while it is well, or this node lacks a majority. */
  private dueMs: number | undefined = undefined;
  private campaign: { readonly startMs: number; readonly voters: Set<string> } | undefined = undefined;
  private restsUntilMs = Number.NEGATIVE_INFINITY;
  private vote: { readonly candidate: string; readonly untilMs: number } | undefined = undefined;

  /** `first` is the machine of the oldest member, which is the master of term 0. */
  constructor(self: Pick<Seat, 'identity' | 'machine'>, first: string) {
    this.self = self;
    this.choice = { term: 0, master: first, hasResigned: false };
  }

  /** Returns what clients may be told now. */
  namedAt(nowMs: number): Choice | undefined {
    return this.hasPaused(nowMs) ? undefined : this.named;
  }

  /** To be called every `TICK_MS`, with all members in the order in which they joined. */
  observe(seats: readonly Seat[], isReady: () => boolean, nowMs: number): Request[] {
    assert(nowMs >= this.observedMs, 'time does not go back');
    if (this.hasPaused(nowMs)) this.doubt(nowMs);
    this.seats = seats;
    this.isReady = isReady;
    this.observedMs = nowMs;
    for (const { identity, isHealthy } of seats) if (!isHealthy) this.agreeing.delete(identity);
    if (isMajorityOfMachines(seats, ({ isHealthy }) => isHealthy)) this.majorityMs = nowMs;
    else if (nowMs - this.majorityMs >= MINORITY_GRACE_MS) this.doubt(nowMs);
    this.decide(nowMs);
    return this.requests(nowMs);
  }

  /** This node has begun to stop. */
  retire(nowMs: number): Request[] {
    this.isStopping = true;
    this.campaign = undefined;
    this.decide(nowMs);
    return this.requests(nowMs);
  }

  requested(from: string, report: Report, nowMs: number): { answer: Report; requests: Request[] } {
    const before = this.choice;
    this.adopt(report);
    this.decide(nowMs);
    const vote = report.vote && compareChoices(report, this.choice) === 0 && this.grant(from, nowMs);
    return { answer: { ...this.choice, vote }, requests: this.choice === before ? [] : this.requests(nowMs) };
  }

  /** A request that has failed or was refused is repeated at the next tick. */
  answered({ to, report, sentMs }: Request, answer: Report | undefined, nowMs: number): Request[] {
    assert(this.asked.delete(to), 'a request is answered once');
    if (answer === undefined) return [];
    this.adopt(answer);
    if (sentMs >= this.awakeMs && compareChoices(answer, this.choice) === 0) {
      this.agreeing.add(to);
      if (answer.vote && this.campaign !== undefined && sentMs >= this.campaign.startMs) this.campaign.voters.add(to);
    }
    this.decide(nowMs);
    return compareChoices(report, this.choice) === 0 ? [] : this.requests(nowMs);
  }

  private hasPaused(nowMs: number): boolean {
    return nowMs - this.observedMs >= DOWN_AFTER_MS;
  }

  /** The others may have elected a master without this node. */
  private doubt(nowMs: number): void {
    this.named = this.dueMs = this.campaign = undefined;
    this.agreeing.clear();
    this.awakeMs = nowMs;
  }

  private adopt({ term, master, hasResigned }: Choice): void {
    const choice = { term, master, hasResigned };
    if (compareChoices(choice, this.choice) <= 0) return;
    if (term > this.choice.term) this.vote = undefined;
    this.choice = choice;
    this.agreeing.clear();
    this.dueMs = this.campaign = undefined;
    this.restsUntilMs = Number.NEGATIVE_INFINITY;
  }

  private decide(nowMs: number): void {
    if (this.isStopping && this.choice.master === this.self.machine) this.adopt({ ...this.choice, hasResigned: true });
    const hasMajority = this.majorityMs === this.observedMs && !this.hasPaused(nowMs);
    const { master, hasResigned } = this.choice;
    if (hasMajority && (hasResigned || !this.isWhole(master))) {
      this.dueMs ??= hasResigned ? nowMs : nowMs + DOWN_AFTER_MS;
      this.stand(this.dueMs, nowMs);
    } else this.dueMs = this.campaign = undefined;
    if (hasMajority && this.named !== this.choice && this.isConfirmed()) {
      assert(this.named === undefined || compareChoices(this.named, this.choice) < 0, 'no older master is named again');
      this.named = this.choice;
    }
  }

  private stand(dueMs: number, nowMs: number): void {
    const { identity, machine } = this.self;
    if (this.campaign !== undefined && nowMs - this.campaign.startMs >= CAMPAIGN_MS) {
      // The votes must lapse, or candidates that have split them would keep them for ever.
      this.campaign = undefined;
      this.restsUntilMs = nowMs + VOTE_MS;
    }
    if (this.campaign === undefined) {
      const place = this.candidates().indexOf(identity);
      const staggerMs = this.choice.hasResigned ? HANDOVER_STAGGER_MS : STAGGER_MS;
      const turnMs = Math.max(dueMs, this.restsUntilMs) + (place + (this.isReady() ? 0 : UNREADY_PLACES)) * staggerMs;
      if (place < 0 || this.isStopping || nowMs < turnMs || this.isBoundAgainst(identity, nowMs)) return;
      this.campaign = { startMs: nowMs, voters: new Set() };
    }
    const { voters } = this.campaign;
    if (!isMajorityOfMachines(this.seats, (seat) => this.isAmong(voters, seat))) return;
    assert(!this.isStopping && !this.isBoundAgainst(identity, nowMs), 'a winner stays, and has voted for no other');
    this.adopt({ term: this.choice.term + 1, master: machine, hasResigned: false });
  }

  private grant(candidate: string, nowMs: number): boolean {
    if (this.dueMs === undefined || nowMs < this.dueMs - DOWN_AFTER_MS / 2) return false;
    if (this.isBoundAgainst(candidate, nowMs)) return false;
    // Of two candidates, one must give way.
    if (this.campaign !== undefined && candidate > this.self.identity) return false;
    this.campaign = undefined;
    this.vote = { candidate, untilMs: nowMs + VOTE_MS };
    return true;
  }

  private isBoundAgainst(candidate: string, nowMs: number): boolean {
    return this.vote !== undefined && this.vote.candidate !== candidate && nowMs < this.vote.untilMs;
  }

  private isConfirmed(): boolean {
    const agrees = (seat: Seat): boolean => this.isAmong(this.agreeing, seat);
    if (isMajorityOfMachines(this.seats, agrees)) return true;
    // In a large cluster the neighbours are no majority.
    const neighbours = this.seats.filter(({ isNeighbour, isHealthy }) => isNeighbour && isHealthy);
    return neighbours.length > 0 && neighbours.every(agrees);
  }

  private isAmong(members: ReadonlySet<string>, { identity, isHealthy, takesPart }: Seat): boolean {
    return identity === this.self.identity || members.has(identity) || (isHealthy && !takesPart);
  }

  /** A machine hands its connections to all its shards, so it needs each of them. */
  private isWhole(machine: string): boolean {
    const shards = this.seats.filter((seat) => seat.machine === machine);
    return shards.length > 0 && shards.every(({ isHealthy }) => isHealthy);
  }

  /** The first healthy shard of each machine votes and stands for it. */
  private delegates(): Seat[] {
    const first = new Map<string, Seat>();
    for (const seat of this.seats) if (seat.isHealthy && !first.has(seat.machine)) first.set(seat.machine, seat);
    return [...first.values()];
  }

  /** A master that has resigned comes last. It stands only if it has restarted without a successor. */
  private candidates(): string[] {
    const rank = ({ machine }: Seat): number => Number(machine === this.choice.master);
    return this.delegates()
      .filter(({ machine, takesPart }) => takesPart && this.isWhole(machine))
      .sort((a, b) => rank(a) - rank(b))
      .map(({ identity }) => identity);
  }

  private requests(sentMs: number): Request[] {
    const { campaign } = this;
    const voters = campaign === undefined ? [] : this.delegates().filter((seat) => !campaign.voters.has(seat.identity));
    const requests: Request[] = [];
    for (const seat of this.seats) {
      const to = seat.identity;
      if (to === this.self.identity || !seat.isHealthy || !seat.takesPart || this.asked.has(to)) continue;
      const vote = voters.includes(seat);
      if (!vote && (!seat.isNeighbour || this.agreeing.has(to))) continue;
      this.asked.add(to);
      requests.push({ to, report: { ...this.choice, vote }, sentMs });
    }
    return requests;
  }
}
