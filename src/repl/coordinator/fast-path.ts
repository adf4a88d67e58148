/**
 * The fast path: small writes of idle rows, which take one round trip. The writes of one tick are sent as a batch
 * (proposal-batch.ts), but each row remains a register with its own ballot, replicas and majority.
 *
 * ```
 * direct   at any replica: promise a new ballot ─ run on the local copy ─ DIRECT ─ one accepts ─ accept here ─▶ done
 *                                                                                └ all refuse ─▶ to the coordinator
 * cached   at the coordinator, under a cached ballot: run ─ accept here ─ ACCEPT ─ a majority accepts ─▶ done
 * either   outcome unknown, or the coordinator gets another write of the row ─▶ RegisterCore takes over
 * ```
 *
 * A direct write needs a slot where this node and any other replica are a majority, as with three replicas
 * (register/acceptor.ts explains why that is safe). A row is *reserved* if the replicas have promised a ballot to its
 * coordinator, and no other node can then write it directly. A row becomes reserved when direct writes of it collide,
 * and stays reserved until its coordinator makes a direct write to it.
 *
 * Invariants:
 * - A row has a write in progress here or in `RegisterCore`, never in both.
 * - This node accepts its own direct write only after another replica has accepted it, because until then only this
 *   node has promised the ballot, which is not a majority.
 * - A direct write is sent only once. So a replica that has refused the write can receive its version later only if the
 *   write was chosen.
 * - A ballot is removed from the cache before use, and the next ballot is cached only after a majority has accepted.
 */

