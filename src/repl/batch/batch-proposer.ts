/** The I/O shell of batch-core.ts and reading-core.ts. It sets the time limits of a batch, and carries its requests. */

import { Lifetime } from '../../background/lifetime.ts';
import type { BusOutcome } from '../../cluster/bus-core.ts';
import { busMethod, METHOD_ANSWERED } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { allReachableSupport, type ClusterView, worthWaitingMs } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import { LateWaits } from '../../cluster/late-waits.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env, Timer } from '../../env/env.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorBus } from '../coordinator/coordinator-deps.ts';
import type { EdgeRecorder } from '../lineage/edge-recorder.ts';
import { lateOf } from '../register/quorum.ts';
import { PHASE_TIMEOUT_MS, transferMs } from '../register/register-limits.ts';
import { BatchCore, type BatchEffect, type BatchEvent, type BatchTerms } from './batch-core.ts';
import {
  type BatchStyle,
  type ClaimAnswer,
  type ClaimRequest,
  type CommitRequest,
  decodeGrants,
  encodeClaim,
  encodeCommit,
  type Reading,
} from './batch-message.ts';
import type { BatchReplica } from './batch-replica.ts';
import type { BatchRow, ReplicaSet } from './batch-row.ts';
import { ReadingCore } from './reading-core.ts';
import { ReplicaChoice } from './replica-choice.ts';
import { NO_MARK, type WriteMark } from './write-marks.ts';
import { InFlight } from '../register/in-flight.ts';
import { FragileRows } from './fragile-rows.ts';

/** The claim of a prompt node keeps others waiting for this long, and this many round trips to the farthest replica. */
const LIFETIME_MS = 600;
const LIFETIME_ROUND_TRIPS = 6;
const SHARE_ROUND_TRIPS = 12;
const MAX_ROUND_TRIP_MS = 500;

/** How many patiences a batch waits for a replica that it can do without. */
const GRACE_PATIENCES = 3;

/** A replica is not waited for if its round trip is this much longer than what it would save. */
const FAR_MS = 10;

/** An urgent read ranks as if it started this much later. It then waits for the claims that refused it. */
const URGENT_LEAD_MS = 150;

/** A batch allocates about as much as this many single requests. */
const BATCH_WEIGHT = 64;

const NO_TASKS = [] as const;

export interface BatchProposerDeps {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly view: ClusterView;
  readonly bus: Pick<CoordinatorBus, 'request'>;
  readonly coordinator: Coordinator;
  readonly replica: BatchReplica;
  readonly edges: Pick<EdgeRecorder, 'record'>;
  /** Schedules the repair of a slot at a replica that may lack a write. */
  giveUp(target: MemberId, slot: number): void;
}

/** The commands of a batch. */
export interface BatchTask {
  readonly id: Version;
  readonly style: BatchStyle;
  readonly isThorough: boolean;
  /** For the style `share`: it goes before other batches, at their cost. Several can keep the same place by one `origin`. */
  readonly urgency?: { readonly origin: Version; readonly takesLarge: boolean } | undefined;
  readonly rows: readonly BatchRow[];
  /** Runs the commands on the valid rows, and then calls `ran`. With `lingers`, the task must later call `release`. */
  run(ran: (lingers: boolean) => void): void;
  /** The task calls `settled` when it has looked for the outcome of every write whose fate is unknown. */
  end(release: () => void, settled: () => void): void;
}

type Answered = (answer: Uint8Array | 'unsent' | 'unknown') => void;

export class BatchProposer {
  readonly deps: BatchProposerDeps;
  /** The number of batches that have not ended, including chains. */
  pending = 0;
  readonly running = new InFlight<Proposal, Proposal>(BATCH_WEIGHT);
  readonly fragile = new FragileRows();
  private readonly life = new Lifetime();
  /** The latest mark that each other replica has sent. */
  readonly marks = new Map<MemberId, WriteMark>();
  /** The requests of `askUnlessLate` in flight. */
  private readonly impatient: LateWaits;
  private choice: ReplicaChoice | undefined = undefined;

  constructor(deps: BatchProposerDeps) {
    this.deps = deps;
    deps.view.onLateness(() => {
      for (const proposal of this.running.values()) proposal.skipLate();
    });
    this.impatient = new LateWaits(deps.view);
  }

