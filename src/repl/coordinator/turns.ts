/**
 * The changes that one turn of the event loop begins are sent as a group: most rows are idle, have a promised ballot and
 * get a short state, and so need no more than one ACCEPT, whose answer is yes.
 *
 * ```
 * change ─ the row is idle, its ballot is promised ─▶ run ─▶ a short state,  taken by this node's own owner ─▶ the turn's group
 *                                                       └─ anything else ─▶ register-core
 * group ─ end of the turn: the same bytes for all owners ─▶ "all accepted" ─ a majority ─▶ done
 *              └─ refused, unanswered, or another change of the row comes ─▶ register-core takes that row over
 * ```
 *
 * Each row stays a register of its own: with its ballot, its owners and its majority. What is shared is the bookkeeping.
 *
 * Invariants:
 * - A row is under way here or in the core, never in both.
 * - A ballot is taken out of the cache before use, and the next one is put there only once a majority has accepted.
 * - Whatever is not "yes" is judged by the core, which is told who had accepted until then.
 */

import { pooledCopy } from '../../bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { writeU32 } from '../../cluster/big-endian.ts';
import { BATCH_BYTES, BATCH_PARTS, Bundle, type Ended, REQUEST_HEADER } from '../../cluster/bus-batch.ts';
import type { BusOutcome, Outgoing } from '../../cluster/bus-core.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { DurableGroup } from '../owner/durable-answers.ts';
import { isDelta } from '../owner/row-state.ts';
import { type BallotCache, isOld } from '../register/ballot-cache.ts';
import { InFlight } from '../register/in-flight.ts';
import { ACCEPTED_BYTES, acceptLength, writeAccept } from '../register/owner-codec.ts';
import {
  type AcceptRequest,
  isInSystem,
  type OwnerAnswer,
  type RowName,
  slotOfRow,
} from '../register/owner-message.ts';
import { type Tally, tallyOf } from '../register/quorum.ts';
import type { Begun } from '../register/register-attempt.ts';
import type { RegisterCore } from '../register/register-core.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import type { Result } from '../register/register-world.ts';
import { equalVersions, type Version } from '../register/version.ts';
import type { CoordinatorBus, CoordinatorOwner, CoordinatorView } from './coordinator-world.ts';
import type { AnsweredChange, AskedChange } from './owner-asks.ts';
import { learnersOf, type RowTask, type Whole } from './row-tasks.ts';

/** Longest ACCEPT in a group, which is closed before it could outgrow its memory. */
const MAX_REQUEST_BYTES = 2_048;

/** Memory of groups that is kept for reuse. */
const MAX_SPARE = 16;

/** Of a change that the core has not taken over; no attempt has this number. */
const NO_ATTEMPT = 0;

const ACCEPTED = { kind: 'accepted' } as const;
const RESULT_REPLIES = [undefined] as const;

export interface TurnsOptions {
  readonly view: CoordinatorView;
  readonly bus: CoordinatorBus;
  readonly owner: CoordinatorOwner;
  readonly ballots: BallotCache;
  readonly register: RegisterCore<Uint8Array, RowTask, undefined>;
  /** As `OwnerAsks.answerOf`. */
  answerOf(from: MemberId, outcome: BusOutcome): OwnerAnswer<Uint8Array>;
  /** Asks the owners of a change that is in the core. */
  ask(asked: AskedChange, to: readonly MemberId[]): void;
  /** An owner's answer about a change that is not under way here. */
  readonly answered: AnsweredChange;
  /** Makes whole states of the row's deltas. */
  wholeOf(row: RowName): Whole;
  nowMs(): number;
}

/** A change under way, and the ACCEPT that its owners are asked for. */
class Sent implements AcceptRequest<Uint8Array>, AskedChange, Begun<Uint8Array, RowTask, undefined> {
  readonly kind = 'accept';
  readonly row: RowName;
  readonly ballot: Version;
  readonly value: Uint8Array | undefined;
  readonly next: Version;
  readonly change: RowTask;
  readonly deadlineMs: number;
  readonly owners: Owners;
  readonly tally: Tally;
  readonly turn: Turn;
  /** Who has accepted, as a mask of `tally`. */
  yes = 0;
  isChosen = false;
  /** Set once the core has taken it over. */
  attempt = NO_ATTEMPT;