import { assert } from '../../util/assert.ts';
import { BATCH_BYTES } from '../../cluster/bus-batch.ts';
import type { BusOutcome } from '../../cluster/bus-core.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { Timers } from '../../env/env.ts';
import type { DurableGroup } from '../replica/durable-answers.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { type BallotCache, isOld } from '../register/ballot-cache.ts';
import { RowTable } from '../register/row-table.ts';
import { ACCEPTED_BYTES } from '../register/replica-codec.ts';
import { isInSystem, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';
import { tallyOf } from '../register/quorum.ts';
import type { RegisterCore } from '../register/register-core.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { CoordinatorBus, CoordinatorOptions, CoordinatorReplica, CoordinatorView } from './coordinator-deps.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { MissedWrites } from './missed-writes.ts';
import { type AnsweredChange, type AskedChange, REFUSED, UNSENT } from './replica-asks.ts';
import { type DirectTask, learnersOf, type RowTask, type Whole, type WriteInterest } from './row-tasks.ts';
import { NO_ATTEMPT, BatchRoute, Proposal, ProposalBatch, BatchBundle, type BatchListener } from './proposal-batch.ts';
import { isPrompt } from '../../cluster/cluster-view.ts';

const ACCEPTED = { kind: 'accepted' } as const;

type Answer = ReplicaAnswer<Uint8Array>;

export interface FastPathOptions {
  readonly timers: Pick<Timers, 'atTickEnd'>;
  readonly view: CoordinatorView;
  readonly bus: CoordinatorBus;
  readonly replica: CoordinatorReplica;
  readonly ballots: BallotCache;
  readonly register: RegisterCore<Uint8Array, RowTask, undefined>;
  readonly missed: Pick<MissedWrites, 'refused' | 'undecided' | 'repair'>;
  readonly edges: CoordinatorOptions['edges'];
  /**
   * Schedules anti-entropy repair of the slot with the replica `target`, because it is unknown whether that replica has
   * stored a write.
   */
  readonly giveUp: (target: MemberId, slot: number) => void;
  /** Counters for INFO. */
  readonly counts: { collisions: number };
  takesDirect(member: MemberId): boolean;
  /** Converts the outcome of a bus request into the replica's answer. */
  answerOf(from: MemberId, outcome: BusOutcome): Answer;
  /** Sends the request of a write that `RegisterCore` has taken over. */
  ask(asked: AskedChange, to: readonly MemberId[]): void;
  /**
   * Passes a replica's answer to the `Coordinator`, for a write that has already ended or that `RegisterCore` has taken
   * over.
   */
  readonly answered: AnsweredChange;
  /**
   * Passes a replica's answer straight to the Paxos proposer, `RegisterCore`. Unlike `answered`, this creates no hint
   * for a replica that refused.
   */
  tellCore(attempt: number, from: MemberId, answer: Answer): void;
  /** Returns a function that expands the row's deltas into complete states. */
  wholeOf(row: RowName): Whole;
  /** Reports that a write has ended on the fast path. */
  onChangeEnded(): void;
  readonly interest: WriteInterest | undefined;
  nowMs(): number;
}

export class FastPath implements BatchListener {
  private readonly options: FastPathOptions;
  private readonly inProgress = new RowTable<Proposal>();
  /** The direct writes that one replica has not accepted, and that wait for the other. */
  private readonly contested = new Set<Proposal>();
  private batch: ProposalBatch | undefined = undefined;
  /** The buffer into which the open batch encodes its requests. */
  private readonly bytes = new Uint8Array(BATCH_BYTES);
  /** When `wake` must next be called. It is Infinity while no write is in progress. */
  wakeAtMs = Number.POSITIVE_INFINITY;

  constructor(options: FastPathOptions) {
    this.options = options;
    options.view.onLateness(() => {
      for (const proposal of this.contested) this.skipLateReplica(proposal);
    });
  }

  isAtWork(row: RowName): boolean {
    return this.inProgress.get(row) !== undefined;
  }

  hasWork(isSuch: (row: RowName) => boolean): boolean {
    return this.inProgress.values().some(({ row }) => isSuch(row));
  }

  // --- proposing -----------------------------------------------------------------------------------------------------

  /**
   * Starts a direct write. Returns false, with no effect, if the write does not qualify. `change` is what actually
   * runs: `task` itself, or a wrapper around it that notifies blocked clients.
   */
  proposeDirect(row: RowName, task: DirectTask, change: RowTask, deadlineMs: number, nowMs: number): boolean {
    const { register, replica } = this.options;
    const route = this.routeFor(row, deadlineMs, nowMs);
    if (route === undefined || !(route.isDirect ??= this.isDirect(route)) || this.isAtWork(row)) return false;
    const ballot = register.newBallot();
    // A write with `learners` was forwarded by a replica that could not write the row directly. There are two possible
    // causes. If the row is reserved, that is, the replicas have promised its next ballot to this node, this node
    // writes it directly, which ends the reservation. Otherwise the row is contended: `baseFor` returns undefined, and
    // the write takes the full Paxos path, which reserves the row.
    const isReserved = learnersOf(task).length > 0;
    const wanted = { isReserved, isBlind: task.isBlind === true, unlocks: task.unlocks === true };
    const held = ballot && replica.baseFor(row, ballot, wanted);
    if (ballot === undefined || held === undefined) return false;
    const proposal = new Proposal(row, ballot, change, deadlineMs, route);
    if (!this.runChange(proposal, held.value, ballot)) return false;
    if (!proposal.isShort || !register.reserve()) return false;
    this.recordEdge(proposal, ballot, held.modified);
    proposal.direct = task;
    proposal.builtOn = held.version;
    replica.proposals.promise(row, ballot);
    route.batch.writeRequest(proposal);
    this.addToBatch(proposal);
    return true;
  }

  /**
   * Calls `next` once the row's current direct write has left the fast path. Returns false if the row has no direct
   * write in progress, or if another write is already waiting. After a result of false, the caller sends its write to
   * the row's coordinator.
   */
  whenRowIsFree(row: RowName, next: () => void): boolean {
    const proposal = this.inProgress.get(row);
    if (proposal?.direct === undefined || proposal.successor !== undefined) return false;
    proposal.successor = next;
    return true;
  }

  private isDirect({ tally, bundles }: BatchRoute): boolean {
    const own = tally.bitOf(this.options.view.self);
    const isEnough = ({ replica }: BatchBundle): boolean => tally.isQuorum(own | tally.bitOf(replica));
    return (
      own !== 0 &&
      bundles.every(isEnough) &&
      bundles.filter(({ replica }) => !this.options.takesDirect(replica)).length === 0
    );
  }

  /**
   * Starts a write under the row's cached ballot. Returns false if `RegisterCore` must make the write; any earlier
   * write of the row has then been handed over to `RegisterCore`.
   */
  propose(row: RowName, change: RowTask, deadlineMs: number, nowMs: number): boolean {
    const { register, ballots, replica } = this.options;
    if (this.handOver(row, nowMs) || change.looks === true) return false;
    const route = this.routeFor(row, deadlineMs, nowMs);
    const cached = route && ballots.take(row, route.replicas, nowMs);
    if (route === undefined || cached === undefined) return false;
    const held = replica.held(row);
    if (held === undefined || !equalVersions(held.version, cached.version)) return false;
    const { ballot } = cached;
    // The write gets a fresh modification timestamp if the cached ballot is too old to serve as one.
    // `RegisterCore.startAccept` applies the same rule.
    const isOutdated = this.options.edges?.needsNewStamp(row, ballot, held.value) === true || isOld(cached, nowMs);
    const modified = isOutdated ? register.newBallot() : ballot;
    const next = isDelta(held.value) ? undefined : register.newBallot();
    if (modified === undefined || next === undefined || !register.reserve()) {
      ballots.put(row, cached);
      return false;
    }
    const proposal = new Proposal(row, ballot, change, deadlineMs, route);
    proposal.next = next;
    if (!this.runChange(proposal, held.value, modified)) {
      register.release();
      ballots.put(row, cached);
      return false;
    }
    this.recordEdge(proposal, modified, modifiedOf(held.value));
    const { batch, tally } = route;
    const { isShort } = proposal;
    if (isShort) batch.writeRequest(proposal);
    if (isShort && this.acceptLocally(proposal, batch)) {
      batch.taken.push(proposal);
      this.addToBatch(proposal);
    } else {
      proposal.attempt = register.adopt(proposal, nowMs);
      this.options.ask(proposal, tally.members);
    }
    return true;
  }

  /**
   * Runs the write's handler to compute the proposed state. Returns false if the handler must wait, for example for a
   * cluster-wide feature to be enabled. The fast path cannot wait, so the write then goes to the general proposer,
   * `RegisterCore`, which runs it again.
   */
  private runChange(proposal: Proposal, before: Uint8Array | undefined, modified: Version): boolean {
    try {
      proposal.value = proposal.change.nextState(before, modified, this.options.wholeOf(proposal.row));
      return true;
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      thrown.load().catch(() => undefined);
      return false;
    }
  }

  private recordEdge({ row, value, change }: Proposal, ballot: Version, parent: Version): void {
    this.options.edges?.record({ row, ballot, parent, after: value, tasks: [change] });
  }

  /**
   * Offers the proposal to the local replica, and returns whether it accepted immediately. Its vote counts only once
   * the WAL is durable up to `group.sequence`.
   */
  private acceptLocally(proposal: Proposal, group: DurableGroup): boolean {
    const { replica } = this.options;
    assert(proposal.builtOn === undefined, 'another replica must accept a direct write before the local one does');
    const { bytes, epoch } = proposal.route.batch;
    if (replica.answerPlain(bytes, proposal.start, proposal.end, epoch, group) === ACCEPTED_BYTES) return true;
    return replica.answerNow(proposal, epoch, group)?.kind === 'accepted';
  }

  /**
   * Adds the proposal to its batch. Nothing is sent here: `newRoute` has already queued the batch's messages on the
   * bus, which sends them at the end of the tick.
   */
  private addToBatch(proposal: Proposal): void {
    const { batch } = proposal.route;
    assert(!this.options.register.isAtWork(proposal.row), 'a row must not be on the fast path and in the core at once');
    batch.enlist(proposal);
    if (batch.dueMs < this.wakeAtMs) this.wakeAtMs = batch.dueMs;
    this.inProgress.insert(proposal);
  }

  /**
   * Returns the outgoing messages of the current batch that lead to the row's replicas, and starts a new batch if
   * necessary. Returns undefined if the write cannot use the fast path.
   */
  private routeFor(row: RowName, deadlineMs: number, nowMs: number): BatchRoute | undefined {
    const { view, register } = this.options;
    if (deadlineMs <= nowMs || isInSystem(row) || !register.isIdle(row)) return undefined;
    const replicas = view.replicas(slotOfRow(row));
    const epoch = view.topology?.epoch ?? 0;
    let { batch } = this;
    if (batch === undefined || !batch.isOpen || batch.isFull || batch.epoch !== epoch) {
      batch?.close();
      batch = new ProposalBatch(epoch, nowMs + PHASE_TIMEOUT_MS, this.bytes);
    }
    return batch.routes.get(replicas) ?? (batch.routes.has(replicas) ? undefined : this.newRoute(batch, replicas));
  }

  private newRoute(batch: ProposalBatch, replicas: Replicas): BatchRoute | undefined {
    const { view, bus } = this.options;
    const tally = tallyOf(replicas);
    const others = tally.members.filter((member) => member !== view.self && view.isHealthy(member));
    const absent = tally.members.filter((member) => !view.isHealthy(member));
    batch.routes.set(replicas, undefined);
    if (others.length === 0 || tally.isHopeless(tally.maskOf(absent))) return undefined;
    // The general path knows which replicas of a moving slot need no hints.
    if (absent.length > 0 && replicas.incoming.length > 0) return undefined;
    const bundles: BatchBundle[] = [];
    for (const member of others) {
      let bundle = batch.bundles.find(({ replica }) => replica === member);
      if (bundle === undefined) {
        bundle = new BatchBundle(this, batch, member);
        if (!bus.sendTogether(view.nameOf(member), bundle)) return undefined;
        batch.bundles.push(bundle);
        // The batch becomes the current one only after the bus has queued one of its messages. That guarantees that the
        // batch will be closed, because the bus calls `sealed` before it sends the message.
        this.batch = batch;
      }
      bundles.push(bundle);
    }
    const route = new BatchRoute(batch, replicas, bundles, absent);
    batch.routes.set(replicas, route);
    return route;
  }

  sealed(batch: ProposalBatch): void {
    if (batch.isSealed) return;
    batch.isSealed = true;
    batch.close();
    if (batch.taken.length > 0) this.voteWhenDurable(batch.taken, batch);
  }

  private voteWhenDurable(taken: readonly Proposal[], { sequence }: DurableGroup): void {
    const { replica, view } = this.options;
    replica.whenDurable(sequence, () => {
      for (const proposal of taken) this.countVote(proposal, view.self);
    });
  }

  // --- answers -----------------------------------------------------------------------------------------------------

  answered(changes: readonly Proposal[], from: MemberId, outcome: BusOutcome): void {
    const answer = this.options.answerOf(from, outcome);
    if (answer.kind === 'accepted') {
      this.accepted(changes, from);
      return;
    }
    for (const proposal of changes) {
      if (proposal.isWithdrawn) continue;
      if (proposal.direct !== undefined)
        this.notAccepted(proposal, from, outcome.kind === 'unknown' ? undefined : answer);
      else {
        if (!proposal.isChosen) this.moveToCore(proposal, this.options.nowMs());
        this.options.answered(from, proposal, answer);
      }
    }
  }

  private accepted(changes: readonly Proposal[], from: MemberId): void {
    const group = { sequence: 0 };
    const taken: Proposal[] = [];
    for (const proposal of changes) {
      if (proposal.isWithdrawn) continue;
      if (proposal.builtOn !== undefined && this.acceptAfterPeer(proposal, group)) taken.push(proposal);
      this.countVote(proposal, from);
    }
    if (taken.length > 0) this.voteWhenDurable(taken, group);
  }

  /**
   * Lets the local replica accept a direct write, which is allowed now that another replica has accepted it. Returns
   * true if the local replica accepted immediately.
   */
  private acceptAfterPeer(proposal: Proposal, group: DurableGroup): boolean {
    proposal.builtOn = undefined;
    if (this.contested.size > 0) this.contested.delete(proposal);
    const isTaken = this.acceptLocally(proposal, group);
    if (isTaken) this.options.replica.proposals.conclude(slotOfRow(proposal.row));
    else this.askLocalReplica(proposal);
    const { tally, absentMask } = proposal.route;
    const lacking = (proposal.refused | proposal.unable) & ~absentMask;
    if (lacking === 0) return isTaken;
    for (const member of tally.members) if ((tally.bitOf(member) & lacking) !== 0) this.noteMissed(proposal, member);
    return isTaken;
  }

  /**
   * Sends the proposal to the local replica, which may answer later. The request carries the epoch in which the write
   * was proposed, because the proposal counts the votes of that epoch's replicas.
   */
  private askLocalReplica(proposal: Proposal): void {
    const { replica, view } = this.options;
    this.moveToCore(proposal, this.options.nowMs());
    replica.ask(proposal, proposal.route.batch.epoch, (answer) => {
      replica.proposals.conclude(slotOfRow(proposal.row));
      if (answer.kind !== 'accepted') this.noteMissed(proposal, view.self);
      this.options.tellCore(proposal.attempt, view.self, answer);
    });
  }

  private noteMissed({ row, ballot }: Proposal, target: MemberId): void {
    this.options.missed.refused({ target, row, ballot, sinceMs: this.options.nowMs() });
  }

  /**
   * Handles a remote replica that did not confirm a direct write. `answer` is undefined if the request's outcome is
   * unknown, in which case the replica may have accepted the write after all.
   */
  private notAccepted(proposal: Proposal, from: MemberId, answer: Answer | undefined): void {
    const { register, view } = this.options;
    const { tally } = proposal.route;
    if (answer === undefined) proposal.unable |= tally.bitOf(from);
    else proposal.refused |= tally.bitOf(from);
    if (answer?.kind === 'conflict') register.outpromised(proposal.row, answer.max);
    const isOpen = proposal.builtOn !== undefined;
    if (!isOpen) this.noteMissed(proposal, from);
    if (proposal.attempt !== NO_ATTEMPT)
      this.options.tellCore(proposal.attempt, from, answer === undefined ? REFUSED : UNSENT);
    if (!isOpen) return;
    if (tally.isAll(proposal.refused | proposal.unable | tally.bitOf(view.self))) this.withdraw(proposal);
    else {
      this.contested.add(proposal);
      this.skipLateReplica(proposal);
    }
  }

  /** Gives up on the missing answer if its replica is late. Finding out the outcome is then quicker than waiting. */
  private skipLateReplica(proposal: Proposal): void {
    const { tally, bundles } = proposal.route;
    const awaited = bundles.find(({ replica }) => (tally.bitOf(replica) & (proposal.refused | proposal.unable)) === 0);
    if (awaited !== undefined && !isPrompt(this.options.view, awaited.replica))
      this.notAccepted(proposal, awaited.replica, undefined);
  }

  /** Ends a direct write that no other replica is known to have accepted. The local replica never accepts it. */
  private withdraw(proposal: Proposal): void {
    const { replica, view, giveUp, counts } = this.options;
    const { tally } = proposal.route;
    const slot = slotOfRow(proposal.row);
    proposal.isWithdrawn = true;
    this.contested.delete(proposal);
    const isVoid = proposal.unable === 0 && proposal.attempt === NO_ATTEMPT;
    if (isVoid) this.forget(proposal);
    else this.moveToCore(proposal, this.options.nowMs());
    replica.proposals.conclude(slot);
    if (proposal.unable === 0) counts.collisions++;
    for (const member of tally.members) if ((tally.bitOf(member) & proposal.unable) !== 0) giveUp(member, slot);
    if (isVoid) {
      proposal.direct?.collided();
      proposal.successor?.();
    } else this.options.tellCore(proposal.attempt, view.self, UNSENT);
  }

  private countVote(proposal: Proposal, from: MemberId): void {
    if (proposal.isChosen) return;
    if (proposal.attempt !== NO_ATTEMPT) {
      this.options.answered(from, proposal, ACCEPTED);
      return;
    }
    const { tally } = proposal.route;
    proposal.yes |= tally.bitOf(from);
    if (tally.isQuorum(proposal.yes)) this.choose(proposal);
    else this.tellLearners(proposal);
  }

  private choose(proposal: Proposal): void {
    const { row, ballot, next, route } = proposal;
    proposal.isChosen = true;
    this.forget(proposal);
    if (proposal.direct === undefined) {
      assert(compareVersions(next, ballot) > 0, 'a used ballot must not be cached again');
      const sinceMs = route.batch.dueMs - PHASE_TIMEOUT_MS;
      this.options.ballots.put(row, { ballot: next, version: ballot, replicas: route.replicas, sinceMs });
    }
    for (const member of route.absent) this.options.missed.repair(member, proposal);
    proposal.change.done({ kind: 'done', reply: undefined, version: ballot });
    this.options.interest?.noteChosen(row, proposal.change, proposal.value);
    proposal.successor?.();
  }

  private remove(proposal: Proposal): void {
    const wasInProgress = this.inProgress.delete(proposal);
    assert(wasInProgress, 'a write must leave the fast path only once');
  }

  private forget(proposal: Proposal): void {
    this.remove(proposal);
    this.options.register.release();
    this.options.onChangeEnded();
  }

  /**
   * Sends an early reply to each learner whose own vote would complete the majority. A learner is a replica that
   * forwarded the write, and answers its client once it has accepted the proposal (learner-reply.ts).
   */
  private tellLearners({ change, route: { tally }, yes, refused, ballot }: Proposal): void {
    for (const learner of learnersOf(change)) {
      const bit = tally.bitOf(learner) & ~refused;
      if (bit !== 0 && tally.isQuorum(yes | bit)) change.tellLearner?.(ballot, learner);
    }
  }

  // --- handover to RegisterCore --------------------------------------------------------------------------------------

  /** Hands the row's write over to `RegisterCore`. Returns false if the row has no write in progress here. */
  handOver(row: RowName, nowMs: number): boolean {
    const proposal = this.inProgress.get(row);
    if (proposal === undefined) return false;
    this.moveToCore(proposal, nowMs);
    return true;
  }

  private moveToCore(proposal: Proposal, nowMs: number): void {
    if (proposal.attempt !== NO_ATTEMPT) return;
    this.remove(proposal);
    proposal.attempt = this.options.register.adopt(proposal, nowMs);
    for (const member of proposal.route.absent) this.options.missed.undecided(member, proposal, nowMs);
    // If another write is waiting for this row, start it at the end of the tick rather than now. The caller may be
    // about to submit a write of the same row to `RegisterCore`.
    if (proposal.successor !== undefined) this.options.timers.atTickEnd(proposal.successor);
  }

  /** Hands overdue writes over to `RegisterCore`. */
  wake(nowMs: number): void {
    if (nowMs < this.wakeAtMs) return;
    this.wakeAtMs = Number.POSITIVE_INFINITY;
    for (const proposal of this.inProgress.values()) {
      if (proposal.dueMs <= nowMs) this.moveToCore(proposal, nowMs);
      else this.wakeAtMs = Math.min(this.wakeAtMs, proposal.dueMs);
    }
  }
}