  /** The result is valid in this tick. */
  chooseReplicas(): ReplicaChoice {
    const { view, coordinator } = this.deps;
    const nowMs = coordinator.nowMs();
    if (this.choice?.isCurrent(nowMs) === true) return this.choice;
    const ranked = coordinator.rank(view.topology?.members.map(({ id }) => id) ?? []);
    return (this.choice = new ReplicaChoice(view, ranked, nowMs));
  }

  /** Whether all members that are up serve the style `share`. */
  get mayShare(): boolean {
    return allReachableSupport(this.deps.view, 'shared-reads');
  }

  /** Requires: the replicas of the rows were chosen in this tick. */
  propose(task: BatchTask): void {
    const proposal = new Proposal(this, task);
    this.pending++;
    this.running.set(proposal, proposal);
    proposal.step({ kind: 'start' });
  }

  /** Sends a request to another node. The answer's bytes are valid only during the call. */
  ask(to: MemberId, method: number, payload: Uint8Array, answered: Answered, epoch?: number): void {
    const { bus, view, coordinator } = this.deps;
    const deadlineMs = coordinator.nowMs() + PHASE_TIMEOUT_MS + transferMs(payload.length);
    const outgoing = { method, priority: priority.CLIENT, deadlineMs, epoch: epoch ?? this.epoch, payload };
    bus.request(view.nameOf(to), outgoing, (outcome) => {
      if (!this.life.isOver) answered(answerOf(outcome));
    });
  }

  /** Like `ask`, but the request ends as `unknown` as soon as the node is late. */
  askUnlessLate(to: MemberId, method: number, payload: Uint8Array, answered: Answered): void {
    this.ask(to, method, payload, this.impatient.until<Parameters<Answered>[0]>(to, 'unknown', answered));
  }

  get epoch(): number {
    return this.deps.view.topology?.epoch ?? 0;
  }

  /** Batches in progress never end. */
  close(): void {
    this.life.end();
    this.impatient.clear();
    this.deps.replica.close();
  }

  get isClosed(): boolean {
    return this.life.isOver;
  }
}

class Proposal {
  private readonly proposer: BatchProposer;
  private readonly deps: BatchProposerDeps;
  private readonly task: BatchTask;
  private readonly core: BatchCore | ReadingCore;
  private readonly epoch: number;
  private hasSeenLate = false;
  private askedAbout: MemberId[] | undefined = undefined;
  /** The distant nodes whose claims the batch has not waited for. */
  private skipped: readonly MemberId[] = [];
  /** The local replica may answer within a step, so events are queued. */
  private readonly events: BatchEvent[] = [];
  private timer: Timer | undefined = undefined;
  private timerAtMs = Number.POSITIVE_INFINITY;

  constructor(proposer: BatchProposer, task: BatchTask) {
    this.proposer = proposer;
    this.deps = proposer.deps;
    this.task = task;
    this.epoch = proposer.epoch;
    const { self } = this.deps.view;
    const { id, style, isThorough, rows } = task;
    const sets = [...new Set(rows.map(({ replicas }) => replicas))];
    const farthestMs = this.roundTripMs(askedOf(sets));
    const lifetimeMs = Math.ceil(
      LIFETIME_MS + (style === 'share' ? SHARE_ROUND_TRIPS : LIFETIME_ROUND_TRIPS) * farthestMs,
    );
    const graceMs: BatchTerms['graceMs'] = (members, elapsedMs) => {
      // Without these replicas, each further key takes a batch of its own.
      const isFar = this.roundTripMs(members) > elapsedMs * (2 * rows.length - 1) + FAR_MS;
      if (isFar) this.skipped = members;
      return isFar ? 0 : GRACE_PATIENCES * worthWaitingMs(this.deps.view, members);
    };
    if (style === 'look' || style === 'share') {
      const isUrgent = task.urgency !== undefined;
      const readingAt = (member: MemberId): Reading | undefined => this.readingAt(member);
      this.core = new ReadingCore({ self, id, style, rows, lifetimeMs, isThorough, graceMs, isUrgent, readingAt });
    } else {
      const possible = style === 'direct' && mayBeDirect(sets, self) ? style : 'hold';
      this.core = new BatchCore({ self, id, style: possible, rows, lifetimeMs, isThorough, graceMs });
    }
  }