  constructor(options: {
    row: RowName;
    ballot: Version;
    value: Uint8Array | undefined;
    next: Version;
    change: RowTask;
    deadlineMs: number;
    owners: Owners;
    turn: Turn;
  }) {
    this.row = options.row;
    this.ballot = options.ballot;
    this.value = options.value;
    this.next = options.next;
    this.change = options.change;
    this.deadlineMs = options.deadlineMs;
    this.owners = options.owners;
    this.tally = tallyOf(options.owners);
    this.turn = options.turn;
  }

  get request(): this {
    return this;
  }

  get dueMs(): number {
    return this.turn.dueMs;
  }

  get waiting(): { readonly change: RowTask; readonly deadlineMs: number } {
    return this;
  }

  get result(): Result<Uint8Array, undefined> {
    return { value: this.value, replies: RESULT_REPLIES };
  }
}

/** What a turn has begun. */
class Turn implements DurableGroup {
  readonly epoch: number;
  readonly dueMs: number;
  /** The requests as a batch has them: u32 length | ACCEPT. */
  readonly bytes: Uint8Array;
  end = 0;
  readonly sent: Sent[] = [];
  /** One for each other owner. */
  readonly bundles: TurnBundle[] = [];
  /** Bundles that still have to copy the bytes. */
  unwritten = 0;
  isSealed = false;
  /** What must be durable before this node's own owner may say that it has accepted. */
  sequence = 0;

  constructor(epoch: number, dueMs: number, bytes: Uint8Array) {
    this.epoch = epoch;
    this.dueMs = dueMs;
    this.bytes = bytes;
  }

  get isFull(): boolean {
    return this.end + MAX_REQUEST_BYTES > BATCH_BYTES || this.sent.length >= BATCH_PARTS;
  }
}

/** The changes of a turn that one other owner is asked for. */
class TurnBundle extends Bundle {
  readonly owner: MemberId;
  readonly sent: Sent[] = [];
  /** Ranges of the turn's bytes: start, end, start, end, … */
  private readonly ranges: number[] = [];
  length = 0;
  private readonly turns: Turns;
  private readonly turn: Turn;

  constructor(turns: Turns, turn: Turn, owner: MemberId) {
    super({ method: busMethod.OWNER, epoch: turn.epoch, deadlineMs: turn.dueMs });
    this.turns = turns;
    this.turn = turn;
    this.owner = owner;
  }

  get count(): number {
    return this.sent.length;
  }

  get lone(): { readonly outgoing: Outgoing; readonly ended: Ended } | undefined {
    if (this.count !== 1) return undefined;
    const [start, end] = this.ranges as [number, number];
    const payload = pooledCopy(this.turn.bytes, start + REQUEST_HEADER, end);
    const { method, priority, deadlineMs, epoch } = this;
    this.letGo();
    return { outgoing: { method, priority, deadlineMs, epoch, payload }, ended: (outcome) => this.endAll(outcome) };
  }

  /** Adds the request in bytes[start, end) of the turn. */
  add(sent: Sent, start: number, end: number): void {
    const { ranges } = this;
    this.sent.push(sent);
    this.length += end - start;
    if (ranges[ranges.length - 1] === start) ranges[ranges.length - 1] = end;
    else ranges.push(start, end);
  }

  seal(): void {
    this.turns.seal(this.turn);
  }

  write(into: Uint8Array, start: number): void {
    const { ranges, turn } = this;
    let at = start;
    for (let i = 0; i < ranges.length; i += 2) {
      const range = turn.bytes.subarray(ranges[i], ranges[i + 1]);
      into.set(range, at);
      at += range.length;
    }
    this.letGo();
  }

  /** The turn's bytes are copied. */
  private letGo(): void {
    if (--this.turn.unwritten === 0) this.turns.reuse(this.turn.bytes);
  }

  protected end(place: number, outcome: BusOutcome): void {
    this.turns.answered([this.sent[place] as Sent], this.owner, outcome);
  }

  protected endAll(outcome: BusOutcome): void {
    this.turns.answered(this.sent, this.owner, outcome);
  }
}

export class Turns {
  private readonly options: TurnsOptions;
  /** By their rows, the oldest first. */
  private readonly underWay = new InFlight<RowName, Sent>();
  private turn: Turn | undefined = undefined;
  private readonly spare: Uint8Array[] = [];
  /** When `wake` is wanted next; Infinity: nothing is under way. */
  wakeAtMs = Number.POSITIVE_INFINITY;

  constructor(options: TurnsOptions) {
    this.options = options;
  }

  isAtWork(row: RowName): boolean {
    return this.underWay.has(row);
  }

  hasWork(isSuch: (row: RowName) => boolean): boolean {
    for (const { row } of this.underWay.values()) if (isSuch(row)) return true;
    return false;
  }

  /**
   * Begins the change if it needs no more than an ACCEPT. False: it is for the core, which has all earlier changes of the row
   * by now.
   */
  propose(row: RowName, change: RowTask, deadlineMs: number, nowMs: number): boolean {
    const { register, ballots, view, owner } = this.options;
    if (this.handOver(row, nowMs) || !register.isIdle(row)) return false;
    if (change.looks === true || deadlineMs <= nowMs || isInSystem(row)) return false;
    const owners = view.owners(slotOfRow(row));
    const turn = this.turnFor(owners, nowMs);
    if (turn === undefined) return false;
    const cached = ballots.take(row, owners, nowMs);
    if (cached === undefined) return false;
    const held = owner.held(row);
    if (held === undefined || !equalVersions(held.version, cached.version)) return false;
    const { ballot } = cached;
    // As in the core.
    const modified = isOld(cached, nowMs) ? register.newBallot() : ballot;
    const next = isDelta(held.value) ? undefined : register.newBallot();
    if (modified === undefined || next === undefined || !register.reserve()) {
      ballots.put(row, cached);
      return false;
    }
    const value = change.run(held.value, modified, this.options.wholeOf(row));
    const sent = new Sent({ row, ballot, value, next, change, deadlineMs, owners, turn });
    if (this.addToGroup(sent)) return true;
    sent.attempt = register.adopt(sent, nowMs);
    this.options.ask(sent, sent.tally.members);
    return true;
  }

  /** Has this node's own owner take the change, and all others be asked for it; false: it is none for a group. */
  private addToGroup(sent: Sent): boolean {
    const { owner, view } = this.options;
    const { row, value, turn, tally } = sent;
    // An owner may ask for the whole of a delta.
    if (isDelta(sent.value)) return false;
    if (acceptLength(row, value) > MAX_REQUEST_BYTES - REQUEST_HEADER) return false;
    const start = turn.end + REQUEST_HEADER;
    const end = writeAccept(turn.bytes, start, sent);
    try {
      const isPlain = owner.tellPlain(turn.bytes, start, end, turn.epoch, turn) === ACCEPTED_BYTES;
      if (!isPlain && owner.tell(sent, turn.epoch, turn)?.kind !== 'accepted') return false;
    } catch (thrown) {
      if (!(thrown instanceof EngineError)) throw thrown;
      return false;
    }
    writeU32(turn.bytes, turn.end, end - start);
    for (const member of tally.members) {
      if (member !== view.self) bundleOf(turn, member)?.add(sent, turn.end, end);
    }
    turn.end = end;
    turn.sent.push(sent);
    if (turn.dueMs < this.wakeAtMs) this.wakeAtMs = turn.dueMs;
    this.underWay.set(row, sent);
    return true;
  }