  private readingAt(member: MemberId): Reading | undefined {
    const { id, urgency } = this.task;
    if (!this.deps.view.supports(member, 'shared-reads')) return undefined;
    return {
      rank:
        urgency === undefined ? id : { stamp: urgency.origin.stamp + URGENT_LEAD_MS * STAMPS_PER_MS, actor: id.actor },
      takesLarge: urgency?.takesLarge === true,
      since: this.proposer.marks.get(member) ?? NO_MARK,
    };
  }

  private roundTripMs(members: readonly MemberId[]): number {
    const { view } = this.deps;
    let longestMs = 0;
    for (const member of members) {
      const ms = member === view.self ? 0 : view.rttMs(member);
      longestMs = Math.max(longestMs, Number.isFinite(ms) ? ms : view.remoteRttMs());
    }
    return Math.min(longestMs, MAX_ROUND_TRIP_MS);
  }

  /** Stops waiting for the late nodes that the batch's rows can do without. */
  skipLate(): void {
    const { view } = this.deps;
    this.hasSeenLate = true;
    for (const { member, rows, awaited } of this.core.parts.others) {
      if (awaited === undefined || !view.isLate(member)) continue;
      if (rows.some(({ replicas }) => lateOf(view, replicas.tally) === 0)) continue;
      if ('style' in awaited && awaited.style !== 'direct')
        this.step({ kind: 'granted', from: member, request: awaited, answer: 'unknown' });
      else if (this.mayEndInDoubt()) this.confirmed(member, 'unknown');
    }
  }

  /**
   * A node that is late now may be prompt a moment later, while another is late. So a batch gives up on a confirmation
   * only as a last resort, and never if that would turn a delay into an error.
   */
  private mayEndInDoubt(): boolean {
    const { core } = this;
    if (core instanceof ReadingCore) return true;
    return core.bearsDoubt && core.parts.awaitedMembers().every((member) => this.deps.view.isLate(member));
  }

  step(event: BatchEvent): void {
    const { events, core } = this;
    const { coordinator, env } = this.deps;
    if (this.proposer.isClosed || events.push(event) > 1) return;
    for (const each of events) for (const effect of core.step(each, coordinator.nowMs())) this.carryOut(effect);
    events.length = 0;
    // The next round may have been sent to a node that has become late during the last one.
    if (this.hasSeenLate && this.proposer.running.has(this)) this.skipLate();
    if (core.wakeAtMs === this.timerAtMs) return;
    this.timer?.cancel();
    const atMs = (this.timerAtMs = core.wakeAtMs);
    if (atMs === Number.POSITIVE_INFINITY) return;
    // After a long tick, the answers may be waiting to be read. They come before the timeout.
    const wake = (): void => (core.wakeAtMs === atMs ? this.step({ kind: 'wake' }) : undefined);
    this.timer = env.timers.after(Math.max(0, Math.ceil(atMs - coordinator.nowMs())), () => env.timers.atTickEnd(wake));
  }

  private carryOut(effect: BatchEffect): void {
    const { task } = this;
    switch (effect.kind) {
      case 'claim':
        this.claim(effect.to, effect.request);
        break;
      case 'commit':
        this.commit(effect.to, effect.request, (answer) => this.confirmed(effect.to, answer));
        break;
      case 'run':
        if (this.core.style === 'hold') this.proposer.fragile.mark(task.rows, this.deps.view.self, this.skipped);
        task.run((lingers) => {
          this.recordEdges();
          this.step({ kind: 'ran', lingers });
        });
        break;
      case 'missed':
        this.missed(effect.to, effect.row);
        break;
      case 'end':
        this.proposer.pending--;
        this.proposer.running.delete(this);
        this.count();
        task.end(
          () => this.release(),
          () => this.settled(),
        );
    }
  }

  private release(): void {
    const request = { id: this.task.id, lingers: false, isInDoubt: false, writes: [] };
    for (const { member } of this.core.parts.all) this.commit(member, request, () => undefined);
  }

  private settled(): void {
    if (this.askedAbout === undefined) return;
    const others = this.core.parts.others.map(({ member }) => member);
    this.deps.replica.offers.settle(this.task.id, others);
  }