  /** The group that is open, if it reaches all these owners. */
  private turnFor(owners: Owners, nowMs: number): Turn | undefined {
    const { view, bus } = this.options;
    const epoch = view.topology?.epoch ?? 0;
    let { turn } = this;
    if (turn !== undefined && (turn.isSealed || turn.isFull || turn.epoch !== epoch)) turn = undefined;
    const { members } = tallyOf(owners);
    for (const member of members) {
      const isReached = turn !== undefined && bundleOf(turn, member) !== undefined;
      if (!isReached && !view.isHealthy(member)) return undefined;
    }
    turn ??= new Turn(epoch, nowMs + PHASE_TIMEOUT_MS, this.spare.pop() ?? new Uint8Array(BATCH_BYTES));
    for (const member of members) {
      if (member === view.self || bundleOf(turn, member) !== undefined) continue;
      const bundle = new TurnBundle(this, turn, member);
      if (!bus.sendTogether(view.nameOf(member), bundle)) {
        if (turn.bundles.length === 0) this.reuse(turn.bytes);
        return undefined;
      }
      turn.bundles.push(bundle);
      // From now on it is certain to be sealed.
      this.turn = turn;
    }
    return turn.bundles.length === 0 ? undefined : turn;
  }

  /** The requests of the turn are about to leave. */
  seal(turn: Turn): void {
    if (turn.isSealed) return;
    turn.isSealed = true;
    const { owner, view } = this.options;
    for (const { count } of turn.bundles) if (count > 0) turn.unwritten++;
    if (turn.unwritten === 0) this.reuse(turn.bytes);
    owner.whenDurable(turn.sequence, () => {
      for (const sent of turn.sent) this.countVote(sent, view.self);
    });
  }

  reuse(bytes: Uint8Array): void {
    if (this.spare.length < MAX_SPARE) this.spare.push(bytes);
  }

  // --- answers -----------------------------------------------------------------------------------------------------

  answered(changes: readonly Sent[], from: MemberId, outcome: BusOutcome): void {
    const answer = this.options.answerOf(from, outcome);
    for (const sent of changes) {
      if (answer.kind === 'accepted') this.countVote(sent, from);
      else {
        if (!sent.isChosen) this.leave(sent, this.options.nowMs());
        this.options.answered(from, sent, answer);
      }
    }
  }

  private countVote(sent: Sent, from: MemberId): void {
    if (sent.isChosen) return;
    if (sent.attempt !== NO_ATTEMPT) {
      this.options.answered(from, sent, ACCEPTED);
      return;
    }
    const { tally } = sent;
    sent.yes |= tally.bitOf(from);
    if (tally.isQuorum(sent.yes)) this.choose(sent);
    else this.tellLearners(sent);
  }

  private choose(sent: Sent): void {
    const { row, ballot, next, owners, turn } = sent;
    sent.isChosen = true;
    this.underWay.delete(sent.row);
    this.options.register.release();
    this.options.ballots.put(row, { ballot: next, version: ballot, owners, sinceMs: turn.dueMs - PHASE_TIMEOUT_MS });
    sent.change.done({ kind: 'done', reply: undefined, version: ballot });
  }

  /** As the core does: the node that asked for the change may be the one that is missing from a majority. */
  private tellLearners({ change, tally, yes, ballot }: Sent): void {
    for (const learner of learnersOf(change)) {
      const bit = tally.bitOf(learner);
      if (bit !== 0 && tally.isQuorum(yes | bit)) change.tellLearner?.(ballot, learner);
    }
  }

  // --- what the core takes over ------------------------------------------------------------------------------------

  /** Leaves the row to the core; false: it is not under way here. */
  handOver(row: RowName, nowMs: number): boolean {
    const sent = this.underWay.get(row);
    if (sent === undefined) return false;
    this.leave(sent, nowMs);
    return true;
  }

  private leave(sent: Sent, nowMs: number): void {
    if (sent.attempt !== NO_ATTEMPT) return;
    this.underWay.delete(sent.row);
    sent.attempt = this.options.register.adopt(sent, nowMs);
  }

  /** Leaves what is overdue to the core. */
  wake(nowMs: number): void {
    if (nowMs < this.wakeAtMs) return;
    this.wakeAtMs = Number.POSITIVE_INFINITY;
    for (const sent of this.underWay.values()) {
      if (sent.dueMs > nowMs) {
        this.wakeAtMs = sent.dueMs;
        return;
      }
      this.leave(sent, nowMs);
    }
  }
}

function bundleOf(turn: Turn, owner: MemberId): TurnBundle | undefined {
  for (const bundle of turn.bundles) if (bundle.owner === owner) return bundle;
  return undefined;
}