  private claim(members: readonly MemberId[], request: ClaimRequest): void {
    const { view, replica } = this.deps;
    let payload: Uint8Array | undefined;
    for (const from of members) {
      const granted = (answer: ClaimAnswer | 'unsent' | 'unknown'): void =>
        this.step({ kind: 'granted', from, request, answer });
      const answered: Answered = (answer) => {
        if (request.style === 'direct') this.confirmed(from, answer);
        else granted(typeof answer === 'string' ? answer : this.grantsOf(from, answer, request));
      };
      if (from === view.self) replica.claim(request, this.epoch, granted);
      else this.proposer.ask(from, busMethod.CLAIM, (payload ??= encodeClaim(request)), answered, this.epoch);
    }
  }

  private grantsOf(from: MemberId, payload: Uint8Array, { items, style }: ClaimRequest): ClaimAnswer | 'unknown' {
    try {
      const answer = decodeGrants(payload, items.length);
      // If this node's ballots were too low, those of its next batch will not be.
      if (style !== 'look') this.deps.coordinator.observe(answer.newestStamp);
      if (answer.stillness !== undefined) this.proposer.marks.set(from, answer.stillness.mark);
      return answer;
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.deps.env.log.error('received a malformed answer from a replica', { from, cause: thrown.message });
      return 'unknown';
    }
  }

  private commit(to: MemberId, request: CommitRequest, answered: Answered): void {
    if (to === this.deps.view.self) this.deps.replica.commit(request, answered);
    else this.proposer.ask(to, busMethod.COMMIT, encodeCommit(request), answered);
  }

  private confirmed(from: MemberId, answer: Parameters<Answered>[0]): void {
    const { core } = this;
    if (answer === 'unknown' && core instanceof BatchCore && core.dependsOn(from)) void this.askAbout(from);
    else this.step({ kind: 'confirmed', from, answer });
  }

  /** Asks for a missing answer to an offer through the other replica (served-offers.ts). */
  private async askAbout(from: MemberId): Promise<void> {
    if (this.askedAbout?.includes(from) === true) return;
    (this.askedAbout ??= []).push(from);
    const { parts } = this.core;
    const via = parts.others.find(({ member }) => member !== from)?.member ?? from;
    const isTaken = await this.deps.replica.offers.ask(via, from, this.task.id);
    this.step({
      kind: 'confirmed',
      from,
      answer: isTaken ? new Uint8Array(parts.of(from).rows.length).fill(1) : 'unknown',
    });
  }

  private recordEdges(): void {
    for (const { row, ballot, before, written } of this.task.rows) {
      if (written === undefined || ballot === undefined) continue;
      this.deps.edges.record({ row, ballot, parent: modifiedOf(before), after: written, tasks: NO_TASKS });
    }
  }

  private missed(to: MemberId, { row, ballot, written, fate }: BatchRow): void {
    const { deps } = this;
    if (fate === 'unknown' || ballot === undefined) deps.giveUp(to, slotOfRow(row));
    else deps.coordinator.deliverChosen(to, { kind: 'accept', row, ballot, value: written, next: ballot });
  }

  private count(): void {
    const { counts } = this.deps.coordinator;
    for (const { isUsed, written, fate } of this.task.rows) {
      if (written === undefined) counts.reads += Number(isUsed);
      else {
        counts.changes++;
        if (this.core.style !== 'direct') continue;
        counts.directChanges++;
        if (fate === 'void') counts.collisions++;
      }
    }
  }
}

function askedOf(sets: readonly ReplicaSet[]): MemberId[] {
  const members: MemberId[] = [];
  for (const { asked } of sets) for (const member of asked) if (!members.includes(member)) members.push(member);
  return members;
}

function mayBeDirect(sets: readonly ReplicaSet[], self: MemberId): boolean {
  const first = sets[0]?.asked ?? [];
  return sets.every(({ tally, asked }) => {
    if (tally.isJoint) return false;
    const isSame = asked.length === first.length && asked.every((member) => first.includes(member));
    return isSame && asked[0] === self && asked.length > 1 && tally.isQuorum(tally.maskOf(asked.slice(0, 2)));
  });
}

function answerOf(outcome: BusOutcome): Parameters<Answered>[0] {
  if (outcome.kind !== 'answered') return outcome.kind;
  return outcome.message.method === METHOD_ANSWERED ? outcome.message.payload : 'unknown';
}
